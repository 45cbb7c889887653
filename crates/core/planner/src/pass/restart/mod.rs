//! The first part of a planning pass, which serves restarting instances of apps before any other work has a turn.
//!
//! When an instance ends, the planner keeps its resources for the *successor*, the instance that replaces it. These
//! resources are the app's *kept room*. A *claim* is the record in the replicated state that keeps room from one pass
//! to the next. The *service engine* is the built-in framework that runs apps and reports what they lack.
//!
//! For example, an instance of `web` crashes in a full cluster where jobs are queued. Its resources
//! are kept from the jobs in three stages:
//!
//! 1. Until the service engine has seen the crash, each pass withholds them (an *unseen end*).
//! 2. The engine then lists the task as *vacated*, and the pass sets its room aside for `web`.
//! 3. If the successor cannot launch in that pass, as during a back-off, the room is stored as a
//!    claim of `web`.
//!
//! Two other kinds of work are served in this part of the pass, both tied to particular agents: persistent volumes
//! that the engine wants to destroy, and instances that have data or belong to an app on every agent.
//!
//! Each app that lacks instances has a *lane*, its entry in the queue of the pass. The lane's *open roles* are the
//! roles in which it still competes for resources. A lane without an open role gets nothing in this pass.

mod ending_instances;
mod entitlement;
mod kept_room;
mod predecessor;
mod stored_claims;
mod successors;

use regency_types::DurationMs;

use super::Pass;
use super::queue::LaneIndex;
use crate::cluster::RoomByNode;
use crate::demand::AppDemands;

/// The longest time for which room is withheld before the service engine has seen the end of its instance.
pub(super) const UNSEEN_END_MAX: DurationMs = DurationMs::from_secs(1);
/// An app that has preempted jobs keeps its room through every back-off, so that it does not preempt
/// again after each crash. That ends once the app has lacked no instance for this long.
const PREEMPTOR_MEMORY: DurationMs = DurationMs::from_secs(3600);

/// An app that has kept room, or a right to it.
struct RestartingApp<'a> {
    lane_index: LaneIndex,
    role: &'a str,
    /// The room of the app's stored claim.
    stored_room: RoomByNode,
}

