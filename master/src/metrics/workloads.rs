//! The leader's series of each app and job, at `/metrics/workloads`. None names a task or a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_api::problems::Problem;
use regency_jobs::view::RUN_OUTCOMES;
use regency_services::outcomes::{EndCause, RolloutOutcome};
use regency_services::{Rights, Unrestricted};
use regency_telemetry::Gauges;
use regency_telemetry::workloads::{Workload, WorkloadKind, WorkloadRow, WorkloadTable};

use super::problems::role_of;

const APP: &str = "app";
/// Prometheus has its own label `job`.
const JOB: &str = "job_id";
const ROLE: &str = "role";
const INSTANCE_STATES: [&str; 2] = ["wanted", "serving"];

regency_telemetry::catalogue! {
    /// The metrics at `/metrics/workloads`.
    pub const METRICS;

    /// Instances of an app.
    INSTANCES = "regency_app_instances", Gauge, Leader, [APP], [ROLE], ["state" => INSTANCE_STATES];
    /// Instances that have ended while this master led. `stopped` ones were killed on request.
    INSTANCE_ENDS = "regency_app_instance_ends_total", FractionalCounter, Leader,
        [APP], [ROLE], ["cause" => EndCause::NAMES];
    /// Starts, upgrades and restarts that have ended while this master led. `rolled_back` ones were undone automatically.
    ROLLOUTS = "regency_app_rollouts_total", FractionalCounter, Leader,
        [APP], [ROLE], ["outcome" => RolloutOutcome::NAMES];
    /// Runs that have ended while this master led.
    RUNS = "regency_job_runs_total", FractionalCounter, Leader, [JOB], [ROLE], ["outcome" => RUN_OUTCOMES];
    /// The end of the last run that succeeded, in seconds since 1970; 0 without any.
    LAST_SUCCESS = "regency_job_last_success_timestamp_seconds", Gauge, Leader, [JOB], [ROLE];
    /// The time that this run took from its first launch; 0 if it is not kept.
    LAST_DURATION = "regency_job_last_success_duration_seconds", Gauge, Leader, [JOB], [ROLE];
    /// 1 for each problem of an app or job that has series here, also beyond the 20 of `regency_master_problem_role`.
    PROBLEM = "regency_workload_problem", Gauge, Leader, ["problem"], ["subject"], [ROLE];
    /// Apps and jobs beyond `--workload-series-max`, which are summed as `other`.
    UNNAMED = "regency_master_workloads_unnamed", Gauge, Leader;
}

/// An app has the ends of its instances, and then those of its rollouts. A job has the ends of its runs.
const N_COUNTERS: usize = EndCause::NAMES.len() + RolloutOutcome::NAMES.len();
const FIRST_ROLLOUT_COUNTER: usize = EndCause::NAMES.len();

/// An app has its wanted and serving instances, a job the time and the duration of its last success.
type Row = WorkloadRow<N_COUNTERS, 2>;

/// The counters since this master began to lead.
#[derive(Debug)]
pub(crate) struct WorkloadCounters(Mutex<WorkloadTable<N_COUNTERS>>);

impl WorkloadCounters {
    pub(crate) const fn new(named_max: usize) -> Self {
        Self(Mutex::new(WorkloadTable::new(named_max)))
    }

