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
use crate::spec::RunSpec;
use crate::{JobId, RunKey};

/// Most job versions for which the planner is asked why a pool does not get its guarantee.
const DIAGNOSES_MAX: usize = 8;

/// The id of a job, and the number of one of its versions.
type JobVersion<'a> = (&'a JobId, u64);

/// The waiting runs of one job version: the key of the run that is diagnosed on behalf of them all, and the sum of the
/// resources that they wait for.
type RunGroup<'a> = (&'a RunKey, Quantities);

/// The runs and apps that wait for resources in one pool.
#[derive(Default)]
pub(super) struct Backlog<'a> {
    pub(super) n_runs: usize,
    pub(super) apps: Vec<&'a WaitingApp>,
    pub(super) amounts: Quantities,
    /// The runs whose tasks are small enough for the unused part of the guarantee.
    pub(super) guaranteed_runs: BTreeMap<JobVersion<'a>, RunGroup<'a>>,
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
        let catalog = self.catalog;
        let mut backlogs = BTreeMap::<_, Backlog<'_>>::new();
        for app in apps {
            let backlog = backlogs.entry(PoolName::from_role(&app.role)).or_default();
            backlog.amounts.add_all(&app.amounts);
            backlog.apps.push(app);
        }
        for run in catalog
            .runs
            .values()
            .filter(|it| it.end.is_none() && it.stop_request.is_none() && it.n_waiting() > 0)
        {
            let Some(spec) = catalog
                .definition_of(run)
                .map(|definition| &definition.job.run)
            else {
                continue;
            };
            let n_tasks = n_tasks_wanted(spec, run, self.reader.now);
            let is_gang_being_stopped = run.gang_abort.is_some();
            let waits_only_for_resources =
                n_tasks > 0 && !is_gang_being_stopped && blocker(catalog, run).is_none();
            if !waits_only_for_resources {
                continue;
            }
            for pool in spec.roles().iter().map(|it| PoolName::from_role(it)) {
                let backlog = backlogs.entry(pool).or_default();
                // The least that can start: one task, or a gang, whose tasks start together.
                let smallest = amounts_of_tasks(spec, spec.gang.unwrap_or(1) as usize);
                backlog.n_runs += 1;
                backlog.amounts.add_all(&amounts_of_tasks(spec, n_tasks));
                if is_guaranteed(state, pool.as_str(), &smallest) {
                    let job_version = backlog.guaranteed_runs.entry((&run.key.job, run.version));
                    let (_, amounts) = job_version.or_insert_with(|| (&run.key, Quantities::new()));
                    amounts.add_all(&amounts_of_tasks(spec, n_tasks));
                }
            }
        }
        backlogs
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
        for (n, (key, amounts)) in backlog.guaranteed_runs.values().enumerate() {
            if n < DIAGNOSES_MAX {
                let cause = self.unmet_guarantee_reason(key, pool);
                is_blocked = cause.is_some();
                shortfall.cause = shortfall.cause.or(cause);
            }
            if is_blocked {
                shortfall.amounts.add_all(amounts);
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
