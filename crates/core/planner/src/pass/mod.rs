//! One pass: the kept room of restarts, and then the turns that the allocator gives.
//!
//! | file | job |
//! |---|---|
//! | `start` | the model with the stored claims and offers, and the lanes |
//! | `restart`, `every_agent` | room out of turn: kept room, and that of apps on every agent |
//! | `queue`, `misfits` | whose turn it is in a pool, and who is not tried |
//! | `launch`, `claim`, `waiting` | the steps of a turn |
//! | `decisions` | the result as offers, claims and kills |

mod claim;
mod decisions;
mod every_agent;
mod launch;
mod misfits;
mod queue;
mod restart;
mod start;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::{Stage, Turn, Turns};
use regency_resources::{Quantities, Sign};
use regency_types::{AgentId, ClusterTime, DurationMs, OfferId, TaskKey};

use self::decisions::Decisions;
pub use self::decisions::{Award, Plan};
use self::launch::LaunchResult;
use self::misfits::Misfits;
use self::queue::{Contender, Queue};
pub(crate) use self::start::{Setup, run};
use crate::cluster::{Cluster, Horizon, PoolName};
use crate::demand::Owner;
use crate::placement::Access;
use crate::shape::Shape;

/// For how long a demand awaits the offers of outside frameworks before it takes a worse agent, or rescinds them.
const OFFER_PATIENCE: DurationMs = DurationMs::from_secs(1);
/// Most tasks that one pass launches.
const LAUNCHES_MAX: usize = 1_024;
/// Most looks at an agent in the searches of one pass. The pools share them equally, so that a long queue starves no
/// other pool.
const VISITS_MAX: usize = 100_000;
/// The cost of a search at all, in looks at an agent.
const SEARCH_VISITS: usize = 250;
/// The searches that each pool may make in vain, however large the cluster is.
const SEARCHES_MIN: usize = 8;

/// The times since which conditions have held in every pass. What a pass does not confirm is forgotten.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// An app waits for the offers of a better agent.
    spreading: BTreeMap<Owner, ClusterTime>,
    /// A demand awaits this offer.
    awaited: BTreeMap<OfferId, ClusterTime>,
    /// A demand is the first of its pool.
    first: BTreeMap<Owner, ClusterTime>,
    /// The waiting claim of a demand is not stored yet, because it would cut into launches.
    postponed: BTreeMap<Owner, ClusterTime>,
    /// The room of these tasks counts towards the claims of their apps.
    vacancies: BTreeSet<TaskKey>,
    /// This instance has ended, and the service engine has not seen it.
    unseen_ends: BTreeMap<TaskKey, ClusterTime>,
}

/// What passes remember. Losing it delays a claim, or lets an app preempt once more.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    timers: Timers,
    misfits: Misfits,
    /// The agents whose room may have grown since the last pass.
    pub(crate) changed_agents: BTreeSet<AgentId>,
    /// The apps that have preempted, with the last time at which they lacked an instance.
    preemptors: BTreeMap<Owner, ClusterTime>,
    last_launch: ClusterTime,
}

impl Memory {
    /// For a round without a pass.
    pub(crate) fn forget_demands(&mut self) {
        self.timers = Timers::default();
        self.misfits = Misfits::default();
        self.changed_agents.clear();
    }
}

/// How far a pass has got with one pool.
#[derive(Debug, Default)]
struct PoolProgress<'a> {
    n_vain_searches: usize,
    /// Whether its first waiting demand has had its turn.
    is_decided: bool,
    /// Whether a demand of it was passed over without a search.
    has_skipped: bool,
    /// Set if it wants more than it has claimed.
    unserved: Option<UnservedDemand<'a>>,
}

/// Work that waits without a claim.
#[derive(Debug)]
enum UnservedDemand<'a> {
    /// An outside framework, which may take anything.
    Framework,
    /// The shapes of such apps and runs, and the least amounts that are of use to the first.
    Tasks {
        shapes: Vec<Shape<'a>>,
        amounts: Quantities,
    },
}

struct Pass<'p, 'a> {
    now: ClusterTime,
    seed: u64,
    /// Whether the feature level has claims.
    has_claims: bool,
    /// Whether any demand may claim and preempt, which needs a cluster that uses pools.
    may_claim: bool,
    cluster: Cluster<'a>,
    turns: Turns<'p>,
    queue: Queue<'a>,
    pools: BTreeMap<PoolName<'a>, PoolProgress<'a>>,
    searches_max: usize,
    earlier: Timers,
    memory: &'p mut Memory,
    decisions: Decisions<'a>,
}

