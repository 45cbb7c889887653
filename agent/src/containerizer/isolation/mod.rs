//! Isolation of containers (`--isolation`): cgroups, resource limits, namespaces and capabilities.
//!
//! A container's cgroup is `<--cgroups-root>/<agent epoch>/<outer>`. A *pod*, the tasks of a built-in executor, has one
//! more level, `<inner>`, for each task. A *grant* is the resources of one task or executor; the limits of an outer
//! cgroup are the sum of its grants.
//!
//! With cgroup v1, the controllers (CPU, memory and so on) have separate directory trees. A `Cgroup` value therefore
//! holds one optional directory for each controller.
//!
//! * [`isolators`]: the names that operators choose from. [`selection`]: those in force.
//! * [`limits`]: the resources of a container, and their sums. [`table`]: all containers, with their cgroups.
//! * [`disk`]: disk usage of sandboxes.
//! * [`features`]: rlimits, namespaces and capabilities that tasks request. [`privileges`]: the limits on those.
//! * [`cgroups`]: cgroup directories. [`controls`]: their limits and counters, in the files of [`cgroup_v1`] or
//!   [`cgroup_v2`].
//! * [`cgroups_file`]: the record of a container's cgroups.
//! * [`agent_cgroup`]: the parent of this agent's containers. [`cgroup_lock`]: its ownership.

mod agent_cgroup;
mod cgroup_lock;
mod cgroup_v1;
mod cgroup_v2;
mod cgroups;
mod cgroups_file;
mod controls;
mod disk;
mod features;
mod isolators;
mod limits;
mod privileges;
mod selection;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use regency_resources::Milli;
use regency_types::AgentEpoch;
use regency_wire::v1::ResourceStatistics;

use crate::flags::IsolationFlags;
use crate::shim::protocol::confinement::Confinement;
use agent_cgroup::{AgentCgroup, used_hierarchies};
use cgroup_lock::CgroupLock;
use cgroups::Cgroup;
use controls::LimitPolicy;
use table::{CgroupTable, RoleUsage};

pub(crate) use disk::{DiskUsage, DiskUsages, DiskWalk, text as size_text};
pub(crate) use features::features;
pub(crate) use isolators::Isolator;
pub(crate) use limits::{Limit, LimitError, ResourceLimits, oom_score};
pub(crate) use privileges::restrict_capabilities;
pub(crate) use selection::IsolatorSelection;

/// The isolators in force, and the cgroups of this agent's containers.
#[derive(Debug)]
pub(crate) struct Isolation {
    isolators: BTreeSet<Isolator>,
    /// Whether an operator named the isolators, instead of leaving the default.
    has_explicit_isolators: bool,
    /// The processors that this agent offers.
    cpus: Milli,
    table: CgroupTable,
    _lock: Option<CgroupLock>,
}

/// The directory names of a container's cgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CgroupName {
    /// The top-level container: a command task, an executor with its tasks, or a pod.
    pub(crate) outer: String,
    /// The task within a pod.
    pub(crate) inner: Option<String>,
}

impl CgroupName {
    /// Returns the name of a top-level container's cgroup.
    pub(crate) fn top_level(outer: String) -> Self {
        Self { outer, inner: None }
    }

    fn name(&self) -> &str {
        self.inner.as_deref().unwrap_or(&self.outer)
    }
}

/// Returns the usage of a process' `cgroups`, given in the format of `/proc/<pid>/cgroup`; for containers that the
/// agent did not create itself. Reads some files.
pub(crate) fn cgroup_usage(mount: &Path, cgroups: &str) -> ResourceStatistics {
    controls::usage(&Cgroup::for_process(mount, cgroups))
}

/// The resources allocated to a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) cgroup_name: CgroupName,
    pub(crate) resource_limits: ResourceLimits,
    /// Whether a task of a pod has limits of its own, besides those of the pod.
    pub(crate) has_own_limits: bool,
    /// The role that the resources were allocated to.
    pub(crate) role: Option<String>,
}

