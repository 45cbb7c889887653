//! The work that waits in each pool, and the part of it that gets no room although the pool's
//! guarantee covers it.
//!
//! A pool is a top-level role, and its guarantee is the resources that it is promised. It can lend the unused part to
//! runs of other pools, which are preempted when it needs the room.

use std::collections::BTreeMap;

use regency_planner::{PoolName, WaitingApp};
use regency_resources::{Milli, Quantities, role};
use regency_state::State;
use regency_workload::fit::SCALARS;

use super::View;
use crate::planning::n_tasks_wanted;
use crate::precondition::blocker;
use crate::run::Run;
use crate::spec::RunSpec;
use crate::{JobId, RunKey};

/// Most job versions for which the planner is asked why a pool does not get its guarantee.
const DIAGNOSES_MAX: usize = 8;

/// The id of a job, and the number of one of its versions.
type JobVersion<'a> = (&'a JobId, u64);

/// The waiting runs of one job version.
struct RunGroup<'a> {
    /// The run that is diagnosed on behalf of them all.
    sample: &'a RunKey,
    /// The sum of the resources that they wait for.
    amounts: Quantities,
}

/// The runs and apps that wait for resources in one pool.
#[derive(Default)]
pub(super) struct Backlog<'a> {
    pub(super) n_runs: usize,
    pub(super) apps: Vec<&'a WaitingApp>,
    pub(super) amounts: Quantities,
    /// The runs whose tasks are small enough for the unused part of the guarantee.
    guaranteed_runs: BTreeMap<JobVersion<'a>, RunGroup<'a>>,
}

impl<'a> Backlog<'a> {
    fn add_run(&mut self, state: &State, pool: &str, waiting: &WaitingRun<'a>) {
        let WaitingRun { run, spec, n_tasks } = *waiting;
        let amounts = amounts_of_tasks(spec, n_tasks);
        self.n_runs += 1;
        self.amounts.add_all(&amounts);
        // The least that can start: one task, or a gang, whose tasks start together.
        let smallest = amounts_of_tasks(spec, spec.gang.unwrap_or(1) as usize);
        if is_guaranteed(state, pool, &smallest) {
            let job_version = self.guaranteed_runs.entry((&run.key.job, run.version));
            let group = job_version.or_insert_with(|| RunGroup {
                sample: &run.key,
                amounts: Quantities::new(),
            });
            group.amounts.add_all(&amounts);
        }
    }
}

/// A run that would launch `n_tasks` tasks now if it had the resources.
struct WaitingRun<'a> {
    run: &'a Run,
    spec: &'a RunSpec,
    n_tasks: usize,
}

/// The part of a pool's guarantee that work waits for, and what is in its way.
#[derive(Default)]
pub(super) struct Shortfall {
    pub(super) amounts: Quantities,
    pub(super) cause: Option<String>,
}

