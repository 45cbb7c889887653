//! The catalog: a parsed, indexed view of the apps, groups, deployments and instances in one replicated state.
//!
//! The state stores apps, groups and deployments as JSON *documents*, and instances as tasks. This file has the
//! catalog's fields and lookups; `advance` keeps them up to date.
//!
//! A `Definition` is one stored version of an app. A `Service` is all that exists under an app's id: its definitions,
//! instances and volumes. An *orphan* is an instance or a volume whose app has no definition.
//!
//! The catalog holds two copies of the state, `state` and `newest_state`. They are equal once services are in use.
//! Until then only `newest_state` is updated, so that a cluster without services does not pay for indexing its tasks.

mod advance;
mod documents;
mod groups;
mod instances;
mod target_agents;
mod timers;

use std::sync::{Arc, OnceLock};

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use regency_routing::NameRegistry;
use regency_state::State;
use regency_types::{AgentId, ClusterTime, TaskId, TaskKey, WallTime};
use regency_workload::constraint::{Host, Hosts};
use regency_workload::framework;
use regency_workload::store::{Capacity, Store, StoreUsage};

pub use self::groups::Group;
use crate::app::ServicePorts;
use crate::problems::orphan_message;
use crate::rollout::AwaitedApps;
use crate::volume::VolumeOwner;
use crate::{Definition, Deployment, Error, Instance, PathId, Rights, Service, Version};

/// The mark of one edit of a service. It equals only its own clones, so equal tokens mean an unchanged service.
#[derive(Debug, Clone, Default)]
struct EditToken(Arc<()>);

impl PartialEq for EditToken {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The documents and tasks of one state, parsed and sorted by app. `clone` costs O(1), and the cost of
/// [`Catalog::advance`] is proportional to what changed.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The state that the indexes below describe. It stays empty until services are first used or the cluster is
    /// restored, so that a cluster without services does no indexing.
    pub(crate) state: State,
    /// The newest state, even while `state` is empty. The request for the first app reads the ports of jobs from it.
    pub(crate) newest_state: State,
    /// The Raft term of `newest_state`.
    pub(crate) term: u64,
    /// The version that the last request wrote. Versions are taken from the wall clock.
    pub(crate) last_written_version: Version,
    /// The newest version with which an instance was launched. After a restore from a backup, instances may run
    /// versions that the backup lacks, so it may be ahead of `last_written_version`, and of the clock.
    pub(crate) newest_launched: Version,
    pub(crate) services: OrdMap<PathId, Arc<Service>>,
    /// For each service, a token that is replaced at each change. `apps_changed_since` compares these tokens, since
    /// a `Service` cannot be compared.
    edits: OrdMap<PathId, EditToken>,
    pub(crate) groups: OrdMap<PathId, Group>,
    /// The running deployments, and those that ended within the last minute.
    pub(crate) deployments: OrdMap<String, Arc<Deployment>>,
    pub(crate) instances: OrdMap<TaskId, Arc<Instance>>,
    pub(crate) hosts: Hosts,
    /// Tasks of the framework that have an update to acknowledge.
    pub(crate) unacknowledged: OrdSet<TaskKey>,
    /// Instances that have not yet run for their minimum uptime, by the time at which they will have.
    pub(crate) warm_up_ends: OrdSet<(WallTime, TaskId)>,
    /// Unreachable instances, by the time at which they are no longer listed.
    pub(crate) expunge_times: OrdSet<(ClusterTime, TaskId)>,
    /// Instances in their shutdown delay, by the time at which they get the signal to stop.
    pub(crate) kill_signal_times: OrdSet<(ClusterTime, TaskId)>,
    /// The apps whose newest version may not start yet, because of its dependencies or its `beforeDeploy` command.
    pub(crate) blocked_apps: OrdSet<PathId>,
    /// The cache of [`Self::awaited_app`].
    pub(crate) awaited_apps: AwaitedApps,
    /// The apps with `everyAgent`, which run one instance on each matching agent.
    pub(crate) every_agent_apps: OrdSet<PathId>,
    /// The host names, routes and VIPs that the newest definitions claim.
    pub(crate) names: NameRegistry,
    /// The names claimed by old versions whose routes are still published.
    pub(crate) names_of_old_versions: NameRegistry,
    /// The cache of [`Self::names_in_force`].
    pub(crate) names_in_force: Arc<OnceLock<NameRegistry>>,
    /// The service ports of the newest definitions.
    pub(crate) service_ports: ServicePorts,
    /// The owner of each external volume, by its name; `None` if that record is unreadable.
    pub(crate) volume_owners: OrdMap<String, Option<VolumeOwner>>,
    pub(crate) instances_with_external_volumes: OrdSet<TaskId>,
    /// The decoding error of each unreadable document, by its key.
    unreadable: OrdMap<String, String>,
    store_usage: StoreUsage,
    pub(crate) failure_store_usage: StoreUsage,
}