impl<'a> Pass<'_, 'a> {
    /// Serves restarting instances, volumes to destroy, and instances that are tied to agents. `apps` is `None`
    /// while the service engine's demands are unknown.
    pub(super) fn serve_apps_before_turns(&mut self, apps: Option<&AppDemands<'a>>) {
        // Step 1: account for what earlier passes have left. This is needed even while the demands are unknown, since
        // the apps would otherwise lose their stored claims.
        self.review_stored_app_claims(apps.is_some());
        self.refresh_waiting_preemptors();
        let lanes = self.restarting_lanes();
        let Some(apps) = apps else { return };

        // Step 2: keep resources from all other work: those of unseen ends, the volumes to destroy, and the room of
        // each restarting app.
        for task in apps.unseen_ends(self.cluster.state) {
            self.withhold_unseen_end(task);
        }
        // The engine can destroy a volume only if it has an offer of that volume.
        for volumes in &apps.volumes {
            self.offer_volumes(volumes);
        }
        let mut restarting_apps = Vec::new();
        for lane_index in lanes {
            restarting_apps.extend(self.prepare_restart(lane_index));
        }

        // Step 3: serve the instances that are tied to agents. They go first, because they can go nowhere else.
        // Launches begin only now that all room is set aside, so that no successor takes another app's room.
        let (tied, movable): (Vec<_>, Vec<_>) = restarting_apps
            .into_iter()
            .partition(|app| self.has_tied_instances(app.lane_index));
        self.launch_successors_and_record_room(tied);
        // An agent may be so new that the engine has not requested its instances of apps on every agent yet. Their room is
        // withheld, because other work could otherwise fill the agent first.
        for demand in &apps.new_agents {
            self.withhold_on_new_agent(demand);
        }
        self.launch_tied_instances();

        // Step 4: launch the successors of all other apps.
        self.launch_successors_and_record_room(movable);
        self.forget_old_preemptors();
    }

    /// Starts `PREEMPTOR_MEMORY` again for each app that has preempted jobs and still waits for an instance.
    fn refresh_waiting_preemptors(&mut self) {
        for lane in &self.queue.lanes {
            if let Some(demand) = &lane.current_demand
                && !lane.open_roles.is_empty()
                && let Some(time) = self.memory.apps_that_preempted.get_mut(&demand.owner)
            {
                *time = self.now;
            }
        }
    }

    fn forget_old_preemptors(&mut self) {
        let now = self.now;
        self.memory
            .apps_that_preempted
            .retain(|_, time| now.since(*time) < PREEMPTOR_MEMORY);
    }

    /// The lanes of the apps that may keep room. Apps with a newly vacated task go first. Otherwise an app whose older
    /// room is gone could take what another app has just vacated.
    fn restarting_lanes(&self) -> Vec<LaneIndex> {
        let mut lanes: Vec<LaneIndex> = (0..self.queue.lanes.len())
            .filter(|lane_index| self.is_restarting(*lane_index))
            .collect();
        lanes.sort_by_cached_key(|lane_index| !self.has_newly_vacated_task(*lane_index));
        lanes
    }

    fn is_restarting(&self, lane_index: LaneIndex) -> bool {
        let lane = &self.queue.lanes[lane_index];
        let Some(demand) = &lane.current_demand else {
            return false;
        };
        if lane.open_roles.is_empty() {
            return false;
        }
        let has_claim = self.cluster.state.claim(demand.owner.as_str()).is_some();
        let replaces_running_instance = demand.restart.predecessor.is_some();
        let has_vacated_tasks = !demand.restart.vacated.is_empty();
        has_claim || replaces_running_instance || has_vacated_tasks
    }

    /// Whether the app of a lane has a vacated task that the last pass did not count.
    fn has_newly_vacated_task(&self, lane_index: LaneIndex) -> bool {
        let Some(demand) = &self.queue.lanes[lane_index].current_demand else {
            return false;
        };
        let mut vacated = demand.restart.vacated.iter();
        vacated.any(|task| {
            !self
                .previous_timers
                .counted_vacated_tasks
                .contains(&task.key)
        })
    }

    /// Sets aside the room that an app has a right to, in place of its stored claim. `None` if the app
    /// lacks nothing or has no role to run in.
    fn prepare_restart(&mut self, lane_index: LaneIndex) -> Option<RestartingApp<'a>> {
        let lane = &mut self.queue.lanes[lane_index];
        lane.build_shapes(&self.cluster);
        let demand = lane.current_demand.as_ref()?;
        let role = lane.open_roles.first()?.role;
        let stored_room = self.cluster.remove_assured_claim(&demand.owner);
        // One pass may keep only a limited amount of room.
        if !self.decisions.has_too_much_kept_room() {
            self.set_aside_kept_room(lane_index, role, &stored_room);
        }
        // The predecessor is a running instance that the app wants to replace. It may stop if its successor has room.
        self.decide_on_predecessor(lane_index, role, &stored_room);
        Some(RestartingApp {
            lane_index,
            role,
            stored_room,
        })
    }

    fn launch_successors_and_record_room(&mut self, apps: Vec<RestartingApp<'a>>) {
        for app in apps {
            self.launch_successors(app.lane_index, app.role);
            self.record_kept_room(app.lane_index, app.role, &app.stored_room);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    /// An app fills the cluster, and a run of a higher pool waits.
    fn contested() -> Site {
        let mut site = Site::new(&["cpus:1"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("high")
        });
        site.want(Work::app("web", 1, 1));
        site.settle();
        site.want(Work::run("batch", 1, 9).in_role("high"));
        site
    }

    #[test]
    fn a_crashed_instance_keeps_its_room_through_a_back_off_of_a_minute_and_a_failover() {
        let mut site = contested();
        site.crash("web", 60);
        site.wait(30);
        site.planner = Default::default();
        site.wait(29);
        assert_eq!(site.running(), json!({}));
        site.wait(1);
        assert_eq!(site.running(), json!({"web": 1}));
        assert_eq!(site.state.claims().len(), 0);
    }

    #[test]
    fn a_longer_back_off_gives_the_room_away() {
        let mut site = contested();
        site.crash("web", 61);
        site.settle();
        assert_eq!(site.running(), json!({"batch": 1}));
    }

    #[test]
    fn an_app_that_has_preempted_keeps_its_room_through_every_back_off() {
        let mut site = Site::new(&["cpus:1"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("batch", 1, 9).in_role("p").preemptible());
        site.settle();
        site.want(Work::app("broken", 1, 1).in_role("p"));
        site.settle();
        site.crash("broken", 300);
        site.wait(300);
        assert_eq!(site.running(), json!({"broken": 1}));
        assert_eq!(site.n_killed, 1);
    }

    #[test]
    fn room_is_withheld_for_a_second_while_the_engine_has_not_seen_the_end() {
        let mut site = contested();
        site.state_seen_by_engine = Some(site.state.clone());
        site.end("web");
        site.settle();
        assert_eq!(site.running(), json!({}));
        site.wait(1);
        assert_eq!(site.running(), json!({"batch": 1}));
    }

    #[test]
    fn an_app_does_not_preempt_while_its_own_room_is_withheld() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::app("web", 1, 1).in_role("p"));
        site.want(Work::run("batch", 1, 1).in_role("p").preemptible());
        site.settle();
        site.wait(60);
        site.state_seen_by_engine = Some(site.state.clone());
        site.end("web");
        site.work_mut("web").count = 1;
        site.settle();
        site.state_seen_by_engine = None;
        site.settle();
        assert_eq!(site.running(), json!({"batch": 1, "web": 1}));
        assert_eq!(site.n_killed, 0);
    }

    #[test]
    fn an_instance_is_stopped_only_if_its_successor_has_room() {
        for (cpus, may_stop) in [(1, true), (2, false)] {
            let mut site = contested();
            site.replace("web", cpus);
            site.settle();
            assert_eq!(site.n_killed, usize::from(may_stop));
            assert_eq!(site.running(), json!({"web": 1}));
        }
    }

    #[test]
    fn an_app_takes_no_guarantee_into_another_pool() {
        let mut site = Site::new(&["cpus:1"]);
        site.set_pool(Pool::new("ml").guarantee("cpus:1"));
        site.want(Work::app("web", 1, 1).in_role("ml"));
        site.settle();
        site.replace("web", 1);
        site.work_mut("web").roles = vec!["p".to_owned()];
        site.settle();
        assert_eq!(site.n_killed, 0);
        assert!(site.cause("web").contains("guarantee of pool 'ml'"));
    }
}
