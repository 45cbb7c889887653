//! A leader in the model test: its in-memory state, and its duties on top of the decisions of [`regency_leader_core`].

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::{Cycle, Options};
use regency_leader_core::agent_conflict::ContactHistory;
use regency_leader_core::awaited_frameworks::AwaitedFrameworks;
use regency_leader_core::decline_history::DeclineHistory;
use regency_leader_core::held_offers::HeldOffers;
use regency_leader_core::last_contact::LastContact;
use regency_leader_core::listening::{ListeningGaps, REPORT_INTERVAL_MS};
use regency_leader_core::liveness::{Presence, judge, silence};
use regency_leader_core::resumption::Resumption;
use regency_leader_core::retries::{Retries, Subject};
use regency_leader_core::{allocation, expiry};
use regency_mutants::{Mutant, on};
use regency_planner::{AppDemands, Inputs, Planner, RunDemands};
use regency_scripted::planning::issue;
use regency_state::model::{LeaderChangeReason, LeaderChangeStages};
use regency_state::{Command, ExpireFilters, State};
use regency_types::{
    AgentId, ClusterTime, DurationMs, FrameworkId, OfferId, StreamId, TaskKey, Term,
};

use super::ordered_calls::OrderedCalls;
use super::{AGENT_TIMEOUT, FRAMEWORK_GRACE, OFFER_GRACE};

/// A framework's stream at its leader.
#[derive(Debug)]
pub struct OpenStream {
    /// The index of the framework in the model.
    pub framework: usize,
    /// The subscription.
    pub stream: StreamId,
    /// Offers sent and not known to have ended.
    pub offers: BTreeSet<OfferId>,
}

/// One term of leadership.
#[derive(Debug)]
pub struct Leader {
    /// The term.
    pub term: Term,
    /// The state that this leader has applied.
    pub state: State,
    /// Monotonic milliseconds when it began to serve.
    pub began_ms: u64,
    /// Cluster time then.
    pub began_at: ClusterTime,
    /// Whether it was deposed and does not know.
    pub deposed: bool,
    /// The attachment of each agent to this leader.
    pub attached: BTreeMap<AgentId, u64>,
    /// The time of the last contact with each agent.
    pub last_heard: LastContact,
    /// The streams open here.
    pub streams: BTreeMap<FrameworkId, OpenStream>,
    pub(super) calls: OrderedCalls,
    /// Frameworks that are missing.
    pub awaited: AwaitedFrameworks,
    /// The schedule for resending updates.
    pub retries: Retries,
    /// Offers that expired because another framework was waiting.
    pub held_offers: HeldOffers,
    /// The history that decides which framework gets offers first.
    pub turns: DeclineHistory,
    /// The planner of the allocation duty.
    pub planner: Planner,
    /// The recovery progress since this leader began, until it is recorded.
    pub resumption: Option<Resumption>,
    /// The periods in which this leader could not receive from agents.
    listening: ListeningGaps,
    reported_ms: u64,
    /// The start and end of each period of overload, kept for the invariants.
    overloads: Vec<(u64, u64)>,
    cycles: u64,
}

/// Declines that a leader remembers: so few that some are forgotten.
const DECLINES_MAX: usize = 4;

impl Leader {
    /// A leader that begins now.
    #[must_use]
    pub fn new(term: Term, state: State, now_ms: u64) -> Self {
        Self {
            term,
            began_at: state.now(),
            resumption: Some(Resumption::new(&state, now_ms)),
            state,
            began_ms: now_ms,
            deposed: false,
            attached: BTreeMap::new(),
            last_heard: LastContact::default(),
            streams: BTreeMap::new(),
            calls: OrderedCalls::default(),
            awaited: AwaitedFrameworks::default(),
            retries: Retries::default(),
            held_offers: HeldOffers::default(),
            planner: Planner::default(),
            turns: DeclineHistory::new(DECLINES_MAX),
            listening: ListeningGaps::new(now_ms),
            reported_ms: now_ms,
            overloads: Vec::new(),
            cycles: 0,
        }
    }

    /// Cluster time as this leader counts it.
    #[must_use]
    pub fn cluster_time(&self, now_ms: u64) -> ClusterTime {
        self.began_at + DurationMs(now_ms.saturating_sub(self.began_ms))
    }

    /// Time has passed, in which it admitted agents or was overloaded.
    pub fn listen(&mut self, now_ms: u64, is_overloaded: bool) {
        if is_overloaded {
            self.overloads.push((self.reported_ms, now_ms));
        }
        while self.reported_ms < now_ms {
            self.reported_ms = now_ms.min(self.reported_ms + REPORT_INTERVAL_MS);
            self.listening.report(self.reported_ms, !is_overloaded);
        }
    }

