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
use crate::narrative::{self, TimedEvent};
pub use stateful::check_stateful;

/// Maximum number of listed violations of an invariant; all are counted.
const LISTED_MAX: usize = 20;

/// Result of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Its id, such as `I1`.
    pub id: String,
    /// Its name, in a few words.
    #[serde(default)]
    pub name: String,
    /// The invariant as a sentence.
    pub promise: String,
    /// Number of checks.
    pub checked: u64,
    /// Number of violations.
    pub n_violations: u64,
    /// Descriptions of the first violations.
    pub violations: Vec<String>,
    /// The history of each of `violations`; empty where the evidence has no times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub histories: Vec<Vec<TimedEvent>>,
    /// The reason if the checker has no result, which is a harness error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<String>,
}

impl Verdict {
    fn new(id: &str, name: &str, promise: &str) -> Self {
        Self {
            id: id.to_owned(),
            name: name.to_owned(),
            promise: promise.to_owned(),
            checked: 0,
            n_violations: 0,
            violations: Vec::new(),
            histories: Vec::new(),
            undecided: None,
        }
    }

    /// Counts a check.
    fn count_check(&mut self) {
        self.checked += 1;
    }

    /// Records a violation whose evidence has no times.
    fn add_violation(&mut self, description: String) {
        self.add_violation_with(description, Vec::new);
    }

    /// Records a violation with the observations that show it.
    fn add_violation_with(
        &mut self,
        description: String,
        observations: impl FnOnce() -> Vec<TimedEvent>,
    ) {
        self.n_violations += 1;
        if self.violations.len() < LISTED_MAX {
            self.violations.push(description);
            self.histories.push(observations());
        }
    }

    /// Records a violation that one observation shows.
    fn add_violation_at(&mut self, at_us: u64, description: String) {
        self.add_violation_with(description, || {
            vec![TimedEvent::new(at_us, "the violation is observed")]
        });
    }

    /// Records a violation that the framework's events about a task, an offer or itself show.
    fn add_violation_about(&mut self, history: &History, id: &str, description: String) {
        self.add_violation_with(description, || narrative::framework_events(history, id));
    }

    /// Records a crash or a finding.
    fn add_noticed_violation(&mut self, history: &History, description: &str) {
        match history.noticed_at_us.get(description) {
            Some(at_us) => self.add_violation_at(*at_us, description.to_owned()),
            None => self.add_violation(description.to_owned()),
        }
    }

    /// As [`Self::require`], for an observation at this time.
    fn require_at(&mut self, at_us: u64, holds: bool, description: impl FnOnce() -> String) {
        self.count_check();
        if !holds {
            self.add_violation_at(at_us, description());
        }
    }

    /// Counts a check, and records a violation unless it holds.
    fn require(&mut self, holds: bool, description: impl FnOnce() -> String) {
        self.count_check();
        if !holds {
            self.add_violation(description());
        }
    }

    /// Its id and its name.
    #[must_use]
    pub fn title(&self) -> String {
        format!("{} ({})", self.id, self.name)
    }

    /// The first violations, each with its history.
    pub fn listed_violations(&self) -> impl Iterator<Item = (&str, &[TimedEvent])> {
        self.violations.iter().enumerate().map(|(n, violation)| {
            let events = self.histories.get(n).map(Vec::as_slice);
            (violation.as_str(), events.unwrap_or_default())
        })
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
    for events in verdicts
        .iter_mut()
        .flat_map(|verdict| &mut verdict.histories)
    {
        *events = narrative::with_context(history, std::mem::take(events));
    }
    verdicts
}

/// Constructed histories for tests.
#[cfg(test)]
pub(crate) mod fixtures {
    use crate::history::{
        FrameworkEvent, FrameworkEventKind, History, Operation, OperationOutcome, RegisterCall,
        SampleContent, StateSample,
    };
    use crate::phases::FaultPhase;
    use crate::scenario::Nemesis;

    pub(crate) fn phase(step: usize, at_ms: u64, promised_since_ms: Option<u64>) -> FaultPhase {
        FaultPhase {
            at_us: at_ms * 1000,
            step,
            nemesis: Nemesis::LeaderKill,
            description: "a fault".to_owned(),
            in_force: vec![Nemesis::LeaderKill],
            promised_since_us: promised_since_ms.map(|ms| ms * 1000),
        }
    }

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
