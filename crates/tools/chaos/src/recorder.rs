//! The recorder that clients and faults share: the known masters, the clock of the run, and the growing history.
//!
//! The *history* is what the run is checked by afterwards. A *register* is a value in the cluster that clients write
//! and read. A *finding* is wrong behaviour of the cluster, unlike an error of the harness itself.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use regency_client::Http;

use crate::driver::{Kind, Member, ProcessExit};
use crate::finding::Finding;
use crate::history::{FrameworkEvent, FrameworkEventKind, History, Operation, OperationOutcome};
use crate::shell::CommandFailure;

/// Collects the observations of all clients and faults of a run.
#[derive(Debug)]
pub struct Recorder {
    origin: Instant,
    http: Http,
    history: Mutex<History>,
    masters: Mutex<BTreeMap<u64, KnownMaster>>,
    /// Number of successful operations.
    pub answered: AtomicU64,
    /// Number of operations that failed, or whose outcome is unknown.
    pub unanswered: AtomicU64,
    last_register_value: AtomicU64,
}

/// A master that clients know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownMaster {
    /// Its `host:port`.
    pub http: String,
    /// Number of restarts of the master.
    pub n_restarts: u32,
    /// Whether it runs the older release, in a test of an upgrade.
    pub old: bool,
}

impl KnownMaster {
    fn new(http: String) -> Self {
        Self {
            http,
            n_restarts: 0,
            old: false,
        }
    }
}

impl Recorder {
    /// Starts the clock, with these masters.
    #[must_use]
    pub fn new(masters: impl IntoIterator<Item = (u64, String)>) -> Self {
        let masters = masters.into_iter();
        Self {
            origin: Instant::now(),
            http: Http::default(),
            history: Mutex::default(),
            masters: Mutex::new(
                masters
                    .map(|(id, http)| (id, KnownMaster::new(http)))
                    .collect(),
            ),
            answered: AtomicU64::new(0),
            unanswered: AtomicU64::new(0),
            last_register_value: AtomicU64::new(0),
        }
    }

    /// Returns this recorder with the TLS settings and credentials of `http` for its clients.
    #[must_use]
    pub fn with_http(self, http: Http) -> Self {
        Self { http, ..self }
    }

    /// A client with connections of its own.
    #[must_use]
    pub fn http(&self) -> Http {
        self.http.with_own_connections()
    }

    /// Microseconds since the start of the run.
    #[must_use]
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// The history.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_masters(&self) -> MutexGuard<'_, BTreeMap<u64, KnownMaster>> {
        self.masters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The masters that clients know.
    #[must_use]
    pub fn masters(&self) -> BTreeMap<u64, KnownMaster> {
        self.lock_masters().clone()
    }

    pub(crate) fn voters(&self) -> Vec<u64> {
        self.lock_masters().keys().copied().collect()
    }

    /// The HTTP addresses of the known masters.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.lock_masters()
            .values()
            .map(|master| master.http.clone())
            .collect()
    }

    /// The master at an address.
    #[must_use]
    pub fn master_at(&self, address: &str) -> Option<u64> {
        let masters = self.lock_masters();
        let mut matches = masters.iter().filter(|(_, master)| master.http == address);
        matches.next().map(|(id, _)| *id)
    }

    /// Records that a master is about to be restarted.
    pub fn count_restart(&self, id: u64) {
        if let Some(master) = self.lock_masters().get_mut(&id) {
            master.n_restarts += 1;
        }
    }

    /// Records that a master replaced another one.
    pub fn replace_master(&self, old: u64, new: u64, http: String) {
        let mut masters = self.lock_masters();
        masters.remove(&old);
        masters.insert(new, KnownMaster::new(http));
    }

    /// Records that a master joined.
    pub fn add_master(&self, id: u64, http: String) {
        self.lock_masters().insert(id, KnownMaster::new(http));
    }

    /// Whether a master runs the older release, in a test of an upgrade.
    #[must_use]
    pub fn is_old(&self, id: u64) -> bool {
        self.lock_masters()
            .get(&id)
            .is_some_and(|master| master.old)
    }

    /// Records whether a master runs the older release; agents are ignored.
    pub fn set_old_program(&self, member: Member, old: bool) {
        let mut masters = self.lock_masters();
        if let (Kind::Master, Some(master)) = (member.kind, masters.get_mut(&member.id)) {
            master.old = old;
        }
    }

    /// A value that no register ever had.
    pub fn unique_register_value(&self) -> u64 {
        self.last_register_value.fetch_add(1, Relaxed) + 1
    }

    /// Records a finished operation.
    pub fn add_operation(&self, operation: Operation) {
        match operation.outcome {
            OperationOutcome::Written | OperationOutcome::Read { .. } => {
                self.answered.fetch_add(1, Relaxed)
            }
            OperationOutcome::Failed | OperationOutcome::Unknown => {
                self.unanswered.fetch_add(1, Relaxed)
            }
        };
        self.history().operations.push(operation);
    }

    /// Whether a write that started after this time succeeded.
    pub(crate) fn has_written_since(&self, since_us: u64) -> bool {
        let history = self.history();
        let mut writes = history.acknowledged_writes().rev();
        writes.any(|write| write.from_us > since_us)
    }

    /// Records unexpected exits.
    pub fn add_crashes(&self, exits: &[ProcessExit]) {
        for exit in exits.iter().map(ProcessExit::to_string) {
            self.note_time(&exit);
            self.history().crashes.push(exit);
        }
    }

    fn note_time(&self, message: &str) {
        let mut history = self.history();
        let entry = history.noticed_at_us.entry(message.to_owned());
        entry.or_insert(self.now_us());
    }

    /// Records a [`Finding`] or a [`CommandFailure`] in the history, and appends other errors to `harness_errors`.
    pub(crate) fn add_error(&self, error: &anyhow::Error, harness_errors: &mut Vec<String>) {
        let message = format!("{error:#}");
        if error.is::<Finding>() {
            self.add_finding(message);
        } else if error.is::<CommandFailure>() {
            self.history().failed_commands.push(message);
        } else {
            harness_errors.push(message);
        }
    }

    /// Records a finding without ending the run.
    pub fn add_finding(&self, message: String) {
        self.note_time(&message);
        self.history().findings.push(message);
    }

    /// Records an event or call of a framework.
    pub fn add_framework_event(&self, kind: FrameworkEventKind) {
        let at_us = self.now_us();
        self.history()
            .framework_events
            .push(FrameworkEvent { at_us, kind });
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;
    use crate::finding::ensure_or_finding;

    #[test]
    fn a_finding_is_recognized_under_any_error_context() {
        let record = Recorder::new([]);
        let finding = ensure_or_finding(false, || "it runs on".to_owned());
        let finding = finding
            .context("step 3")
            .context("a fault")
            .expect_err("one");
        let mut harness_errors = Vec::new();
        record.add_error(&finding, &mut harness_errors);
        assert!(harness_errors.is_empty());
        let trouble = anyhow::anyhow!("no port").context("step 4");
        record.add_error(&trouble, &mut harness_errors);
        assert_eq!(harness_errors, ["step 4: no port"]);
        let findings = &record.history().findings;
        assert_eq!(*findings, ["a fault: step 3: it runs on"]);
    }
}
