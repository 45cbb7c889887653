//! The names that an app claims by its id and labels, and those that are published.
//!
//! Names are host names, virtual IPs (VIPs) and the routes of a proxy. Their *owner* is the role and user of an app.
//! A name that already has another owner is *withheld* from the app that claims it later.
//!
//! Two records decide what is published. `Definition::names` is the `NameGrant` that is stored with one version of an
//! app. `Catalog::names` is the *registry*, an index in memory of the claims of the newest versions of all apps. Its
//! method `publish` changes nothing; it computes which names an app gets.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_routing::{
    AppRouting, LabelledApp, LabelledPort, NameOwner, NameRegistry, Publication,
    has_same_route_labels,
};
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::{Catalog, Definition, Instance, PathId, Service, Version};

/// What was decided about the names of an app when it was applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NameGrant {
    /// The names that had another owner.
    pub(crate) withheld: BTreeSet<String>,
    /// The principal that wrote its routes; `None` in a cluster without ACLs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
    /// Whether the ACLs let that principal publish *unrestricted* routes, which can reach beyond the hosts and
    /// instances of the app's owner. Without ACLs everyone may.
    pub(crate) may_route_all: bool,
    /// The rules of its guarded routers that were guarded before, perhaps by another app. They stay so while it waits.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) inherited_guards: BTreeSet<String>,
}

impl App {
    /// The names that its id, labels and ports ask for.
    pub(crate) fn routing(&self) -> AppRouting {
        let ports = self.ports().into_iter().map(|port| LabelledPort {
            name: port.name.map(String::as_str),
            container_port: port.container,
            host_port: port.host.unwrap_or(0),
            service_port: port.service,
            protocols: port.protocols,
            labels: port.labels,
        });
        AppRouting::read(&LabelledApp {
            id: self.id.as_str(),
            labels: &self.labels,
            ports: &ports.collect::<Vec<_>>(),
        })
    }

    /// Whether this app has the same routes and owner as `other`, so that it may keep the grant of `other`.
    ///
    /// Service ports are compared too, because a service port can determine on which listener of the proxy a route
    /// receives traffic. Only ports that were added at the end are ignored.
    pub(crate) fn has_routes_of(&self, other: &Self) -> bool {
        let service_ports =
            |app: &Self| Vec::from_iter(app.ports().iter().map(|port| port.service));
        has_same_route_labels(&self.labels, &other.labels)
            && self.name_owner() == other.name_owner()
            && service_ports(self).starts_with(&service_ports(other))
    }

    /// Whether it asks for the same routes and VIPs as `other`, for the same owner.
    pub(crate) fn has_names_of(&self, other: &Self) -> bool {
        has_same_route_labels(&self.labels, &other.labels)
            && self.name_owner() == other.name_owner()
            && self.routing().has_same_vips(&other.routing())
    }

    pub(super) fn has_route_labels_of(&self, other: &Self) -> bool {
        has_same_route_labels(&self.labels, &other.labels)
    }

    pub(crate) fn name_owner(&self) -> NameOwner {
        NameOwner {
            role: self.role.clone(),
            user: self.run_as().user,
        }
    }
}

impl Definition {
    /// Whether its routes may reach beyond the hosts and instances of its owner.
    pub(super) fn may_route_all(&self, has_acls: bool) -> bool {
        !has_acls || self.names.as_ref().is_some_and(|it| it.may_route_all)
    }

    /// Its grant, without what depends on the progress of rollouts.
    pub(crate) fn granted_names(&self) -> NameGrant {
        NameGrant {
            inherited_guards: BTreeSet::new(),
            ..self.names.clone().unwrap_or_default()
        }
    }

    /// Enters the names that this version requests in `registry`, along with those that its grant withholds.
    pub(crate) fn claim_names(&self, registry: &mut NameRegistry) {
        let app = &self.app;
        let withheld = self.names.clone().unwrap_or_default().withheld;
        registry.insert(
            app.id.as_str(),
            app.name_owner(),
            Arc::new(app.routing()),
            withheld,
        );
    }
}

impl Service {
    /// The configurations that have instances, except that of the published version.
    pub(super) fn other_configs(&self) -> impl Iterator<Item = Version> {
        let published = self.published_version().map(|it| it.config);
        let configs = self.instances.by_config.keys().copied();
        configs.filter(move |it| Some(*it) != published)
    }

    /// Whether its instances give it the same publication as those of `other`.
    #[must_use]
    pub fn has_published_instances_of(&self, other: &Self) -> bool {
        let reported = |it: &Self| it.reported_instance().map(Instance::config);
        let has_same_configs = match reported(self) {
            Some(_) => self
                .instances
                .by_config
                .keys()
                .eq(other.instances.by_config.keys()),
            None => self.other_configs().eq(other.other_configs()),
        };
        has_same_configs
            && reported(self) == reported(other)
            && self.version_under_review() == other.version_under_review()
            && self.outgoing_configs() == other.outgoing_configs()
            && self.ended_guard().map(Instance::config) == other.ended_guard().map(Instance::config)
            && self.is_idle_since_restore() == other.is_idle_since_restore()
    }

    fn is_idle_since_restore(&self) -> bool {
        self.version_under_review().is_some() && self.instances.is_empty()
    }

