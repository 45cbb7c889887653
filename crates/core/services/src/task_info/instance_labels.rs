//! The task labels that mark a task as an instance of an app. Running tasks keep them, so they are a stored format.

use prost::Message;
use prost::bytes::Bytes;
use regency_wire::labels::EXTERNAL_VOLUMES_LABEL;
use regency_wire::upstreams::{self, BoundUpstreams};
use regency_wire::v1::{HealthCheck, Labels, TaskInfo};

use super::{InstanceLaunch, comma_separated};
use crate::{PathId, Version};

/// The prefix of the names of these labels.
pub(crate) const LABEL_PREFIX: &str = regency_wire::labels::INSTANCE_LABEL_PREFIX;

/// The label with the names that were withheld from the app, as JSON. A restored cluster withholds them from orphans.
pub(crate) const WITHHELD_LABEL: &str = "withheld";
const WITHHELD_BYTES_MAX: usize = 8192;

/// How long an instance without checks runs before it serves, unless its labels name a time.
const WARM_UP_SECONDS: u16 = 5;
/// The longer wait of such an instance in an upgrade, where good instances are stopped for it. It is the default of
/// Nomad's `min_healthy_time` (documentation of its `update` block).
pub(crate) const UPGRADE_WARM_UP_SECONDS: u16 = 10;

/// The parts of its definition that an instance carries, since the definition may be removed while it runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InstanceLabels {
    pub(crate) app: PathId,
    pub(crate) version: Version,
    /// The version that introduced its configuration. Scaling makes a new `version`, but keeps this.
    pub(crate) config: Version,
    /// The hash of its configuration, by which a restored cluster recognizes an equal definition. Releases before
    /// 0.4.0 did not label it.
    pub(crate) digest: Option<u64>,
    pub(crate) ports: Vec<u16>,
    /// Empty before release 0.4.0.
    pub(crate) service_ports: Vec<u16>,
    /// The HTTP status codes that mean ready; none without a readiness check.
    pub(crate) ready_codes: Vec<u16>,
    pub(crate) has_health_check: bool,
    /// Whether it was launched before the promotion of its version. Releases before 0.5.0 did not label it.
    pub(crate) is_canary: bool,
    pub(crate) upstreams: BoundUpstreams,
    /// The names of its external volumes.
    pub(crate) external_volumes: Vec<String>,
    /// How long the instance must run before it serves, if the app sets a minimum uptime or is upgraded without
    /// checks. It is stored in the label `uptime`.
    warm_up_seconds: Option<u16>,
}

/// The fields of `mesos.v1.TaskInfo` that [`InstanceLabels`] are read from.
#[derive(Message)]
struct LabeledTask {
    #[prost(message, optional, boxed, tag = "8")]
    health_check: Option<Box<HealthCheck>>,
    #[prost(message, optional, tag = "10")]
    labels: Option<Labels>,
}

impl InstanceLabels {
    /// The names and values of the labels for a new instance. Labels with an empty value are left out.
    pub(super) fn labels(launch: &InstanceLaunch<'_>) -> impl Iterator<Item = (String, String)> {
        let definition = launch.definition;
        let app = &definition.app;
        // The first configuration has the version that created the app.
        let is_upgrade = definition.config != definition.created;
        let is_unchecked_upgrade =
            is_upgrade && app.health_checks.is_empty() && app.readiness_checks.is_empty();
        let warm_up = app
            .min_uptime_seconds()
            .or(is_unchecked_upgrade.then_some(UPGRADE_WARM_UP_SECONDS));
        let ready_codes = app
            .readiness_checks
            .iter()
            .flat_map(|check| &check.http_status_codes_for_ready);
        let withheld = definition
            .names
            .as_ref()
            .map(|it| &it.withheld)
            .filter(|it| !it.is_empty());
        let withheld = withheld
            .map(|it| serde_json::json!(it).to_string())
            .filter(|it| it.len() <= WITHHELD_BYTES_MAX);
        let canary = definition.planned_rollout().canary();
        let labels = [
            (
                "uptime",
                warm_up.map(|it| it.to_string()).unwrap_or_default(),
            ),
            ("app", definition.app.id.to_string()),
            ("version", definition.version.to_string()),
            ("config", definition.config.to_string()),
            ("digest", format!("{:x}", definition.config_digest())),
            ("service_ports", comma_separated(app.service_ports().iter())),
            ("ports", comma_separated(launch.host_ports.iter().flatten())),
            ("ready", comma_separated(ready_codes)),
            (
                "canary",
                canary.map(|_| "true".to_owned()).unwrap_or_default(),
            ),
            (WITHHELD_LABEL, withheld.unwrap_or_default()),
            (
                EXTERNAL_VOLUMES_LABEL,
                comma_separated(app.external_volumes().map(|(_, it)| &it.name)),
            ),
        ];
        let non_empty = labels.into_iter().filter(|(_, value)| !value.is_empty());
        non_empty.map(|(name, value)| (format!("{LABEL_PREFIX}{name}"), value))
    }

    pub(crate) fn has_checks(&self) -> bool {
        self.has_health_check || !self.ready_codes.is_empty()
    }

    /// How long the instance runs before it can serve.
    pub(crate) fn warm_up_ms(&self) -> u64 {
        let default = if self.has_checks() {
            0
        } else {
            WARM_UP_SECONDS
        };
        1000 * u64::from(self.warm_up_seconds.unwrap_or(default))
    }

    /// Reads them from an encoded `TaskInfo`, without decoding its command and environment.
    pub(crate) fn decode(task_info: Bytes) -> Option<Self> {
        let parts = LabeledTask::decode(task_info).ok()?;
        Self::from_task_info(&TaskInfo {
            health_check: parts.health_check,
            labels: parts.labels,
            ..TaskInfo::default()
        })
    }

    fn from_task_info(task: &TaskInfo) -> Option<Self> {
        let labels = &task.labels.as_ref()?.labels;
        let label = |name| {
            let found = labels
                .iter()
                .find(|it| it.key.strip_prefix(LABEL_PREFIX) == Some(name));
            found?.value.as_deref()
        };
        // A missing label is an empty list; a malformed one is `None`.
        let numbers = |name| {
            let words = label(name).into_iter().flat_map(|list| list.split(','));
            words
                .map(|word| word.parse().ok())
                .collect::<Option<Vec<u16>>>()
        };
        Some(Self {
            app: PathId::new(label("app")?).ok()?,
            version: label("version")?.parse().ok()?,
            config: label("config")?.parse().ok()?,
            digest: label("digest").and_then(|it| u64::from_str_radix(it, 16).ok()),
            ports: numbers("ports")?,
            service_ports: numbers("service_ports")?,
            ready_codes: numbers("ready")?,
            is_canary: label("canary").is_some(),
            has_health_check: task.health_check.is_some(),
            upstreams: upstreams::from_task(task).ok()?,
            external_volumes: label(EXTERNAL_VOLUMES_LABEL).map_or_else(Vec::new, |names| {
                names.split(',').map(str::to_owned).collect()
            }),
            warm_up_seconds: numbers("uptime")?.first().copied(),
        })
    }
}
