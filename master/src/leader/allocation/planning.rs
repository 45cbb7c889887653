//! The planning of one allocation round: reads the state, builds the allocator's input (the *view*), and runs the
//! planner. Nothing is committed here.
//!
//! The *engines* are the built-in frameworks, which run apps and jobs. All other frameworks are *outside* frameworks.
//! The *planner* divides the free resources among both kinds.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use regency_allocator::{ClusterView, Cycle};
use regency_leader_core::allocation;
use regency_leader_core::pacing::OVERLOAD_OFFERS_MAX;
use regency_leader_core::view_tracker::ViewTracker;
use regency_planner::{Inputs, Plan, Planner};
use regency_state::{OfferPlan, State};
use regency_types::{AgentId, ClusterTime, DurationMs, FrameworkId};
use regency_workload::framework;

use super::cluster_view::{remote_agent_predicate, set_offer_minimums};
use super::pending_calls::{apply_pending_subscription, with_pending_revives};
use super::round_metrics::{count_withheld, record_allocation, record_stage};
use crate::leader::Leader;
use crate::leader::allocation_requests::DueRound;
use crate::leader::exclusions::ExclusionCache;
use crate::metrics::{self, mesos};

/// After a panic of the planner, only outside frameworks are served for this long.
const PANIC_PAUSE: DurationMs = DurationMs::from_secs(5);

/// The result of a round.
#[derive(Default)]
pub(super) struct RoundPlan {
    /// The planner's result; its offers were moved to `offers`.
    pub(super) plan: Plan,
    pub(super) offers: Vec<OfferPlan>,
    /// Whether the round was planned during the commit of a REVIVE or SUBSCRIBE, so that its offers need not wait for it.
    pub(super) follows_pending_call: bool,
}

/// The state that is carried from one allocation round to the next.
#[derive(Default)]
pub(super) struct AllocationRounds {
    /// The number of times that the planner has run in this term.
    cycles: u64,
    /// Follows the changes of the state, and builds the view from them.
    tracker: ViewTracker,
    /// The agents that each framework's offer constraints exclude.
    exclusions: ExclusionCache,
    pub(super) planner: Planner,
    /// Until this time the demands of the engines are left out.
    engines_paused_until: ClusterTime,
    /// The last round, if the planner has postponed it.
    postponed: Option<DueRound>,
}

impl AllocationRounds {
    /// Plans one round. The next one starts from a state that contains this one's offers.
    pub(super) fn plan(&mut self, leader: &Leader, round: &DueRound) -> RoundPlan {
        let Some(now) = leader.consensus.cluster_time() else {
            return RoundPlan::default();
        };
        let combined = self.postponed.take().map(|it| it.followed_by(round));
        let round = combined.as_ref().unwrap_or(round);
        let started = Instant::now();
        let waited = started.saturating_duration_since(round.since);
        mesos::ALLOCATION_RUN_LATENCY.record(waited);
        record_stage("wait", waited);

        // The pending SUBSCRIBE call is read before the state, so that the state contains every earlier subscription.
        let subscription = leader.allocation_requests.sole_pending_subscription();
        let engines = leader
            .config
            .engines
            .as_ref()
            .filter(|_| now >= self.engines_paused_until);
        // The engines' waiting apps and runs are also read first, so that they are no newer than the state.
        let mut engine_snapshot = engines.map(|it| it.snapshot());
        // Pending REVIVE and SUBSCRIBE calls are applied to a copy of the state, so that planning need not wait for
        // their commit.
        let mut state = with_pending_revives(leader.state().state.clone(), &round.revives);
        let follows_pending_call = subscription.is_some() || !round.revives.is_empty();
        let new_framework =
            subscription.and_then(|call| apply_pending_subscription(&mut state, &call));
        let is_attached = |agent: &AgentId| leader.attachments.is_attached(agent);
        let inputs = match &mut engine_snapshot {
            Some(snapshot) => snapshot.inputs(&state, &is_attached, now),
            None => Inputs {
                state: &state,
                is_attached: &is_attached,
                apps: None,
                runs: None,
            },
        };

        let selected_agents = self.select_agents(round, &inputs);
        self.tracker
            .follow(&state, leader.attachments.take_changes());
        let mut connected = connected_frameworks(leader);
        connected.extend(new_framework);
        if leader.attachments.n_attached() == 0 || connected.is_empty() {
            // Mesos counts empty rounds too, so the metric shows that the allocator is alive.
            record_allocation(started);
            return RoundPlan::default();
        }
        let is_remote = remote_agent_predicate(leader.config.domain.as_ref());
        let mut view = self
            .tracker
            .view(selected_agents.as_ref(), &connected, is_remote);
        self.add_offer_restrictions(&mut view, leader, &state, round, now);
        record_stage("view", started.elapsed());

        let planning_start = Instant::now();
        let mut plan = self.run_planner(leader, inputs, view, now);
        self.postponed = plan.is_postponed.then(|| round.clone());
        let mut offers = std::mem::take(&mut plan.offers);
        limit_if_overloaded(leader, &mut offers);
        leader.decline_history().record_offers(&offers);
        ::metrics::histogram!(metrics::ALLOCATION_SECONDS).record(started.elapsed());
        record_stage("plan", planning_start.elapsed());
        record_allocation(started);
        RoundPlan {
            plan,
            offers: allocation::plans(&state, offers),
            follows_pending_call,
        }
    }

