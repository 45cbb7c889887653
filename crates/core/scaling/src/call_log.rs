//! The leader's log of its calls of the program that the operator supplies to provision machines for agents: `list`,
//! `create NAME` and `destroy NAME`.
//!
//! The log decides when a call may begin, and keeps its last result. Waits are counted in rounds of the scaler.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::ClusterTime;

use crate::name::MachineName;
use crate::program::{Operation, ProgramCall, ProgramError};

/// The wait after a failed `create` or `destroy` doubles with each failure, up to this many rounds.
const RETRY_ROUNDS_MAX: u64 = 64;
/// The rounds between two listings.
const LIST_ROUNDS: u64 = 6;

#[derive(Debug, Default)]
struct CallRecord {
    began: ClusterTime,
    is_running: bool,
    has_succeeded: bool,
    failure: Option<String>,
    n_failures: u32,
    rounds_to_wait: u64,
}

/// The result of a `list`.
#[derive(Debug)]
pub(crate) struct MachineListing {
    pub(crate) began: ClusterTime,
    pub(crate) output: String,
}

/// The calls of this leader, in memory only. The next leader repeats those that the replicated state still needs.
#[derive(Debug, Default)]
pub(crate) struct CallLog {
    calls: BTreeMap<Operation, CallRecord>,
    /// The output of the last `list`, until the next round takes and checks it.
    pub(crate) unchecked_listing: Option<MachineListing>,
}

impl CallLog {
    /// Marks as running and returns the `needed` calls that may begin in this round. Ended calls that are no longer
    /// needed are forgotten. A machine has one call at a time, and `list` does not count against `running_max`.
    pub(crate) fn begin_due_calls(
        &mut self,
        needed: Vec<ProgramCall>,
        running_max: usize,
        now: ClusterTime,
    ) -> Vec<ProgramCall> {
        let needed_operations: BTreeSet<_> = needed.iter().map(|call| &call.operation).collect();
        self.calls
            .retain(|operation, record| record.is_running || needed_operations.contains(operation));
        let mut busy_machines = self.machines_with_running_call();
        let mut begun = Vec::new();
        for call in needed {
            let record = self.calls.entry(call.operation.clone()).or_default();
            record.rounds_to_wait = record.rounds_to_wait.saturating_sub(1);
            if record.is_running || record.rounds_to_wait > 0 {
                continue;
            }
            if let Operation::Create(machine) | Operation::Destroy(machine) = &call.operation {
                let must_wait =
                    busy_machines.len() >= running_max || busy_machines.contains(machine);
                // Unlike `list`, these calls are repeated only after a failure.
                if record.has_succeeded || must_wait {
                    continue;
                }
                busy_machines.insert(machine.clone());
            }
            record.is_running = true;
            record.began = now;
            begun.push(call);
        }
        begun
    }

    fn machines_with_running_call(&self) -> BTreeSet<MachineName> {
        self.calls
            .iter()
            .filter(|(_, record)| record.is_running)
            .filter_map(|(operation, _)| operation.machine())
            .map(MachineName::from)
            .collect()
    }

    /// Records the output or failure of a call. A successful `list` counts as running until a round has checked its
    /// output and called [`Self::end`].
    pub(crate) fn record(&mut self, operation: &Operation, result: Result<String, ProgramError>) {
        match result {
            Err(ProgramError(failure)) => self.end(operation, Some(failure)),
            Ok(output) => {
                if *operation == Operation::List
                    && let Some(record) = self.calls.get(operation)
                {
                    self.unchecked_listing = Some(MachineListing {
                        began: record.began,
                        output,
                    });
                } else {
                    self.end(operation, None);
                }
            }
        }
    }

    /// Ends a call, and sets the wait before the next call of the same operation.
    pub(crate) fn end(&mut self, operation: &Operation, failure: Option<String>) {
        let record = self.calls.entry(operation.clone()).or_default();
        record.n_failures = if failure.is_some() {
            record.n_failures + 1
        } else {
            0
        };
        record.rounds_to_wait = match operation {
            Operation::List => LIST_ROUNDS,
            _ => 2_u64
                .saturating_pow(record.n_failures)
                .min(RETRY_ROUNDS_MAX),
        };
        record.is_running = false;
        record.has_succeeded = failure.is_none();
        record.failure = failure;
    }

    /// Whether the last call of this operation succeeded.
    pub(crate) fn has_succeeded(&self, operation: &Operation) -> bool {
        self.calls
            .get(operation)
            .is_some_and(|record| record.has_succeeded)
    }

    pub(crate) fn failure(&self, operation: &Operation) -> Option<&String> {
        self.calls.get(operation)?.failure.as_ref()
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (&Operation, &String)> {
        self.calls
            .iter()
            .filter_map(|(operation, record)| Some((operation, record.failure.as_ref()?)))
    }
}
