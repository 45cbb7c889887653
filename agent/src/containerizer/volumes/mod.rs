//! Volumes of containers: host paths, sandbox paths, secrets, persistent volumes and Docker volumes.
//!
//! They are mounted in the container's own mount namespace (`filesystem/linux` in `--isolation`), or by Docker. Without
//! either, those that need no mount are symbolic links in the sandbox.
//!
//! * [`parse`]: the volumes of a `ContainerInfo`. [`persistent`]: volumes among the resources, whose data outlives the
//!   container.
//! * [`plan`]: directories, links and mounts. [`rules`]: the operator's restrictions.

mod error;
mod parse;
mod persistent;
mod plan;
mod record;
mod rules;
mod secret;
mod usage_record;

use std::path::Path;

pub(crate) use error::VolumeSetupError;
pub(crate) use parse::{
    DockerVolume, Source, Volume, VolumeConsumer, nested_persistent_volumes, parse_volumes,
    redirect_into_persistent_volume,
};
pub(crate) use persistent::{VolumeError, destroy, persistent_volumes, recover, remove};
pub(crate) use plan::{MountMethod, VolumePlan};
pub(crate) use record::ReservationRecord;
pub(crate) use rules::VolumeRules;
pub(crate) use secret::remove_secrets;

/// The executor's sandbox, given `<executor's sandbox>/containers/<id>` of a task in its group.
fn executor_sandbox(sandbox: &Path) -> &Path {
    sandbox.ancestors().nth(2).unwrap_or(sandbox)
}
