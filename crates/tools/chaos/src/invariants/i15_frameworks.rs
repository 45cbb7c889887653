//! Invariant I15: a disconnected framework is removed after its own failover timeout, and not before.
//!
//! A *visit* lasts from a framework's subscription until it disconnects. Each list of frameworks that a master
//! returned is compared with the last visit of each framework in it.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{FrameworkVisit, History, SampleContent, StateSample};

/// Extra time that a framework may stay listed beyond what a leader needs to remove it, allowing for a partitioned
/// master or a busy machine.
const REMOVAL_SLACK_US: u64 = 30_000_000;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I15",
        "failover timeouts are kept",
        "A disconnected framework is removed after its failover timeout, and not before",
    );
    let mut visits: BTreeMap<&str, Vec<&FrameworkVisit>> = BTreeMap::new();
    for visit in &history.visits {
        visits.entry(&visit.framework).or_default().push(visit);
    }
    for sample in &history.state_samples {
        let SampleContent::Frameworks {
            known: present,
            ended: removed,
        } = &sample.content
        else {
            continue;
        };
        let last_visit = |id: &String| {
            let mut framework_visits = visits.get(id.as_str())?.iter();
            framework_visits.rfind(|visit| visit.from_us < sample.to_us)
        };
        for visit in removed.iter().filter_map(last_visit) {
            check_not_removed_early(visit, sample, &mut verdict);
        }
        for visit in present.iter().filter_map(last_visit) {
            check_not_overdue(history, visit, sample, &mut verdict);
        }
    }
    verdict
}

fn check_not_removed_early(visit: &FrameworkVisit, sample: &StateSample, verdict: &mut Verdict) {
    let has_timed_out = visit
        .timeout_end_us()
        .is_some_and(|end_us| end_us <= sample.to_us);
    verdict.require_at(sample.to_us, has_timed_out, || {
        format!(
            "{} was removed {} ms after it subscribed, before its failover timeout",
            visit.framework,
            (sample.to_us - visit.from_us) / 1000
        )
    });
}

fn check_not_overdue(
    history: &History,
    visit: &FrameworkVisit,
    sample: &StateSample,
    verdict: &mut Verdict,
) {
    let deadline_us = removal_deadline_us(history, visit, sample.from_us);
    let may_be_listed = deadline_us.is_none_or(|deadline_us| sample.from_us <= deadline_us);
    verdict.require_at(sample.to_us, may_be_listed, || {
        format!(
            "{} was not removed {} ms after it disconnected, although a master led long enough",
            visit.framework,
            (sample.from_us - visit.left_us.unwrap_or_default()) / 1000
        )
    });
}

/// The time by which the leader at `at_us` must have removed the framework; `None` if there is no leader,
/// or the framework is connected. Each new leader starts its grace period again, and cluster time stops
/// without a leader, so only the last term counts.
fn removal_deadline_us(history: &History, visit: &FrameworkVisit, at_us: u64) -> Option<u64> {
    let n_observed = history
        .leaders
        .partition_point(|leadership| leadership.at_us <= at_us);
    let leadership = history.leaders[..n_observed]
        .last()
        .filter(|observation| observation.master.is_some())?;
    let grace_and_timeout_ms = history.framework_grace_ms + visit.timeout_ms;
    let waiting_since_us = visit.left_us?.max(leadership.at_us);
    Some(waiting_since_us + grace_and_timeout_ms * 1000 + REMOVAL_SLACK_US)
}

impl FrameworkVisit {
    /// End of its timeout if there is a leader all the time; none while it is connected.
    fn timeout_end_us(&self) -> Option<u64> {
        self.left_us.map(|left_us| left_us + self.timeout_ms * 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::LeaderObservation;
    use crate::invariants::fixtures::sample_at;

    /// Connected at 1 s, disconnected at 2 s with a timeout of 10 s; connected again at 5 s until 6 s.
    /// Another master leads from 50 s on, and none from 200 s on.
    fn violations_at(at_us: u64, over: bool) -> u64 {
        let visit = |from_us, left_us| FrameworkVisit {
            framework: "F1".to_owned(),
            timeout_ms: 10_000,
            from_us,
            left_us,
        };
        let ids = vec!["F1".to_owned()];
        let content = if over {
            SampleContent::Frameworks {
                known: Vec::new(),
                ended: ids,
            }
        } else {
            SampleContent::Frameworks {
                known: ids,
                ended: Vec::new(),
            }
        };
        let leadership = |at_us, master| LeaderObservation {
            at_us,
            master,
            term: at_us,
            old: false,
        };
        let history = History {
            framework_grace_ms: 5_000,
            leaders: vec![
                leadership(0, Some(1)),
                leadership(50_000_000, Some(2)),
                leadership(200_000_000, None),
            ],
            visits: vec![
                visit(1_000_000, Some(2_000_000)),
                visit(5_000_000, Some(6_000_000)),
            ],
            state_samples: vec![sample_at(at_us, 1, content)],
            ..History::default()
        };
        check(&history).n_violations
    }

    #[test]
    fn a_framework_is_listed_until_its_failover_timeout_ends() {
        assert_eq!(violations_at(3_000_000, false), 0);
        assert_eq!(violations_at(3_000_000, true), 1, "too early");
        assert_eq!(violations_at(13_000_000, true), 1, "it was there again");
        assert_eq!(violations_at(16_500_000, true), 0);
        assert_eq!(violations_at(49_000_000, false), 0, "it is awaited first");
        assert_eq!(
            violations_at(90_000_000, false),
            0,
            "a new leader awaits it anew"
        );
        assert_eq!(violations_at(96_000_000, false), 1, "for ever");
        assert_eq!(violations_at(201_000_000, false), 0, "nobody could end it");
    }
}