    /// The role and the author of its published names; `None` if it has none.
    #[must_use]
    pub fn publisher(&self) -> Option<(&str, Option<&str>)> {
        let stored = self.published_version();
        let author = stored.and_then(|it| it.author.as_deref());
        let reported = self.reported_instance().or_else(|| self.ended_guard());
        let reported = reported.map(|it| &it.task.role);
        Some((reported.or(stored.map(|it| &it.app.role))?, author))
    }

    /// What the instances of a configuration ask for; `None` if they are of another owner's app with this id.
    fn routing_of(&self, config: Version, owner: &NameOwner) -> Option<AppRouting> {
        if let Some(stored) = self.versions().find(|it| it.config == config) {
            return Some(stored.app.routing());
        }
        let instance = self.instances.values().find(|it| it.config() == config)?;
        let is_own = self
            .definition()
            .is_some_and(|it| self.is_own_instance(it, instance));
        (is_own || instance.name_owner() == *owner).then(|| instance.routing())
    }
}

impl Catalog {
    /// The apps that have a definition or orphans, with what is published of each.
    pub fn publications(&self, has_acls: bool) -> impl Iterator<Item = (&Service, Publication)> {
        let services = self.services.values().filter(|it| it.publisher().is_some());
        services.map(move |it| (&**it, self.publication_in_force(it, has_acls)))
    }

    /// The apps whose publication may differ from that in `before`; `None` stands for all.
    #[must_use]
    pub fn publications_changed_since(&self, before: &Self) -> Option<BTreeSet<PathId>> {
        let by_names = self
            .names_in_force()
            .apps_affected_since(before.names_in_force())?;
        let by_names = by_names.iter().filter_map(|id| PathId::new(id).ok());
        Some(
            by_names
                .chain(self.apps_changed_since(before).cloned())
                .collect(),
        )
    }

    /// Those of [`Self::publications`] that may have VIPs. ACLs restrict only routes, so they make no difference here.
    pub fn vip_publications(&self) -> impl Iterator<Item = (&Service, Publication)> {
        let ids = self
            .names_in_force()
            .vip_claimants()
            .filter_map(|id| PathId::new(&id).ok());
        let ids = std::collections::BTreeSet::from_iter(ids);
        let services = ids.into_iter().filter_map(|id| self.service(&id));
        let has_acls = false;
        services
            .filter(|it| it.publisher().is_some())
            .map(move |it| (it, self.publication_in_force(it, has_acls)))
    }

    /// The claims of all apps as they are published: by old versions, by reported instances, or else by the newest.
    pub(crate) fn names_in_force(&self) -> &NameRegistry {
        self.names_in_force.get_or_init(|| {
            let mut reported = NameRegistry::default();
            for service in self
                .services
                .values()
                .filter(|it| it.may_have_reported_labels())
            {
                service.claim_reported_names(&mut reported);
            }
            let is_idle = |id: &str| {
                PathId::new(id).is_ok_and(|id| {
                    self.service(&id)
                        .is_some_and(Service::is_idle_since_restore)
                })
            };
            self.names
                .with_old_versions(&self.names_of_old_versions)
                .with_reported(&reported, is_idle)
        })
    }

    /// The names, VIPs and routes of an app that are published now, with the port and scheme of each of its configurations.
    #[must_use]
    pub fn publication_in_force(&self, service: &Service, has_acls: bool) -> Publication {
        let mut publication = self.publication_of_published_version(service, has_acls);
        self.keep_guards(&mut publication, service, has_acls);
        publication
    }

    fn publication_of_published_version(&self, service: &Service, has_acls: bool) -> Publication {
        let registry = self.names_in_force();
        let id = service.id.as_str();
        let (mut publication, config, owner) =
            match (service.reported_instance(), service.published_version()) {
                (Some(instance), _) => {
                    let publication = match service.route_rights_of(instance, has_acls) {
                        Some(is_unrestricted) => registry.publish(id, is_unrestricted),
                        None => registry.publish_without_grant(id),
                    };
                    (publication, instance.config(), instance.name_owner())
                }
                (None, Some(it)) => (
                    registry.publish(id, it.may_route_all(has_acls)),
                    it.config,
                    it.app.name_owner(),
                ),
                (None, None) => return Publication::default(),
            };
        if !publication.routes.is_empty() || !publication.vips.is_empty() {
            for other in service
                .instances
                .by_config
                .keys()
                .filter(|it| **it != config)
            {
                let routing = service.routing_of(*other, &owner);
                registry.add_configuration(
                    &mut publication,
                    id,
                    &other.to_string(),
                    routing.as_ref(),
                );
            }
        }
        publication
    }

    /// The names, VIPs and routes that a version of an app has once all other apps have passed their gates. A version
    /// older than the newest keeps only those that no other app has taken since.
    pub(super) fn publication(&self, definition: &Definition, has_acls: bool) -> Publication {
        let app = &definition.app;
        let id = app.id.as_str();
        let is_unrestricted = definition.may_route_all(has_acls);
        let newest = self.definition(&app.id);
        if newest.is_none_or(|newest| newest.version == definition.version) {
            return self.names.publish(id, is_unrestricted);
        }
        // The registry has the claims of the newest version, so those of an older one are tried on a copy.
        let routing = Arc::new(app.routing());
        let mut withheld = self
            .names
            .entries_to_withhold(id, &app.name_owner(), &routing);
        withheld.extend(definition.names.clone().unwrap_or_default().withheld);
        let mut registry = self.names.clone();
        registry.insert(id, app.name_owner(), routing, withheld);
        registry.publish(id, is_unrestricted)
    }
}
