//! Workload clients that write and read registers during a chaos test, and record each operation for the consistency
//! checks. A *register* is the weight of an otherwise unused role.
//!
//! A *consistent* read must return the newest value. A *stale* read returns whatever its master has applied, and may
//! require a minimum log index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use regency_client::Http;
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64;

use super::operator::{self, TIMEOUT};
use crate::history::{Operation, OperationOutcome, RegisterCall};
use crate::recorder::Recorder;

/// Interval at which new registers are used, so that writes with an unknown outcome do not accumulate.
const KEY_LIFE_US: u64 = 15_000_000;
/// Pause after a master that does not answer.
const BACKOFF: Duration = Duration::from_millis(30);
/// One of this many reads is not a consistent one.
const STALE_ONE_OF: u32 = 3;

/// A writer or reader.
pub(super) struct RegisterClient {
    pub(super) id: u32,
    pub(super) is_writer: bool,
    pub(super) record: Arc<Recorder>,
    /// The number of registers in use at the same time.
    pub(super) n_registers: u32,
    pub(super) pause: Duration,
    /// The name of the run, with which the names of its registers begin.
    pub(super) run: String,
    pub(super) rng: StdRng,
    pub(super) highest_index_read: u64,
}

/// An operation in flight, recorded on drop. If its client is stopped before the response, its outcome is unknown.
struct PendingOperation<'a> {
    operation: Option<Operation>,
    record: &'a Recorder,
}

impl<'a> PendingOperation<'a> {
    fn new(operation: Operation, record: &'a Recorder) -> Self {
        Self {
            operation: Some(operation),
            record,
        }
    }

    fn finish(mut self, master: u64, outcome: OperationOutcome) {
        if let Some(operation) = &mut self.operation {
            operation.master = master;
            operation.outcome = outcome;
        }
    }
}

impl Drop for PendingOperation<'_> {
    fn drop(&mut self) {
        if let Some(mut operation) = self.operation.take() {
            operation.to_us = self.record.now_us();
            self.record.add_operation(operation);
        }
    }
}

/// The state that a read accepts.
#[derive(Clone, Copy)]
enum ReadKind {
    Consistent,
    AnyState,
    MinIndex(u64),
}

#[derive(Deserialize)]
struct Weight {
    role: String,
    weight: f64,
}

