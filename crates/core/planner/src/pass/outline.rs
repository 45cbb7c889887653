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
use regency_state::{FEATURE_LEVEL_POOLS, State};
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
    /// Whether the feature level has pools, and a pool is configured or a job uses their features.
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
        // Claims can be stored from the same feature level as pools. That is all that an app needs to keep the
        // resources of an instance that restarts.
        supports_claims: state.feature_level() >= FEATURE_LEVEL_POOLS,
        // Other waiting work claims and preempts only in a cluster that uses pools, once all runs are known.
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

    // Step 1: account for the offers that earlier passes made and that are still unanswered.
    let backlogs = pass.add_engine_offers(input.assignments);
    // An offer to another framework is overdue if work has waited too long for its resources. A claim of a pool that
    // ranks at least as high as the offer's pool may then rescind it.
    pass.mark_overdue_offers();
    let overloaded = OverloadedEngines {
        services: backlogs.services >= BACKLOG_MAX && !app_lanes.is_empty(),
        jobs: backlogs.jobs >= BACKLOG_MAX && !run_lanes.is_empty(),
    };

    // Step 2: load the work of the engines. The lanes of apps are added now, because step 3 serves some of them, but
    // they do not compete for turns until step 4.
    pass.add_lanes(app_lanes, SERVICES);
    // The resources of an instance that is being killed will soon be free. They count as such only once the service
    // engine has seen the kill; otherwise the engine might still request them for a replacement.
    let state_seen_by_services = apps.as_ref().and_then(|it| it.state_seen_by_engine);
    pass.count_killed_instances_as_ending(state_seen_by_services);
    // This adds only what job runs already hold: their running tasks and their claims. Their lanes follow in step 4.
    pass.add_runs(runs.as_mut(), input.uses_pools);

    // Step 3: preempt for limits and guarantees, and serve the apps that need no turn, such as those that restart an
    // instance.
    //
    // Serving a restart charges the pool for the replacement while the old instance may still be charged too. So the
    // limits are checked first. Otherwise that double charge could make a pool seem to be above its limit.
    let mut kills = pass.cluster.preempt_above_limits();
    pass.serve_apps_before_turns(apps.as_ref());
    kills.extend(pass.cluster.preempt_for_frameworks());
    // The model counts all victims as killed. If some must wait for the next pass, no turns are
    // given, since they would count on that room.
    let are_all_kills_planned = kills.len() <= QUOTA_VICTIMS_MAX;
    kills.truncate(QUOTA_VICTIMS_MAX);
    let no_claimant = None;
    pass.decisions
        .add_preemptions(&pass.cluster, kills, no_claimant);

    // Step 4: add the lanes of runs to those of apps, and let all of them compete for turns.
    pass.enqueue_lanes(run_lanes, overloaded);
    let is_complete = are_all_kills_planned && pass.take_turns() == EndOfTurns::AllServed;
    pass.finish(PassCoverage {
        is_complete,
        has_backlog: overloaded.services || overloaded.jobs,
        are_runs_known,
    })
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
