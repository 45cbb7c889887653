//! Creation of the agent's cgroup, `<--cgroups-root>/<agent epoch>`.

use std::collections::BTreeSet;

use regency_resources::Milli;
use regency_types::AgentEpoch;

use super::cgroup_lock::{self, CgroupLock};
use super::cgroups::Cgroup;
use super::{Isolator, controls};

/// The parent cgroup of this agent's containers.
#[derive(Default)]
pub(super) struct AgentCgroup {
    /// `None` if no controller is used.
    pub(super) cgroup: Option<Cgroup>,
    /// Keeps other agents from removing the cgroup; `None` if it could not be taken.
    pub(super) lock: Option<CgroupLock>,
}

impl AgentCgroup {
    /// Creates the cgroup outside of the agent's unit: systemd cannot restart a service with child cgroups, and with v1
    /// moves processes back into the service's own (systemd, `CGROUP_DELEGATION.md`).
    pub(super) fn create(
        controller_roots: &Cgroup,
        root: &str,
        epoch: AgentEpoch,
        cpus: Milli,
    ) -> anyhow::Result<Self> {
        if controller_roots.directories().is_empty() {
            return Ok(Self::default());
        }
        move_processes_to_leaves(controller_roots)?;
        let common_parent = controller_roots.create_child(root)?;
        if let Some(memory) = &common_parent.memory {
            controls::enable_memory_hierarchy(memory)?;
        }
        cgroup_lock::sweep_unused(&common_parent);
        let (agent_cgroup, lock) =
            cgroup_lock::create_and_lock(&common_parent, &epoch.to_string())?;
        // All tasks together get the weight of the offered CPUs, not the default weight of one service.
        if let (Some(common_parent), Some(agent_cgroup)) = (&common_parent.cpu, &agent_cgroup.cpu) {
            controls::set_cpu_weight(agent_cgroup, cpus)?;
            controls::set_weight_to_sum_of_children(common_parent)?;
        }
        Ok(Self {
            cgroup: Some(agent_cgroup),
            lock,
        })
    }
}

/// With cgroup v2, a cgroup that has processes cannot enable controllers for its children.
fn move_processes_to_leaves(controller_roots: &Cgroup) -> anyhow::Result<()> {
    for group in controller_roots.directories() {
        let has_moved_processes = group.move_processes_to_leaf()?;
        let is_systemd_service = group.path.extension().is_some_and(|it| it == "service");
        if has_moved_processes && is_systemd_service {
            tracing::warn!(
                group = %group.path.display(),
                "moved the agent below its unit; systemd cannot restart the unit while tasks run, unless it has \
                 DelegateSubgroup=agent (systemd 254)"
            );
        }
    }
    Ok(())
}

/// Reduces the root cgroups to the controllers that `isolators` use.
pub(super) fn used_hierarchies(controller_roots: Cgroup, isolators: &BTreeSet<Isolator>) -> Cgroup {
    let has = |isolator| isolators.contains(&isolator);
    let has_cgroups = isolators.iter().any(|isolator| isolator.uses_cgroups());
    Cgroup {
        cpu: controller_roots.cpu.filter(|_| has(Isolator::CgroupsCpu)),
        cpuacct: controller_roots
            .cpuacct
            .filter(|_| has(Isolator::CgroupsCpu)),
        memory: controller_roots
            .memory
            .filter(|_| has(Isolator::CgroupsMem)),
        pids: controller_roots.pids.filter(|_| has(Isolator::CgroupsPids)),
        freezer: controller_roots.freezer.filter(|_| has_cgroups),
    }
}
