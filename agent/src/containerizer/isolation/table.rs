//! The table of containers with their cgroups and allocated resources, and their usage by role.
//!
//! The table has one entry for each top-level container, whose cgroup is the *outer* one. A *grant* is the resources of
//! one task or executor, and the limits of an outer cgroup are the sum of its grants. In a *pod*, the tasks of a
//! built-in executor, each task also has an *inner* cgroup below the outer one.
//!
//! A `Confinement` tells a new process which cgroups to join.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_resources::Milli;
use regency_wire::v1::ResourceStatistics;

use super::cgroups::Cgroup;
use super::controls::{self, LimitPolicy};
use super::limits::ResourceLimits;
use super::{CgroupName, Grant, cgroup_v2, cgroups_file};
use crate::os::cgroup::child_groups;
use crate::shim::protocol::confinement::Confinement;

/// All containers, by the name of the outermost one.
#[derive(Debug)]
pub(super) struct CgroupTable {
    /// The parent of new containers' cgroups; `None` when they get none.
    pub(super) agent_cgroup: Option<Cgroup>,
    pub(super) policy: LimitPolicy,
    /// The CPU seconds counted for each role since the start of the agent.
    cpu_seconds_by_role: Mutex<BTreeMap<String, f64>>,
    entries: Mutex<BTreeMap<String, Arc<Mutex<ContainerEntry>>>>,
}

#[derive(Debug, Default)]
struct ContainerEntry {
    cgroup: CgroupState,
    /// The resources allocated to the container and to each container or task in it, by name.
    grants: BTreeMap<String, ResourceLimits>,
    /// The role that the container's resources were allocated to.
    role: Option<String>,
    /// The container's CPU seconds that are already added to its role.
    counted_cpu_seconds: f64,
}

/// The usage of all containers of a role.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct RoleUsage {
    /// CPU seconds since the start of the agent.
    pub(crate) cpu_seconds: f64,
    /// Memory at this moment.
    pub(crate) memory_bytes: u64,
}

/// The cgroups of a container. It keeps those that it was started with.
#[derive(Debug, Default)]
enum CgroupState {
    /// It is being prepared.
    #[default]
    Pending,
    /// It runs without cgroups.
    Absent,
    /// Docker makes them.
    Docker,
    Created(Cgroup),
}

impl ContainerEntry {
    fn total_limits(&self) -> ResourceLimits {
        self.grants.values().copied().sum()
    }

    fn add(&mut self, grant: &Grant) {
        let name = grant.cgroup_name.name().to_owned();
        self.grants.insert(name, grant.resource_limits);
        self.role = self.role.take().or_else(|| grant.role.clone());
    }

    fn created_cgroup(&self) -> Option<&Cgroup> {
        match &self.cgroup {
            CgroupState::Created(cgroup) => Some(cgroup),
            CgroupState::Pending | CgroupState::Absent | CgroupState::Docker => None,
        }
    }
}

