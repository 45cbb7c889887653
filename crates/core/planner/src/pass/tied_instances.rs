//! Instances that are tied to an agent: by their data, or because their app runs on every agent. They can go nowhere
//! else, so they launch before any other work has a turn. Each app has its own *lane*, an entry in the queue of the pass.

use super::Pass;
use super::launch::LaunchResult;
use super::queue::LaneIndex;
use crate::cluster::{PoolName, QuotaConsumer};
use crate::demand::NewAgentDemand;
use crate::preemption::Kills;

impl<'a> Pass<'_, 'a> {
    /// Launches such instances wherever there is room now. An instance without room waits for its ordinary
    /// turn, in which it may reserve room or preempt jobs.
    pub(super) fn launch_tied_instances(&mut self) {
        for lane_index in 0..self.queue.lanes.len() {
            while let Some(role) = self.role_of_missing_instance(lane_index)
                && self.decisions.n_launches < super::LAUNCHES_MAX
            {
                // `launch` checks the pool's quota, which must be loaded first.
                self.cluster.load_account(PoolName::from_role(role));
                let result = self.launch(lane_index, role);
                if !matches!(result, LaunchResult::Launched) {
                    self.assure_waiting_claim(lane_index, role);
                    break;
                }
            }
        }
    }

    /// A launch avoids all claims, also the app's own. So the room that it has waited for becomes an assured claim.
    fn assure_waiting_claim(&mut self, lane_index: LaneIndex, role: &'a str) {
        let lane = &mut self.queue.lanes[lane_index];
        let claim = self.cluster.waiting_claims.get(&PoolName::from_role(role));
        let is_own = claim
            .zip(lane.current_demand.as_ref())
            .is_some_and(|(claim, demand)| claim.owner == demand.owner);
        if !is_own {
            return;
        }
        lane.build_shapes(&self.cluster);
        if let Some((role, placement)) = self.place_for_assured_claim(lane_index, &[role]) {
            self.make_assured_claim(lane_index, role, &placement, Kills::new());
            self.queue.advance_to_next_demand(lane_index);
        }
    }

    /// The role in which a lane launches, if it lacks a tied instance.
    fn role_of_missing_instance(&self, lane_index: LaneIndex) -> Option<&'a str> {
        let lane = &self.queue.lanes[lane_index];
        let demand = lane.current_demand.as_ref()?;
        if demand.n_tied_to_agents.min(demand.count) == 0 {
            return None;
        }
        lane.open_roles.first().map(|open_role| open_role.role)
    }

    /// Keeps room for an app with `everyAgent` on an agent so new that no instance has been requested for it yet.
    pub(super) fn withhold_on_new_agent(&mut self, demand: &NewAgentDemand<'a>) {
        let Some(node_index) = self.cluster.usable_node_index_of(demand.agent) else {
            return;
        };
        let consumer = QuotaConsumer::app(demand.role);
        self.cluster
            .set_aside(consumer, node_index, &demand.resources);
        self.allocator
            .withhold_from_offers(demand.role, demand.agent, &demand.resources);
    }

    pub(super) fn has_tied_instances(&self, lane_index: LaneIndex) -> bool {
        let demand = self.queue.lanes[lane_index].current_demand.as_ref();
        demand.is_some_and(|demand| demand.n_tied_to_agents > 0)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn a_database_that_has_waited_for_jobs_goes_before_a_higher_pool() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("ml")
        });
        site.want(Work::run("render", 2, 1).in_role("batch"));
        site.settle();
        site.want(Work {
            is_tied: true,
            ..Work::app("db", 2, 1).in_role("web")
        });
        site.settle();
        site.want(Work::run("sync", 1, 1).in_role("ml"));
        site.end("render");
        site.settle();
        assert_eq!(site.running(), json!({"db": 1}));
    }

    #[test]
    fn a_run_that_preempts_leaves_the_free_room_to_a_database() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("ml")
        });
        site.want(Work::run("render", 1, 1).in_role("batch").preemptible());
        site.settle();
        site.want(Work {
            is_tied: true,
            ..Work::app("db", 1, 1).in_role("web")
        });
        site.want(Work::run("sync", 1, 1).in_role("ml"));
        site.round();
        assert_eq!(site.running(), json!({"db": 1, "render": 1}));
        site.settle();
        assert_eq!(site.running(), json!({"db": 1, "sync": 1}));
    }
}
