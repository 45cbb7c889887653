//! The answer of the `plan` command: how many tasks would fit, and why the others would not.
//!
//! The tasks are placed in a `Trial`, a what-if copy of the cluster, so nothing is launched.

use super::placement::{PlacementOutcome, fit_visits, room_rules};
use super::{Obstacle, PendingTasks, Trial};
use crate::cause::Rival;
use crate::placement::PlacementRequest;

impl<'a> Trial<'a> {
    /// Places tasks one by one on the agents in use. If not all fit, returns how many do and the cause.
    /// `may_see` decides whether that text may name an app, run, pool or framework that is in the way.
    pub fn preview(
        &mut self,
        tasks: &PendingTasks<'a>,
        may_see: &dyn Fn(Rival<'_>) -> bool,
    ) -> Option<String> {
        // Resources that are kept for work ahead of these tasks in their pool are not free for them.
        self.cluster.mark_claims_ahead_of(&tasks.owner);
        // A gang starts whole or not at all, which would hide how many of its tasks fit.
        let without_gangs = PendingTasks {
            gang_size: 1,
            ..tasks.clone()
        };
        // A shape is what one task needs of an agent, and there is one for each role in which the tasks may run.
        // Placing a task also records it in its shape, so the shapes are copied.
        let mut shapes = tasks.shapes.clone();
        let PlacementOutcome { n_placed, result } =
            self.place_shapes(&without_gangs, &mut shapes, &|it| it.is_in_use);
        let mut obstacle = result.err()?;
        // The cause is reported only for the role that was tried first.
        let preferred_shape = shapes.first()?;
        // A trial has a budget of work, counted in visits of agents. Finding the cause checks one more task against
        // every agent, so it is skipped if the budget does not cover that.
        let diagnosis_visits = self.cluster.nodes.len() * fit_visits(preferred_shape);
        if let Err(over_budget) = self.spend_visits(diagnosis_visits) {
            obstacle = over_budget;
        }
        let reason = match obstacle {
            Obstacle::Budget => {
                "the others were not tried, because the request is too large".to_owned()
            }
            Obstacle::PoolLimit | Obstacle::NoRoom => {
                let request = PlacementRequest::up_to(1, preferred_shape);
                let diagnosis =
                    self.cluster
                        .diagnose_request(request, &tasks.owner, room_rules(tasks));
                diagnosis.cause.describe(may_see)
            }
        };
        Some(format!("{n_placed} of {} fit; {reason}", tasks.count))
    }

    /// Like [`Self::preview`], but the placed tasks are rolled back.
    pub fn preview_and_roll_back(
        &mut self,
        tasks: &PendingTasks<'a>,
        may_see: &dyn Fn(Rival<'_>) -> bool,
    ) -> Option<String> {
        // `all_or_none` undoes the changes of a closure that fails. So this closure always fails, with the preview as
        // its error, and the preview is then taken out of that error.
        let preview_as_error: Result<(), Option<String>> =
            self.all_or_none(|trial| Err(trial.preview(tasks, may_see)));
        preview_as_error.err().flatten()
    }
}
