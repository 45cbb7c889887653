//! The invariants, one per file, checked on the recorded history.
//!
//! Each invariant counts its checks. An invariant without any check was not tested.

mod crashes;
mod findings;
mod i01_launches;
mod i02_offers;
mod i03_resources;
mod i04_updates;
mod i05_states;
mod i06_ids;
mod i07_leaders;
mod i08_removed;
mod i09_lost;
mod i10_answered_writes;
mod i11_stale_reads;
mod i12_event_streams;
mod i13_digests;
mod i14_settings;
mod i15_frameworks;
mod i16_recovery;
mod i17_corruption;
mod i18_memory;
mod i19_overload;
mod jobs;
mod linearizability;
mod services;
mod stateful;

use serde::{Deserialize, Serialize};

use crate::history::History;
pub use stateful::check_stateful;

/// Maximum number of listed violations of an invariant; all are counted.
const LISTED_MAX: usize = 20;

/// Result of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Its short name.
    pub id: String,
    /// The invariant as a sentence.
    pub promise: String,
    /// Number of checks.
    pub checked: u64,
    /// Number of violations.
    pub n_violations: u64,
    /// Descriptions of the first violations.
    pub violations: Vec<String>,
    /// The reason if the checker has no result, which is a harness error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<String>,
}

impl Verdict {
    fn new(id: &str, promise: &str) -> Self {
        Self {
            id: id.to_owned(),
            promise: promise.to_owned(),
            checked: 0,
            n_violations: 0,
            violations: Vec::new(),
            undecided: None,
        }
    }

    /// Counts a check.
    fn count_check(&mut self) {
        self.checked += 1;
    }

    /// Records a violation.
    fn add_violation(&mut self, description: String) {
        self.n_violations += 1;
        if self.violations.len() < LISTED_MAX {
            self.violations.push(description);
        }
    }

    /// Counts a check, and records a violation unless it holds.
    fn require(&mut self, holds: bool, description: impl FnOnce() -> String) {
        self.count_check();
        if !holds {
            self.add_violation(description());
        }
    }

    /// Whether it was tested and not violated.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.checked > 0 && self.n_violations == 0 && self.undecided.is_none()
    }
}

/// Checks all invariants.
#[must_use]
pub fn check_all(history: &History) -> Vec<Verdict> {
    let mut verdicts = vec![
        i01_launches::check(history),
        i02_offers::check(history),
        i03_resources::check(history),
        i04_updates::check(history),
        i05_states::check(history),
        i06_ids::check(history),
        i07_leaders::check(history),
        i08_removed::check(history),
        i09_lost::check(history),
        i10_answered_writes::check(history),
        linearizability::check(history),
        i11_stale_reads::check(history),
        i12_event_streams::check(history),
        i13_digests::check(history),
        i14_settings::check(history),
        i15_frameworks::check(history),
        i16_recovery::check(history),
        i17_corruption::check(history),
        i18_memory::check(history),
        i19_overload::check(history),
        crashes::check(history),
        findings::check(history),
    ];
    verdicts.extend(services::check(history));
    verdicts.extend(jobs::check(history));
    verdicts.extend(history.stateful.iter().flat_map(check_stateful));
    verdicts
}

/// Constructed histories for tests.
#[cfg(test)]
pub(crate) mod fixtures {
    use crate::history::{
        FrameworkEvent, FrameworkEventKind, History, Operation, OperationOutcome, RegisterCall,
        SampleContent, StateSample,
    };

    pub(crate) fn operation(
        from_us: u64,
        to_us: u64,
        call: RegisterCall,
        outcome: OperationOutcome,
    ) -> Operation {
        Operation {
            client: 0,
            key: "k".to_owned(),
            call,
            master: 1,
            from_us,
            to_us,
            outcome,
        }
    }

    pub(crate) fn write(from_us: u64, to_us: u64, value: u64) -> Operation {
        operation(
            from_us,
            to_us,
            RegisterCall::Write(value),
            OperationOutcome::Written,
        )
    }

    pub(crate) fn unknown(from_us: u64, to_us: u64, value: u64) -> Operation {
        operation(
            from_us,
            to_us,
            RegisterCall::Write(value),
            OperationOutcome::Unknown,
        )
    }

    pub(crate) fn read_outcome(value: Option<u64>, index: u64) -> OperationOutcome {
        OperationOutcome::Read {
            value,
            index,
            digest: value.unwrap_or_default(),
            start: Some(0),
        }
    }

    pub(crate) fn read(from_us: u64, to_us: u64, value: Option<u64>) -> Operation {
        operation(from_us, to_us, RegisterCall::Read, read_outcome(value, 0))
    }

    pub(crate) fn framework(events: impl IntoIterator<Item = FrameworkEventKind>) -> History {
        let events = events.into_iter().zip(0..);
        History {
            framework_events: events
                .map(|(kind, at_us)| FrameworkEvent { at_us, kind })
                .collect(),
            healed_after_ms: Some(0),
            ..History::default()
        }
    }

    pub(crate) fn sample_at(at_us: u64, index: u64, content: SampleContent) -> StateSample {
        StateSample {
            from_us: at_us,
            to_us: at_us + 1,
            master: 1,
            index,
            consistent: true,
            content,
        }
    }

    pub(crate) fn launched(task: &str, offer: &str, reuses_offer: bool) -> [FrameworkEventKind; 2] {
        [
            FrameworkEventKind::Launching {
                task: task.to_owned(),
                offer: offer.to_owned(),
                agent: "S1".to_owned(),
                reuses_offer,
            },
            FrameworkEventKind::Launched {
                task: task.to_owned(),
            },
        ]
    }

    pub(crate) fn updated(task: &str, state: &str, uuid: &str) -> FrameworkEventKind {
        FrameworkEventKind::Updated {
            task: task.to_owned(),
            state: state.to_owned(),
            terminal: !matches!(state, "TASK_STARTING" | "TASK_RUNNING" | "TASK_UNREACHABLE"),
            uuid: uuid.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_in_which_nothing_happened_proves_nothing() {
        for verdict in check_all(&History::default()) {
            // The absence of findings needs no observations.
            assert_eq!(verdict.holds(), verdict.id == "findings", "{verdict:?}");
            assert_eq!(verdict.n_violations, 0, "{verdict:?}");
        }
    }
}
