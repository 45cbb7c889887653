//! The names and routes of an app that runs a version which a restored backup lacks.
//!
//! The backup's routes may lack a host or a password. So an orphan, or an app that is held for another version, is published
//! with the labels that one of its tasks carries: those of its *reported* instance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use regency_routing::{
    AppRouting, LabelledApp, LabelledPort, NameOwner, NameRegistry, has_same_route_labels,
};
use regency_wire::labels::label_map;
use regency_wire::v1::{self, TaskInfo};

use super::NameGrant;
use crate::task_info::{LABEL_PREFIX, WITHHELD_LABEL};
use crate::{Definition, Instance, Service, Version};

impl Service {
    /// Whether its instances can change what [`Self::reported_instance`] returns.
    pub(crate) fn may_have_reported_labels(&self) -> bool {
        self.review.is_some() || self.definition().is_none() || self.instances.n_adopted > 0
    }

    /// The instance whose labels count in place of stored ones.
    pub(crate) fn reported_instance(&self) -> Option<&Instance> {
        let Some(newest) = self.definition() else {
            return self.leading_instance(self.orphans());
        };
        let last_ended = self
            .last_adopted
            .as_deref()
            .filter(|_| self.backup_contradiction().is_some());
        if last_ended.is_none()
            && (self.instances.n_adopted == 0 || self.other_configs().next().is_none())
        {
            return None;
        }
        let all = self.instances.values().map(AsRef::as_ref);
        let own = all.filter(|it| self.is_own_instance(newest, it));
        let Some(backup) = self.version_under_review() else {
            return self.leading_instance(
                own.filter(|it| it.is_active() && self.keeps_labels_of(it, newest)),
            );
        };
        // Nothing replaces the instances of a held app, and its paths must stay closed when they end.
        let instance = self.leading_instance(own.chain(last_ended))?;
        // The candidate of the backup has passed its gates since, if nothing else is left.
        let has_taken_over = || {
            instance.runs_config_of(newest)
                && self.traffic_by_config(newest.config) == [true, false]
        };
        // A backup that was taken during a hold may have later versions, by scaling.
        let is_held_for_it = self.backup_contradiction().is_some()
            && self.versions().all(|it| !instance.runs_config_of(it));
        let is_newer = instance.version() > backup && !instance.runs_config_of(newest);
        let is_later = is_newer || is_held_for_it || has_taken_over();
        let is_published = self
            .published_version()
            .is_some_and(|it| instance.runs_config_of(it));
        (instance.task.is_adopted() && is_later && !is_published).then_some(instance)
    }

