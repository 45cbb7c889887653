//! The draft of a log entry that several requests share. This module is pure.
//!
//! To *plan* a request is to compute its change from a state, the *base*, which includes the changes of the requests
//! before it. Most changes write *documents*: the keyed values of the replicated state that hold apps, jobs and the like.

use std::collections::BTreeMap;

use regency_leader_core::batching::{BatchShare, EntryRoom};
use regency_state::{
    AtomicBatch, Audited, Command, DocumentWrite, Proposal, Refusal, State, WriteDocuments,
};
use regency_types::ClusterTime;
use regency_workload::stable_ports;

/// The *heads*: every change of apps rewrites the first document, and every change of jobs the second.
const HEAD_DOCUMENT_KEYS: [&str; 2] = ["services/head", "jobs/head"];

/// What one request commits.
#[derive(Debug, Clone, Default)]
pub(crate) struct Change {
    pub(crate) writes: Vec<DocumentWrite>,
    /// A command for settings that are not documents.
    pub(crate) command: Option<Command>,
    /// The audit record; its `command` is `None` until the entry is built.
    pub(crate) audit: Option<Audited>,
}

impl Change {
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.command.is_none()
    }
}

impl From<Vec<DocumentWrite>> for Change {
    fn from(writes: Vec<DocumentWrite>) -> Self {
        Self {
            writes,
            ..Self::default()
        }
    }
}

impl From<Command> for Change {
    fn from(command: Command) -> Self {
        Self {
            command: Some(command),
            ..Self::default()
        }
    }
}

/// The state on which a request is planned. `clone` costs O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct PlanBase {
    pub(crate) state: State,
    pub(crate) now: ClusterTime,
    /// The *catalogs* are parsed views of the apps and the jobs. Both may lag behind `state`, and advance only when a
    /// plan reads them.
    pub(super) services: regency_services::Catalog,
    pub(super) jobs: regency_jobs::Catalog,
}

impl PlanBase {
    pub(crate) fn services(&mut self) -> regency_services::Catalog {
        self.services.advance(&self.state);
        self.services.clone()
    }

    /// The catalog of apps as the plan last read it, without the plan's own change.
    pub(crate) fn services_before_change(&self) -> regency_services::Catalog {
        self.services.clone()
    }

    pub(crate) fn jobs(&mut self) -> regency_jobs::Catalog {
        self.jobs.advance(&self.state);
        self.jobs.clone()
    }

    /// Applies a change to this copy of the state only.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), Refusal> {
        let writes = Command::WriteDocuments(WriteDocuments {
            writes: change.writes.clone(),
        });
        let commands = change.command.iter().cloned().chain([writes]).collect();
        let proposal = Proposal {
            proposed_at: self.now,
            wall: self.state.wall(),
            command: Command::AtomicBatch(AtomicBatch { commands }),
        };
        self.state.apply(&proposal).verdict.map(drop)
    }
}

/// The changes that were collected for one log entry.
#[derive(Debug)]
pub(super) struct EntryDraft {
    writes: BTreeMap<String, DocumentWrite>,
    commands: Vec<Command>,
    audit_records: Vec<Audited>,
    room: EntryRoom,
}

