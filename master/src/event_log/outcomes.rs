//! The leader's count and log of the ends of instances, rollouts and runs.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_jobs::view::{RUN_OUTCOMES, RunEvent, RunEventKind};
use regency_services::outcomes::{EndCause, RolloutOutcome};
use regency_services::{Catalog, Unrestricted};
use regency_telemetry::ClusterEvent;
use regency_telemetry::workloads::{Workload, WorkloadKind};

use crate::context::MasterContext;
use crate::metrics::workloads::{WorkloadCounters, workload};

/// Interval between two looks at the catalogs.
const PERIOD: Duration = Duration::from_secs(1);
const PERIODS_PER_WINDOW: usize = 60;
/// Lines of one event for one app or job in a window. The others are counted.
const LINES_MAX: u64 = 10;

/// Runs as long as the process; only the leader counts and logs.
pub(crate) async fn watch(cx: MasterContext) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let counters = &cx.services.workload_counters;
    let catalogs = || (cx.services.catalog(&cx.consensus), cx.jobs.catalog());
    let mut before = catalogs();
    loop {
        let mut log = LimitedLog::default();
        for _ in 0..PERIODS_PER_WINDOW {
            period.tick().await;
            let after = catalogs();
            if cx.leader_for_reads().is_some() {
                report_apps([&before.0, &after.0], counters, &mut log);
                for event in after.1.run_events_since(&before.1) {
                    let role = after.1.role_of(&event.run.job).unwrap_or_default();
                    report_run(event, role, counters, &mut log);
                }
            } else {
                counters.clear();
            }
            before = after;
        }
        log.omissions().for_each(|it| it.log());
    }
}

fn report_apps([before, after]: [&Catalog; 2], counters: &WorkloadCounters, log: &mut LimitedLog) {
    let role_of = |app| Some(&after.app(app, &Unrestricted).ok()?.1.app.role);
    let ended = after.instances_ended_since(before);
    for instance in &ended {
        let role = role_of(instance.app()).unwrap_or(&instance.task.role);
        let app = workload(WorkloadKind::App, instance.app().as_str(), role);
        let cause = instance.end_cause();
        counters.count_instance_end(&app, cause);
        if cause != EndCause::Stopped {
            log.write(app, "instance_ended", |app| ClusterEvent::InstanceEnded {
                app: app.name,
                role: app.role,
                version: instance.version().to_string(),
                task_id: instance.id().to_string(),
                hostname: instance.hostname().to_owned(),
                cause: EndCause::NAMES[cause as usize].to_owned(),
                // The message of a memory kill goes on with all statistics of its cgroup.
                detail: instance.cause_of_end().lines().take(1).collect(),
            });
        }
    }
    for end in after.rollouts_ended_since(before) {
        let role = role_of(end.app).map_or("", String::as_str);
        let app = workload(WorkloadKind::App, end.app.as_str(), role);
        counters.count_rollout(&app, end.outcome);
        let failure = end
            .deployment
            .end
            .as_ref()
            .and_then(|it| it.failure.clone());
        log.write(app, "rollout_ended", |app| ClusterEvent::RolloutEnded {
            app: app.name,
            role: app.role,
            version: end.deployment.version.to_string(),
            deployment_id: end.deployment.id.clone(),
            outcome: RolloutOutcome::NAMES[end.outcome as usize].to_owned(),
            detail: failure.unwrap_or_default(),
        });
    }
}

fn report_run(event: RunEvent<'_>, role: &str, counters: &WorkloadCounters, log: &mut LimitedLog) {
    let job = workload(WorkloadKind::Job, event.run.job.as_str(), role);
    let run_id = event.run.id.to_string();
    let version = event.version;
    let detail = event.message;
    match event.kind {
        RunEventKind::AttemptFailed {
            index,
            attempt,
            host,
        } => log.write(job, "attempt_failed", |job| ClusterEvent::AttemptFailed {
            job: job.name,
            role: job.role,
            version,
            run_id,
            index: index.into(),
            attempt: attempt.into(),
            hostname: host.unwrap_or_default().to_owned(),
            detail,
        }),
        RunEventKind::Ended {
            outcome,
            is_failure,
        } => {
            counters.count_run(&job, outcome);
            let outcome = RUN_OUTCOMES[outcome].to_owned();
            if is_failure {
                log.write(job, "run_failed", |job| ClusterEvent::RunFailed {
                    job: job.name,
                    role: job.role,
                    version,
                    run_id,
                    outcome,
                    detail,
                });
            } else {
                log.write(job, "run_ended", |job| ClusterEvent::RunEnded {
                    job: job.name,
                    role: job.role,
                    version,
                    run_id,
                    outcome,
                    detail,
                });
            }
        }
    }
}

/// The number of lines of each event that each workload has caused in one window.
#[derive(Debug, Default)]
struct LimitedLog(BTreeMap<(Workload, &'static str), u64>);

impl LimitedLog {
    fn write(
        &mut self,
        workload: Workload,
        name: &'static str,
        event: impl FnOnce(Workload) -> ClusterEvent,
    ) {
        let n_lines = self.0.entry((workload.clone(), name)).or_default();
        *n_lines += 1;
        if *n_lines <= LINES_MAX {
            event(workload).log();
        }
    }

    fn omissions(self) -> impl Iterator<Item = ClusterEvent> {
        let exceeded = self.0.into_iter().filter(|(_, n)| *n > LINES_MAX);
        exceeded.map(|((workload, name), n)| ClusterEvent::EventsOmitted {
            workload: workload.name,
            role: workload.role,
            omitted: name.to_owned(),
            count: n - LINES_MAX,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_loop_has_few_lines_and_a_count_and_silences_no_other_app() {
        let mut log = LimitedLog::default();
        let mut written = Vec::new();
        for name in std::iter::repeat_n("/loud", 25).chain(["/quiet"]) {
            log.write(workload(WorkloadKind::App, name, "shop"), "event", |app| {
                written.push(app.name);
                ClusterEvent::OverloadEnded { node: 1 }
            });
        }
        assert_eq!(written[9..], ["/loud", "/quiet"]);
        let omissions = Vec::from_iter(log.omissions());
        assert!(
            matches!(&omissions[..], [ClusterEvent::EventsOmitted { workload, count: 15, .. }] if workload == "/loud"),
            "{omissions:?}"
        );
    }
}
