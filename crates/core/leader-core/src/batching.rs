//! The division of waiting commands into log entries, in their order.
//!
//! The last entry of the queue is *open*: later commands join it as a [`Batch`](regency_state::Batch). It is closed
//! when it is full, or when a command would change a task, an agent or a document a second time. Events are derived
//! from the states between entries, so that would hide the first change. The draft in which the master joins the
//! changes of requests follows the same rule, through [`EntryRoom`].

use std::collections::{BTreeSet, VecDeque};

use regency_resources::Resources;
use regency_state::{AcceptOffers, Audited, Command, DocumentWrite, LaunchSpec, Operation, State};
use regency_types::TaskId;
use regency_workload::document;

use crate::reports;

/// The most reports, acknowledgements, offers, tasks and documents that a batch may hold.
const ITEMS_MAX: usize = 500;
const BYTES_MAX: usize = 256 << 10;
/// Upper estimate of the bytes that an item takes beside its texts.
const FIXED_BYTES: usize = 64;
/// Estimate of the bytes of one resource.
const RESOURCE_BYTES: usize = 128;

/// Something whose changes are reported as events.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Task(TaskId),
    AgentAddress(String),
    Document(String),
}

/// The part of a batch that commands take.
#[derive(Debug, Default)]
pub struct BatchShare {
    items: usize,
    bytes: usize,
    subjects: BTreeSet<Subject>,
}

impl BatchShare {
    /// `None` for a command that needs an entry of its own in this state.
    #[must_use]
    pub fn for_command(command: &Command, state: &State) -> Option<Self> {
        // The log refuses such a command, and would refuse a whole batch with it.
        if state.feature_level() < command.feature_level() {
            return None;
        }
        let mut share = Self::default();
        share.add_command(command, state)?;
        Some(share)
    }

    /// The share of a request that writes these documents and this audit record.
    #[must_use]
    pub fn for_request<'a>(
        writes: impl IntoIterator<Item = &'a DocumentWrite>,
        audit: Option<&Audited>,
    ) -> Self {
        let mut share = Self::default();
        share.add_writes(writes);
        if let Some(record) = audit {
            share.add_audit_record(record);
        }
        share
    }

    /// Only commands whose subjects are known without applying them can share an entry.
    fn add_command(&mut self, command: &Command, state: &State) -> Option<()> {
        match command {
            Command::ApplyReports(c) => {
                self.add_items(c.reports.len(), c.agent.as_str().len());
                for report in &c.reports {
                    self.bytes += reports::size(report);
                    self.add_task(&report.task.task);
                }
            }
            Command::AcknowledgeUpdate(c) => self.add_items(1, text_bytes(c)),
            Command::DeclineOffers(c) => self.add_items(c.offers.len(), c.framework.as_str().len()),
            Command::ReviveOffers(c) => {
                let roles: usize = c.roles.iter().map(|it| it.len() + FIXED_BYTES).sum();
                self.add_items(1, c.framework.as_str().len() + roles);
            }
            Command::IssueOffers(c) => {
                for plan in &c.plans {
                    let ids = plan.framework.as_str().len() + plan.agent.as_str().len();
                    self.add_items(1, ids + plan.role.len() + resource_bytes(&plan.resources));
                }
            }
            Command::AcceptOffers(c) => self.add_accept(c)?,
            Command::KillTask(c) => self.add_kill(&c.task.task),
            Command::WriteDocuments(c) => self.add_writes(&c.writes),
            Command::Transaction(c) => {
                self.add_writes(&c.writes);
                c.accepts.iter().try_for_each(|it| self.add_accept(it))?;
                let withdrawn = c.withdrawals.iter().map(|it| &it.task);
                for key in c.kills.iter().map(|it| &it.task).chain(withdrawn) {
                    self.add_kill(&key.task);
                }
                for acknowledgement in &c.acknowledgements {
                    self.add_items(1, text_bytes(acknowledgement));
                }
                self.add_items(c.claims.len(), 0);
            }
            // An agent that replaces another ends the tasks of that one.
            Command::RegisterAgent(c) if state.agents_at(&c.spec.address).next().is_none() => {
                let spec = &c.spec;
                let texts = [&spec.hostname, &spec.address, &spec.version].into_iter();
                let texts: usize = texts.chain(&spec.abilities).map(String::len).sum();
                self.add_items(1, spec.info.len() + texts + resource_bytes(&spec.total));
                self.subjects
                    .insert(Subject::AgentAddress(spec.address.clone()));
            }
            Command::UpdateWeights(c) => {
                self.add_items(
                    c.weights.len(),
                    c.weights.iter().map(|(role, _)| role.len()).sum(),
                );
            }
            Command::ExpireFilters(_) => self.add_items(1, 0),
            Command::Audited(c) => {
                self.add_audit_record(c);
                c.command
                    .iter()
                    .try_for_each(|it| self.add_command(it, state))?;
            }
            Command::AtomicBatch(c) => {
                c.commands
                    .iter()
                    .try_for_each(|it| self.add_command(it, state))?;
            }
            _ => return None,
        }
        Some(())
    }

    fn add_items(&mut self, n: usize, text_bytes: usize) {
        self.items += n.max(1);
        self.bytes += n.max(1) * FIXED_BYTES + text_bytes;
    }

    fn add_task(&mut self, task: &TaskId) {
        self.subjects.insert(Subject::Task(task.clone()));
    }

    fn add_kill(&mut self, task: &TaskId) {
        self.add_items(1, task.as_str().len());
        self.add_task(task);
    }

    fn add_audit_record(&mut self, record: &Audited) {
        let principal = record.principal.as_ref().map_or(0, String::len);
        self.add_items(1, principal + record.action.len() + record.object.len());
    }

    fn add_writes<'a>(&mut self, writes: impl IntoIterator<Item = &'a DocumentWrite>) {
        for write in writes {
            self.add_items(1, document::size(write));
            self.subjects.insert(Subject::Document(write.key.clone()));
        }
    }

    fn add_accept(&mut self, accept: &AcceptOffers) -> Option<()> {
        self.add_items(accept.offers.len(), accept.framework.as_str().len());
        for operation in &accept.operations {
            let (Operation::Launch(tasks) | Operation::LaunchGroup(tasks)) = operation else {
                return None;
            };
            for task in tasks {
                let LaunchSpec::Valid(task) = task else {
                    return None;
                };
                let executor = task.executor.as_ref().map_or(0, |it| it.info.len());
                let texts = task.task.as_str().len() + task.name.len();
                self.add_items(
                    1,
                    task.info.len() + executor + texts + resource_bytes(&task.resources),
                );
                self.add_task(&task.task);
            }
        }
        Some(())
    }
}

