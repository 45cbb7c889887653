//! Cgroup limits of standalone containers. Nested containers share the limits of their parent.

use std::path::Path;

use regency_resources::Resources;

use super::name::ContainerName;
use crate::containerizer::isolation::{CgroupName, Grant, ResourceLimits};
use crate::containerizer::launcher::LaunchContext;
use crate::shim::protocol::confinement::Confinement;

/// Creates the cgroups of a standalone container whose records are in `folder`, and adds them to `confinement`. Blocks.
///
/// # Errors
/// If a cgroup cannot be created or written.
pub(super) fn set_up_cgroups(
    context: &LaunchContext,
    folder: &Path,
    name: &ContainerName,
    resources: &Resources,
    confinement: &mut Confinement,
) -> anyhow::Result<()> {
    if name.is_nested() {
        Ok(())
    } else {
        let grant = grant(name, resources);
        context
            .isolation
            .set_up_cgroups(folder, &grant, confinement)
    }
}

/// Takes over a container that an earlier run of the agent launched.
pub(super) fn adopt(
    context: &LaunchContext,
    folder: &Path,
    name: &ContainerName,
    resources: &Resources,
) {
    if !name.is_nested() {
        context.isolation.adopt(folder, &grant(name, resources));
    }
}

fn grant(name: &ContainerName, resources: &Resources) -> Grant {
    Grant {
        cgroup_name: CgroupName::top_level(name.root().to_owned()),
        resource_limits: ResourceLimits::for_standalone(resources),
        // This flag is only for a task of a pod that has limits besides the pod's.
        has_own_limits: false,
        role: None,
    }
}
