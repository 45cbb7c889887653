//! Problems of flags that all masters must share, and that differ.
//!
//! Each master sends its shared flags to the others in its *process report*, as lines of `name=value`.

use std::collections::BTreeMap;

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::ProcessReport;
use regency_types::NodeId;

use super::problem;
use crate::flags::SharedFlags;

const SHARED_FLAGS_NOTICE: &str = "shared-flags";

/// Encodes the shared flags as an entry of a master's process report.
pub(super) fn shared_flags_notice(flags: &SharedFlags) -> (&'static str, String) {
    let lines = flags
        .iter()
        .map(|(name, value)| format!("{name}={}", value.escape_debug()));
    (SHARED_FLAGS_NOTICE, lines.collect::<Vec<_>>().join("\n"))
}

/// A flag is compared among the masters that report it: other releases report other flags, or none.
pub(super) fn problems(reports: &BTreeMap<NodeId, ProcessReport>) -> Vec<Problem> {
    let mut masters_by_flag_value: BTreeMap<&str, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for (node, report) in reports {
        let lines = report
            .notices
            .get(SHARED_FLAGS_NOTICE)
            .map_or("", String::as_str)
            .lines();
        for (name, value) in lines.filter_map(|line| line.split_once('=')) {
            masters_by_flag_value
                .entry(name)
                .or_default()
                .entry(value)
                .or_default()
                .push(node.to_string());
        }
    }
    let differing = masters_by_flag_value
        .into_iter()
        .filter(|(_, values)| values.len() > 1);
    differing
        .map(|(name, values)| differing_flag(name, &values))
        .collect()
}

/// The problem of one flag. `values` has the ids of the masters that report each value.
fn differing_flag(name: &str, values: &BTreeMap<&str, Vec<String>>) -> Problem {
    let variants: Vec<_> = values
        .iter()
        .map(|(value, nodes)| format!("{value} (master {})", nodes.join(", ")))
        .collect();
    let message = format!(
        "--{name} differs: {}; give all masters the same",
        variants.join(", ")
    );
    problem(ProblemArea::Masters, "flags-differ", name, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(flags: &[(&str, &str)]) -> ProcessReport {
        let flags = flags
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let (kind, text) = shared_flags_notice(&flags.collect());
        ProcessReport {
            notices: [(kind.to_owned(), text)].into(),
            ..ProcessReport::default()
        }
    }

    #[test]
    fn a_difference_names_both_sides_and_another_release_is_none() {
        let reports = [
            report(&[("job-role", "a"), ("cluster", "c")]),
            report(&[("job-role", "a"), ("cluster", "c"), ("newer", "1")]),
            report(&[("job-role", "b")]),
            ProcessReport::default(),
        ];
        let found = problems(&(1..).map(NodeId).zip(reports).collect());
        let messages: Vec<_> = found.iter().map(|it| it.message.as_str()).collect();
        assert_eq!(
            messages,
            ["--job-role differs: a (master 1, 2), b (master 3); give all masters the same"]
        );
    }
}