impl<'a> Pass<'_, 'a> {
    /// Gives turns until no lane is left. Returns false if it stopped before, because it has launched enough.
    fn take_turns(&mut self) -> bool {
        let n_pools = self.queue.open_pools().count().max(1);
        let n_searches = VISITS_MAX / (SEARCH_VISITS + self.cluster.nodes.len());
        self.searches_max = SEARCHES_MIN.max(n_searches / n_pools);
        while self.queue.open_pools().next().is_some() {
            if self.decisions.n_launches >= LAUNCHES_MAX {
                return false;
            }
            let stage_of = |role: &str| {
                let class = || self.cluster.account(PoolName::from_role(role)).class();
                self.queue
                    .has_lanes(role)
                    .then(|| match class().is_below_guarantee {
                        true => Stage::Guarantees,
                        false => Stage::FairShare,
                    })
            };
            match self.turns.next_turn(stage_of) {
                Some(Turn::Planned(role)) => self.serve(role),
                Some(Turn::Offered {
                    role,
                    agent,
                    resources,
                }) => self.cluster.count_new_offer(role, agent, &resources),
                None => break,
            }
        }
        true
    }

    fn serve(&mut self, role: &str) {
        let Some((at, role)) = self.first(role) else {
            return;
        };
        match self.launch(at, role) {
            LaunchResult::Launched => {}
            LaunchResult::BetterAgentOffered => self.await_spread(at, role),
            LaunchResult::NoRoom => self.search(at, role),
        }
    }

    /// The lane that gets the turn of a role, with its own role.
    fn first(&mut self, role: &str) -> Option<(usize, &'a str)> {
        let is_hopeless = |contender: &Contender<'a>, role: &'a str| {
            let pool = PoolName::from_role(role);
            match contender.choice(role).and_then(|it| it.misfit) {
                None => false,
                Some(Horizon::AfterJobs) => true,
                Some(_) if !self.may_claim => true,
                Some(_) => self.pools.get(&pool).is_some_and(|progress| {
                    let is_settled = progress.is_decided && progress.unserved.is_some();
                    (progress.has_skipped && progress.n_vain_searches >= self.searches_max)
                        || (is_settled
                            && self.cluster.account(pool).policy.pricing.is_none()
                            && !self.cluster.has_victims_for(pool, contender.priority))
                }),
            }
        };
        self.queue.first(role, &is_hopeless)
    }

    /// Looks for room that is not there now, in all pools in which a lane is the first.
    fn search(&mut self, at: usize, role: &'a str) {
        if !self.queue.contenders[at].promise.claimed_cpus.is_zero() {
            // A run has one claim at a time.
            return self.queue.advance(at);
        }
        let mut roles: Vec<&'a str> = self.queue.contenders[at]
            .choices
            .iter()
            .map(|it| it.role)
            .collect();
        roles.retain(|other| *other == role || self.first(other) == Some((at, other)));
        let progress = self.pools.entry(PoolName::from_role(role)).or_default();
        if progress.n_vain_searches >= self.searches_max {
            progress.has_skipped = true;
            self.queue.contenders[at]
                .choices
                .retain(|it| it.role != role);
            return;
        }
        let contender = &mut self.queue.contenders[at];
        contender.prepare(&self.cluster);
        let predecessor = contender
            .head
            .as_ref()
            .and_then(|it| it.restart.predecessor);
        predecessor.inspect(|task| self.cluster.vacate(Sign::Plus, task));
        let has_claimed = self.claim(at, &roles);
        let has_room = has_claimed || self.await_offers(at, &roles) || self.preempt(at, &roles);
        if !has_room {
            roles.iter().for_each(|role| self.wait(at, role));
        }
        predecessor.inspect(|task| self.cluster.vacate(Sign::Minus, task));
        let progress = self.pools.entry(PoolName::from_role(role)).or_default();
        progress.n_vain_searches += usize::from(!has_claimed || self.decisions.is_full());
        match has_room {
            true => self.queue.advance(at),
            false => self.queue.contenders[at]
                .choices
                .retain(|it| !roles.contains(&it.role)),
        }
    }

    /// The room that the head of a lane may use soon.
    fn access(&self, at: usize) -> Access<'static> {
        let head = self.queue.contenders[at].head.as_ref();
        Access {
            borrows: head.is_some_and(|it| it.borrows),
            ..Access::default()
        }
    }
}

/// Confirms a timer, and returns for how long it has run.
fn confirm<K: Ord + Clone>(
    earlier: &BTreeMap<K, ClusterTime>,
    timers: &mut BTreeMap<K, ClusterTime>,
    key: &K,
    now: ClusterTime,
) -> DurationMs {
    let since = earlier.get(key).copied().unwrap_or(now);
    timers.insert(key.clone(), since);
    now.since(since)
}