    fn table(&self) -> MutexGuard<'_, WorkloadTable<N_COUNTERS>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn clear(&self) {
        self.table().clear();
    }

    pub(crate) fn count_instance_end(&self, app: &Workload, cause: EndCause) {
        self.table().add(app, cause as usize, 1.0);
    }

    pub(crate) fn count_rollout(&self, app: &Workload, outcome: RolloutOutcome) {
        let counter = FIRST_ROLLOUT_COUNTER + outcome as usize;
        self.table().add(app, counter, 1.0);
    }

    /// `outcome` is a position in [`RUN_OUTCOMES`].
    pub(crate) fn count_run(&self, job: &Workload, outcome: usize) {
        self.table().add(job, outcome, 1.0);
    }

    /// The series that a reader may see, in Prometheus' text format.
    pub(crate) fn text(
        &self,
        apps: &regency_services::Catalog,
        jobs: &regency_jobs::Catalog,
        problems: &[Problem],
        rights: &dyn Rights,
    ) -> String {
        let present = measure(apps, jobs, rights);
        let rows = self.table().rows(present);
        let named = rows.iter().filter(|it| it.n_unnamed == 0);
        let names = BTreeSet::from_iter(named.map(|it| it.workload.name.as_str()));
        let owned = problems.iter().filter(|it| names.contains(&*it.subject));
        let problems: BTreeSet<_> = owned
            .filter_map(|it| Some([&*it.runbook, &*it.subject, role_of(it, apps, jobs)?]))
            .collect();
        let (apps, jobs): (Vec<_>, Vec<_>) = rows
            .iter()
            .partition(|it| it.workload.kind == WorkloadKind::App);
        let mut text = Gauges::new(METRICS);
        text.write(
            INSTANCES,
            by_value(&apps, &INSTANCE_STATES, |it| &it.gauges),
        );
        text.write(
            INSTANCE_ENDS,
            by_value(&apps, &EndCause::NAMES, |it| &it.counters),
        );
        text.write(
            ROLLOUTS,
            by_value(&apps, &RolloutOutcome::NAMES, |it| {
                &it.counters[FIRST_ROLLOUT_COUNTER..]
            }),
        );
        text.write(RUNS, by_value(&jobs, &RUN_OUTCOMES, |it| &it.counters));
        for (position, name) in [LAST_SUCCESS, LAST_DURATION].into_iter().enumerate() {
            // A sum of times means nothing.
            let named = jobs.iter().filter(|it| it.n_unnamed == 0);
            text.write(name, named.map(|it| (it.labels(), it.gauges[position])));
        }
        text.write(PROBLEM, problems.into_iter().map(|it| (it, 1.0)));
        let n_unnamed: usize = rows.iter().map(|it| it.n_unnamed).sum();
        text.write(UNNAMED, [([], n_unnamed as f64)]);
        text.into_text()
    }
}

pub(crate) fn workload(kind: WorkloadKind, name: &str, role: &str) -> Workload {
    Workload {
        kind,
        name: name.to_owned(),
        role: role.to_owned(),
    }
}

fn measure(
    apps: &regency_services::Catalog,
    jobs: &regency_jobs::Catalog,
    rights: &dyn Rights,
) -> BTreeMap<Workload, Option<[f64; 2]>> {
    let of_apps = apps.apps(&Unrestricted).map(|(service, definition)| {
        let app = &definition.app;
        let gauges = [f64::from(app.instances), service.counts().serving as f64];
        (
            workload(WorkloadKind::App, app.id.as_str(), &app.role),
            rights.may_view(Some(&app.run_as())).then_some(gauges),
        )
    });
    let of_jobs = jobs.visible_jobs(&Unrestricted).map(|definition| {
        let id = &definition.job.id;
        let gauges = jobs.last_success(id).map_or([0.0; 2], |it| {
            let duration = it.duration.unwrap_or_default().to_std();
            [it.at.as_secs_f64(), duration.as_secs_f64()]
        });
        (
            workload(WorkloadKind::Job, id.as_str(), definition.role()),
            rights
                .may_view(Some(&definition.run_as()))
                .then_some(gauges),
        )
    });
    of_apps.chain(of_jobs).collect()
}

/// For each row, one series for each value of a third label.
fn by_value<'a>(
    rows: &'a [&'a Row],
    label_values: &'a [&'a str],
    numbers: fn(&Row) -> &[f64],
) -> impl Iterator<Item = ([&'a str; 3], f64)> {
    rows.iter().flat_map(move |row| {
        let [name, role] = row.labels();
        let pairs = label_values.iter().zip(numbers(row));
        pairs.map(move |(value, number)| ([name, role, *value], *number))
    })
}
