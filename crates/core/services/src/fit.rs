//! The fit of one app instance on an agent: that of any task, and its persistent volumes.

use std::sync::Arc;

use regency_resources::{Milli, ResourceKey, Resources};
use regency_state::model::Agent;
use regency_wire::abilities;
use regency_workload::constraint::Host;
use regency_workload::fit::{Mismatch, PendingTasks, Requirements, TaskDemand};

use crate::app::App;
use crate::engine::Demand;
use crate::volume::VolumeSet;
use crate::{AcceptedRoles, Catalog, Definition, Instance, task_info};

/// The resources, ports and volumes that an instance would get.
#[derive(Debug)]
pub(crate) struct Fit {
    /// Without volumes.
    pub(crate) resources: Resources,
    pub(crate) host_ports: Vec<Option<u16>>,
    pub(crate) volumes: Volumes,
}

#[derive(Debug)]
pub(crate) enum Volumes {
    None,
    Existing(Arc<VolumeSet>),
    /// To be made of this disk.
    New(ResourceKey),
}

/// The requirements of the next instances of one app.
#[derive(Debug)]
pub(crate) struct AppRequirements<'a> {
    app: &'a App,
    pub(crate) task: Requirements<'a>,
    idle_volumes: Vec<Arc<VolumeSet>>,
    n_new_volumes: usize,
}

impl<'a> AppRequirements<'a> {
    /// `region` is that of the masters.
    pub(crate) fn new(catalog: &'a Catalog, demand: &'a Demand, region: Option<&'a str>) -> Self {
        Self {
            idle_volumes: demand.idle_volumes.clone(),
            n_new_volumes: demand.n_new_volumes,
            ..Self::beside(
                catalog,
                &demand.definition,
                demand.default_roles,
                region,
                |_| true,
            )
        }
    }

    /// The requirements without volumes to choose from, beside those instances that stay.
    pub(crate) fn beside(
        catalog: &'a Catalog,
        definition: &'a Definition,
        default_roles: AcceptedRoles,
        region: Option<&'a str>,
        stays: impl Fn(&Instance) -> bool,
    ) -> Self {
        let app = &definition.app;
        // A demand whose constraints do not compile is held.
        let constraints = definition.constraints().unwrap_or_default();
        let service = catalog.services.get(&app.id).into_iter();
        let placed: Vec<&Host> = if app.is_resident() {
            let sets = service.flat_map(|it| it.volumes.values().filter(|set| it.owns(set)));
            sets.filter_map(|it| catalog.hosts.get(&it.agent))
                .map(|it| &**it)
                .collect()
        } else {
            // Instances of other configurations do not count, or `hostname:UNIQUE` would stop an upgrade.
            let all = service.flat_map(|it| it.instances.values());
            all.filter(|it| it.is_present() && it.marks.config == definition.config)
                .filter(|it| !it.is_displaced && stays(it))
                .map(|it| &*it.host)
                .collect()
        };
        let task = TaskDemand {
            role: &app.role,
            amounts: [app.cpus, app.mem, app.disk, app.gpus.into()],
            accepted_roles: &app.accepted_resource_roles,
            default_roles,
            constraints,
            abilities: abilities::needed_by_task(&task_info::sample(app)),
            count: app.instances as usize,
        };
        Self {
            app,
            task: Requirements::new(task, placed.into_iter(), region),
            idle_volumes: Vec::new(),
            n_new_volumes: 0,
        }
    }

    pub(crate) fn with_new_volumes(self, n_new_volumes: usize) -> Self {
        Self {
            n_new_volumes,
            ..self
        }
    }

    /// Up to `count` instances for a trial placement; none that return to their volumes.
    pub(crate) fn into_pending(mut self, count: usize) -> PendingTasks<'a> {
        let volumes_size = self.volumes_size();
        let [_, _, disk, _] = &mut self.task.demand.amounts;
        *disk += volumes_size.to_f64();
        PendingTasks {
            owner: format!("app {}", self.app.id),
            ports: self.app.ports().iter().map(|port| port.host).collect(),
            count: if self.app.is_resident() {
                count.min(self.n_new_volumes)
            } else {
                count
            },
            choices: vec![self.task],
            gang_size: 1,
            borrows: false,
        }
    }

    /// Selects the resources that an instance would get from `free`. `seed` chooses among the free ports.
    pub(crate) fn fit(
        &self,
        agent: &Agent,
        host: &Host,
        free: &Resources,
        seed: u64,
    ) -> Result<Fit, Mismatch> {
        let mut idle = self.idle_volumes.iter();
        let existing = idle.find(|set| set.agent == agent.id && free.contains(&set.resources));
        if existing.is_none() {
            if self.app.is_resident() && self.n_new_volumes == 0 {
                return Err(Mismatch::Volumes);
            }
            self.task.admits(agent, host)?;
        }
        let mut resources = self.task.take_scalars(agent, free)?;
        let volumes = match existing {
            Some(set) => Volumes::Existing(Arc::clone(set)),
            None if self.app.is_resident() => {
                Volumes::New(self.disk_for_volumes(free, &resources)?)
            }
            None => Volumes::None,
        };
        let wanted: Vec<_> = self.app.ports().iter().map(|port| port.host).collect();
        let host_ports = self.task.take_ports(&wanted, free, seed, &mut resources)?;
        Ok(Fit {
            resources,
            host_ports,
            volumes,
        })
    }

    /// Records that an instance was placed.
    pub(crate) fn placed(&mut self, host: &'a Host, volumes: &Volumes) {
        match volumes {
            Volumes::Existing(set) => return self.idle_volumes.retain(|it| it != set),
            Volumes::New(_) => self.n_new_volumes -= 1,
            Volumes::None => {}
        }
        self.task.placed(host);
    }

    /// Size of the persistent volumes of one instance.
    pub(crate) fn volumes_size(&self) -> Milli {
        self.app
            .persistent_volumes()
            .map(|(_, size)| Milli::from_units(size.into()))
            .sum()
    }

    /// Volumes are made of unreserved disk: what is reserved for the role cannot be reserved for it again.
    fn disk_for_volumes(
        &self,
        free: &Resources,
        taken: &Resources,
    ) -> Result<ResourceKey, Mismatch> {
        let disk = ResourceKey::new("disk");
        let amount = |resources: &Resources| resources.filter(|it| it.key == disk).scalar("disk");
        match amount(free) >= amount(taken) + self.volumes_size() {
            true => Ok(disk),
            false => Err(Mismatch::Scalar(2, amount(free))),
        }
    }
}