fn text_bytes(command: &regency_state::AcknowledgeUpdate) -> usize {
    let task = &command.task;
    task.framework.as_str().len() + task.task.as_str().len() + command.agent.as_str().len()
}

fn resource_bytes(resources: &Resources) -> usize {
    resources.entries().len() * RESOURCE_BYTES
}

/// The room that is left in the newest entry. Where a share is `None`, its command needs an entry of its own.
#[derive(Debug)]
pub struct EntryRoom {
    bytes_max: usize,
    /// What the entry holds, while it is open.
    taken: Option<BatchShare>,
}

impl EntryRoom {
    /// The room before the first entry, at a master that takes proposals of this size.
    #[must_use]
    pub fn new(proposal_bytes_max: usize) -> Self {
        Self {
            bytes_max: reports::entry_bytes_max(proposal_bytes_max).min(BYTES_MAX),
            taken: None,
        }
    }

    /// Whether there is an entry that further commands may join.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.taken.is_some()
    }

    /// Whether a command with this share may join the entry.
    #[must_use]
    pub fn fits(&self, share: Option<&BatchShare>) -> bool {
        let (Some(taken), Some(share)) = (&self.taken, share) else {
            return false;
        };
        taken.items + share.items <= ITEMS_MAX
            && taken.bytes + share.bytes <= self.bytes_max
            && taken.subjects.is_disjoint(&share.subjects)
    }

    /// Takes a share from the entry if it fits, and else from a new one. Returns whether it begins an entry.
    pub fn take(&mut self, share: Option<BatchShare>) -> bool {
        let fits = self.fits(share.as_ref());
        match (&mut self.taken, share) {
            (Some(taken), Some(share)) if fits => {
                taken.items += share.items;
                taken.bytes += share.bytes;
                taken.subjects.extend(share.subjects);
            }
            (taken, share) => {
                *taken = share.filter(|it| it.items < ITEMS_MAX && it.bytes < self.bytes_max);
            }
        }
        !fits
    }
}

