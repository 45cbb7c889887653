//! The service engine's use of the offers that the planner has made for apps.
//!
//! In each of its rounds, the engine collects the offers in a `Placement`, launches instances and destroys volumes on
//! them, and turns the result into ACCEPT and DECLINE calls. A round is kept small, so that other writes do not wait
//! long behind it: `ROUND_MAX` limits both the offers that it takes and the operations that it plans, and
//! `TASK_BYTES_MAX` limits the total size of its tasks.
//!
//! An app's *demand* is the instances that it lacks. Its *shape* is what one of them needs of an agent, and a *fit*
//! is the resources, ports and volumes that are chosen for one instance from one offer.

use prost::Message as _;
use regency_planner::{Fit, Owner, VolumeChoice};
use regency_resources::{ResourceKey, Resources};
use regency_state::model::Framework;
use regency_types::OfferId;
use regency_wire::v1::TaskInfo;
use regency_workload::Call;
use regency_workload::every_agent::TASK_ID_SUFFIX;
use regency_workload::offers::{self, MergedOffer};
use regency_workload::template::TASK_BYTES_MAX;
use xxhash_rust::xxh3::xxh3_64;

use super::{Demand, ROUND_MAX, RoundInputs};
use crate::id::derived_uuid;
use crate::instance::{instance_id, task_id};
use crate::task_info::InstanceLaunch;
use crate::volume::{self, VolumeSet};

/// A task's id consists of the id of its instance and a *launch number*. A new instance starts with this number.
const FIRST_LAUNCH: u64 = 1;

/// The offers for one app.
struct AppOffers<'a> {
    owner: Owner,
    offered: Vec<MergedOffer<'a>>,
    /// Whether unused offers are kept for a later round instead of being declined.
    keeps_unused: bool,
}

/// The offers of one round, and the operations planned on them.
pub(super) struct Placement<'a> {
    inputs: RoundInputs<'a>,
    by_app: Vec<AppOffers<'a>>,
    /// The offers that belong to no app. They are declined.
    unowned: Vec<OfferId>,
    size: RoundSize,
}

/// The size of what a round has planned.
#[derive(Default)]
struct RoundSize {
    /// The number of operations so far. All launches on one offer count as one.
    n_operations: usize,
    /// The encoded size of the tasks so far.
    bytes: usize,
}

impl RoundSize {
    /// A further task on an offer that already has launches adds no operation, so `ROUND_MAX` does not stop it.
    /// Otherwise the ACCEPT would give up the rest of the offer, and the planner would have to offer it again.
    fn allows_task_on(&self, offered: &MergedOffer<'_>) -> bool {
        let has_launches = !offered.accept.tasks.is_empty();
        self.bytes < TASK_BYTES_MAX && (has_launches || self.n_operations < ROUND_MAX)
    }

    /// Counts a task that is about to be added to an offer.
    fn count_task(&mut self, task: &TaskInfo, offered: &MergedOffer<'_>) {
        self.bytes += task.encoded_len();
        if offered.accept.tasks.is_empty() {
            self.n_operations += 1;
        }
    }
}

impl<'a> Placement<'a> {
    /// Takes the offers of one app after another, the oldest first, until it has `ROUND_MAX`. The rest stay open for
    /// a later round of the engine.
    pub(super) fn new(inputs: RoundInputs<'a>, framework: &Framework) -> Self {
        let catalog = inputs.catalog;
        let owned = inputs.assignments.offers_of(&catalog.state, framework);
        let mut unowned = owned.unowned;
        let mut by_app = Vec::new();
        let mut n_offers = 0;
        for (owner, ids) in owned.by_owner {
            if owner.as_app().is_none() {
                unowned.extend(ids);
                continue;
            }
            if n_offers >= ROUND_MAX {
                break;
            }
            n_offers += ids.len();
            by_app.push(AppOffers {
                owner: owner.clone(),
                // Offers of the same agent and role are merged. Those of an agent that is not attached to this leader
                // count as empty, because the agent may have failed.
                offered: offers::merge(
                    &catalog.state,
                    &catalog.hosts,
                    ids.into_iter(),
                    inputs.is_attached,
                ),
                keeps_unused: false,
            });
        }
        Self {
            inputs,
            by_app,
            unowned,
            size: RoundSize::default(),
        }
    }

    /// The apps that have offers, each with the `app_index` that `launch` takes.
    pub(super) fn apps(&self) -> Vec<(usize, Owner)> {
        self.by_app
            .iter()
            .map(|it| it.owner.clone())
            .enumerate()
            .collect()
    }

    /// Destroys volumes, if they are offered.
    pub(super) fn destroy(&mut self, set: &VolumeSet) {
        let mut offers = self.by_app.iter_mut().flat_map(|it| &mut it.offered);
        if let Some(offered) =
            offers.find(|it| it.agent.id == set.agent && it.free.contains(&set.resources))
        {
            offered.accept.destroy.push(set.resources.clone());
            self.size.n_operations += 1;
        }
    }