impl CgroupTable {
    pub(super) fn new(agent_cgroup: Option<Cgroup>, policy: LimitPolicy) -> Self {
        Self {
            agent_cgroup,
            policy,
            cpu_seconds_by_role: Mutex::default(),
            entries: Mutex::default(),
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Mutex<ContainerEntry>>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entry_or_default(&self, outer: &str) -> Arc<Mutex<ContainerEntry>> {
        Arc::clone(self.entries().entry(outer.to_owned()).or_default())
    }

    fn find(&self, outer: &str) -> Option<Arc<Mutex<ContainerEntry>>> {
        self.entries().get(outer).cloned()
    }

    /// Adds a grant, creates or adjusts its cgroups, and names them in `confinement`. `shim_folder` is the directory of
    /// the top-level container's shim, the process that supervises the container.
    pub(super) fn set_up_cgroups(
        &self,
        shim_folder: &Path,
        grant: &Grant,
        confinement: &mut Confinement,
    ) -> anyhow::Result<()> {
        let entry = self.entry_or_default(&grant.cgroup_name.outer);
        let mut entry = lock(&entry);
        entry.add(grant);
        let sum = entry.total_limits();
        let Some(outer) =
            self.create_or_update_outer(shim_folder, &grant.cgroup_name.outer, &mut entry, &sum)?
        else {
            return Ok(());
        };
        // An OOM kill anywhere in the outer cgroup ends the whole pod. A task with limits of its own is the exception:
        // only its own cgroup is watched for OOM kills.
        let pod_wide_oom_cgroup = outer.memory.clone().filter(|_| !grant.has_own_limits);
        let (own_cgroup, limits) = match &grant.cgroup_name.inner {
            None => (outer, sum),
            Some(name) => {
                let inner = outer.create_child(name)?;
                controls::set_pod_task_limits(&inner, grant, self.policy)?;
                (inner, grant.resource_limits)
            }
        };
        let own_memory_cgroup = own_cgroup.memory.as_ref();
        confinement.oom_score = limits.oom_score().filter(|_| own_memory_cgroup.is_some());
        let v2_memory_cgroup = own_memory_cgroup.filter(|memory| memory.unified);
        if let Some(memory) = v2_memory_cgroup {
            cgroup_v2::enable_oom_group(memory)?;
        }
        confinement.groups = directories(&own_cgroup);
        let watched_for_oom_kills = pod_wide_oom_cgroup.as_ref().or(own_memory_cgroup);
        confinement.memory = watched_for_oom_kills.map(|group| group.path.clone());
        confinement.kill = own_cgroup.kill_directory().map(|group| group.path.clone());
        Ok(())
    }

    /// Returns a container's outer cgroup with `limits` applied, or `None` if the agent manages none for it. A new one
    /// is recorded in `shim_folder`, where [`Self::adopt`] finds it after a restart of the agent.
    fn create_or_update_outer(
        &self,
        shim_folder: &Path,
        name: &str,
        entry: &mut ContainerEntry,
        limits: &ResourceLimits,
    ) -> anyhow::Result<Option<Cgroup>> {
        match &entry.cgroup {
            CgroupState::Absent | CgroupState::Docker => Ok(None),
            CgroupState::Created(cgroup) => {
                controls::update_limits(cgroup, limits, self.policy)?;
                Ok(Some(cgroup.clone()))
            }
            CgroupState::Pending => {
                let Some(agent_cgroup) = &self.agent_cgroup else {
                    entry.cgroup = CgroupState::Absent;
                    return Ok(None);
                };
                agent_cgroup.restore()?;
                let cgroup = agent_cgroup.create_child(name)?;
                entry.cgroup = CgroupState::Created(cgroup.clone());
                cgroups_file::write(shim_folder, &cgroup)?;
                controls::set_initial_limits(&cgroup, limits, self.policy)?;
                Ok(Some(cgroup))
            }
        }
    }

    /// Adds a grant, and adjusts the limits of the outer cgroup if that exists already.
    pub(super) fn add_grant(&self, grant: &Grant) -> anyhow::Result<()> {
        let entry = self.entry_or_default(&grant.cgroup_name.outer);
        let mut entry = lock(&entry);
        entry.add(grant);
        match entry.created_cgroup() {
            Some(cgroup) => controls::update_limits(cgroup, &entry.total_limits(), self.policy),
            None => Ok(()),
        }
    }

    /// Adds a grant of a container whose cgroups Docker creates.
    pub(super) fn add_docker_grant(&self, grant: &Grant) {
        let entry = self.entry_or_default(&grant.cgroup_name.outer);
        let mut entry = lock(&entry);
        entry.cgroup = CgroupState::Docker;
        entry.add(grant);
    }

    pub(super) fn total_limits(&self, outer: &str) -> Option<ResourceLimits> {
        self.find(outer).map(|entry| lock(&entry).total_limits())
    }

    /// The names and summed limits of the Docker containers that have grants of tasks besides their own.
    pub(super) fn docker_executors(&self) -> Vec<(String, ResourceLimits)> {
        let entries = self.entries().clone();
        let executors = entries.into_iter().filter_map(|(name, entry)| {
            let entry = lock(&entry);
            let has_tasks = matches!(entry.cgroup, CgroupState::Docker) && entry.grants.len() > 1;
            has_tasks.then(|| (name, entry.total_limits()))
        });
        executors.collect()
    }

    /// The summed CPU weights of the containers in the agent's cgroup, and of Docker containers.
    pub(super) fn plain_and_docker_weights(&self) -> (Milli, Milli) {
        let entries: Vec<_> = self.entries().values().cloned().collect();
        let mut plain = Milli::ZERO;
        let mut docker = Milli::ZERO;
        for entry in entries {
            let entry = lock(&entry);
            match entry.cgroup {
                CgroupState::Created(_) => plain.0 += entry.total_limits().weight.0,
                CgroupState::Docker => docker.0 += entry.total_limits().weight.0,
                CgroupState::Pending | CgroupState::Absent => {}
            }
        }
        (plain, docker)
    }

    /// Takes over a container, or one in it, that an earlier run of the agent prepared.
    pub(super) fn adopt(&self, shim_folder: &Path, grant: &Grant) {
        let entry = self.entry_or_default(&grant.cgroup_name.outer);
        let mut entry = lock(&entry);
        if matches!(entry.cgroup, CgroupState::Pending) {
            entry.cgroup =
                cgroups_file::read(shim_folder).map_or(CgroupState::Absent, CgroupState::Created);
            // The earlier run counted the usage so far.
            entry.counted_cpu_seconds = entry.created_cgroup().map_or(0.0, |cgroup| {
                let (cpu_seconds, _memory_bytes) = controls::cpu_seconds_and_memory_bytes(cgroup);
                cpu_seconds
            });
        }
        entry.add(grant);
    }

    /// Returns a container's usage and its allocated resources.
    pub(super) fn usage(
        &self,
        cgroup_name: &CgroupName,
    ) -> Option<(ResourceStatistics, ResourceLimits)> {
        let (cgroup, limits) = self.cgroup_and_limits(cgroup_name)?;
        Some((controls::usage(&cgroup), limits))
    }

    fn cgroup_and_limits(&self, cgroup_name: &CgroupName) -> Option<(Cgroup, ResourceLimits)> {
        let entry = self.find(&cgroup_name.outer)?;
        let entry = lock(&entry);
        let cgroup = entry.created_cgroup()?;
        match &cgroup_name.inner {
            None => Some((cgroup.clone(), entry.total_limits())),
            Some(inner) => Some((cgroup.child(inner), *entry.grants.get(inner)?)),
        }
    }

    /// Releases the grant of a top-level container or of a task in one, and kills and removes its cgroups. Blocks.
    pub(super) fn release_container(&self, name: &str) {
        let outer = self.entries().remove(name);
        match outer {
            Some(entry) => self.release_top_level(name, &entry),
            None => self.release_task(name),
        }
    }

    fn release_top_level(&self, name: &str, entry: &Mutex<ContainerEntry>) {
        let mut entry = lock(entry);
        self.account_usage(&mut entry);
        match &entry.cgroup {
            CgroupState::Created(cgroup) => remove(cgroup),
            CgroupState::Pending => {
                // A failed creation may have left some directories.
                if let Some(agent_cgroup) = &self.agent_cgroup {
                    remove(&agent_cgroup.child(name));
                }
            }
            CgroupState::Absent | CgroupState::Docker => {}
        }
    }

    fn release_task(&self, name: &str) {
        let entries: Vec<_> = self.entries().values().cloned().collect();
        for entry in entries {
            let inner_cgroup = {
                let entry = lock(&entry);
                if !entry.grants.contains_key(name) {
                    continue;
                }
                entry.created_cgroup().map(|cgroup| cgroup.child(name))
            };
            // The cgroup goes before the grant: a parent's limit must not fall below a child's.
            if let Some(cgroup) = &inner_cgroup {
                remove(cgroup);
            }
            lock(&entry).grants.remove(name);
            return;
        }
    }

    /// Adds a container's new CPU time to its role. Returns the role, and the container's memory in bytes.
    fn account_usage(&self, entry: &mut ContainerEntry) -> Option<(String, u64)> {
        let (seconds, memory) = controls::cpu_seconds_and_memory_bytes(entry.created_cgroup()?);
        let role = entry.role.clone()?;
        let mut totals = self
            .cpu_seconds_by_role
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *totals.entry(role.clone()).or_default() += (seconds - entry.counted_cpu_seconds).max(0.0);
        entry.counted_cpu_seconds = entry.counted_cpu_seconds.max(seconds);
        Some((role, memory))
    }

    /// Reads the usage of all containers with cgroups, and sums it by role.
    pub(super) fn usage_by_role(&self) -> BTreeMap<String, RoleUsage> {
        let entries: Vec<_> = self.entries().values().cloned().collect();
        let mut roles = BTreeMap::<String, RoleUsage>::new();
        for entry in entries {
            if let Some((role, memory)) = self.account_usage(&mut lock(&entry)) {
                roles.entry(role).or_default().memory_bytes += memory;
            }
        }
        let seconds = self
            .cpu_seconds_by_role
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for (role, seconds) in &*seconds {
            roles.entry(role.clone()).or_default().cpu_seconds = *seconds;
        }
        roles
    }

    /// Kills and removes the agent's cgroups that are not in the table, unless `is_spared` accepts their name.
    pub(super) fn remove_unknown_cgroups(&self, is_spared: impl Fn(&str) -> bool) {
        let Some(agent_cgroup) = &self.agent_cgroup else {
            return;
        };
        for directory in agent_cgroup.directories() {
            for group in child_groups(&directory.path) {
                let name = group.file_name().and_then(|name| name.to_str());
                if let Some(name) = name
                    && self.find(name).is_none()
                    && !is_spared(name)
                {
                    remove(&agent_cgroup.child(name));
                }
            }
        }
    }
}

fn lock(entry: &Mutex<ContainerEntry>) -> MutexGuard<'_, ContainerEntry> {
    entry.lock().unwrap_or_else(PoisonError::into_inner)
}

fn directories(cgroup: &Cgroup) -> Vec<PathBuf> {
    let directories = cgroup.directories().into_iter();
    directories.map(|group| group.path.clone()).collect()
}

fn remove(cgroup: &Cgroup) {
    if let Err(error) = cgroup.remove() {
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot remove control groups; a later start of the agent tries again"
        );
    }
}
