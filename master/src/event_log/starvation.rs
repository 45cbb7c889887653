//! Log events for frameworks that get no offers, and for those that decline all offers while others wait.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_state::State;
use regency_stats::ClusterStats;
use regency_telemetry::ClusterEvent;
use regency_types::{ClusterTime, DurationMs, FrameworkId};

use crate::context::MasterContext;
use crate::query::explain::ExplainInput;

/// Interval between checks.
const PERIOD: Duration = Duration::from_secs(10);
/// Time that a framework must wait in a role before it is logged.
const REPORT_AFTER: DurationMs = DurationMs::from_secs(120);
/// A lasting condition is logged again after this time.
const REPEAT_INTERVAL: DurationMs = DurationMs::from_secs(300);
/// Frameworks logged per check, the longest waiting first: in a full cluster many wait.
const REPORTS_MAX: usize = 10;

/// Runs as long as the process; only the leader logs.
pub(crate) async fn watch(cx: MasterContext) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut report_times = ReportTimes::default();
    loop {
        period.tick().await;
        let (Some(leader), Some(now)) = (cx.serving_leader(), cx.consensus.cluster_time()) else {
            report_times = ReportTimes::default();
            continue;
        };
        let state = cx.consensus.state().get();
        let events = report_times.due_events(&cx.stats.get(), &state.state, now);
        if events.is_empty() {
            continue;
        }
        let local = cx.local_state();
        // Each explanation runs the allocator several times.
        let logging = regency_runtime::spawn_blocking(move || {
            log_with_reasons(&leader.explain_input(local, now), events);
        });
        if let Err(error) = logging.await {
            tracing::error!(%error, "cannot explain why frameworks get no offers");
        }
    }
}

/// Logs the events, adding to each starving framework the reason why it gets no offers.
fn log_with_reasons(input: &ExplainInput, events: Vec<ClusterEvent>) {
    for mut event in events {
        if let ClusterEvent::FrameworkStarving {
            framework_id,
            role,
            reason,
            ..
        } = &mut event
        {
            *reason = input.offer_summary(framework_id, role).unwrap_or_default();
        }
        event.log();
    }
}

fn is_report_due(last_report: Option<ClusterTime>, now: ClusterTime) -> bool {
    last_report.is_none_or(|time| now.since(time) >= REPEAT_INTERVAL)
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    StarvingInRole(FrameworkId, String),
    DecliningAll(FrameworkId),
}

/// The time at which each condition was last logged.
#[derive(Debug, Default)]
struct ReportTimes(BTreeMap<Condition, ClusterTime>);

impl ReportTimes {
    /// The events to log now. Conditions that have ended are forgotten.
    fn due_events(
        &mut self,
        stats: &ClusterStats,
        state: &State,
        now: ClusterTime,
    ) -> Vec<ClusterEvent> {
        let name = |id: &FrameworkId| {
            state
                .framework(id)
                .map(|framework| framework.spec.name.clone())
        };
        let mut report_times = BTreeMap::new();
        let mut events = Vec::new();
        let mut waits: Vec<_> = stats.waiting(now).collect();
        waits.retain(|wait| wait.waited >= REPORT_AFTER);
        waits.sort_by_key(|wait| std::cmp::Reverse(wait.waited));
        for wait in waits {
            let key = Condition::StarvingInRole(wait.framework.clone(), wait.role.to_owned());
            let last_report = self.0.get(&key).copied();
            let is_due = is_report_due(last_report, now);
            if is_due && events.len() < REPORTS_MAX {
                events.push(ClusterEvent::FrameworkStarving {
                    framework_id: wait.framework.to_string(),
                    name: name(wait.framework).unwrap_or_default(),
                    role: wait.role.to_owned(),
                    waiting_seconds: wait.waited.0 / 1000,
                    // Set by `log_with_reasons`.
                    reason: String::new(),
                });
                report_times.insert(key, now);
            } else if let Some(time) = last_report {
                report_times.insert(key, time);
            }
        }
        for framework in stats.declining(now) {
            let key = Condition::DecliningAll(framework.clone());
            let last_report = self.0.get(&key).copied();
            if is_report_due(last_report, now) {
                events.push(ClusterEvent::FrameworkDeclining {
                    framework_id: framework.to_string(),
                    name: name(framework).unwrap_or_default(),
                });
                report_times.insert(key, now);
            } else if let Some(time) = last_report {
                report_times.insert(key, time);
            }
        }
        self.0 = report_times;
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::Capabilities;

    #[test]
    fn a_starving_framework_is_logged_every_five_minutes() {
        let mut cluster = Cluster::new();
        let framework = cluster.subscribe("eng", Capabilities::default());
        let stats = ClusterStats::from_state(&cluster.state);
        let begin = cluster.state.now();
        let mut report_times = ReportTimes::default();
        let mut waiting = |seconds: u64| {
            let now = begin + DurationMs::from_secs(seconds);
            let events = report_times.due_events(&stats, &cluster.state, now);
            let seconds = events.iter().map(|event| match event {
                ClusterEvent::FrameworkStarving {
                    framework_id,
                    role,
                    waiting_seconds,
                    ..
                } => {
                    assert_eq!(
                        (framework_id, role.as_str()),
                        (&framework.to_string(), "eng")
                    );
                    *waiting_seconds
                }
                other => panic!("{other:?}"),
            });
            seconds.collect::<Vec<_>>()
        };
        assert!(waiting(119).is_empty());
        assert_eq!(waiting(121), [121_u64]);
        assert!(waiting(131).is_empty());
        assert_eq!(waiting(421), [421_u64]);
    }
}