/// The commands that wait for the log, each with a `T` for its verdict.
#[derive(Debug)]
pub struct EntryQueue<T> {
    entries: VecDeque<Vec<(Command, T)>>,
    /// The room of the last entry.
    room: EntryRoom,
}

impl<T> EntryQueue<T> {
    /// An empty queue at a master that takes proposals of this size.
    #[must_use]
    pub fn new(proposal_bytes_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            room: EntryRoom::new(proposal_bytes_max),
        }
    }

    /// Adds a command with its [`BatchShare::for_command`]. Returns whether it begins an entry.
    pub fn push(&mut self, command: Command, share: Option<BatchShare>, reply: T) -> bool {
        let begins_entry = self.room.take(share);
        if !begins_entry && let Some(entry) = self.entries.back_mut() {
            entry.push((command, reply));
        } else {
            self.entries.push_back(vec![(command, reply)]);
        }
        begins_entry
    }

    /// Lets no further command join the last entry.
    pub fn close(&mut self) {
        self.room.taken = None;
    }

    /// The first entry, unless it is open.
    pub fn pop_closed(&mut self) -> Option<Vec<(Command, T)>> {
        if self.room.is_open() && self.entries.len() == 1 {
            return None;
        }
        self.entries.pop_front()
    }

    /// Whether no command waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use regency_state::{
        DeclineOffers, FEATURE_LEVEL, KillTask, Proposal, RaiseFeatureLevel, RescindOffers,
        ReviveOffers,
    };
    use regency_types::{ClusterId, ClusterTime, DurationMs, OfferId, TaskKey, WallTime};

    use super::*;

    fn decline(n_offers: u64) -> Command {
        Command::DeclineOffers(DeclineOffers {
            framework: ClusterId(1).framework_id(1),
            offers: (0..n_offers).map(OfferId).collect(),
            refuse_for: DurationMs(0),
        })
    }

    fn kill(task: &str) -> Command {
        Command::KillTask(KillTask {
            task: TaskKey {
                framework: ClusterId(1).framework_id(1),
                task: TaskId::new(task).unwrap(),
            },
            agent: None,
            grace: None,
        })
    }

    /// The positions of the commands in each entry.
    fn entries(commands: Vec<Command>) -> Vec<Vec<usize>> {
        let mut state = State::default();
        state.apply(&Proposal {
            proposed_at: ClusterTime(0),
            wall: WallTime(0),
            command: Command::RaiseFeatureLevel(RaiseFeatureLevel {
                level: FEATURE_LEVEL,
            }),
        });
        let mut queue = EntryQueue::new(1 << 20);
        for (position, command) in commands.into_iter().enumerate() {
            let share = BatchShare::for_command(&command, &state);
            queue.push(command, share, position);
        }
        queue.close();
        let entries = std::iter::from_fn(|| queue.pop_closed());
        entries
            .map(|it| it.into_iter().map(|(_, position)| position).collect())
            .collect()
    }

    #[test]
    fn a_batch_is_bounded_in_items_and_no_command_overtakes_one_that_did_not_fit() {
        let commands = [300, 199, 2, 0, 501, 1].map(decline).into();
        let expected = [vec![0, 1], vec![2, 3], vec![4], vec![5]];
        assert_eq!(entries(commands), expected);
    }

    #[test]
    fn a_batch_is_bounded_in_bytes() {
        let revive = Command::ReviveOffers(ReviveOffers {
            framework: ClusterId(1).framework_id(1),
            roles: vec!["r".repeat(100_000)],
        });
        assert_eq!(entries(vec![revive; 3]), [vec![0, 1], vec![2]]);
    }

    #[test]
    fn an_entry_ends_before_a_second_change_of_a_task_and_around_a_command_that_goes_alone() {
        let rescind = Command::RescindOffers(RescindOffers { offers: Vec::new() });
        let commands = vec![
            kill("a"),
            kill("b"),
            kill("a"),
            decline(1),
            rescind,
            decline(1),
        ];
        let expected = [vec![0, 1], vec![2, 3], vec![4], vec![5]];
        assert_eq!(entries(commands), expected);
    }

    #[test]
    fn a_command_above_the_feature_level_joins_no_batch() {
        assert!(BatchShare::for_command(&decline(1), &State::default()).is_none());
    }
}