impl Isolation {
    /// Creates the agent's cgroup, if `selection` needs one. `cpus` are those that this agent offers.
    ///
    /// # Errors
    /// When an operator asked for limits that this machine refuses.
    pub(crate) fn new(
        selection: IsolatorSelection,
        flags: &IsolationFlags,
        epoch: AgentEpoch,
        cpus: Milli,
    ) -> anyhow::Result<Self> {
        let IsolatorSelection {
            mut isolators,
            has_explicit_isolators,
            controller_roots,
        } = selection;
        let controller_roots = used_hierarchies(controller_roots, &isolators);
        let agent_cgroup =
            match AgentCgroup::create(&controller_roots, &flags.cgroups_root, epoch, cpus) {
                Ok(agent_cgroup) => agent_cgroup,
                Err(error) if has_explicit_isolators => return Err(error),
                // No operator asked for limits, so the agent runs without them.
                Err(error) => {
                    selection::warn_unlimited(&format!("{error:#}"));
                    isolators = BTreeSet::from(selection::MEASURE_ONLY_ISOLATORS);
                    AgentCgroup::default()
                }
            };
        let policy = LimitPolicy {
            caps_cpu_at_request: flags.cgroups_enable_cfs,
            includes_swap: flags.cgroups_limit_swap,
            pids_max: Some(flags.cgroups_pids_max as u64).filter(|maximum| *maximum > 0),
        };
        tracing::info!(
            isolation = isolators::text(&isolators),
            "isolation of containers"
        );
        Ok(Self {
            isolators,
            has_explicit_isolators,
            cpus,
            table: CgroupTable::new(agent_cgroup.cgroup, policy),
            _lock: agent_cgroup.lock,
        })
    }

    /// Measures only, and limits nothing.
    pub(crate) fn measuring() -> Self {
        let policy = LimitPolicy {
            caps_cpu_at_request: false,
            includes_swap: true,
            pids_max: None,
        };
        Self {
            isolators: BTreeSet::from(selection::MEASURE_ONLY_ISOLATORS),
            has_explicit_isolators: false,
            cpus: Milli::ZERO,
            table: CgroupTable::new(None, policy),
            _lock: None,
        }
    }

    /// Whether an operator named the isolators (`--isolation`).
    pub(crate) fn has_explicit_isolators(&self) -> bool {
        self.has_explicit_isolators
    }

    pub(crate) fn has(&self, isolator: Isolator) -> bool {
        self.isolators.contains(&isolator)
    }

    /// Creates the cgroups of a container, sets their limits, and adds them to `confinement`. `folder` belongs to the
    /// shim of the top-level container. Blocks.
    ///
    /// # Errors
    /// If a cgroup cannot be created or written.
    pub(crate) fn set_up_cgroups(
        &self,
        folder: &Path,
        grant: &Grant,
        confinement: &mut Confinement,
    ) -> anyhow::Result<()> {
        self.table.set_up_cgroups(folder, grant, confinement)
    }

    /// Raises the limits of an executor by a task's resources, before the executor gets the task.
    ///
    /// # Errors
    /// If a control file cannot be written.
    pub(crate) fn add_grant(&self, grant: &Grant) -> anyhow::Result<()> {
        self.table.add_grant(grant)
    }

    /// Counts a container whose control groups are Docker's.
    pub(crate) fn add_docker_grant(&self, grant: &Grant) {
        self.table.add_docker_grant(grant);
    }

    /// Returns the resources allocated to a top-level container, including everything in it.
    pub(crate) fn total_limits(&self, name: &str) -> Option<ResourceLimits> {
        self.table.total_limits(name)
    }

    /// The Docker containers of executors that have tasks, with their summed limits.
    pub(crate) fn docker_executors(&self) -> Vec<(String, ResourceLimits)> {
        self.table.docker_executors()
    }

