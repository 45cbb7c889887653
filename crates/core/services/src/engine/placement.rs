//! Placement of instances on the offers of one round, and the resulting ACCEPT and DECLINE calls.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use prost::Message as _;
use regency_resources::Resources;
use regency_state::model::Framework;
use regency_types::{AgentId, OfferId};
use regency_workload::fit::Mismatch;
use regency_workload::offers::{self, MergedOffer};
use regency_workload::pool::APP_CLAIM_PREFIX;
use regency_workload::template::TASK_BYTES_MAX;
use regency_workload::{Call, disk_of};
use xxhash_rust::xxh3::xxh3_64;

use super::{Demand, Inputs, ROUND_MAX};
use crate::fit::{AppRequirements, Fit, Volumes};
use crate::id::derived_uuid;
use crate::instance::{instance_id, task_id};
use crate::task_info::Launch;
use crate::volume::{self, VolumeSet};
use crate::{Definition, evacuation};

/// The order of the offers for one app; the least is taken first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The agent has GPUs that the app does not need.
    wastes_gpus: bool,
    /// Moving an instance to an empty agent of a group would undo the scale-in that displaced it.
    moves_to_spare: bool,
    /// The app's instances on the agent.
    n_own: usize,
    is_spare: bool,
    n_tasks: usize,
    index: usize,
}

/// The offers of one round, and the operations planned on them.
pub(super) struct Placement<'a> {
    inputs: Inputs<'a>,
    offered: Vec<MergedOffer<'a>>,
    /// For each offer of a claim, the app that alone may use it.
    claimed_by: Vec<Option<&'a str>>,
    n_operations: usize,
    bytes: usize,
}

impl<'a> Placement<'a> {
    pub(super) fn new(inputs: Inputs<'a>, framework: &Framework) -> Self {
        let (state, hosts) = (&inputs.catalog.state, &inputs.catalog.hosts);
        let claims: Vec<_> = state
            .claims()
            .filter(|it| it.framework == framework.id)
            .collect();
        let of_claims: BTreeSet<OfferId> = claims.iter().flat_map(|it| it.offers()).collect();
        let ordinary = framework
            .offers
            .iter()
            .copied()
            .filter(|id| !of_claims.contains(id));
        let mut offered = offers::merge(state, hosts, ordinary, inputs.is_attached);
        let mut claimed_by = vec![None; offered.len()];
        for claim in claims {
            offered.extend(offers::merge(
                state,
                hosts,
                claim.offers(),
                inputs.is_attached,
            ));
            claimed_by.resize(offered.len(), claim.owner.strip_prefix(APP_CLAIM_PREFIX));
        }
        Self {
            inputs,
            offered,
            claimed_by,
            n_operations: 0,
            bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.n_operations >= ROUND_MAX || self.bytes >= TASK_BYTES_MAX
    }

    /// Destroys volumes, if they are offered.
    pub(super) fn destroy(&mut self, set: &VolumeSet) {
        let is_there = |it: &&mut MergedOffer<'_>| {
            it.agent.id == set.agent && it.free.contains(&set.resources)
        };
        if !self.is_full()
            && let Some(offered) = self.offered.iter_mut().find(is_there)
        {
            offered.accept.destroy.push(set.resources.clone());
            self.n_operations += 1;
        }
    }

    /// Places as many instances as fit, each on the offer of the least [`Rank`]. Returns the ids of their tasks, which are
    /// derived from `seed` and `n_launches`.
    pub(super) fn launch(
        &mut self,
        demand: &Demand,
        seed: u128,
        n_launches: &mut u64,
    ) -> Vec<String> {
        let mut tasks = Vec::new();
        if self.is_full() {
            return tasks;
        }
        let (catalog, definition) = (self.inputs.catalog, &*demand.definition);
        let mut needs = AppRequirements::new(catalog, demand, self.inputs.region);
        let own = self.instances_by_agent(definition);
        let mut candidates = self.candidates(definition, &own);
        let n_own_max = self.spread_limit(definition, &needs, own, &candidates);
        // Those that GROUP_BY may admit after the next instance was placed elsewhere.
        let mut deferred = Vec::new();
        let mut uuid = derived_uuid(seed, *n_launches);
        while tasks.len() < demand.count
            && !self.is_full()
            && let Some(Reverse(rank)) = candidates.pop()
        {
            if n_own_max.is_some_and(|max| rank.n_own > max) {
                continue;
            }
            let offered = &mut self.offered[rank.index];
            match needs.fit(
                offered.agent,
                offered.host,
                &offered.free,
                xxh3_64(uuid.as_bytes()),
            ) {
                Err(Mismatch::Constraint(_)) => deferred.push(Reverse(rank)),
                Err(_) => {}
                Ok(fit) => {
                    needs.placed(offered.host, &fit.volumes);
                    // Greater than at any earlier launch of the same instance.
                    let number = catalog.state.counters().generation + 1;
                    let task = launch_on(offered, definition, fit, &uuid, number);
                    self.bytes += task.encoded_len();
                    self.n_operations += 1;
                    tasks.push(task.task_id.value.clone());
                    offered.accept.tasks.push(task);
                    *n_launches += 1;
                    uuid = derived_uuid(seed, *n_launches);
                    candidates.push(Reverse(Rank {
                        moves_to_spare: false,
                        n_own: rank.n_own + 1,
                        is_spare: false,
                        n_tasks: rank.n_tasks + 1,
                        ..rank
                    }));
                    candidates.extend(deferred.drain(..));
                }
            }
        }
        tasks
    }