impl EntryDraft {
    pub(super) fn new(proposal_bytes_max: usize) -> Self {
        Self {
            writes: BTreeMap::new(),
            commands: Vec::new(),
            audit_records: Vec::new(),
            room: EntryRoom::new(proposal_bytes_max),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.commands.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        !self.is_empty() && !self.room.is_open()
    }

    /// Whether a change fits into this entry. An empty one takes any change.
    pub(super) fn has_room(&self, change: &Change) -> bool {
        self.is_empty() || self.room.fits(self.share_of(change).as_ref())
    }

    /// `None` for a change with a command, which goes alone.
    fn share_of(&self, change: &Change) -> Option<BatchShare> {
        let writes = change.writes.iter().filter(|it| !self.absorbs(it));
        let share = || BatchShare::for_request(writes, change.audit.as_ref());
        change.command.is_none().then(share)
    }

    /// Whether `write` is merged with an earlier one of the same document, and so takes no room.
    ///
    /// Two kinds of documents may be written repeatedly, since unrelated requests have them in common. One is the
    /// heads. The other is the record of a stable port (a fixed port number at which tasks reach an app), as long as
    /// its value stays the same: every request that uses the port rewrites it.
    fn absorbs(&self, write: &DocumentWrite) -> bool {
        self.writes.get(&write.key).is_some_and(|earlier| {
            let is_same_port =
                earlier.key.starts_with(stable_ports::KIND.prefix) && earlier.value == write.value;
            is_same_port || HEAD_DOCUMENT_KEYS.contains(&&*write.key)
        })
    }

    /// Adds a change for which it has room.
    pub(super) fn add(&mut self, change: Change) {
        self.room.take(self.share_of(&change));
        for write in change.writes {
            // Two writes of one document are merged: the first one's precondition with the last one's value.
            let expected_version = self
                .writes
                .get(&write.key)
                .unwrap_or(&write)
                .expected_version;
            self.writes.insert(
                write.key.clone(),
                DocumentWrite {
                    expected_version,
                    ..write
                },
            );
        }
        self.commands.extend(change.command);
        self.audit_records.extend(change.audit);
    }

    /// The entry's command; `None` if it is empty.
    pub(super) fn into_command(mut self) -> Option<Command> {
        if !self.writes.is_empty() {
            let writes = self.writes.into_values().collect();
            self.commands
                .push(Command::WriteDocuments(WriteDocuments { writes }));
        }
        if self.commands.len() > 1 || self.audit_records.len() > 1 {
            // A batch is applied as a whole or not at all, so its audit records can simply follow its commands.
            self.commands
                .extend(self.audit_records.into_iter().map(Command::Audited));
            return Some(Command::AtomicBatch(AtomicBatch {
                commands: self.commands,
            }));
        }
        // A single command is wrapped in its audit record, which is then stored only if the command succeeds.
        let command = self.commands.pop()?;
        Some(match self.audit_records.pop() {
            Some(record) => Command::Audited(Audited {
                command: Some(Box::new(command)),
                ..record
            }),
            None => command,
        })
    }
}

#[cfg(test)]
mod tests {
    use regency_state::ExpireFilters;
    use regency_workload::document;

    use super::*;

    fn change(keys: &[&str], value: &str) -> Change {
        let put = |key: &&str| document::put(&State::default(), (*key).to_owned(), &value, None);
        Vec::from_iter(keys.iter().map(put)).into()
    }

    #[test]
    fn only_a_head_or_an_unchanged_port_is_written_twice_in_an_entry() {
        let mut draft = EntryDraft::new(1 << 20);
        draft.add(change(
            &["jobs/head", "jobs/job/a", "discovery/port/1"],
            "1",
        ));
        for (keys, value, fits) in [
            (["jobs/head", "jobs/job/b"], "2", true),
            (["jobs/head", "jobs/job/a"], "1", false),
            (["jobs/head", "discovery/port/1"], "1", true),
            (["jobs/head", "discovery/port/1"], "2", false),
        ] {
            assert_eq!(draft.has_room(&change(&keys, value)), fits, "{keys:?}");
        }
    }

    #[test]
    fn a_large_change_or_a_command_goes_alone() {
        let large = change(&["jobs/job/a"], &"a".repeat(4096));
        for alone in [large, Command::ExpireFilters(ExpireFilters).into()] {
            let mut draft = EntryDraft::new(4096);
            assert!(draft.has_room(&alone));
            draft.add(alone.clone());
            assert!(draft.is_full());

            let mut draft = EntryDraft::new(4096);
            draft.add(change(&["jobs/job/b"], ""));
            assert!(!draft.is_full() && !draft.has_room(&alone));
        }
    }
}
