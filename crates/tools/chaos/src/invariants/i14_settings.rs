//! Invariant I14: quotas and maintenance schedules survive a change of leader.
//!
//! A client changes both to ever higher values. So a sample of a master must show at least the highest value that
//! was acknowledged before it, or the value of an unanswered change.

use super::Verdict;
use crate::history::{History, SampleContent, SettingChange, StateSample};
use crate::narrative::{TimedEvent, value_text};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I14",
        "settings survive failovers",
        "Quotas and maintenance schedules survive failovers",
    );
    for sample in &history.state_samples {
        let (name, observed) = match sample.content {
            SampleContent::Quota(observed) => ("quota", observed),
            SampleContent::Schedule(observed) => ("schedule", observed),
            SampleContent::Agents(_) | SampleContent::Frameworks { .. } => continue,
        };
        let mut changes = history.settings.iter().filter(|change| change.name == name);
        // The last setting that was acknowledged before the read.
        let answered = changes
            .clone()
            .filter(|change| change.to_us.is_some_and(|to| to < sample.from_us));
        let last_acknowledged = answered.map(|change| change.value).max();
        verdict.count_check();
        let is_valid = match (last_acknowledged, observed) {
            // Before the first acknowledged setting, the value may be left from an earlier run.
            (None, _) => true,
            (Some(_), None) => false,
            (Some(acknowledged), Some(value)) => {
                changes.any(|change| may_be_visible(change, value, acknowledged, sample))
            }
        };
        if !is_valid {
            let [observed, set] = [observed, last_acknowledged].map(value_text);
            let read = format!(
                "master {} returned {observed} for the {name}",
                sample.master
            );
            verdict.add_violation_with(format!("{read}, after {set} was set"), || {
                let mut changes = history.settings.iter();
                let change =
                    changes.find(|it| it.name == name && Some(it.value) == last_acknowledged);
                let set_at_us = change.and_then(|change| change.to_us);
                let mut events = Vec::from_iter(
                    set_at_us.map(|us| TimedEvent::new(us, format!("the {name} is set to {set}"))),
                );
                events.push(TimedEvent::new(
                    sample.to_us,
                    format!("{read} at index {}", sample.index),
                ));
                events
            });
        }
    }
    verdict
}

/// Whether this change explains the observed value: it began before the sample ended, and no acknowledged change
/// replaced it. An unanswered change may take effect at any time.
fn may_be_visible(
    change: &SettingChange,
    observed: u64,
    last_acknowledged: u64,
    sample: &StateSample,
) -> bool {
    let is_unanswered = change.to_us.is_none();
    change.value == observed
        && change.from_us < sample.to_us
        && (is_unanswered || observed >= last_acknowledged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::sample_at;

    fn read_is_valid(at_us: u64, observed: Option<u64>) -> bool {
        let set = |value, from_us, to_us| SettingChange {
            name: "quota".to_owned(),
            value,
            from_us,
            to_us,
        };
        let history = History {
            settings: vec![
                set(1, 10, Some(20)),
                set(2, 30, None),
                set(3, 50, Some(60)),
                set(4, 90, Some(99)),
            ],
            state_samples: vec![sample_at(at_us, 1, SampleContent::Quota(observed))],
            ..History::default()
        };
        check(&history).holds()
    }

    #[test]
    fn a_read_returns_the_last_acknowledged_or_a_pending_value() {
        assert!(read_is_valid(5, None), "before anything was set");
        assert!(read_is_valid(5, Some(9)), "what an earlier run left");
        assert!(
            read_is_valid(15, Some(1)) && read_is_valid(15, None),
            "while it is set"
        );
        assert!(read_is_valid(25, Some(1)) && !read_is_valid(25, None));
        assert!(read_is_valid(40, Some(1)) && read_is_valid(40, Some(2)));
        assert!(
            read_is_valid(70, Some(3)) && !read_is_valid(70, Some(1)),
            "replaced"
        );
        assert!(
            read_is_valid(70, Some(2)),
            "nobody knows when it takes effect"
        );
        assert!(!read_is_valid(70, Some(4)), "not begun");
        assert!(!read_is_valid(70, Some(9)), "never set");
    }
}
