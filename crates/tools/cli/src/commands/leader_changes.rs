//! The leader history in `regency status`: the table of `--leader-changes`, and the summary of the last failover.

use std::time::{Duration, SystemTime};

use regency_api::leader_history::{LeaderChange, LeaderHistory, MasterName};

use super::QueryFlags;
use super::execute::print;
use super::table::unwrapped_table;

/// Prints all changes that the masters remember; any master knows them.
pub(super) async fn list(common: &QueryFlags) -> anyhow::Result<()> {
    let mut status = common.masters.client()?.status().await?;
    if common.json {
        return print(status.json["leader_changes"].take());
    }
    let changes = status.body.history.leader_changes;
    if changes.is_empty() {
        return print("no change of leader is recorded yet");
    }
    print(table(&changes))
}

fn table(changes: &[LeaderChange]) -> String {
    let header = [
        "since",
        "term",
        "from",
        "to",
        "reason",
        "detection",
        "election",
        "first commit",
        "first offer",
        "agents back",
    ];
    let ms = |stage: Option<u64>| stage.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
    let rows = changes.iter().map(|change| {
        let stages = &change.stages;
        let returned = change.agents_returned;
        let expected = change.agents_expected;
        let agents = match stages.agents_back_ms {
            Some(back) => format!("{back} ms ({expected})"),
            None if expected == 0 => "-".to_owned(),
            None => format!("{returned} of {expected}"),
        };
        [
            format_time(change.since_ms),
            change.term.to_string(),
            change
                .from
                .as_ref()
                .map_or_else(|| "-".to_owned(), master_label),
            master_label(&change.to),
            reason(change),
            ms(stages.detection_ms),
            ms(stages.election_ms),
            ms(stages.first_commit_ms),
            ms(stages.first_offer_ms),
            agents,
        ]
    });
    unwrapped_table(header, rows)
}

fn master_label(master: &MasterName) -> String {
    match master.hostname.as_str() {
        "" => master.id.to_string(),
        // Escaped, so that any host name stays on one line.
        hostname => format!("{} ({})", master.id, hostname.escape_debug()),
    }
}

/// A suffix for the leader's row: since when the leader of `term` leads, and how it took over.
pub(super) fn takeover_suffix(history: &LeaderHistory, term: u64) -> String {
    let since = history
        .leader_since_ms
        .map(|ms| format!(", since {}", format_time(ms)));
    let newest = history.leader_changes.first();
    // A change is recorded after the wait for the agents, so the newest may be of an earlier term.
    let change = newest.filter(|change| change.term == term);
    let change = change.map(|change| format!("; {}", describe(change)));
    since.unwrap_or_default() + &change.unwrap_or_default()
}

/// The reason, as words.
fn reason(change: &LeaderChange) -> String {
    change.reason.replace('_', " ")
}

fn describe(change: &LeaderChange) -> String {
    let cause = reason(change);
    let takeover = match &change.from {
        None => cause,
        Some(from) if from.id == change.to.id => format!("elected again ({cause})"),
        Some(from) => format!("took over from master {} ({cause})", from.id),
    };
    let stages = &change.stages;
    // Writes are impossible during these three stages, which follow each other.
    let outage_ms = match (
        stages.detection_ms,
        stages.election_ms,
        stages.first_commit_ms,
    ) {
        (Some(detection), Some(election), Some(commit)) => Some(detection + election + commit),
        _ => None,
    };
    let returned = change.agents_returned;
    let expected = change.agents_expected;
    let mut durations = Vec::new();
    durations.extend(outage_ms.map(|ms| format!("back to writes after {ms} ms")));
    // `agents_back_ms` counts from the first commit, which ends the outage.
    durations.extend(match (stages.agents_back_ms, outage_ms) {
        (Some(back), Some(outage)) => Some(format!("agents after {} ms", outage + back)),
        (Some(back), None) => Some(format!("agents {back} ms later")),
        (None, _) if returned < expected => {
            Some(format!("{returned} of {expected} agents came back"))
        }
        (None, _) => None,
    });
    if durations.is_empty() {
        takeover
    } else {
        format!("{takeover}: {}", durations.join(", "))
    }
}

/// A time on the masters' clocks, in UTC.
fn format_time(since_1970_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(since_1970_ms));
    time.map_or_else(
        || since_1970_ms.to_string(),
        |time| humantime::format_rfc3339_seconds(time).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn history(change: &Value) -> LeaderHistory {
        let answer = json!({"leader_since_ms": 1_795_156_131_751_u64,
            "leader_changes": [change]});
        serde_json::from_value(answer).expect("a history")
    }

    fn change() -> Value {
        json!({"term": 7, "since_ms": 1_795_156_131_751_u64, "cluster_time_ms": 1,
            "from": {"id": 1, "hostname": "m1"}, "to": {"id": 2, "hostname": "m2\n"},
            "reason": "connection_lost", "agents_expected": 2, "agents_returned": 2,
            "timed_out": false, "stages": {"detection_ms": 8, "election_ms": 5, "first_commit_ms": 3,
            "agents_back_ms": 44}})
    }

    #[test]
    fn the_summary_has_start_reason_and_duration() {
        let text = takeover_suffix(&history(&change()), 7);
        assert_eq!(
            text,
            ", since 2026-11-20T06:28:51Z; took over from master 1 (connection lost): back to writes \
             after 16 ms, agents after 60 ms"
        );
        // The present leader has not written its own yet.
        assert_eq!(
            takeover_suffix(&history(&change()), 8),
            ", since 2026-11-20T06:28:51Z"
        );
    }

    #[test]
    fn stages_that_were_not_measured_are_omitted() {
        let mut missing = change();
        missing["stages"] = json!({"first_commit_ms": 3});
        missing["agents_returned"] = json!(1);
        missing["reason"] = json!("something_newer");
        let text = takeover_suffix(&history(&missing), 7);
        let expect = "took over from master 1 (something newer): 1 of 2 agents came back";
        assert!(text.ends_with(expect), "{text}");
        missing["from"] = Value::Null;
        missing["agents_expected"] = json!(0);
        missing["agents_returned"] = json!(0);
        let text = takeover_suffix(&history(&missing), 7);
        assert!(text.ends_with("; something newer"), "{text}");
    }

    #[test]
    fn each_change_is_one_line_of_the_table() {
        let text = table(&history(&change()).leader_changes);
        let rows: Vec<&str> = text.lines().collect();
        assert_eq!(rows.len(), 2, "{text}");
        for part in [
            "1 (m1)",
            "2 (m2\\n)",
            "8 ms",
            "44 ms (2)",
            "connection lost",
        ] {
            assert!(rows[1].contains(part), "{part} is missing in\n{text}");
        }
    }
}