    /// Raises the memory limit of a Docker container to the sum of its grants. `cgroups` is the content of its
    /// `/proc/<pid>/cgroup`.
    ///
    /// # Errors
    /// If a control file cannot be written.
    pub(crate) fn raise_docker_memory_limit(
        &self,
        name: &str,
        mount: &Path,
        cgroups: &str,
    ) -> anyhow::Result<()> {
        // The other controllers are left out, so that `update_limits` changes only the memory limits.
        let memory_only = Cgroup {
            memory: Cgroup::for_process(mount, cgroups).memory,
            ..Cgroup::default()
        };
        let limits = self.total_limits(name);
        limits.map_or(Ok(()), |limits| {
            controls::update_limits(&memory_only, &limits, self.table.policy)
        })
    }

    /// Divides the agent's CPU weight between its own cgroup and the parent cgroup of its Docker containers, which has
    /// one of `names`. Example: on 8 CPUs, with 1 allocated to plain tasks and 3 to Docker, the weights are 2 and 6.
    ///
    /// ```text
    /// root
    /// ├── common_parent      --cgroups-root, for all agents on this machine
    /// │   └── agent_cgroup   plain tasks
    /// └── docker_parent      Docker containers
    /// ```
    ///
    /// # Errors
    /// If a control file cannot be written.
    pub(crate) fn share_cpu_weight_with_docker(&self, names: &[String]) -> anyhow::Result<()> {
        let agent_cpu_directory = self
            .table
            .agent_cgroup
            .as_ref()
            .and_then(|agent_cgroup| agent_cgroup.cpu.as_ref());
        let Some(agent_cpu_directory) = agent_cpu_directory else {
            return Ok(());
        };
        let Some(common_parent) = agent_cpu_directory.parent() else {
            return Ok(());
        };
        let (plain, docker) = self.table.plain_and_docker_weights();
        let do_both_kinds_run = plain.0 > 0 && docker.0 > 0;
        let share = |part: Milli| {
            if do_both_kinds_run {
                Milli(self.cpus.0.saturating_mul(part.0) / (plain.0 + docker.0))
            } else {
                self.cpus
            }
        };
        controls::set_cpu_weight(agent_cpu_directory, share(plain))?;
        controls::set_weight_to_sum_of_children(&common_parent)?;
        if docker.0 > 0
            && let Some(root) = common_parent.parent()
        {
            for name in names {
                let docker_parent = root.child(name);
                if docker_parent.path.exists() {
                    controls::set_cpu_weight(&docker_parent, share(docker))?;
                }
            }
        }
        Ok(())
    }

    /// Takes over a container, or a task in it, that an earlier run of the agent prepared. `folder` as for
    /// [`Self::set_up_cgroups`].
    pub(crate) fn adopt(&self, folder: &Path, grant: &Grant) {
        self.table.adopt(folder, grant);
    }

    /// Kills and removes the cgroups of containers that were not adopted, unless `is_spared`. Blocks.
    pub(crate) fn remove_unknown_cgroups(&self, is_spared: impl Fn(&str) -> bool) {
        self.table.remove_unknown_cgroups(is_spared);
    }

    /// Returns a container's usage and limits, if its cgroups report usage. Reads some files.
    pub(crate) fn usage(&self, cgroup_name: &CgroupName) -> Option<ResourceStatistics> {
        let (mut usage, limits) = self.table.usage(cgroup_name)?;
        limits.describe(self.table.policy.caps_cpu_at_request, &mut usage);
        Some(usage)
    }

    /// Returns the containers' usage by the role that they were launched for, if cgroups report it. Reads some files.
    pub(crate) fn usage_by_role(&self) -> BTreeMap<String, RoleUsage> {
        self.table.usage_by_role()
    }

    /// Releases the grant of an ended container or task, and kills and removes its cgroups. Blocks.
    pub(crate) fn release_container(&self, name: &str) {
        self.table.release_container(name);
    }
}

#[cfg(test)]
mod tests;