impl Catalog {
    /// Builds the catalog of a state from scratch.
    #[must_use]
    pub fn from_state(state: &State) -> Self {
        let mut catalog = Self::default();
        catalog.advance(state);
        catalog
    }

    /// Whether any app or group was ever written, or has left orphans.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.store_usage.total().documents > 0 || !self.services.is_empty()
    }

    /// The state that the catalog's indexes describe. It is empty while the cluster has never used services, so use
    /// [`Self::newest_state`] to read anything that exists without them, such as agents or jobs.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The state that the catalog was last advanced to. Unlike [`Self::state`], it is also kept up to date in a
    /// cluster that has never used services.
    #[must_use]
    pub fn newest_state(&self) -> &State {
        &self.newest_state
    }

    /// The hosts of all agents. There are none before the first app.
    #[must_use]
    pub fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// The part of the document store that services take.
    #[must_use]
    pub fn store_usage(&self) -> &StoreUsage {
        &self.store_usage
    }

    /// The part of the document store that services may take.
    #[must_use]
    pub fn store_capacity(&self) -> Capacity {
        Store::Services.capacity(&self.state, Store::Services.default_size())
    }

    /// The apps that the caller may see, in the order of their ids.
    pub fn apps<'a>(
        &'a self,
        rights: &'a dyn Rights,
    ) -> impl Iterator<Item = (&'a Service, &'a Definition)> {
        self.services
            .values()
            .filter_map(|service| visible(service, rights))
    }

    /// One app.
    ///
    /// # Errors
    /// If there is none, or the caller may not see it.
    pub fn app(&self, id: &PathId, rights: &dyn Rights) -> Result<(&Service, &Definition), Error> {
        let found = self
            .services
            .get(id)
            .and_then(|service| visible(service, rights));
        found.ok_or_else(|| self.unknown_app(id, rights))
    }

    /// All that is kept under an id, also without a definition.
    #[must_use]
    pub fn service(&self, id: &PathId) -> Option<&Service> {
        self.services.get(id).map(AsRef::as_ref)
    }

    /// A value that changes whenever a definition does: either a request has written a version, or the number of
    /// unreadable documents has changed.
    #[must_use]
    pub fn revision(&self) -> (Version, usize) {
        (self.last_written_version, self.unreadable.len())
    }

    /// The error for an app that is not found. It names the orphans of that id.
    pub(crate) fn unknown_app(&self, id: &PathId, rights: &dyn Rights) -> Error {
        let unknown = Error::unknown("App", id);
        let service_without_definition =
            self.services.get(id).filter(|it| it.definition().is_none());
        // A user who wipes an instance orders its volumes to be destroyed, so those are not reported as orphans.
        let orphan_description = service_without_definition
            .and_then(|service| orphan_message(service, &self.wiped_instances(), rights));
        match orphan_description {
            Some(orphans) => Error::NotFound(format!("{unknown}, but has orphans: {orphans}")),
            None => unknown,
        }
    }

    /// One version of an app.
    ///
    /// # Errors
    /// If it is not kept, or the caller may not see it.
    pub fn app_version(
        &self,
        id: &PathId,
        version: Version,
        rights: &dyn Rights,
    ) -> Result<&Definition, Error> {
        let (service, _) = self.app(id, rights)?;
        let found = service.versions().find(|it| it.version == version);
        match found.filter(|it| rights.may_view(Some(&it.app.run_as()))) {
            Some(definition) => Ok(definition),
            None => Err(Error::NotFound(format!(
                "App '{id}' does not exist in version {version}"
            ))),
        }
    }

    /// The running deployments that the caller may see, the oldest first. Kills and cancellations are recorded like
    /// deployments, but not exposed to clients.
    #[must_use]
    pub fn deployments(&self, rights: &dyn Rights) -> Vec<&Deployment> {
        let mut all: Vec<_> = self
            .running_deployments()
            .filter(|it| it.is_exposed_to_clients && it.is_visible(self, rights))
            .collect();
        all.sort_by_key(|deployment| deployment.version);
        all
    }

    /// One deployment, by its id or an unambiguous abbreviation of it. It is found until a minute after its end.
    ///
    /// # Errors
    /// If there is none, or the caller may not see it.
    pub fn deployment(&self, id: &str, rights: &dyn Rights) -> Result<&Deployment, Error> {
        let by_short_id = || {
            let mut found = self
                .deployments
                .values()
                .filter(|it| regency_api::short_id::abbreviates_uuid(id, &it.id));
            let first = found.next()?;
            let is_unambiguous = found.next().is_none();
            is_unambiguous.then_some(first)
        };
        match self.deployments.get(id).or_else(by_short_id) {
            Some(deployment)
                if deployment.is_exposed_to_clients && deployment.is_visible(self, rights) =>
            {
                Ok(deployment)
            }
            _ => Err(Error::unknown("DeploymentPlan", id)),
        }
    }

    /// The key of each document that cannot be read, and why. Instances of such an app are left alone.
    pub fn unreadable(&self) -> impl Iterator<Item = (&String, &String)> {
        self.unreadable.iter()
    }

    /// The apps that may differ from those of another catalog.
    pub fn apps_changed_since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a PathId> {
        before.edits.diff(&self.edits).map(|change| match change {
            DiffItem::Add(id, _)
            | DiffItem::Remove(id, _)
            | DiffItem::Update { new: (id, _), .. } => id,
        })
    }

    /// The deployments that have not ended.
    pub(crate) fn running_deployments(&self) -> impl Iterator<Item = &Deployment> {
        self.deployments
            .values()
            .map(|it| &**it)
            .filter(|it| it.end.is_none())
    }

    /// The newest definition of an app, regardless of the caller's rights.
    pub(crate) fn definition(&self, id: &PathId) -> Option<&Arc<Definition>> {
        self.services.get(id)?.definition()
    }

    pub(crate) fn service_ports_of(&self, id: &PathId) -> Vec<u16> {
        self.definition(id)
            .map(|it| it.app.service_ports())
            .unwrap_or_default()
    }

    /// An instance, also one that has ended, as long as the state keeps its task.
    #[must_use]
    pub fn instance(&self, id: &TaskId) -> Option<Arc<Instance>> {
        self.instances.get(id).cloned().or_else(|| {
            let completed = &framework::SERVICES.current(&self.state)?.completed_tasks;
            let task = completed.iter().rev().find(|task| task.key.task == *id)?;
            Instance::new(task, self.host(&task.agent)).map(Arc::new)
        })
    }

    fn host(&self, agent: &AgentId) -> Arc<Host> {
        self.hosts.get(agent).cloned().unwrap_or_default()
    }
}

/// A service with its newest definition, if it has one and the caller may see it.
fn visible<'a>(service: &'a Service, rights: &dyn Rights) -> Option<(&'a Service, &'a Definition)> {
    let definition = service.definition()?;
    let may_view = rights.may_view(None) || rights.may_view(Some(&definition.app.run_as()));
    may_view.then_some((service, definition))
}
