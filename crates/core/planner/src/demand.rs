//! The input of the planner: the tasks that apps and jobs want to launch.
//!
//! Two built-in frameworks, the *engines*, supply this input. The service engine fills in `AppDemands` for its apps.
//! The job engine fills in `RunDemands` for its *runs*, the executions of jobs. In each *pass*, the planner reads both
//! and decides which tasks get *room*, the resources that no task uses.
//!
//! Tasks run in *pools*, the top-level roles. In a pool that has a price, runs compete for room with *bids*, the prices
//! that they offer, and pay from a budget.

use std::collections::BTreeMap;

use regency_resources::{Milli, Resources};
use regency_state::State;
use regency_state::model::{Claim, Task};
use regency_types::{AgentId, ClusterTime, DurationMs};
use regency_workload::constraint::Hosts;
use regency_workload::framework::SERVICES;

use crate::cluster::ActiveRun;
use crate::owner::Owner;
use crate::ranking::FailedAgents;
use crate::shape::Shape;

/// A queue of demands with the same *shape*, which is what one task needs of an agent. A lane is for one app, or for
/// runs that differ only in their time of submission. When the first demand has no room, the others are not tried.
///
/// `shape` and `demands` are lazy, so a lane that is known to fit no agent costs almost nothing.
pub struct Lane<'a> {
    /// Changes whenever `shape` does.
    pub shape_digest: u128,
    /// The roles in which it may run, the preferred one first.
    pub roles: &'a [String],
    /// The amount of each of the scalars cpus, mem, disk and gpus that one task needs at least.
    pub amounts: [Milli; 4],
    /// Its priority in its pool; `None` for an app, which goes before all runs.
    pub priority: Option<u8>,
    /// The principal that submitted its runs.
    pub submitter: Option<&'a str>,
    /// A lower bound of the [`Demand::sequence`] of its demands, which is known without reading `demands`.
    pub sequence: u64,
    /// Builds its shape in one of its roles; `None` if it cannot run there.
    pub shape: Box<dyn Fn(&'a str) -> Option<Shape<'a>> + 'a>,
    /// The demands, in the order in which they are served.
    pub demands: Box<dyn Iterator<Item = Demand<'a>> + 'a>,
}

/// The tasks that one app or run lacks.
#[derive(Default)]
pub struct Demand<'a> {
    /// The app or run.
    pub owner: Owner,
    /// For a run, its position in the order of submission. If priorities, bids and the other criteria leave a tie
    /// between demands, the one with the lowest position goes first.
    pub sequence: u64,
    /// The tasks that its engine would launch now.
    pub count: usize,
    /// The most tasks that one log entry launches for it.
    pub batch_max: usize,
    /// Whether all of `count` start together or none does. One task then needs a port for the others to connect to.
    pub is_gang: bool,
    /// Those of `count` that can run on one agent only: instances with data, and of an app on every agent. They launch
    /// before the queues are served.
    pub n_tied_to_agents: usize,
    /// Whether it may use resources that are guaranteed to other pools, while those pools lend them out.
    pub may_borrow_guarantees: bool,
    /// Whether tasks of jobs may be killed for it.
    pub may_preempt: bool,
    /// The agents that rank lower for it.
    pub failed_on: FailedAgents<'a>,
    /// The space that the run's stored record needs. If its bid wins, the record is written again with the price, so
    /// the planner counts these bytes against the size limit of its log entry.
    pub record_bytes: usize,
    /// Its bid and budget; `None` if none of its pools has a price.
    pub bidder: Option<Box<dyn Bidder + 'a>>,
    /// The instances that an app replaces; empty for a run.
    pub restart: RestartNeeds<'a>,
}

impl Demand<'_> {
    /// The least number of tasks that can start: the whole gang, or one.
    pub(crate) fn n_required(&self) -> usize {
        if self.is_gang { self.count } else { 1 }
    }
}

/// What the planner needs in order to keep the room of an app's ending instances for their successors.
#[derive(Debug, Default)]
pub struct RestartNeeds<'a> {
    /// The instances that the app lacks, also those that cannot be launched yet.
    pub n_lacking: usize,
    /// The time until the app's back-off ends.
    pub delay: DurationMs,
    /// The tasks that are being killed or have just ended, and have no successor yet.
    pub vacated: Vec<&'a Task>,
    /// A serving instance that the engine stops as soon as its successor has room.
    pub predecessor: Option<&'a Task>,
}

/// The bid and budget of a run, for pools that have a price.
pub trait Bidder {
    /// Its bid status in a role, for at least `required` and at most `wanted` tasks.
    fn bid_status(&self, role: &str, required: usize, wanted: usize) -> BidStatus;

    /// Deducts the advance payment for `n_tasks` tasks from the balance that later calls of `bid_status`
    /// use.
    fn pay(&self, role: &str, rate: Milli, n_tasks: usize);
}

