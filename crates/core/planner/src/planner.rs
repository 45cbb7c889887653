//! The planner at the leader: its memory, and whether a round of offers needs a pass of the planner.
//!
//! A *pass* places waiting apps and runs of jobs on agents, keeps room for them (*claims*), and preempts
//! tasks. A round needs one if an app or run waits, a claim exists, or tasks may have to be preempted for
//! a quota. Any other round is left to the allocator alone.
//!
//! The *engines* are the built-in frameworks of apps and jobs; all others are *outside* frameworks.
//! An engine reports its waiting work in queues, called *lanes*.

use std::collections::BTreeSet;

use regency_allocator::{ClusterView, Cycle, OfferPlan, Options, allocate};
use regency_state::State;
use regency_types::{AgentId, ClusterTime, DurationMs};
use regency_workload::framework::{self, BuiltinFramework, JOBS, SERVICES};

use crate::assignments::{Assignment, Assignments};
use crate::cluster::{Cluster, LeaderKnowledge};
use crate::demand::{AppDemands, RunDemands};
use crate::loans::Loans;
use crate::pass::{self, PassInput, PassMemory, Plan, URGENT_PAUSE};

/// The time between two passes while nothing waits. Such passes only look for tasks to preempt for a quota.
const IDLE_INTERVAL: DurationMs = DurationMs(500);
/// For how long rounds wait for the service engine to update its demands. On a busy cluster it may never catch up.
const OUTDATED_WAIT_MAX: DurationMs = DurationMs::from_secs(1);

/// The input of one round.
pub struct Inputs<'a> {
    /// The newest state.
    pub state: &'a State,
    /// Whether an agent is attached to this leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// `None` while the demands of the service engine are unknown.
    pub apps: Option<AppDemands<'a>>,
    /// `None` while the demands of the job engine are unknown.
    pub runs: Option<RunDemands<'a>>,
}

impl Inputs<'_> {
    /// Whether an app or run waits.
    #[must_use]
    pub fn has_lanes(&self) -> bool {
        self.apps.as_ref().is_some_and(|it| !it.lanes.is_empty())
            || self.runs.as_ref().is_some_and(|it| !it.lanes.is_empty())
    }
}

/// The leader's memory between rounds. A failover may safely lose it: claims and kills are in the replicated state.
#[derive(Debug, Default)]
pub struct Planner {
    /// `None` if the last round had no pass.
    state_of_last_pass: Option<State>,
    /// Which pools lend their unused guarantees, and how much preemption could take back.
    loans: Loans,
    memory: PassMemory,
    /// The app or run that each offer is for, and the instances that may be stopped.
    assignments: Assignments,
    /// The offers of the last plan that were not found in the state yet.
    planned_offers: Vec<(OfferPlan, Assignment)>,
    awaited_agents: BTreeSet<AgentId>,
    last_pass: Option<ClusterTime>,
    /// Since when the demands of apps have been outdated in every round.
    outdated_since: Option<ClusterTime>,
}

impl Planner {
    /// Plans one round of offers for engines and outside frameworks. `view` is the allocator's view of `inputs.state`.
    /// Agents that it omits are offered to no outside framework, but still to engines. The caller commits the plan,
    /// calls [`Self::assign_offers_to_owners`], and only then plans again.
    pub fn plan(
        &mut self,
        inputs: Inputs<'_>,
        mut view: ClusterView,
        options: &Options,
        cycle: Cycle,
    ) -> Plan {
        let state = inputs.state;
        // First, catch up with the state. It may be newer than at the caller's last call of `assign_offers_to_owners`,
        // so the offers are matched once more before the last plan is forgotten.
        self.assign_offers_to_owners(state);
        self.forget_last_plan();
        if self.awaits_service_engine(&inputs, cycle.now) {
            return Plan {
                is_postponed: true,
                pause: Some(URGENT_PAUSE),
                ..Plan::default()
            };
        }
        // Bring the loans between pools up to date, and subtract the lent amounts from the guarantees. Otherwise the
        // allocator would keep those amounts free, as it does with any unused guarantee.
        self.loans.follow(state, cycle.now);
        self.loans.reduce_guarantees(&mut view);
        // If an engine has waiting work but cannot launch it now, its demands are replaced by `None`. The pass then
        // gives that engine no offers, but keeps its claims.
        let apps = inputs
            .apps
            .filter(|apps| apps.lanes.is_empty() || can_launch(&view, SERVICES));
        let runs = inputs
            .runs
            .filter(|runs| runs.lanes.is_empty() || can_launch(&view, JOBS));
        deactivate_engines(&mut view);

        // Second, decide whether this round needs a pass.
        let uses_pools = are_pools_in_use(state, runs.as_ref());
        let has_demands = has_demands(state, apps.as_ref(), runs.as_ref());
        // Only the tasks of jobs are preempted.
        let may_preempt_for_quotas =
            uses_pools && JOBS.current(state).is_some_and(|it| !it.tasks.is_empty());
        let needs_pass =
            has_demands || (may_preempt_for_quotas && self.is_quota_check_due(cycle.now));
        if !needs_pass {
            return self.plan_without_pass(&view, options, &cycle, may_preempt_for_quotas);
        }
        // A pass needs `hosts`, the properties of all agents that placement constraints test. Either engine can supply
        // them, but does so only if it has any apps or jobs.
        let hosts = apps.as_ref().and_then(|it| it.hosts);
        let Some(hosts) = hosts.or_else(|| runs.as_ref()?.hosts) else {
            return self.plan_without_pass(&view, options, &cycle, may_preempt_for_quotas);
        };

        // Third, run the pass, and keep the results that are needed to carry out its plan.
        self.record_changed_agents(state);
        self.last_pass = Some(cycle.now);
        let knowledge = LeaderKnowledge {
            is_attached: inputs.is_attached,
            // A pool is idle unless outside frameworks have wanted offers in it lately, which pauses its lending.
            is_idle: &|pool| !self.loans.paused().contains(pool),
        };
        let result = pass::run(PassInput {
            cluster: Cluster::new(state, hosts, knowledge),
            apps,
            runs,
            uses_pools,
            assignments: &self.assignments,
            memory: &mut self.memory,
            view: &mut view,
            options,
            cycle,
        });
        self.planned_offers = result.planned_offers;
        self.assignments.stops = result.stops;
        self.awaited_agents = result.awaited_agents;
        result.plan
    }