    /// For an app that is spread over hosts: the fewest instances on an agent that has room for another, but whose offer
    /// has yet to come. Agents with more wait for it.
    fn spread_limit(
        &self,
        definition: &Definition,
        needs: &AppRequirements<'_>,
        mut own: BTreeMap<&AgentId, usize>,
        candidates: &BinaryHeap<Reverse<Rank>>,
    ) -> Option<usize> {
        if !definition
            .constraints()
            .ok()?
            .iter()
            .any(|it| it.is_spread_over_hosts())
        {
            return None;
        }
        for Reverse(rank) in candidates {
            own.remove(&self.offered[rank.index].agent.id);
        }
        let catalog = self.inputs.catalog;
        own.retain(|id, _| {
            (self.inputs.is_attached)(id)
                && catalog
                    .state
                    .agent(id)
                    .is_some_and(|it| evacuation::has_room_on(catalog, needs, it))
        });
        own.into_values().min()
    }

    /// Counts the active instances of a configuration.
    fn instances_by_agent(&self, definition: &Definition) -> BTreeMap<&'a AgentId, usize> {
        let mut own: BTreeMap<&AgentId, usize> = BTreeMap::new();
        let service = self.inputs.catalog.services.get(&definition.app.id);
        for instance in service.iter().flat_map(|it| it.instances.values()) {
            if instance.is_active() && instance.marks.config == definition.config {
                *own.entry(&instance.task.agent).or_default() += 1;
            }
        }
        own
    }

    /// Ranks the offers to an app's role.
    fn candidates(
        &self,
        definition: &Definition,
        own: &BTreeMap<&AgentId, usize>,
    ) -> BinaryHeap<Reverse<Rank>> {
        let service = self.inputs.catalog.services.get(&definition.app.id);
        let in_role = self.offered.iter().enumerate().filter(|(at, it)| {
            it.accept.role == definition.app.role
                && self.claimed_by[*at].is_none_or(|app| app == definition.app.id.as_str())
        });
        let is_moving = service.is_some_and(|it| it.counts().displaced > 0);
        let ranks = in_role.map(|(index, it)| {
            Reverse(Rank {
                wastes_gpus: definition.app.gpus == 0 && it.has_gpus(),
                moves_to_spare: is_moving && it.is_spare(),
                n_own: own.get(&it.agent.id).copied().unwrap_or(0),
                is_spare: it.is_spare(),
                n_tasks: it.n_tasks(),
                index,
            })
        });
        ranks.collect()
    }

    /// Returns the calls of the round. Unused offers are declined, unless the round is full: then they are left for the
    /// next round.
    pub(super) fn into_calls(self) -> Vec<Call> {
        let is_full = self.is_full();
        let (mut calls, decline) = offers::answer(self.offered);
        calls.extend(decline.filter(|_| !is_full));
        calls
    }
}

/// Takes what an instance needs, and describes its task.
fn launch_on(
    offered: &mut MergedOffer<'_>,
    definition: &Definition,
    fit: Fit,
    uuid: &str,
    number: u64,
) -> regency_wire::v1::TaskInfo {
    let instance = instance_id(&definition.app.id, uuid);
    let (task, volumes, disk) = match &fit.volumes {
        Volumes::None => (task_id(&instance, 1), Resources::new(), Resources::new()),
        Volumes::Existing(set) => (
            task_id(&set.instance, number),
            set.resources.clone(),
            set.resources.clone(),
        ),
        Volumes::New(disk) => {
            let volumes = volume::new_volumes(definition, &instance, disk);
            let disk = disk_of(&volumes).pop_reservation();
            offered.accept.create.push(volumes.clone());
            (task_id(&instance, 1), volumes, disk)
        }
    };
    offered.free = offered
        .free
        .checked_sub(&(disk + &fit.resources))
        .expect("a fit is part of what is free");
    let launch = Launch {
        definition,
        task: &task,
        agent: offered.agent.id.as_str(),
        hostname: &offered.host.name,
        resources: &(fit.resources + volumes),
        host_ports: &fit.host_ports,
    };
    launch.task_info()
}
