//! The report of a run as JSON, with everything needed to examine and repeat it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::history::{History, LeaderObservation, OperationOutcome, RegisterCall};
use crate::invariants::Verdict;
use crate::scenario::{Nemesis, Scenario};
use crate::schedule::Step;

/// Version of the report format.
pub const VERSION: u32 = 1;
/// Length of the intervals in which responses are counted.
pub const BUCKET_MS: u64 = 250;

/// Result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunResult {
    /// Every required fault took effect, and every tested invariant held.
    Passed,
    /// An invariant was violated.
    Failed,
    /// Inconclusive: a required fault did not take effect, an invariant was not tested, or a user's command failed.
    #[serde(rename = "void")]
    Inconclusive,
    /// Harness error without a violated invariant: the run says nothing about the cluster.
    #[serde(rename = "trouble")]
    HarnessError,
}

impl RunResult {
    /// The exit status. 2 is for invalid command lines.
    #[must_use]
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed => 1,
            Self::Inconclusive => 3,
            Self::HarnessError => 4,
        }
    }

    /// For display.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::Inconclusive => "INCONCLUSIVE",
            Self::HarnessError => "HARNESS ERROR",
        }
    }
}

/// One injected fault, with its observed effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectedFault {
    /// Index of its step in the schedule.
    pub step: usize,
    /// The kind of fault.
    pub nemesis: Nemesis,
    /// Start time of the fault, in microseconds.
    pub from_us: u64,
    /// Time at which the fault was undone.
    pub to_us: u64,
    /// The affected members or links.
    pub targets: Vec<String>,
    /// Number of observed effects, such as killed processes; 0 if it had none.
    pub confirmed: u64,
    /// The observed effect, as text.
    pub evidence: String,
}

impl InjectedFault {
    pub(crate) fn had_effect(&self) -> bool {
        self.confirmed > 0
    }
}

/// Counts of the injections of one kind of fault in a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultCoverage {
    /// Whether the run is inconclusive without it.
    pub demanded: bool,
    /// Number of times the fault was injected.
    pub tried: u64,
    /// Number of times the fault took effect.
    pub struck: u64,
    /// The reason why the fault is unavailable here.
    #[serde(rename = "lacks", default, skip_serializing_if = "Option::is_none")]
    pub unavailable: Option<String>,
}

impl FaultCoverage {
    /// Counts an injection, and whether it took effect.
    pub(crate) fn count(&mut self, fault: &InjectedFault) {
        self.tried += 1;
        self.struck += u64::from(fault.had_effect());
    }
}

/// Counts of the operations that ended in one interval of [`BUCKET_MS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeBucket {
    /// Writes that were answered.
    pub written: u64,
    /// Writes that failed, or whose outcome is unknown.
    pub not_written: u64,
    /// Consistent reads that were answered.
    pub read: u64,
    /// The slowest write that was answered, in microseconds.
    pub slowest_us: u64,
}

/// An earlier release, which some members run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldRelease {
    /// Its program.
    pub program: PathBuf,
    /// Number of masters that initially run this release, counted from the first. All agents run it.
    pub masters: u16,
}

/// The report of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    /// [`VERSION`].
    pub version: u32,
    /// Result of the run.
    pub result: RunResult,
    /// Reasons for the result, besides violated invariants.
    pub reasons: Vec<String>,
    /// Version of the program.
    pub program: String,
    /// The seed.
    pub seed: u64,
    /// Planned duration of fault injection, in milliseconds.
    pub run_for_ms: u64,
    /// The actual duration, including recovery.
    pub ran_ms: u64,
    /// `local` or `command`.
    pub driver: String,
    /// Number of masters at the start.
    pub masters: u64,
    /// Additional flags of the masters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub master_flags: Vec<String>,
    /// The members that ran an earlier release at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old: Option<OldRelease>,
    /// A copy of the scenario.
    pub scenario: Scenario,
    /// All faults that were drawn from the seed.
    pub schedule: Vec<Step>,
    /// The faults that were injected.
    pub strikes: Vec<InjectedFault>,
    /// Masters that were killed with `kill -9`.
    #[serde(default)]
    pub kills: u64,
    /// The required number of such kills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kills_demanded: Option<u64>,
    /// Coverage of each fault.
    pub coverage: BTreeMap<Nemesis, FaultCoverage>,
    /// Results of the invariants.
    pub verdicts: Vec<Verdict>,
    /// The longest write outage, in milliseconds.
    pub longest_outage_ms: u64,
    /// Start time of the longest outage.
    pub longest_outage_at_ms: u64,
    /// Responses over time, in intervals of [`BUCKET_MS`].
    pub buckets: Vec<TimeBucket>,
    /// The whole history.
    pub history: History,
}