impl RegisterClient {
    /// Never returns.
    pub(super) async fn run(mut self) {
        let http = self.record.http();
        let mut master = self.random_master();
        loop {
            let (outcome, last_master) = self.perform_random_operation(&http, master).await;
            let mut pause = self.pause;
            match outcome {
                // Writers stay at the master they were redirected to; readers use all masters.
                OperationOutcome::Written => master = last_master,
                OperationOutcome::Read { index, .. } => {
                    self.highest_index_read = self.highest_index_read.max(index);
                    master = self.random_master();
                }
                OperationOutcome::Failed | OperationOutcome::Unknown => {
                    master = self.random_master();
                    pause = pause.max(BACKOFF);
                }
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Sends and records one operation. Also returns the master to which redirects led.
    async fn perform_random_operation(
        &mut self,
        http: &Http,
        master: u64,
    ) -> (OperationOutcome, u64) {
        let from_us = self.record.now_us();
        let key = self.choose_register(from_us);
        let call = self.choose_call();
        // `read` compares this with the count after the response, to detect a restart during the request.
        let restarts_before = self.restart_count(master);
        let pending = PendingOperation::new(
            Operation {
                client: self.id,
                key: key.clone(),
                call,
                master,
                from_us,
                to_us: from_us,
                outcome: OperationOutcome::Unknown,
            },
            &self.record,
        );
        let read = |kind: ReadKind| self.read(http, master, &key, kind, restarts_before);
        let (outcome, last_master) = match call {
            RegisterCall::Write(value) => self.write(http, master, &key, value).await,
            RegisterCall::Read => (read(ReadKind::Consistent).await, master),
            RegisterCall::ReadStale(0) => (read(ReadKind::AnyState).await, master),
            RegisterCall::ReadStale(index) => (read(ReadKind::MinIndex(index)).await, master),
        };
        pending.finish(last_master, outcome);
        (outcome, last_master)
    }

    fn choose_register(&mut self, now_us: u64) -> String {
        let number = self.rng.random_range(0..self.n_registers);
        let period = now_us / KEY_LIFE_US;
        format!("{}-{number}-{period}", self.run)
    }

    fn choose_call(&mut self) -> RegisterCall {
        if self.is_writer {
            RegisterCall::Write(self.record.unique_register_value())
        } else if self.rng.random_range(0..STALE_ONE_OF) > 0 {
            RegisterCall::Read
        } else if self.rng.random() {
            // The argument is the lowest log index that the master must have applied; 0 sets no bound.
            RegisterCall::ReadStale(self.highest_index_read)
        } else {
            RegisterCall::ReadStale(0)
        }
    }

    fn random_master(&mut self) -> u64 {
        let masters = self.record.masters();
        let n = self.rng.random_range(0..masters.len().max(1));
        masters.keys().nth(n).copied().unwrap_or_default()
    }

    fn restart_count(&self, master: u64) -> Option<u32> {
        Some(self.record.masters().get(&master)?.n_restarts)
    }

    fn address(&self, master: u64) -> Option<String> {
        self.record
            .masters()
            .get(&master)
            .map(|known| known.http.clone())
    }

    /// Writes a register, beginning at the master `first`. Also returns the master to which redirects led.
    async fn write(
        &self,
        http: &Http,
        first: u64,
        key: &str,
        value: u64,
    ) -> (OperationOutcome, u64) {
        let body = serde_json::json!({
            "type": "UPDATE_WEIGHTS",
            "update_weights": {"weight_infos": [{"role": key, "weight": value}]},
        });
        operator::write(http, &self.record, first, &body).await
    }

    /// Reads a register from `/weights`.
    ///
    /// A master may return older data after a restart, so reads are checked for their order only within one process.
    /// The field `start` of the outcome identifies that process by the master's number of restarts. It is `None` if
    /// that number no longer equals `restarts_before`, because either process may then have responded.
    async fn read(
        &self,
        http: &Http,
        master: u64,
        key: &str,
        kind: ReadKind,
        restarts_before: Option<u32>,
    ) -> OperationOutcome {
        let Some(address) = self.address(master) else {
            return OperationOutcome::Failed;
        };
        let answer = match kind {
            ReadKind::Consistent => {
                http.get_with(&address, "/weights?consistent=true", &[], TIMEOUT)
                    .await
            }
            ReadKind::AnyState => http.get_with(&address, "/weights", &[], TIMEOUT).await,
            ReadKind::MinIndex(index) => {
                let index = index.to_string();
                let headers = [("x-regency-min-index", index.as_str())];
                http.get_with(&address, "/weights", &headers, TIMEOUT).await
            }
        };
        let Ok(answer) = answer else {
            return OperationOutcome::Failed;
        };
        if !answer.status.is_success() {
            return OperationOutcome::Failed;
        }
        let index = answer.headers.get("x-regency-index");
        let index = index.and_then(|value| value.to_str().ok()?.parse().ok());
        let weights = serde_json::from_slice::<Vec<Weight>>(&answer.body);
        let (Some(index), Ok(weights)) = (index, weights) else {
            // An unreadable response, or one without an index, is recorded with index 0, which the check of stale reads
            // (invariant I11) reports.
            return OperationOutcome::Read {
                value: None,
                index: 0,
                digest: xxh3_64(&answer.body),
                start: restarts_before,
            };
        };
        let weight_by_role: BTreeMap<&str, f64> = weights
            .iter()
            .map(|entry| (entry.role.as_str(), entry.weight))
            .collect();
        let is_same_process =
            restarts_before.is_some() && self.restart_count(master) == restarts_before;
        OperationOutcome::Read {
            value: weight_by_role.get(key).map(|weight| *weight as u64),
            index,
            digest: xxh3_64(&answer.body),
            start: restarts_before.filter(|_| is_same_process),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_whose_client_is_stopped_is_recorded_as_unknown() {
        let record = Recorder::new([]);
        let write = |value| Operation {
            client: 1,
            key: "a".to_owned(),
            call: RegisterCall::Write(value),
            master: 1,
            from_us: 0,
            to_us: 0,
            outcome: OperationOutcome::Unknown,
        };
        PendingOperation::new(write(1), &record).finish(2, OperationOutcome::Written);
        drop(PendingOperation::new(write(2), &record));
        let history = record.history();
        let outcomes: Vec<OperationOutcome> = history
            .operations
            .iter()
            .map(|entry| entry.outcome)
            .collect();
        assert_eq!(
            outcomes,
            [OperationOutcome::Written, OperationOutcome::Unknown]
        );
    }
}
