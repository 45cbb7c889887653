//! The shape of an app's next instance: what the planner must find on an agent. That is resources, constraints, ports and
//! persistent volumes.
//!
//! A *configuration* is shared by the versions of an app that need no restart between them.

use std::collections::BTreeMap;

use regency_planner::{AgentSlot, IdleVolume, Owner, PendingTasks, Shape, VolumeNeeds};
use regency_resources::Milli;
use regency_types::AgentId;
use regency_wire::abilities;
use regency_workload::constraint::{Constraint, Host};
use regency_workload::fit::{Requirements, TaskDemand};

use crate::app::App;
use crate::volume::VolumeSet;
use crate::{AcceptedRoles, Catalog, Definition, Instance, PathId, Service, task_info};

/// The shape of an instance that is placed beside the existing ones. `stays` is false for those that the caller plans
/// to stop, such as one to be replaced. The caller adds the volumes to choose from. `region` is that of the masters.
pub(crate) fn beside_instances<'a>(
    catalog: &'a Catalog,
    definition: &'a Definition,
    default_roles: AcceptedRoles,
    region: Option<&'a str>,
    stays: impl Fn(&Instance) -> bool,
) -> Shape<'a> {
    let app = &definition.app;
    // Constraints that do not compile can be ignored here: the engine launches nothing of such an app.
    let constraints = definition.constraints().unwrap_or_default();
    // The app's `Service` has its existing instances and volumes. With `everyAgent`, placement depends neither on those
    // nor on the region, so the shape is built as if the app had no `Service` and the masters had no region.
    let (service, region) = if app.every_agent {
        (None, None)
    } else {
        (catalog.services.get(&app.id), region)
    };
    // Instances of other configurations do not count, or `hostname:UNIQUE` would stop an upgrade.
    let all = service.into_iter().flat_map(|it| it.instances.values());
    let current: Vec<&Instance> = all
        .map(AsRef::as_ref)
        .filter(|it| it.runs_config_of(definition) && stays(it))
        .collect();
    // An instance with volumes returns to their host, so for constraints it occupies that host even without a task.
    let occupied_hosts = if app.has_persistent_volumes() {
        service.map_or_else(Vec::new, |it| hosts_of_volumes(catalog, it))
    } else {
        hosts_of_instances(&current, app, constraints)
    };
    let mut n_instances_by_agent = BTreeMap::new();
    for instance in current.iter().filter(|it| it.is_active()) {
        *n_instances_by_agent
            .entry(&instance.task.agent)
            .or_default() += 1;
    }
    let task = TaskDemand {
        role: &app.role,
        amounts: app.instance_amounts(),
        accepted_roles: &app.accepted_resource_roles,
        default_roles,
        constraints,
        // The features that an agent must support are derived from a sample task, once for each definition.
        abilities: definition
            .abilities
            .get_or_init(|| abilities::needed_by_task(&task_info::sample(app)))
            .clone(),
        // An instance reaches other apps, its upstreams, through fixed ports that its agent's machine must forward.
        stable_ports: definition.upstreams.values().map(|it| it.port).collect(),
        count: app.instances as usize,
    };
    let sizes = app
        .persistent_volumes()
        .map(|(_, size)| Milli::from_units(size.into()));
    Shape {
        needs: Requirements::new(task, occupied_hosts.into_iter(), region),
        needs_after_kills: None,
        ports: app.ports().iter().map(|port| port.host).collect(),
        volumes: app.has_persistent_volumes().then(|| VolumeNeeds {
            size: sizes.sum(),
            ..VolumeNeeds::default()
        }),
        instances: Some(n_instances_by_agent),
        is_moving: service.is_some_and(|it| it.counts().on_draining_agents > 0),
        slots: None,
    }
}

fn hosts_of_volumes<'a>(catalog: &'a Catalog, service: &Service) -> Vec<&'a Host> {
    let sets = service
        .volumes
        .values()
        .filter(|set| service.owns_volumes(set));
    sets.filter_map(|set| catalog.hosts.get(&set.agent))
        .map(AsRef::as_ref)
        .collect()
}

/// The hosts of the instances that count for the constraints of a further instance.
fn hosts_of_instances<'a>(
    instances: &[&'a Instance],
    app: &App,
    constraints: &[Constraint],
) -> Vec<&'a Host> {
    let would_obstruct = draining_instances_obstruct_replacements(app, constraints);
    instances
        .iter()
        .copied()
        .filter(|it| it.is_live_and_reachable())
        .filter(|it| {
            // An instance that is being killed occupies its host until it ends. But on a draining agent it is already
            // moving, and must leave its place (its rack, for example) to its replacement.
            let is_being_killed = !it.is_active();
            let yields_to_replacement =
                it.is_on_draining_agent && (would_obstruct || is_being_killed);
            !yields_to_replacement
        })
        .map(|it| &*it.host)
        .collect()
}

/// Whether the instances on draining agents, which are about to move, would obstruct their own replacements if they
/// counted for the app's constraints. There are two such cases.
fn draining_instances_obstruct_replacements(app: &App, constraints: &[Constraint]) -> bool {
    // The instance runs until it is replaced. With `rack:UNIQUE`, it would keep its replacement out of its rack.
    let starts_replacement_first = app.allows_extra_instances();
    // A constraint such as `hostname:CLUSTER` or GROUP_BY depends on where the existing instances are. It could require
    // the replacement to run on the draining agent.
    let follows_placed_tasks = constraints.iter().any(Constraint::follows_placed_tasks);
    starts_replacement_first || follows_placed_tasks
}

/// The shape of an instance regardless of the app's other instances and of the region, as `everyAgent` needs it.
pub(crate) fn ignoring_other_instances<'a>(
    catalog: &'a Catalog,
    definition: &'a Definition,
    default_roles: AcceptedRoles,
) -> Shape<'a> {
    let region = None;
    let none_stays = |_: &Instance| false;
    beside_instances(catalog, definition, default_roles, region, none_stays)
}

/// The `agents` that need an instance of an app with `everyAgent`. An agent is `Occupied` while it has an instance that
/// does not stay.
pub(crate) fn slots<'a>(
    service: &Service,
    agents: impl IntoIterator<Item = &'a AgentId>,
    stays: impl Fn(&Instance) -> bool,
) -> BTreeMap<&'a AgentId, AgentSlot> {
    let by_agent = service.instances_by_agent();
    let slots = agents
        .into_iter()
        .filter_map(|agent| match by_agent.get(agent) {
            None => Some((agent, AgentSlot::Free)),
            Some(instances) if instances.iter().any(|it| it.is_active() && stays(it)) => None,
            Some(_) => Some((agent, AgentSlot::Occupied)),
        });
    slots.collect()
}

/// Up to `count` instances for the planner to place. An app with volumes gets no more than its idle and new volumes allow.
pub(crate) fn pending_tasks<'a>(
    app: &PathId,
    shape: Shape<'a>,
    mut count: usize,
) -> PendingTasks<'a> {
    if let Some(volumes) = &shape.volumes {
        count = count.min(volumes.idle.len() + volumes.n_new);
    }
    PendingTasks {
        owner: Owner::app(app.as_str()),
        shapes: vec![shape],
        count,
        gang_size: 1,
        may_borrow_guarantees: false,
        predecessor: None,
    }
}

pub(crate) fn idle_volume(set: &VolumeSet) -> IdleVolume {
    IdleVolume {
        agent: set.agent.clone(),
        resources: set.resources.clone(),
    }
}
