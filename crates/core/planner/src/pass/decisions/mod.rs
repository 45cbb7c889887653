//! The launches, claims and preemptions that one pass of the planner has decided. The steps of the pass record them
//! here, and at its end they become a plan. The plan must fit into one log entry, so this module also tracks its size.
//!
//! An *owner* is an app or a run of a job. The planner *launches* an owner's tasks by offering it resources (*room*).
//!
//! A *claim* reserves room for an owner, in one *part* per agent. An *assured* claim has room that is about to be free.
//! The assured claim of an app is called its *kept room*; a crashed instance restarts there, for example. A *waiting*
//! claim has room that tasks of jobs still use. A claim in the replicated state is released unless the pass keeps it.
//!
//! In a pool (a top-level role) that has a price, runs *bid* for room. The price that a run wins and any preemption of
//! its tasks are written to the run's stored *record*, which adds to the size of the log entry.

mod claim_changes;
mod claim_offers;
mod owned_room;
mod plan;

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Milli, Quantities, Resources};
use regency_state::bounds;
use regency_state::model::{Claim, Task};
use regency_types::AgentId;

pub(super) use self::owned_room::OwnedRoom;
pub(super) use self::plan::PassResult;
pub use self::plan::{Award, Plan};
use crate::assignments::StopPermission;
use crate::cluster::{Cluster, NodeIndex, PoolName, RoomByNode};
use crate::demand::{Demand, EffectiveBid};
use crate::owner::Owner;
use crate::preemption::{Kills, Preemption};

/// Limits on the new claims, the kills and the claimed agents of one pass, so that they fit into
/// one log entry.
const NEW_CLAIMS_MAX: usize = 64;
const KILLS_MAX: usize = 500;
const NEW_PARTS_MAX: usize = 500;
/// Limit on the total size of the records of runs that one pass changes.
const RECORD_BYTES_MAX: usize = 256 * 1024;
/// Limit on the apps that have kept room. Each may need a second claim for the instances that it is restarting, so
/// together they take up to a quarter of the claims that the state allows.
const KEPT_ROOMS_MAX: usize = bounds::CLAIMS_MAX / 8;
/// Limit on the instances that have kept room. Further instances compete for room like new ones.
const KEPT_INSTANCES_MAX: usize = 1_000;
/// Limit on the assured claims of runs. With a quarter for kept room and a quarter for waiting claims, the total stays
/// below the state's limit.
const RUN_CLAIMS_MAX: usize = bounds::CLAIMS_MAX * 3 / 8;

/// Everything that a pass has decided so far. The first four groups of fields are the decisions. The last group only
/// measures them, so that the pass can stop before its plan becomes too large.
#[derive(Default)]
pub(super) struct Decisions<'a> {
    // Launches and stops.
    /// The room to offer for launches, merged into one entry for each owner and role, in the order of their first
    /// launch.
    launches: Vec<(Owner, OwnedRoom<'a>)>,
    /// The index in `launches` for each owner and role.
    launch_indexes: BTreeMap<(Owner, &'a str), usize>,
    /// The number of calls of `add_offer`, which is limited in each pass. Several calls can share an entry of
    /// `launches`.
    pub(super) n_launches: usize,
    /// The launches in kept room.
    restarts: BTreeMap<Owner, OwnedRoom<'a>>,
    /// The instances that may stop, because their successors have room.
    stops: BTreeMap<Owner, StopPermission>,

    // Claims and other reserved room.
    /// The room that stays claimed for each app.
    kept_rooms: BTreeMap<Owner, OwnedRoom<'a>>,
    /// For each app with kept room, the quota that its instances still use while they are being killed.
    pub(super) quota_of_ending_instances: BTreeMap<Owner, Quantities>,
    new_run_claims: Vec<NewRunClaim<'a>>,
    /// The stored assured claims of runs that stay.
    retained_run_claims: Vec<&'a Claim>,
    /// The waiting claims that this pass has confirmed or made.
    waiting_claims: Vec<(Owner, OwnedRoom<'a>)>,
    /// The owners of stored claims that are neither renewed nor released.
    untouched_claims: BTreeSet<&'a str>,
    /// Whether a claim of an app stays only until its offers are answered.
    has_offered_claims: bool,
    /// The instances that ended so recently that their apps have not requested replacements yet. Their room is withheld
    /// briefly, because other work would otherwise take it first.
    pub(super) unseen_ends: Vec<&'a Task>,

    // Waits for outstanding offers.
    /// The agents on which an owner waits for other frameworks to give their offers back.
    pub(super) awaited_agents: BTreeSet<AgentId>,
    /// The quotas that outstanding offers use up, and for which an owner already waits.
    pub(super) awaited_quotas: BTreeSet<ExhaustedQuota<'a>>,

    // Preemptions and bids.
    preemptions: Vec<Preemption>,
    /// The bids of the runs that got no room. They set the price in their pools.
    losing_bids: BTreeMap<Owner, BTreeMap<PoolName<'a>, Milli>>,

    // Counters for the limits above.
    /// How often room was kept for an app, counted against `KEPT_ROOMS_MAX`.
    n_kept_rooms: usize,
    /// The instances that this room is for, counted against `KEPT_INSTANCES_MAX`.
    n_kept_instances: usize,
    /// The assured claims that `add_assured_claim` has added, for both runs and apps.
    n_new_claims: usize,
    /// The parts of those claims.
    n_new_parts: usize,
    /// The size of the record of each preempted run, by the run's index among the active runs.
    preempted_record_bytes: BTreeMap<usize, usize>,
    /// The size of the records of the runs whose bids have won room in a pool with a price.
    winning_record_bytes: usize,
}

/// An assured claim of a run that this pass has decided.
struct NewRunClaim<'a> {
    owner: Owner,
    room: OwnedRoom<'a>,
    /// The run's bid, if the pool has a price.
    bid: Option<EffectiveBid>,
}

/// Where the room of a new assured claim comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RoomSource {
    /// It is free soon without further kills.
    FreeSoon,
    /// Tasks of jobs are killed for it.
    Preemption,
}

