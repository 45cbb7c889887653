//! The draft of a log entry that several requests share. This module is pure.
//!
//! To *plan* a request is to compute its change from a state, the *base*, which includes the changes of the requests
//! before it. Most changes write *documents*: the keyed values of the replicated state that hold apps, jobs and the like.

use std::collections::BTreeMap;

use regency_state::{
    AtomicBatch, Audited, Command, DocumentWrite, Proposal, Refusal, State, WriteDocuments,
};
use regency_types::ClusterTime;
use regency_workload::document::{self, ENTRY_OVERHEAD_BYTES, WRITE_OVERHEAD_BYTES};
use regency_workload::stable_ports;

/// The limits of a shared entry. A larger change gets an entry of its own.
const WRITES_MAX: usize = 2_000;
const BYTES_MAX: usize = 1 << 20;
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

    fn bytes(&self) -> usize {
        let writes = self
            .writes
            .iter()
            .map(|it| document::size(it) + WRITE_OVERHEAD_BYTES);
        ENTRY_OVERHEAD_BYTES + writes.sum::<usize>()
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
#[derive(Debug, Default)]
pub(super) struct EntryDraft {
    writes: BTreeMap<String, DocumentWrite>,
    commands: Vec<Command>,
    audit_records: Vec<Audited>,
    bytes: usize,
    bytes_max: usize,
}

impl EntryDraft {
    pub(super) fn new(proposal_bytes_max: usize) -> Self {
        Self {
            bytes_max: BYTES_MAX.min(proposal_bytes_max / 2),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > self.bytes_max
    }

    /// Whether a change fits into this entry. A second change of a document must wait for the next entry, because
    /// events are derived from the states between entries.
    pub(super) fn has_room(&self, change: &Change) -> bool {
        if self.is_empty() {
            return true;
        }
        let is_within_limits = self.bytes + change.bytes() <= self.bytes_max
            && self.writes.len() + change.writes.len() <= WRITES_MAX;
        is_within_limits && !change.writes.iter().any(|write| self.conflicts_with(write))
    }

    /// Whether `write` must wait because this entry already writes the same document.
    ///
    /// Two kinds of documents may be written repeatedly, since unrelated requests have them in common. One is the
    /// heads. The other is the record of a stable port (a fixed port number at which tasks reach an app), as long as
    /// its value stays the same: every request that uses the port rewrites it.
    fn conflicts_with(&self, write: &DocumentWrite) -> bool {
        let Some(earlier) = self.writes.get(&write.key) else {
            return false;
        };
        let is_same_port =
            earlier.key.starts_with(stable_ports::KIND.prefix) && earlier.value == write.value;
        let may_be_rewritten = is_same_port || HEAD_DOCUMENT_KEYS.contains(&&*write.key);
        !may_be_rewritten
    }

    pub(super) fn add(&mut self, change: Change) {
        self.bytes += change.bytes();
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