    /// Nobody gets room while the demands of apps are outdated: it could be the room that one of them needs now.
    fn awaits_service_engine(&mut self, inputs: &Inputs<'_>, now: ClusterTime) -> bool {
        let is_outdated = inputs.apps.as_ref().is_some_and(|it| it.is_outdated);
        self.outdated_since = is_outdated.then(|| self.outdated_since.unwrap_or(now));
        self.outdated_since
            .is_some_and(|since| now.since(since) < OUTDATED_WAIT_MAX)
    }

    fn forget_last_plan(&mut self) {
        self.planned_offers.clear();
        self.assignments.stops.clear();
        self.awaited_agents.clear();
    }

    fn is_quota_check_due(&self, now: ClusterTime) -> bool {
        self.last_pass
            .is_none_or(|it| now.since(it) >= IDLE_INTERVAL)
    }

    /// Leaves a round to the allocator. If tasks may have to be preempted, asks for a later round.
    fn plan_without_pass(
        &mut self,
        view: &ClusterView,
        options: &Options,
        cycle: &Cycle,
        may_preempt_for_quotas: bool,
    ) -> Plan {
        self.memory.forget_demands();
        self.state_of_last_pass = None;
        Plan {
            offers: if view.frameworks.iter().any(|it| it.active) {
                allocate(view, options, cycle)
            } else {
                Vec::new()
            },
            pause: may_preempt_for_quotas.then_some(IDLE_INTERVAL),
            ..Plan::default()
        }
    }

    /// Notes the agents that have changed since the last pass: tasks that fitted nowhere may now fit there.
    fn record_changed_agents(&mut self, state: &State) {
        if let Some(before) = self.state_of_last_pass.replace(state.clone()) {
            let changed = state.agents_since(&before).filter_map(|it| it.after);
            self.memory
                .changed_agents
                .extend(changed.map(|it| it.id.clone()));
        }
    }

    /// Matches the offers of the last plan with their apps and runs. `state` must include all of that plan
    /// that was committed.
    pub fn assign_offers_to_owners(&mut self, state: &State) {
        self.assignments.follow(state, &mut self.planned_offers);
    }

    /// What the engines need to carry out the plans so far.
    #[must_use]
    pub fn assignments(&self) -> &Assignments {
        &self.assignments
    }

    /// The agents on which demands wait for the offers of outside frameworks to return.
    #[must_use]
    pub fn awaited_agents(&self) -> &BTreeSet<AgentId> {
        &self.awaited_agents
    }

    /// The pools that are configured to lend their guarantees, but do not now because an outside framework has wanted
    /// offers in them lately.
    #[must_use]
    pub fn paused_lenders(&self) -> &BTreeSet<String> {
        self.loans.paused()
    }
}

fn has_demands<'a>(
    state: &'a State,
    apps: Option<&AppDemands<'a>>,
    runs: Option<&RunDemands<'a>>,
) -> bool {
    state.claims().len() > 0
        || apps.is_some_and(|apps| apps.needs_pass(state))
        || runs.is_some_and(|runs| !runs.lanes.is_empty())
}

fn can_launch(view: &ClusterView, engine: BuiltinFramework) -> bool {
    let mut clients = view.frameworks.iter();
    clients.any(|client| client.active && engine.has_id(client.id.as_str()))
}

/// Keeps the allocator from serving the engines, unless a pass activates them again.
fn deactivate_engines(view: &mut ClusterView) {
    for client in &mut view.frameworks {
        let is_engine = framework::is_builtin_id(client.id.as_str());
        // `is_planned` marks a framework whose resources the planner chooses, so the allocator offers it nothing.
        client.is_planned = is_engine;
        if is_engine {
            client.active = false;
        }
    }
}

fn are_pools_in_use(state: &State, runs: Option<&RunDemands<'_>>) -> bool {
    runs.is_some_and(|runs| runs.uses_pools)
        || state.role_configs().any(|config| config.pool.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Site, Work};

    #[test]
    fn rounds_wait_for_a_second_while_the_demands_of_apps_are_outdated() {
        let mut site = Site::new(&["cpus:2"]);
        site.are_apps_outdated = true;
        site.want(Work::run("render", 1, 1));
        site.settle();
        assert_eq!(site.running(), json!({}));
        site.wait(1);
        assert_eq!(site.running(), json!({"render": 1}));

        site.want(Work::run("sync", 1, 1));
        site.settle();
        assert_eq!(site.running(), json!({"render": 1, "sync": 1}));
    }
}
