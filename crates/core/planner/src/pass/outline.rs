//! The steps of one pass of the planner, in which the leader decides which waiting tasks get resources.
//!
//! An *engine* is the built-in framework of apps (services) or of jobs. It reports its waiting work in *lanes*: queues
//! of apps or job runs whose tasks have equal needs. The pass works on a *model* of the agents and their free
//! resources, `Cluster`. A *pool* is a top-level role with a guarantee and limits.
//!
//! A pass first adds existing offers and work to the model. It then preempts tasks of jobs, the *victims*, where a
//! limit or a guarantee requires it. Finally the roles take turns. Each turn launches a task of one lane, or *claims*
//! resources for it, which means that they are kept for that task when they become free.

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::{ClusterView, Cycle, FrameworkRole, Options, Turns};
use regency_state::State;
use regency_workload::framework::{BuiltinFramework, JOBS, SERVICES};

use super::admission::OverloadedEngines;
use super::decisions::{Decisions, PassResult};
use super::finish::PassCoverage;
use super::queue::LaneQueue;
use super::turn::EndOfTurns;
use super::{LAUNCHES_MAX, Pass, PassMemory};
use crate::assignments::Assignments;
use crate::cluster::Cluster;
use crate::demand::{AppDemands, Lane, RunDemands};

/// An engine whose offers have this many tasks gets no more until it has launched them.
const BACKLOG_MAX: usize = 2 * LAUNCHES_MAX;
/// The most victims that one log entry preempts for a lowered limit, or for a framework's guarantee.
const QUOTA_VICTIMS_MAX: usize = 200;

/// The input of a pass.
pub(crate) struct PassInput<'p, 'a> {
    pub(crate) cluster: Cluster<'a>,
    /// `None` while an engine's demands are unknown. Its claims then stay as they are.
    pub(crate) apps: Option<AppDemands<'a>>,
    pub(crate) runs: Option<RunDemands<'a>>,
    /// Whether a pool is configured, or a job uses the features of pools.
    pub(crate) uses_pools: bool,
    /// The app or run that each outstanding offer to an engine is meant for.
    pub(crate) assignments: &'p Assignments,
    pub(crate) memory: &'p mut PassMemory,
    /// The allocator's input, as are `options` and `cycle`.
    pub(crate) view: &'p mut ClusterView,
    pub(crate) options: &'p Options,
    pub(crate) cycle: Cycle,
}

/// Makes one pass.
pub(crate) fn run(input: PassInput<'_, '_>) -> PassResult {
    let PassInput {
        cluster,
        mut apps,
        mut runs,
        view,
        memory,
        cycle,
        ..
    } = input;
    let state = cluster.state;
    let app_lanes = match &mut apps {
        Some(apps) => std::mem::take(&mut apps.lanes),
        None => Vec::new(),
    };
    let run_lanes = match &mut runs {
        Some(runs) => std::mem::take(&mut runs.lanes),
        None => Vec::new(),
    };
    activate_roles(view, state, SERVICES, &app_lanes);
    activate_roles(view, state, JOBS, &run_lanes);
    let are_runs_known = runs.as_ref().is_some_and(|it| !it.is_partial);
    let mut pass = Pass {
        now: cycle.now,
        seed: cycle.seed,
        // An app may always keep the room of an instance that restarts. Other waiting work claims and preempts only in
        // a cluster that uses pools, once all runs are known.
        may_claim: input.uses_pools && are_runs_known,
        cluster,
        allocator: Turns::new(view, input.options, &cycle),
        queue: LaneQueue::default(),
        pools: BTreeMap::new(),
        // Set by `take_turns`.
        failed_searches_max: 0,
        previous_timers: std::mem::take(&mut memory.timers),
        memory,
        decisions: Decisions::default(),
    };

    let backlogs = pass.add_engine_offers(input.assignments);
    pass.mark_overdue_offers();
    let overloaded = OverloadedEngines {
        services: backlogs.services >= BACKLOG_MAX && !app_lanes.is_empty(),
        jobs: backlogs.jobs >= BACKLOG_MAX && !run_lanes.is_empty(),
    };
    pass.add_apps(app_lanes, apps.as_ref());
    pass.add_runs(runs.as_mut(), input.uses_pools);

    let are_all_kills_planned = pass.enforce_quotas_and_serve_apps(apps.as_ref());

    pass.enqueue_lanes(run_lanes, overloaded);
    // The model counts all victims as killed. If some must wait for the next pass, no turns are given, since they would
    // count on that room.
    let is_postponed =
        pass.awaits_service_engine() && pass.queue.pools_with_lanes().next().is_some();
    let is_complete =
        are_all_kills_planned && !is_postponed && pass.take_turns() == EndOfTurns::AllServed;
    let mut result = pass.finish(PassCoverage {
        is_complete,
        has_backlog: overloaded.services || overloaded.jobs,
        are_runs_known,
    });
    result.plan.is_postponed = is_postponed;
    result
}

impl<'a> Pass<'_, 'a> {
    /// Adds the lanes of apps, and the room of their ending instances. They are needed earlier than the lanes of runs,
    /// because some apps are served before the first turn.
    fn add_apps(&mut self, lanes: Vec<Lane<'a>>, apps: Option<&AppDemands<'a>>) {
        self.add_lanes(lanes, SERVICES);
        self.count_killed_instances_as_ending(apps.and_then(|it| it.state_seen_by_engine));
    }

    /// Preempts for limits and guarantees, and serves the apps that need no turn, such as those that restart an
    /// instance. Returns whether all kills fit into the plan.
    fn enforce_quotas_and_serve_apps(&mut self, apps: Option<&AppDemands<'a>>) -> bool {
        // Limits are checked first. A restart charges the pool for the replacement while the old instance may still be
        // charged too, which could make the pool seem to be above its limit.
        let mut kills = self.cluster.preempt_above_limits();
        self.serve_apps_before_turns(apps);
        kills.extend(self.cluster.preempt_for_frameworks());

        let are_all_kills_planned = kills.len() <= QUOTA_VICTIMS_MAX;
        kills.truncate(QUOTA_VICTIMS_MAX);
        let no_claimant = None;
        self.decisions
            .add_preemptions(&self.cluster, kills, no_claimant);
        are_all_kills_planned
    }
}

/// Makes an engine a client of the allocator in the roles of its lanes.
fn activate_roles(
    view: &mut ClusterView,
    state: &State,
    engine: BuiltinFramework,
    lanes: &[Lane<'_>],
) {
    let Some(id) = engine.current(state).map(|it| &it.id) else {
        return;
    };
    let Some(framework) = view.frameworks.iter_mut().find(|it| it.id == *id) else {
        return;
    };
    let mut roles_to_activate = BTreeSet::new();
    for role in lanes.iter().flat_map(|it| it.roles) {
        roles_to_activate.insert(role.as_str());
    }
    framework.active = true;
    for known_role in &mut framework.roles {
        let has_lane = roles_to_activate.remove(known_role.role.as_str());
        known_role.active = has_lane;
    }
    let new_roles = roles_to_activate.into_iter().map(FrameworkRole::new);
    framework.roles.extend(new_roles);
}
