//! The answer of the `plan` command: how many tasks would fit, and why the others would not.
//!
//! The tasks are placed in a `Trial`, a what-if copy of the cluster, so nothing is launched.

use regency_resources::Milli;

use super::placement::{PlacementOutcome, fit_visits, room_rules};
use super::{Obstacle, PendingTasks, Preemptor, Trial, TrialChange};
use crate::cause::Rival;
use crate::placement::PlacementRequest;
use crate::remaining_quota::{RemainingQuota, Shortage};
use crate::shape::{Shape, quantities};

/// The cost of a search for victims, in visits of each node.
const PREEMPTION_VISITS: usize = 200;

impl<'a> Trial<'a> {
    /// Runs `previews`, which may preempt as the planner would. Also returns the most tasks that one of them preempted.
    pub fn preempting<T>(
        &mut self,
        preemptor: Preemptor,
        previews: impl FnOnce(&mut Self) -> T,
    ) -> (T, usize) {
        self.preemptor = Some(preemptor);
        let result = previews(self);
        self.preemptor = None;
        (result, std::mem::take(&mut self.n_preempted))
    }

    /// Frees the room of the victims that the planner would choose for `count` more tasks, and returns how many tasks
    /// of theirs it kills.
    fn preempt(
        &mut self,
        tasks: &PendingTasks<'a>,
        shapes: &[Shape<'a>],
        count: usize,
    ) -> Option<usize> {
        let run_priority = match self.preemptor? {
            Preemptor::App => None,
            Preemptor::Run(priority) => Some(priority),
        };
        shapes.iter().find_map(|shape| {
            // One member of a gang may be within a guarantee that the whole gang exceeds.
            let request = PlacementRequest {
                required: count.saturating_sub(1) % tasks.gang_size.max(1) + 1,
                ..PlacementRequest::up_to(count, shape)
            };
            if !self.cluster.has_victims_for(request.pool(), run_priority) {
                return None;
            }
            self.spend_visits(self.cluster.nodes.len() * PREEMPTION_VISITS)
                .ok()?;
            let (kills, _) = self
                .cluster
                .preempt_for(request, run_priority, room_rules(tasks))?;
            let victims: Vec<_> = kills.into_iter().map(|(victim, _)| victim).collect();
            let n_tasks = victims
                .iter()
                .map(|it| self.cluster.attempts.victims[*it].tasks.len())
                .sum();
            self.undo_log.push(TrialChange::Preempted(victims));
            Some(n_tasks)
        })
    }

    /// Places tasks one by one on the agents in use. If not all fit, returns how many do and the cause.
    /// `may_see` decides whether that text may name an app, run, pool or framework that is in the way.
    pub fn preview(
        &mut self,
        tasks: &PendingTasks<'a>,
        may_see: &dyn Fn(Rival<'_>) -> bool,
    ) -> Option<String> {
        // Resources that are kept for work ahead of these tasks in their pool are not free for them.
        self.cluster.mark_claims_ahead_of(&tasks.owner);
        let obstacle_of_gang = self.guarantee_against_gang(tasks, may_see);
        // A gang starts whole or not at all, which would hide how many of its tasks fit.
        let mut without_gangs = PendingTasks {
            gang_size: 1,
            ..tasks.clone()
        };
        // A shape is what one task needs of an agent, and there is one for each role in which the tasks may run.
        // Placing a task also records it in its shape, so the shapes are copied.
        let mut shapes = tasks.shapes.clone();
        let PlacementOutcome {
            mut n_placed,
            mut result,
        } = self.place_shapes(&without_gangs, &mut shapes, &|it| it.is_in_use);
        without_gangs.count -= n_placed;
        if result.is_err()
            && let Some(n_preempted) = self.preempt(tasks, &shapes, without_gangs.count)
        {
            self.n_preempted = self.n_preempted.max(n_preempted);
            let rest = self.place_shapes(&without_gangs, &mut shapes, &|it| it.is_in_use);
            n_placed += rest.n_placed;
            result = rest.result;
        }
        let Err(mut obstacle) = result else {
            let has_preempted = without_gangs.count > 0;
            return obstacle_of_gang.filter(|_| !has_preempted);
        };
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

    /// The planner tests a gang against the guarantees at once. One by one, its members may pass: each takes its pool
    /// further above its own guarantee, so that more of the pool's preemptible tasks count as reclaimable.
    fn guarantee_against_gang(
        &mut self,
        tasks: &PendingTasks<'a>,
        may_see: &dyn Fn(Rival<'_>) -> bool,
    ) -> Option<String> {
        let ([shape], 2..) = (&tasks.shapes[..], tasks.gang_size) else {
            return None;
        };
        let request = PlacementRequest {
            required: tasks.gang_size,
            ..PlacementRequest::up_to(tasks.gang_size, shape)
        };
        self.cluster.load_account(request.pool());
        let rules = room_rules(tasks);
        let amounts = shape
            .needs
            .amounts()
            .map(|it| Milli(it.0.saturating_mul(tasks.gang_size as i64)));
        let quota =
            RemainingQuota::new(&self.cluster, request.pool(), rules).check(&quantities(amounts));
        if !matches!(quota, Err(Shortage::Guarantees(_)))
            || self.cluster.place(request, rules).is_ok()
        {
            return None;
        }
        let cause = self
            .cluster
            .diagnose_request(request, &tasks.owner, rules)
            .cause;
        Some(format!(
            "0 of {} fit; {}",
            tasks.count,
            cause.describe(may_see)
        ))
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

#[cfg(test)]
mod tests {
    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn a_gang_preempts_by_its_guarantee_only_as_a_whole() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("team").guarantee("cpus:1").lending());
        site.want(Work::run("render", 2, 1).in_role("batch").preemptible());
        site.settle();
        let work = Work::run("train", 1, 2).in_role("team");
        assert_eq!(site.preview(&work), None);
        let obstacle = site.preview_gangs(&work, 2).unwrap();
        assert!(obstacle.starts_with("0 of 2 fit"), "{obstacle}");
    }

    #[test]
    fn a_gang_must_spare_the_guarantees_of_others_as_a_whole() {
        let mut site = Site::new(&["cpus:9"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:4").lending());
        site.set_pool(Pool::new("team").guarantee("cpus:3"));
        site.want(Work::run("render", 1, 3).in_role("team").preemptible());
        site.settle();
        let work = Work::run("train", 1, 3).in_role("team");
        assert_eq!(site.preview(&work), None);
        let obstacle = site.preview_gangs(&work, 3).unwrap();
        assert!(obstacle.contains("guarantee of pool 'ml'"), "{obstacle}");
    }
}
