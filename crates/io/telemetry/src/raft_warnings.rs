//! Aggregation of openraft's warnings into one log line per member and minute.
//!
//! While a member is frozen, openraft warns many times a second that it cannot reach it. The aggregate has the number
//! of these warnings and the last one; errors are logged immediately. With a filter that is more verbose than `warn`
//! for openraft, each warning is logged, see [`logs_each_warning`].

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Prefix of openraft's log targets.
const OPENRAFT_TARGET: &str = "openraft";
/// Target of the aggregated lines: below openraft's, so that a filter that silences it silences them too.
const SUMMARY_TARGET: &str = "openraft::summary";
/// Interval between aggregated lines.
const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of bytes kept of a warning.
const MESSAGE_BYTES_MAX: usize = 300;
/// Maximum number of members that are counted separately.
const MEMBERS_MAX: usize = 16;

/// The levels that a filter may have without a target: by name, and in the same order by number.
const LEVELS: [&str; 12] = [
    "off", "error", "warn", "info", "debug", "trace", "0", "1", "2", "3", "4", "5",
];

/// Whether a filter asks for openraft's details: with `openraft=info` or more, or else with a global `debug` or more.
fn logs_each_warning(filter: &str) -> bool {
    let parts_from_last = || filter.split(',').map(str::trim).rev();
    if let Some(rest) = parts_from_last().find_map(|part| part.strip_prefix(OPENRAFT_TARGET)) {
        // A target without `=LEVEL` enables all levels.
        let level = rest.rsplit_once('=').map_or("trace", |(_, level)| level);
        return !matches!(level, "off" | "error" | "warn" | "0" | "1" | "2");
    }
    let global_level = parts_from_last().find(|part| LEVELS.contains(part));
    matches!(global_level, Some("debug" | "trace" | "4" | "5"))
}

/// Warnings of one kind since the last line.
#[derive(Debug, Default, PartialEq, Eq)]
struct WarningTally {
    warnings: u64,
    last: String,
}

/// The warnings since the last aggregated lines.
#[derive(Debug, Default)]
struct WarningCounts {
    /// By the member they are about; `None` for others.
    tallies: Mutex<BTreeMap<Option<u64>, WarningTally>>,
    /// Notified when a warning is counted.
    warning_counted: Condvar,
    /// Whether each warning is logged.
    logs_each: AtomicBool,
}

/// A `tracing` layer that counts openraft's warnings instead of logging them.
#[derive(Debug, Clone, Default)]
pub(crate) struct RaftWarningSummary(Arc<WarningCounts>);

impl RaftWarningSummary {
    /// Records the filter that is in force from now on.
    pub(crate) fn set_filter(&self, filter: &str) {
        self.0
            .logs_each
            .store(logs_each_warning(filter), Ordering::Relaxed);
    }

    /// Logs the sums every minute in which there are any, for as long as the process runs.
    pub(crate) fn spawn_reporter(&self) {
        let counts = Arc::clone(&self.0);
        let spawned = thread::Builder::new()
            .name("log-summary".to_owned())
            .spawn(move || {
                loop {
                    counts.wait_for_warning();
                    thread::sleep(PERIOD);
                    counts.log_counts();
                }
            });
        if let Err(error) = spawned {
            self.0.logs_each.store(true, Ordering::Relaxed);
            tracing::warn!(%error, "cannot start the thread that sums up warnings; logging each of them");
        }
    }
}

impl WarningCounts {
    /// Blocks until at least one warning is counted.
    fn wait_for_warning(&self) {
        let tallies = self.tallies.lock().unwrap_or_else(PoisonError::into_inner);
        drop(
            self.warning_counted
                .wait_while(tallies, |tallies| tallies.is_empty()),
        );
    }

    fn add(&self, warning: TruncatedMessage) {
        let mut tallies = self.tallies.lock().unwrap_or_else(PoisonError::into_inner);
        let member = member_named_in(&warning.0)
            .filter(|member| tallies.len() < MEMBERS_MAX || tallies.contains_key(&Some(*member)));
        let tally = tallies.entry(member).or_default();
        tally.warnings += 1;
        tally.last = warning.0;
        self.warning_counted.notify_one();
    }