    /// The newest of those that take traffic, or else of all. A canary comes last, unless others show its promotion.
    fn leading_instance<'a>(
        &self,
        instances: impl Iterator<Item = &'a Instance>,
    ) -> Option<&'a Instance> {
        let mut instances = instances.peekable();
        instances.peek()?;
        let past_gates = self.instances.values().filter(|it| !it.labels.is_canary);
        let promoted: BTreeSet<_> = past_gates.map(|it| it.config()).collect();
        instances.max_by_key(|it| {
            (
                self.takes_traffic(it),
                it.is_active(),
                promoted.contains(&it.config()),
                it.version(),
                it.task.generation,
            )
        })
    }

    /// After a user has applied or released the app, such labels stay like any old routes: until the newest version serves.
    fn keeps_labels_of(&self, instance: &Instance, newest: &Definition) -> bool {
        let is_awaited = match self.rollout.published() {
            Some(config) => config == instance.config(),
            // A stable configuration that is newer has replaced them for good.
            None => {
                !self.rollout.has_candidate()
                    && instance.version() > newest.config
                    && !self.has_serving_instance_of(newest.config)
            }
        };
        is_awaited
            && instance.task.is_adopted()
            && self.versions().all(|it| !instance.runs_config_of(it))
    }

    /// Whether the former cluster went on from a version of the backup, whose routes are therefore outdated. Instances of the
    /// `candidate` configuration alone do not show that.
    pub(crate) fn has_outrun(&self, old: &Definition, candidate: Version) -> bool {
        let mut adopted = self.instances.values().filter(|it| it.task.is_adopted());
        adopted
            .any(|it| it.version() > old.version && ![old.config, candidate].contains(&it.config()))
    }

    /// The grant of a stored version with the routes and the owner of an instance.
    fn stored_grant(&self, instance: &Instance) -> Option<NameGrant> {
        let labels = instance.task_labels();
        let owner = instance.name_owner();
        let same = self.versions().find(|it| {
            has_same_route_labels(&it.app.labels, &labels)
                && it.app.name_owner() == owner
                && instance
                    .labels
                    .service_ports
                    .starts_with(&it.app.service_ports())
        })?;
        Some(same.names.clone().unwrap_or_default())
    }

    /// Whether the routes of an instance are unrestricted; `None` if no stored grant tells.
    pub(super) fn route_rights_of(&self, instance: &Instance, has_acls: bool) -> Option<bool> {
        match has_acls {
            true => self.stored_grant(instance).map(|it| it.may_route_all),
            false => Some(true),
        }
    }

    /// The names that the version of an instance did not get.
    pub(super) fn withheld_from(&self, instance: &Instance) -> BTreeSet<String> {
        let label = format!("{LABEL_PREFIX}{WITHHELD_LABEL}");
        let labelled = instance.task_labels().remove(&label);
        labelled
            .and_then(|text| serde_json::from_str(&text).ok())
            .or_else(|| Some(self.stored_grant(instance)?.withheld))
            .unwrap_or_default()
    }

    /// Enters the names of its reported instance in `registry`, if it has one.
    pub(super) fn claim_reported_names(&self, registry: &mut NameRegistry) {
        let Some(instance) = self.reported_instance() else {
            return;
        };
        registry.insert(
            self.id.as_str(),
            instance.name_owner(),
            Arc::new(instance.routing()),
            self.withheld_from(instance),
        );
    }
}

impl Instance {
    fn task_info(&self) -> TaskInfo {
        TaskInfo::decode(self.task.info.to_bytes()).expect("its labels were read from it")
    }

    fn task_labels(&self) -> BTreeMap<String, String> {
        label_map(self.task_info().labels.as_ref())
    }

    pub(super) fn name_owner(&self) -> NameOwner {
        NameOwner {
            role: self.task.role.clone(),
            user: self.run_as().user,
        }
    }

    /// The names that the labels and ports of its task ask for.
    pub(super) fn routing(&self) -> AppRouting {
        let info = self.task_info();
        let declared = info.discovery.as_ref().and_then(|it| it.ports.as_ref());
        let declared = declared.map_or(&[][..], |it| &it.ports);
        // A port with two protocols is listed twice.
        let groups = declared.chunk_by(|a, b| a.number == b.number && a.name == b.name);
        let groups: Vec<_> = groups
            .map(|same| {
                let protocols = Vec::from_iter(same.iter().map(v1::Port::protocol));
                (&same[0], protocols, label_map(same[0].labels.as_ref()))
            })
            .collect();
        let service_ports = self
            .labels
            .service_ports
            .iter()
            .copied()
            .chain(std::iter::repeat(0));
        let ports =
            groups
                .iter()
                .zip(service_ports)
                .map(|((port, protocols, labels), service_port)| {
                    let number = |it: u32| u16::try_from(it).unwrap_or(0);
                    LabelledPort {
                        name: port.name.as_deref(),
                        container_port: number(container_port(&info, port.number).unwrap_or(0)),
                        host_port: number(port.number),
                        service_port,
                        protocols,
                        labels,
                    }
                });
        AppRouting::read(&LabelledApp {
            id: self.app().as_str(),
            labels: &label_map(info.labels.as_ref()),
            ports: &ports.collect::<Vec<_>>(),
        })
    }
}

/// The port in the container to which a port of the agent is mapped.
fn container_port(info: &TaskInfo, host_port: u32) -> Option<u32> {
    let container = info.container.as_ref()?;
    let of_docker = container.docker.iter().flat_map(|it| &it.port_mappings);
    let of_networks = container
        .network_infos
        .iter()
        .flat_map(|it| &it.port_mappings);
    let mut mappings = of_docker
        .map(|it| (it.host_port, it.container_port))
        .chain(of_networks.map(|it| (it.host_port, it.container_port)));
    mappings
        .find(|(host, _)| *host == host_port)
        .map(|(_, container)| container)
}