    /// Launches as many instances of `demand` as the app's offers hold, and returns the ids of their tasks. The ids
    /// of new instances are derived from `seed` and `uuid_counter`, which each launch increments.
    ///
    /// It sweeps over the offers until a sweep launches nothing. Each sweep puts at most one instance on each offer,
    /// because a GROUP_BY constraint, which spreads instances evenly, may admit a second one on an agent only after
    /// another agent got one.
    pub(super) fn launch(
        &mut self,
        app_index: usize,
        demand: &Demand,
        seed: u128,
        uuid_counter: &mut u64,
    ) -> Vec<String> {
        let catalog = self.inputs.catalog;
        let offers = &mut self.by_app[app_index];
        // While the engine's changes to the app's stored records are uncommitted, `demand.n_launchable()` is 0, so
        // the loop below launches nothing. The app then keeps its offers for the round after the commit.
        offers.keeps_unused = demand.awaits_document_writes;
        let mut shape = demand.launch_shape(catalog, self.inputs.region);
        // An instance that returns to its volumes needs a launch number that it has never had. `generation`
        // counts all launches in the cluster, so it provides one.
        let relaunch_number = catalog.state.counters().generation + 1;
        let mut tasks = Vec::new();
        loop {
            let n_before_sweep = tasks.len();
            let role = &demand.definition.app.role;
            for offered in offers
                .offered
                .iter_mut()
                .filter(|it| it.accept.role == *role)
            {
                if !self.size.allows_task_on(offered) {
                    offers.keeps_unused = true;
                    continue;
                }
                let is_wanted = tasks.len() < demand.n_launchable();
                // An app with `everyAgent` may run only one instance on each agent, and `has_free_slot` checks whether
                // it may start that instance here. For any other app it is always true.
                if !is_wanted || !shape.has_free_slot(&offered.agent.id) {
                    continue;
                }
                let uuid = derived_uuid(seed, *uuid_counter);
                let port_seed = xxh3_64(uuid.as_bytes());
                let Ok(fit) = shape.fit(offered.agent, offered.host, &offered.free, port_seed)
                else {
                    continue;
                };
                shape.record_placed_task(offered.agent, offered.host, &fit.total());
                let task = launch_on(offered, demand, fit, &uuid, relaunch_number);
                self.size.count_task(&task, offered);
                tasks.push(task.task_id.value.clone());
                offered.accept.tasks.push(task);
                *uuid_counter += 1;
            }
            if tasks.len() == n_before_sweep {
                return tasks;
            }
        }
    }

    /// Returns the calls of the round.
    pub(super) fn into_calls(self) -> Vec<Call> {
        let mut calls = Vec::new();
        let mut unused = self.unowned;
        for offers in self.by_app {
            let (accepts, rest) = offers::into_accepts_and_unused(offers.offered);
            calls.extend(accepts);
            if !offers.keeps_unused {
                unused.extend(rest);
            }
        }
        if !unused.is_empty() {
            calls.push(Call::Decline(unused));
        }
        calls
    }
}

/// Takes the resources of `fit` out of an offer, and returns the task that uses them.
///
/// A new instance gets its id from `uuid`. An instance that returns to its volumes keeps its id, and
/// `relaunch_number` makes the id of its new task unique.
fn launch_on(
    offered: &mut MergedOffer<'_>,
    demand: &Demand,
    fit: Fit,
    uuid: &str,
    relaunch_number: u64,
) -> TaskInfo {
    let definition = &*demand.definition;
    let instance = instance_id(&definition.app.id, uuid);
    let (task, volumes) = match &fit.volumes {
        // The tasks of `everyAgent` apps are recognized by this suffix, which has the launch number 0.
        VolumeChoice::None if definition.app.every_agent => {
            (instance + TASK_ID_SUFFIX, Resources::new())
        }
        VolumeChoice::None => (task_id(&instance, FIRST_LAUNCH), Resources::new()),
        VolumeChoice::Existing(volumes) => {
            let set = demand
                .idle_volumes
                .iter()
                .find(|it| it.resources == *volumes);
            let set = set.expect("a shape has only the idle volumes of its demand");
            (task_id(&set.instance, relaunch_number), volumes.clone())
        }
        VolumeChoice::New(_) => {
            let volumes = volume::new_volumes(definition, &instance, &ResourceKey::new("disk"));
            offered.accept.create.push(volumes.clone());
            (task_id(&instance, FIRST_LAUNCH), volumes)
        }
    };
    offered.free = offered
        .free
        .checked_sub(&fit.total())
        .expect("a fit is part of what is free");
    let launch = InstanceLaunch {
        definition,
        task: &task,
        agent: offered.agent.id.as_str(),
        hostname: &offered.host.name,
        resources: &(fit.resources + volumes),
        host_ports: &fit.host_ports,
    };
    launch.task_info()
}