impl Report {
    /// Parses a report.
    ///
    /// # Errors
    /// When the text is no report, or has an unsupported version.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let head: Head = serde_json::from_str(text)?;
        anyhow::ensure!(
            head.version == VERSION,
            "'version' is {}; this program supports {VERSION}",
            head.version
        );
        Ok(serde_json::from_str(text)?)
    }

    /// Formats the number of terms led by the earlier release and by the release under test.
    #[must_use]
    pub fn terms_led_text(&self) -> String {
        let [old, new] = terms_led(&self.history.leaders);
        format!("{old} terms led by the old program, {new} by the new one")
    }
}

/// Returns the numbers of terms led by masters of the old program and of the new one.
#[must_use]
pub fn terms_led(leaders: &[LeaderObservation]) -> [usize; 2] {
    [true, false].map(|old| {
        let led = leaders.iter().filter(|leader| leader.master.is_some());
        let terms = led
            .filter(|leader| leader.old == old)
            .map(|leader| leader.term);
        terms.collect::<BTreeSet<_>>().len()
    })
}

/// Counts the operations of each interval.
#[must_use]
pub fn buckets(history: &History, ran_ms: u64) -> Vec<TimeBucket> {
    let n = usize::try_from(ran_ms / BUCKET_MS + 1).unwrap_or_default();
    let mut buckets = vec![TimeBucket::default(); n];
    for operation in &history.operations {
        let index = usize::try_from(operation.to_us / 1000 / BUCKET_MS).unwrap_or(usize::MAX);
        let Some(bucket) = buckets.get_mut(index) else {
            continue;
        };
        match (operation.call, operation.outcome) {
            (RegisterCall::Write(_), OperationOutcome::Written) => {
                bucket.written += 1;
                let took = operation.to_us - operation.from_us;
                bucket.slowest_us = bucket.slowest_us.max(took);
            }
            (RegisterCall::Write(_), _) => bucket.not_written += 1,
            (RegisterCall::Read, OperationOutcome::Read { .. }) => bucket.read += 1,
            _ => {}
        }
    }
    buckets
}

/// The longest write outage between the first write and `end_us`, and its start; in milliseconds.
#[must_use]
pub fn longest_outage(history: &History, end_us: u64) -> (u64, u64) {
    let mut times: Vec<u64> = history.acknowledged_writes().map(|it| it.to_us).collect();
    let has_no_write = times.is_empty();
    times.push(end_us);
    times.sort_unstable();
    let mut last = if has_no_write { 0 } else { times[0] };
    // Pairs of a duration and a start compare by duration first.
    let mut longest = (0, 0);
    for at in times {
        longest = longest.max((at.saturating_sub(last), last));
        last = at;
    }
    let (duration_us, start_us) = longest;
    (duration_us / 1000, start_us / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{unknown, write};

    #[test]
    fn outages_and_answers_are_counted() {
        let history = History {
            operations: vec![
                write(0, 100_000, 1),
                unknown(200_000, 2_200_000, 2),
                write(2_000_000, 2_300_000, 3),
            ],
            ..History::default()
        };
        assert_eq!(longest_outage(&history, 2_400_000), (2_200, 100));
        assert_eq!(longest_outage(&History::default(), 9_000), (9, 0));
        let buckets = buckets(&history, 2_400);
        assert_eq!((buckets[0].written, buckets[0].slowest_us), (1, 100_000));
        assert_eq!((buckets[8].not_written, buckets[9].written), (1, 1));
    }

    #[test]
    fn terms_are_counted_by_the_program_of_their_leader() {
        let led = |master, term, old| LeaderObservation {
            at_us: 0,
            master,
            term,
            old,
        };
        let leaders = [
            led(Some(1), 1, true),
            led(None, 1, false),
            led(Some(1), 1, true),
            led(Some(2), 2, false),
            led(Some(3), 4, false),
        ];
        assert_eq!(terms_led(&leaders), [1, 2]);
    }

    #[test]
    fn a_report_of_another_version_is_refused() {
        let error = Report::parse("{\"version\": 99}").expect_err("another version");
        assert!(error.to_string().contains("'version' is 99"), "{error}");
    }
}