    /// Returns how long the leader was overloaded since its last contact with an agent.
    #[must_use]
    pub fn overloaded_ms(&self, agent: &AgentId) -> u64 {
        let since_ms = self.last_heard.last_ms(agent).unwrap_or(self.began_ms);
        let overloads = self.overloads.iter();
        overloads
            .map(|(from_ms, to_ms)| to_ms.saturating_sub(since_ms.max(*from_ms)))
            .sum()
    }

    /// Returns how long an agent has been silent while the leader was listening.
    #[must_use]
    pub fn silent_ms(&self, agent: &AgentId, now_ms: u64) -> u64 {
        u64::try_from(self.presence(agent, now_ms).silent.as_millis()).unwrap_or(u64::MAX)
    }

    fn presence(&self, agent: &AgentId, now_ms: u64) -> Presence {
        let last_contact_ms = self.last_heard.last_ms(agent);
        let missed = |since_ms| self.listening.missed_ms(since_ms, now_ms);
        Presence {
            left: last_contact_ms.is_some() && !self.attached.contains_key(agent),
            has_had_contact: last_contact_ms.is_some() || on(Mutant::ElectionClearsSuspicion),
            ..silence(last_contact_ms, self.began_ms, now_ms, missed)
        }
    }

    /// The leader's view of an agent whose address another agent claims.
    pub fn probe_conflicting_agent(&mut self, agent: &AgentId, now_ms: u64) -> ContactHistory {
        let is_attached = self.attached.contains_key(agent);
        let last_heard = &mut self.last_heard;
        last_heard.probe(agent, is_attached, self.began_ms, now_ms)
    }

    /// The liveness duty.
    pub fn liveness_commands(&mut self, now_ms: u64) -> Vec<Command> {
        self.listen(now_ms, false);
        let now = self.cluster_time(now_ms);
        judge(&self.state, now, AGENT_TIMEOUT, |agent| {
            self.presence(agent, now_ms)
        })
    }

    /// The duty that records how it came to lead.
    pub fn leader_change_commands(&mut self, now_ms: u64) -> Vec<Command> {
        let due = |resumption: &mut Resumption| resumption.due_ms() <= now_ms;
        let Some(resumption) = self.resumption.take_if(due) else {
            return Vec::new();
        };
        let reason = LeaderChangeReason::Unknown;
        let stages = LeaderChangeStages::default();
        let record = resumption.record(self.term, None, reason, stages);
        vec![Command::RecordLeaderChange(record)]
    }

    /// The expiry duty.
    #[must_use]
    pub fn expiry_commands(&mut self, now_ms: u64) -> Vec<Command> {
        let now = self.cluster_time(now_ms);
        let mut commands = expiry::due(
            &self.state,
            &self
                .held_offers
                .overdue(&self.state, now, self.planner.awaited_agents()),
            now,
        );
        if expiry::filters_due(&self.state, now) {
            commands.push(Command::ExpireFilters(ExpireFilters));
        }
        commands
    }

    /// The duty that awaits frameworks.
    pub fn missing_framework_commands(&mut self, now_ms: u64) -> Vec<Command> {
        let streams = self.streams.keys().cloned().collect();
        self.awaited
            .check_timeouts(&self.state, &streams, now_ms, OFFER_GRACE, FRAMEWORK_GRACE)
    }

    /// The allocation duty.
    pub fn allocate(&mut self, now_ms: u64, timeout: Option<DurationMs>) -> Vec<Command> {
        let attached: BTreeSet<AgentId> = self.attached.keys().cloned().collect();
        let connected: BTreeSet<FrameworkId> = self.streams.keys().cloned().collect();
        if attached.is_empty() || connected.is_empty() {
            return Vec::new();
        }
        self.cycles += 1;
        let mut view = allocation::view(&self.state, &attached, &connected, |_| false);
        let now = self.cluster_time(now_ms);
        self.held_offers.exclude(&mut view, now);
        self.turns.annotate(&mut view, true, now);
        let cycle = Cycle {
            now,
            seed: self.term.0.wrapping_mul(1 << 32).wrapping_add(self.cycles),
        };
        let inputs = Inputs {
            state: &self.state,
            is_attached: &|agent| attached.contains(agent),
            apps: Some(AppDemands::default()),
            runs: Some(RunDemands::default()),
        };
        let plan = self.planner.plan(inputs, view, &Options::default(), cycle);
        self.turns.record_offers(&plan.offers);
        issue(&self.state, plan.offers, timeout).collect()
    }

    /// The duty that sends updates again: of which tasks, to which stream.
    pub fn updates_to_retry(&mut self, now_ms: u64) -> Vec<TaskKey> {
        self.retries.remove_acknowledged(&self.state);
        let mut due = Vec::new();
        for id in self.streams.keys() {
            let Some(framework) = self.state.framework(id) else {
                continue;
            };
            for task in self.state.tasks_of(framework) {
                let Some(update) = &task.unacked else {
                    continue;
                };
                let subject = Subject::Task(task.key.clone());
                if self.retries.reschedule_if_due(subject, update.uuid, now_ms) {
                    due.push(task.key.clone());
                }
            }
        }
        due
    }
}