    /// The agents that go into the allocator's view; `None` selects all. The selection limits only the offers to
    /// outside frameworks: the planner can give the engines any agent.
    ///
    /// Call this before the tracker follows the new state. Otherwise the tracker finds no changed agents.
    fn select_agents(&self, round: &DueRound, inputs: &Inputs<'_>) -> Option<BTreeSet<AgentId>> {
        if !has_outside_demand(inputs.state) {
            return Some(BTreeSet::new());
        }
        // A round without a list of agents is for all of them.
        let mut agents = round.agents.clone()?;
        // A lane is a queue of apps or runs that wait for resources.
        let has_engine_demand = inputs.has_lanes();
        if has_engine_demand {
            // Outside frameworks compete with the engines for freed resources, even if the effect that requests a
            // round for those agents has not been executed yet.
            agents.extend(self.tracker.changed_agents(inputs.state).cloned());
        }
        Some(agents)
    }

    /// Adds what keeps a framework from getting an agent: its minimum offers, constraints, expired offers and declines.
    fn add_offer_restrictions(
        &mut self,
        view: &mut ClusterView,
        leader: &Leader,
        state: &State,
        round: &DueRound,
        now: ClusterTime,
    ) {
        set_offer_minimums(state, view);
        self.exclusions.apply_to(state, view);
        // A framework whose offer of an agent has just expired does not get that agent right back.
        leader.held_offers().exclude(view, now);
        let is_full_round = round.agents.is_none();
        leader.decline_history().annotate(view, is_full_round, now);
    }

    /// Runs the planner. If it panics, the plan is empty, and the engines are left out for `PANIC_PAUSE`.
    fn run_planner(
        &mut self,
        leader: &Leader,
        inputs: Inputs<'_>,
        view: ClusterView,
        now: ClusterTime,
    ) -> Plan {
        self.cycles = self.cycles.wrapping_add(1);
        // The seed has the term in its upper half, and the number of the round in its lower half.
        let seed = leader
            .term
            .0
            .wrapping_mul(1 << 32)
            .wrapping_add(self.cycles);
        let planning = || {
            self.planner
                .plan(inputs, view, &leader.config.options, Cycle { now, seed })
        };
        // Ending the term would let one bad app or job depose every leader in turn.
        catch_unwind(AssertUnwindSafe(planning)).unwrap_or_else(|_| {
            tracing::error!("planner panicked; apps and jobs get no resources for 5 s");
            ::metrics::counter!(metrics::jobs::ENGINE_RESTARTS).increment(1);
            self.planner = Planner::default();
            self.engines_paused_until = now + PANIC_PAUSE;
            Plan::default()
        })
    }
}

fn connected_frameworks(leader: &Leader) -> BTreeSet<FrameworkId> {
    let streams = leader.streams.all().into_iter();
    streams.map(|stream| stream.framework.clone()).collect()
}

/// An overloaded leader makes only a few offers, since more would only lengthen its queues.
fn limit_if_overloaded(leader: &Leader, offers: &mut Vec<regency_allocator::OfferPlan>) {
    if leader.is_backed_up() {
        // Offers are sorted by quota and share, so the most urgent ones remain.
        count_withheld(offers.len().saturating_sub(OVERLOAD_OFFERS_MAX));
        offers.truncate(OVERLOAD_OFFERS_MAX);
    }
}

/// Whether any outside framework has a role in which it wants offers.
fn has_outside_demand(state: &State) -> bool {
    let mut frameworks = state
        .frameworks()
        .filter(|it| !framework::is_builtin_id(it.id.as_str()));
    frameworks.any(|framework| {
        let mut roles = framework.spec.roles.iter();
        roles.any(|role| !framework.suppressed.contains(role))
    })
}