/// Whether a demand bids in a role.
#[derive(Debug, Clone, Copy)]
pub enum BidStatus {
    /// It pays nothing there.
    Free,
    /// It bids.
    Priced(EffectiveBid),
    /// It cannot pay the pool's minimum price.
    Unaffordable,
}

/// A bid in a pool with a price.
#[derive(Debug, Clone, Copy)]
pub struct EffectiveBid {
    /// The price that the run offers for one cpu and hour; the pool's minimum price if `aged_since` is set.
    pub rate: Milli,
    /// Set to the start of its wait once the run has *aged*: it has waited so long that it goes before all bids.
    /// Otherwise a run with a low bid could starve.
    pub aged_since: Option<ClusterTime>,
    /// The tasks that its budget covers at that rate.
    pub n_tasks: usize,
}

/// Persistent volumes that the service engine needs an offer of, to destroy them.
#[derive(Debug)]
pub struct VolumeDemand<'a> {
    /// Their app.
    pub owner: Owner,
    /// The role that they are reserved for.
    pub role: &'a str,
    /// Their agent.
    pub agent: &'a AgentId,
    /// The volumes.
    pub resources: &'a Resources,
}

/// The room of an app with `everyAgent` on an agent that the service engine has not seen yet.
#[derive(Debug)]
pub struct NewAgentDemand<'a> {
    /// The role of the app.
    pub role: &'a str,
    /// The agent.
    pub agent: &'a AgentId,
    /// What its instance will take.
    pub resources: Resources,
}

/// The input from the service engine.
#[derive(Default)]
pub struct AppDemands<'a> {
    /// The hosts of all agents; `None` in a cluster without apps.
    pub hosts: Option<&'a Hosts>,
    /// One for each app that lacks instances.
    pub lanes: Vec<Lane<'a>>,
    /// The volumes to destroy.
    pub volumes: Vec<VolumeDemand<'a>>,
    /// The room that no other work gets before the engine's next round.
    pub new_agents: Vec<NewAgentDemand<'a>>,
    /// The state from which the engine derived these demands. If an instance has ended since then, the demands do not
    /// include its replacement yet.
    pub state_seen_by_engine: Option<&'a State>,
    /// Whether an app that waits has changed since then, so that its lane may ask for the wrong room.
    pub is_outdated: bool,
}

impl<'a> AppDemands<'a> {
    /// Whether the planner has work: something waits, or an instance has ended that the engine has not
    /// seen.
    pub(crate) fn needs_pass(&self, state: &'a State) -> bool {
        !self.lanes.is_empty()
            || !self.volumes.is_empty()
            || !self.new_agents.is_empty()
            || self.unseen_ends(state).next().is_some()
    }

    /// The instances that have ended since `state_seen_by_engine`, so that no demand asks for their successors yet.
    /// Those that were already being killed in that state are left out: the engine expected their end.
    pub(crate) fn unseen_ends(&self, state: &'a State) -> impl Iterator<Item = &'a Task> + use<'a> {
        let changes = self
            .state_seen_by_engine
            .into_iter()
            .flat_map(|it| state.tasks_since(it));
        let ended = changes.filter(|change| {
            // `is_charged` excludes tasks that had ended or were unreachable.
            let was_new_or_running = change
                .before
                .is_none_or(|task| task.is_charged() && task.kill.is_none());
            let is_removed_or_terminal = change.after.is_none_or(|task| task.is_terminal());
            was_new_or_running && is_removed_or_terminal
        });
        ended
            .filter_map(|change| change.after.or(change.before).map(AsRef::as_ref))
            .filter(|task| SERVICES.has_id(task.key.framework.as_str()))
    }
}

/// The input from the job engine.
#[derive(Default)]
pub struct RunDemands<'a> {
    /// The hosts of all agents; `None` in a cluster without jobs.
    pub hosts: Option<&'a Hosts>,
    /// The runs that wait only for room.
    pub lanes: Vec<Lane<'a>>,
    /// Whether a new leader has yet to read some runs. Until then, no room is reserved and no task is preempted.
    pub is_partial: bool,
    /// Whether any job sets `pools`, `preemptible`, `gang` or `bid`.
    pub uses_pools: bool,
    /// The running tasks of each submitter. It may be empty if all lanes have the same submitter.
    pub n_running: BTreeMap<Option<&'a str>, usize>,
    /// Lists the runs that have tasks. It is called only in a cluster that uses pools.
    pub list_active_runs: Option<Box<dyn Fn() -> Vec<ActiveRun<'a>> + 'a>>,
    /// The stored claims whose runs still wait. A *claim* is a record that reserves room for one app or run.
    pub claims: Vec<&'a Claim>,
}