    /// Logs what was counted, and begins again.
    fn log_counts(&self) {
        let tallies =
            std::mem::take(&mut *self.tallies.lock().unwrap_or_else(PoisonError::into_inner));
        for (member, WarningTally { warnings, last }) in tallies {
            let noun = if warnings == 1 { "warning" } else { "warnings" };
            match member {
                Some(node) => tracing::warn!(
                    target: SUMMARY_TARGET,
                    node, warnings, last,
                    "{warnings} {noun} of the consensus library about master {node} in the last minute"
                ),
                None => tracing::warn!(
                    target: SUMMARY_TARGET,
                    warnings, last,
                    "{warnings} {noun} of the consensus library in the last minute"
                ),
            }
        }
    }
}

impl<S: Subscriber> Layer<S> for RaftWarningSummary {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let is_library_warning = *metadata.level() == Level::WARN
            && metadata.target().starts_with(OPENRAFT_TARGET)
            && metadata.target() != SUMMARY_TARGET;
        if !is_library_warning || self.0.logs_each.load(Ordering::Relaxed) {
            return true;
        }
        let mut text = TruncatedMessage::default();
        event.record(&mut text);
        self.0.add(text);
        false
    }
}

/// The message of an event, cut to [`MESSAGE_BYTES_MAX`].
#[derive(Debug, Default)]
struct TruncatedMessage(String);

impl Visit for TruncatedMessage {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            // Ends with an error where the text is cut off.
            let _ = write!(self, "{value:?}");
        }
    }
}

impl fmt::Write for TruncatedMessage {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let left = MESSAGE_BYTES_MAX.saturating_sub(self.0.len());
        self.0.push_str(&text[..text.floor_char_boundary(left)]);
        if text.len() > left {
            Err(fmt::Error)
        } else {
            Ok(())
        }
    }
}

/// The member that could not be reached: the library calls it `target=3`, or `1->3` where it names both.
fn member_named_in(text: &str) -> Option<u64> {
    ["target=", "target: ", "->"].iter().find_map(|prefix| {
        let rest = text.split_once(prefix)?.1;
        let end = rest.find(|c: char| !c.is_ascii_digit());
        rest[..end.unwrap_or(rest.len())].parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;
    use crate::log_capture::{self, LogBuffer};

    #[test]
    fn warnings_of_the_library_are_counted_by_member_and_the_rest_is_logged() {
        let lines = LogBuffer::default();
        let summary = RaftWarningSummary::default();
        let subscriber = log_capture::subscriber_for(&lines).with(summary.clone());
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..1_204 {
                tracing::warn!(target: "openraft::core::heartbeat::worker",
                    "HeartbeatWorker(id=1, target=3) failed to send a heartbeat: {n}");
            }
            tracing::warn!(target: "openraft::core", "timeout after 1s when AppendEntries 1->2");
            tracing::warn!(target: "openraft::replication", "{}", "é".repeat(1000));
            assert_eq!(lines.text(), "", "nothing yet");
            tracing::error!(target: "openraft::core", "an error");
            tracing::warn!(target: "regency_master", "a warning of ours");
            assert_eq!(lines.text().lines().count(), 2, "{}", lines.text());
            summary.0.log_counts();
            summary.0.log_counts();
        });
        let text = lines.text();
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(lines.len(), 3, "{text}");
        assert!(lines[0].contains("1 warning of the consensus library in") && lines[0].len() < 500);
        assert!(
            lines[1].contains("1 warning of the consensus library about master 2"),
            "{text}"
        );
        assert!(
            lines[2].contains(
                "1204 warnings of the consensus library about master 3 in the last minute node=3"
            ) && lines[2].contains("failed to send a heartbeat: 1203"),
            "{text}"
        );
    }

    #[test]
    fn memory_is_bounded_however_many_members_are_named() {
        let counts = WarningCounts::default();
        for n in 0..1_000 {
            counts.add(TruncatedMessage(format!("target={n}")));
        }
        let tallies = counts.tallies.lock().expect("not poisoned");
        assert!(tallies.len() <= MEMBERS_MAX + 1);
        assert_eq!(
            tallies.values().map(|tally| tally.warnings).sum::<u64>(),
            1_000
        );
    }

    #[test]
    fn a_verbose_filter_logs_each_openraft_warning() {
        for (filter, each) in [
            (crate::DEFAULT_FILTER, false),
            ("info", false),
            ("warn,regency_master=debug", false),
            ("debug,openraft=warn", false),
            ("info,openraft=info", true),
            ("info,openraft=warn,openraft=debug", true),
            ("warn,openraft::replication", true),
            ("debug", true),
            ("info,trace", true),
        ] {
            assert_eq!(logs_each_warning(filter), each, "{filter}");
        }
    }
}
