//! The steps of one pass of the planner, in their order.
//!
//! An *engine* is the built-in framework of apps or of jobs. It reports its waiting work in *lanes*:
//! queues of apps or runs whose tasks have equal needs.
//!
//! A pass first books what earlier passes have offered, and preempts tasks where quotas require it. Then the roles take
//! turns, and each turn launches a task of one lane, or *claims* room that becomes free later.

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
        // Claims are supported from the same feature level as pools.
        supports_claims: state.feature_level() >= FEATURE_LEVEL_POOLS,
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

    pass.add_lanes(app_lanes, SERVICES);
    let state_seen_by_services = apps.as_ref().and_then(|it| it.state_seen_by_engine);
    pass.count_killed_instances_as_ending(state_seen_by_services);
    pass.add_runs(runs.as_mut(), input.uses_pools);

    // Limits come first, because `serve_apps_before_turns` books the room that apps keep for their restarts. An
    // instance that still runs in such room counts twice, so its pool could seem to be above its limit.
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
