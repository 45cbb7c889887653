//! The task template: the parts of a `TaskInfo` that apps and jobs describe in the same way.

mod command;
mod container;
mod files;
mod secret;
mod secret_paths;
mod upstreams;

use std::collections::BTreeMap;

use prost::Message as _;
use regency_types::DurationMs;
use regency_wire::labels::{EXTERNAL_VOLUMES_LABEL, INSTANCE_LABEL_PREFIX};
use regency_wire::v1::{self, TaskInfo};
use regency_wire::validate;

pub use self::command::{Artifact, CommandTemplate};
pub use self::container::{
    ContainerTemplate, Containerizer, Docker, Network, NetworkMode, Parameter, VolumeMode,
};
pub use self::files::{ConfigFile, FileRules, file_extension};
pub use self::secret::{EnvValue, Environment, SecretReference, SecretSources};
pub use self::secret_paths::{VolumePath, validate_secret_paths};
pub use self::upstreams::{Upstreams, upstream_label, upstream_variables};
use crate::Error;

/// Most bytes of one task, so that a log entry has room for it and for others.
pub const TASK_BYTES_MAX: usize = 256 * 1024;

/// The grace that an agent gives a task without a kill policy, unless its operator chose another.
const GRACE_MS_DEFAULT: u64 = 3000;

/// Labels or environment variables.
pub type Labels = BTreeMap<String, String>;

/// Converts labels; `None` if there are none.
#[must_use]
pub fn labels(labels: &Labels) -> Option<v1::Labels> {
    let wire_labels = labels.iter().map(|(key, value)| v1::Label {
        key: key.clone(),
        value: Some(value.clone()),
    });
    (!labels.is_empty()).then(|| v1::Labels {
        labels: wire_labels.collect(),
    })
}

/// Converts a number of seconds.
#[must_use]
pub fn duration(seconds: u32) -> v1::DurationInfo {
    v1::DurationInfo {
        nanoseconds: i64::from(seconds) * 1_000_000_000,
    }
}

/// The policy that leaves a task this many seconds between SIGTERM and SIGKILL.
#[must_use]
pub fn kill_policy(seconds: u32) -> v1::KillPolicy {
    v1::KillPolicy {
        grace_period: Some(duration(seconds)),
    }
}

/// The longest time that the processes of a task take to end once its agent has the order: its command has the grace,
/// and then each sidecar in turn. `info` is the encoded `TaskInfo`. `None` if it cannot be read.
#[must_use]
pub fn longest_stop(info: &[u8]) -> Option<DurationMs> {
    let task = TaskInfo::decode(info).ok()?;
    let grace = task.kill_policy.and_then(|it| it.grace_period);
    let grace_ms = grace.map_or(GRACE_MS_DEFAULT, |it| {
        it.nanoseconds.unsigned_abs() / 1_000_000
    });
    let members = task.regency.iter().flat_map(|it| &it.members);
    let n_sidecars = members.filter(|it| it.sidecar()).count() as u64;
    Some(DurationMs(grace_ms.saturating_mul(1 + n_sidecars)))
}

/// Whether the task with this encoded `TaskInfo` is an instance with an external volume, or cannot be read.
#[must_use]
pub fn may_have_external_volume(info: &[u8]) -> bool {
    let Ok(task) = TaskInfo::decode(info) else {
        return true;
    };
    let mut labels = task.labels.iter().flat_map(|it| &it.labels);
    labels.any(|it| it.key.strip_prefix(INSTANCE_LABEL_PREFIX) == Some(EXTERNAL_VOLUMES_LABEL))
}

/// Checks the command and the size of a sample task, so that a definition is refused now and not at each launch.
///
/// # Errors
/// What the masters would refuse.
pub fn validate_task(task: &TaskInfo) -> Result<(), Error> {
    // The task is checked as its agent will get it: with values in place of references to secrets.
    let mut resolved = task.clone();
    for secret in resolved.secrets_mut() {
        *secret = v1::Secret::from_value(Default::default());
    }
    if let Some(command) = &resolved.command {
        validate::task::command_in_container(command, task.container.as_ref())
            .map_err(|why| Error::invalid("/", why))?;
    }
    match task.encoded_len() {
        ..=TASK_BYTES_MAX => Ok(()),
        n => Err(Error::invalid(
            "/",
            format!("its tasks would have {n} bytes; the limit is {TASK_BYTES_MAX}"),
        )),
    }
}