impl View<'_> {
    /// Sums up, for each pool, the waiting `apps` and the runs that wait for nothing but resources. A run that has
    /// roles in several pools counts in each of them.
    pub(super) fn backlogs<'s>(
        &'s self,
        state: &State,
        apps: &'s [WaitingApp],
    ) -> BTreeMap<PoolName<'s>, Backlog<'s>> {
        let mut backlogs = BTreeMap::<_, Backlog<'_>>::new();
        for app in apps {
            let backlog = backlogs.entry(PoolName::from_role(&app.role)).or_default();
            backlog.amounts.add_all(&app.amounts);
            backlog.apps.push(app);
        }
        let runs = self.catalog.runs.values();
        for waiting in runs.filter_map(|run| self.run_waiting_for_resources(run)) {
            for pool in waiting
                .spec
                .roles()
                .iter()
                .map(|it| PoolName::from_role(it))
            {
                let backlog = backlogs.entry(pool).or_default();
                backlog.add_run(state, pool.as_str(), &waiting);
            }
        }
        backlogs
    }

    /// `None` unless the run waits for resources and for nothing else.
    fn run_waiting_for_resources<'s>(&'s self, run: &'s Run) -> Option<WaitingRun<'s>> {
        let is_being_stopped = run.stop_request.is_some() || run.gang_abort.is_some();
        if run.end.is_some() || is_being_stopped || run.n_waiting() == 0 {
            return None;
        }
        let spec = &self.catalog.definition_of(run)?.job.run;
        let n_tasks = n_tasks_wanted(spec, run, self.reader.now);
        let could_launch = n_tasks > 0 && blocker(self.catalog, run).is_none();
        could_launch.then_some(WaitingRun { run, spec, n_tasks })
    }

    /// Finds the work that is within the guarantee of a pool and still has no room.
    pub(super) fn shortfall(&self, state: &State, pool: &str, backlog: &Backlog<'_>) -> Shortfall {
        let mut shortfall = Shortfall::default();
        // An app counts if the guarantee covers one more instance, whose resources are in `each`.
        for app in backlog
            .apps
            .iter()
            .filter(|it| is_guaranteed(state, pool, &it.each))
        {
            // The planner may find that the app has room and is about to start. That is not a shortfall.
            if let Some(cause) = app.cause.as_ref().filter(|it| !it.has_room()) {
                shortfall.amounts.add_all(&app.amounts);
                let name = app
                    .id
                    .as_ref()
                    .map_or("an app".to_owned(), |id| format!("app {id}"));
                let why = cause.describe(&|rival| self.may_see_rival(rival));
                shortfall.cause.get_or_insert(format!("{name}: {why}"));
            }
        }
        // Beyond the limit of diagnoses, runs are assumed to fare like the last one diagnosed.
        let mut is_blocked = false;
        for (n, group) in backlog.guaranteed_runs.values().enumerate() {
            if n < DIAGNOSES_MAX {
                let cause = self.unmet_guarantee_reason(group.sample, pool);
                is_blocked = cause.is_some();
                shortfall.cause = shortfall.cause.or(cause);
            }
            if is_blocked {
                shortfall.amounts.add_all(&group.amounts);
            }
        }
        shortfall
    }

    /// The reason why a run has no room in a pool; `None` if it has room, or cannot be diagnosed.
    fn unmet_guarantee_reason(&self, key: &RunKey, pool: &str) -> Option<String> {
        let spec = &self
            .catalog
            .definition_of(self.catalog.runs.get(key)?)?
            .job
            .run;
        let role = spec.roles().iter().find(|it| role::top(it) == pool)?;
        let diagnosis = self
            .diagnose(key, role)
            .ok()
            .filter(|it| !it.cause.has_room())?;
        // The diagnosis has a number of tasks to preempt only if preempting them would make room.
        let suffix = diagnosis.n_victims.map_or("", |_n_tasks_to_preempt| {
            "; its room is lent, and comes back when the borrowers have had their minimum run time"
        });
        Some(if self.may_see_owner(&key.owner()) {
            format!(
                "job {}: {}{suffix}",
                key.job,
                self.describe_cause(&diagnosis.cause, spec)
            )
        } else {
            format!("a job has no room{suffix}")
        })
    }
}

fn amounts_of_tasks(spec: &RunSpec, n: usize) -> Quantities {
    let per_task = [spec.cpus, spec.mem, spec.disk, spec.gpus.into()];
    let sums = per_task.map(|it| Milli::from_f64(it * n as f64).unwrap_or(Milli::INPUT_MAX));
    SCALARS.map(str::to_owned).into_iter().zip(sums).collect()
}

/// Whether a pool has a guarantee, and stays within it with these further amounts.
fn is_guaranteed(state: &State, pool: &str, amounts: &Quantities) -> bool {
    let Some(config) = state.role_config(pool) else {
        return false;
    };
    if config.quota.guarantees.is_empty() {
        return false;
    }
    let used = state.consumed_quota(pool).without_offers();
    let mut guarantees = config.quota.guarantees.iter();
    guarantees.all(|(name, guarantee)| used.get(name) + amounts.get(name) <= guarantee)
}