/// A quota that outstanding offers use up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ExhaustedQuota<'a> {
    LimitOf(PoolName<'a>),
    /// The room that is not offered is guaranteed to other pools.
    Guarantees,
}

impl<'a> Decisions<'a> {
    /// Records a launch: these resources will be offered to the owner, which starts `n_tasks` tasks on them.
    pub(super) fn add_offer(
        &mut self,
        owner: &Owner,
        role: &'a str,
        node_index: NodeIndex,
        resources: &Resources,
        n_tasks: usize,
    ) {
        let index = *self
            .launch_indexes
            .entry((owner.clone(), role))
            .or_insert_with(|| {
                self.launches
                    .push((owner.clone(), OwnedRoom::new(role, RoomByNode::new())));
                self.launches.len() - 1
            });
        let (_, room) = &mut self.launches[index];
        room.add(node_index, resources, n_tasks);
        self.n_launches += 1;
    }

    /// Records the launch of one instance out of its app's kept room.
    pub(super) fn add_restart(
        &mut self,
        owner: &Owner,
        role: &'a str,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let room = self.restarts.entry(owner.clone());
        room.or_insert_with(|| OwnedRoom::new(role, RoomByNode::new()))
            .add(node_index, resources, 1);
    }

    /// Adds parts to the kept room of an app, up to the number of agents that one claim may have.
    pub(super) fn add_kept_room(&mut self, owner: &Owner, role: &'a str, parts: RoomByNode) {
        for (node_index, resources) in parts {
            let room = self.kept_rooms.entry(owner.clone());
            let room = room.or_insert_with(|| OwnedRoom::new(role, RoomByNode::new()));
            if room.parts.len() < bounds::CLAIM_AGENTS_MAX || room.parts.contains_key(&node_index) {
                // Kept room is only claimed here, so it adds no tasks to launch.
                room.add(node_index, &resources, 0);
            }
        }
    }

    /// Counts the kept room of one app towards the limits of `has_too_much_kept_room`.
    pub(super) fn count_kept_room(&mut self, n_instances: usize) {
        self.n_kept_rooms += usize::from(n_instances > 0);
        self.n_kept_instances += n_instances;
    }

    pub(super) fn has_too_much_kept_room(&self) -> bool {
        self.n_kept_rooms >= KEPT_ROOMS_MAX || self.n_kept_instances >= KEPT_INSTANCES_MAX
    }

    /// Whether an app will have kept room after this pass. It then cannot have a waiting claim too, because the state
    /// stores one claim per owner.
    pub(super) fn has_kept_room(&self, owner: &Owner) -> bool {
        let has_claim_for_successor = self.stops.contains_key(owner);
        let keeps_stored_claim = self.untouched_claims.contains(owner.as_str());
        self.kept_rooms.contains_key(owner) || has_claim_for_successor || keeps_stored_claim
    }

