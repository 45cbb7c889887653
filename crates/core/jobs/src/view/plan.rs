//! The changes that a request would make to jobs, field by field, and whether a run of each could start.

use regency_api::jobs::Applied;
use regency_api::plan::ChangePlan;
use regency_planner::{Preemptor, Trial};
use regency_state::State;
use regency_workload::preview::{FieldBudget, author_change};
use regency_workload::{Denial, RunAs, missing_parts};

use super::View;
use crate::federation::ROOM_UNCHECKED_WARNING;
use crate::federation::record::Route;
use crate::{Definition, JobId};

impl<'a> View<'a> {
    /// Previews a request that has been planned but not committed. `applied` is the response that it would get, and
    /// `after` is the state that it would produce; `self` still shows the state before it.
    ///
    /// `check_launch` checks that the caller may run a job, and that the job's secrets can be read.
    #[must_use]
    pub fn changes(
        &self,
        applied: &Applied,
        after: &State,
        check_launch: &dyn Fn(&RunAs) -> Result<(), Denial>,
    ) -> Vec<ChangePlan> {
        let mut catalog_after = self.catalog.clone();
        catalog_after.advance(after);
        let view_after = View::new(&catalog_after, self.reader);
        let mut trial = Trial::new(view_after.cluster_model());
        // Limits the changed fields that the plans list in all.
        let mut field_budget = FieldBudget::default();
        let changed_jobs = applied.jobs.iter().filter(|job| job.change != "unchanged");
        let plans = changed_jobs.filter_map(|job| {
            let id = JobId::new(&job.id).ok()?;
            let old = self.catalog.definition(&id);
            let new = catalog_after.definition(&id)?;
            let (obstacle, preempts) = match check_launch(&new.run_as()) {
                Err(denial) => (Some(denial.to_string()), 0),
                Ok(()) => trial.preempting(Preemptor::Run(new.job.run.priority), |trial| {
                    view_after.obstacle_in_trial(trial, new)
                }),
            };
            let mut plan = ChangePlan {
                id: job.id.clone(),
                action: if old.is_some() { "update" } else { "create" }.to_owned(),
                obstacle,
                preempts,
                warnings: missing_parts::dcos_warnings(&serde_json::json!(new.job)),
                ..ChangePlan::default()
            };
            plan.warnings
                .extend(missing_parts::network_warning(&new.job.run.networks, after));
            if let Some(old) = old
                && self.reader.rights.may_view(Some(&old.run_as()))
            {
                plan.fields = field_budget.compare(&old.job, &new.job);
                let author = author_change(old.author.as_deref(), new.author.as_deref());
                plan.fields.extend(author);
            }
            // An obstacle in this cluster does not keep a job from running in a peer cluster.
            let names_peers = Route::for_job(new).is_some();
            if names_peers {
                plan.obstacle = None;
                plan.warnings.push(ROOM_UNCHECKED_WARNING.to_owned());
            }
            Some(plan)
        });
        plans.collect()
    }

    /// The reason why `trial`, a what-if copy of the cluster, lacks room for the least that starts a run: one task, or
    /// a whole gang. It names a rival, an app or run that holds the room, only if the reader may see that.
    fn obstacle_in_trial(
        &self,
        trial: &mut Trial<'a>,
        definition: &'a Definition,
    ) -> Option<String> {
        let mut tasks = self.empty_pending_tasks(definition);
        tasks.count = tasks.gang_size;
        trial.preview_and_roll_back(&tasks, &|rival| self.may_see_rival(rival))
    }
}
