//! Preemption: the planner kills tasks of jobs to make room for an app, or for a run of another job.
//!
//! Apps and runs with equal tasks wait in one queue, a *lane*. Its *current demand* is the one that is being served.

use super::Pass;
use super::queue::LaneIndex;
use crate::placement::Placement;
use crate::preemption::Kills;

impl<'a> Pass<'_, 'a> {
    /// Chooses victims in the first of `roles` where they make room. Returns that role, where the demand then fits, and
    /// the kills, which the model now counts.
    pub(super) fn try_preempt(
        &mut self,
        lane_index: LaneIndex,
        roles: &[&'a str],
    ) -> Option<(&'a str, Placement, Kills)> {
        let lane = &self.queue.lanes[lane_index];
        let demand = lane.current_demand.as_ref()?;
        // The freed room is held for the demand by a claim, so a pass that makes no claims must not kill.
        let is_allowed = demand.may_preempt && self.may_claim;
        // The kills must also fit into the log entry that records the decisions of this pass.
        if !is_allowed || self.decisions.is_log_entry_full() {
            return None;
        }
        if self.fits_in_another_role(lane_index, roles) {
            return None;
        }
        let rules = self.room_rules(lane_index);
        for role in roles {
            let Some(request) = lane.placement_request(role) else {
                continue;
            };
            let cluster = &mut self.cluster;
            let mut preemption = cluster.preempt_for(request, lane.run_priority, rules);
            let can_start_with_fewer = request.wanted > request.required;
            if preemption.is_none() && can_start_with_fewer {
                preemption = cluster.preempt_for(request.only_required(), lane.run_priority, rules);
            }
            let Some((kills, placement)) = preemption else {
                continue;
            };
            if lane.is_app() {
                // If its instances fail, the app now keeps their room even through a long restart delay.
                self.memory
                    .apps_that_preempted
                    .insert(demand.owner.clone(), self.now);
            }
            return Some((*role, placement, kills));
        }
        None
    }

    /// Whether kills are needless, because the demand may also use a role outside `roles`, and would get room there
    /// by waiting.
    fn fits_in_another_role(&self, lane_index: LaneIndex, roles: &[&'a str]) -> bool {
        let lane = &self.queue.lanes[lane_index];
        let rules = self.room_rules(lane_index).for_waiting();
        lane.open_roles
            .iter()
            .map(|open_role| open_role.role)
            .filter(|role| !roles.contains(role))
            .any(|role| lane.find_placement(&self.cluster, role, rules).is_some())
    }
}