    pub(super) fn allow_instance_stop(&mut self, owner: &Owner, stop: StopPermission) {
        self.stops.insert(owner.clone(), stop);
    }

    /// Keeps the stored assured claim of a run. It is renewed and offered as needed.
    pub(super) fn retain_run_claim(&mut self, claim: &'a Claim) {
        self.retained_run_claims.push(claim);
    }

    /// Keeps a stored claim without renewing it, as when it is not known yet whether its owner still waits.
    pub(super) fn leave_untouched(&mut self, claim: &'a Claim) {
        self.untouched_claims.insert(&claim.owner);
    }

    /// Keeps the claim of an app until its offers are answered.
    pub(super) fn leave_until_offers_answered(&mut self, claim: &'a Claim) {
        self.leave_untouched(claim);
        self.has_offered_claims = true;
    }

    /// Whether further claims and kills must wait for a later pass. That is so when the log entry is full, and also
    /// when runs have all the assured claims that they may have in the state (`RUN_CLAIMS_MAX`).
    pub(super) fn is_log_entry_full(&self) -> bool {
        let n_run_claims = self.retained_run_claims.len() + self.new_run_claims.len();
        let n_kills: usize = self
            .preemptions
            .iter()
            .map(|preemption| preemption.tasks.len())
            .sum();
        let record_bytes =
            self.winning_record_bytes + self.preempted_record_bytes.values().sum::<usize>();
        self.n_new_claims >= NEW_CLAIMS_MAX
            || self.n_new_parts >= NEW_PARTS_MAX
            || n_run_claims >= RUN_CLAIMS_MAX
            || n_kills >= KILLS_MAX
            || record_bytes >= RECORD_BYTES_MAX
    }

    /// Records preemptions. `claimant` gets their room; it is `None` if they enforce a limit or the
    /// guarantee of a framework that is not built in.
    pub(super) fn add_preemptions(
        &mut self,
        cluster: &Cluster<'_>,
        kills: Kills,
        claimant: Option<&Owner>,
    ) {
        for (victim_index, rule) in kills {
            // A victim is a task of a run, or several that can only be killed together.
            let victim = &cluster.attempts.victims[victim_index];
            self.preempted_record_bytes
                .insert(victim.run, victim.record_bytes);
            self.preemptions.push(Preemption {
                tasks: victim.tasks.iter().map(|it| it.key.task.clone()).collect(),
                claimant: claimant.cloned(),
                rule,
            });
        }
    }

    /// Adds an assured claim. If the log entry is full, the claim is left to a later pass, unless tasks
    /// are killed for it.
    pub(super) fn add_assured_claim(
        &mut self,
        demand: &Demand<'_>,
        role: &'a str,
        parts: RoomByNode,
        bid: Option<EffectiveBid>,
        source: RoomSource,
    ) {
        let is_app = demand.owner.as_app().is_some();
        let is_over_budget =
            || self.is_log_entry_full() || (is_app && self.has_too_much_kept_room());
        if source == RoomSource::FreeSoon && is_over_budget() {
            return;
        }
        self.n_new_claims += 1;
        self.n_new_parts += parts.len();
        if is_app {
            // `parts` has only the sum of the room on each agent, so each agent counts as one instance.
            self.count_kept_room(parts.len());
            self.add_kept_room(&demand.owner, role, parts);
            return;
        }
        if bid.is_some() {
            self.winning_record_bytes += demand.record_bytes;
        }
        self.new_run_claims.push(NewRunClaim {
            owner: demand.owner.clone(),
            room: OwnedRoom::new(role, parts),
            bid,
        });
    }

    pub(super) fn add_waiting_claim(&mut self, owner: &Owner, role: &'a str, parts: RoomByNode) {
        self.waiting_claims
            .push((owner.clone(), OwnedRoom::new(role, parts)));
    }

    pub(super) fn forget_losing_bids(&mut self, owner: &Owner) {
        self.losing_bids.remove(owner);
    }

    pub(super) fn record_losing_bid(
        &mut self,
        pool: PoolName<'a>,
        owner: &Owner,
        bid: EffectiveBid,
    ) {
        let bids = self.losing_bids.entry(owner.clone()).or_default();
        bids.insert(pool, bid.rate);
    }
}
