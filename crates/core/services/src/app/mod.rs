//! The definition of an app, with the field names and defaults of Marathon 1.11.
//!
//! These types are the JSON of the API and the stored form at once. Fields that are not set are left out:
//! Marathon's Python client fails on keys that it does not know.

mod autoscale;
mod check;
mod container;
mod external_volume;
pub mod fields;
mod hidden_fields;
mod legacy;
mod members;
mod port;
mod read;
mod rollout;
pub mod schema;
mod service_ports;
#[cfg(test)]
mod tests;
mod typos;
mod unreachable_strategy;
mod upgrade_strategy;
mod validate;

use std::collections::BTreeMap;

use regency_workload::framework;
use regency_workload::template::{
    Artifact, CommandTemplate, ConfigFile, Environment, SecretSources, Upstreams,
};
pub(crate) use regency_workload::template::{Containerizer, Labels, Network, NetworkMode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::autoscale::Autoscale;
pub(crate) use self::check::{Check, HealthCheck, IpProtocol, ReadinessCheck};
pub(crate) use self::container::Container;
pub(crate) use self::hidden_fields::with_non_marathon_fields;
pub use self::members::Member;
use self::port::PortDefinition;
pub use self::port::SERVICE_PORTS;
pub(crate) use self::read::read;
pub use self::read::{Defaults, with_defaults};
pub use self::rollout::{BeforeDeploy, Canary};
pub(crate) use self::service_ports::ServicePorts;
use self::unreachable_strategy::{UnreachableStrategy, UnreachableTimeouts};
use self::upgrade_strategy::UpgradeStrategy;
pub(crate) use self::upgrade_strategy::multiply_count;
use crate::{PathId, RunAs};

/// Marks an app of which only one instance may run (`Apps.LabelSingleInstanceApp` of Marathon).
const SINGLE_INSTANCE_LABEL: &str = "MARATHON_SINGLE_INSTANCE_APP";
/// The time for which an instance must have run before it serves. As a label it is valid for Marathon's clients too.
const MIN_UPTIME_LABEL: &str = "REGENCY_MIN_UPTIME_SECONDS";
/// The deadline of an upgrade; see [`crate::auto_rollback`].
pub const ROLLBACK_AFTER_LABEL: &str = "REGENCY_ROLLBACK_AFTER_SECONDS";

/// The definition of an app: what to run, how many instances, and where.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct App {
    /// Its path.
    pub id: PathId,
    /// The application that it belongs to. No other one changes or prunes it without force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// A command for the shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cmd: Option<String>,
    /// A program with its arguments, or arguments for the entry point of the image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// The user of its tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The role that its resources are allocated to.
    pub role: String,
    /// The target number of instances.
    pub instances: u32,
    /// The policy by which that number follows the load. Marathon has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// Whether each agent that matches its constraints has one instance, instead of that number.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub every_agent: bool,
    /// Processors of each instance.
    #[schemars(extend("x-unit" = "cpus"))]
    pub cpus: f64,
    /// Memory of each instance, in MiB.
    #[schemars(extend("x-unit" = "MiB"))]
    pub mem: f64,
    /// Disk of each sandbox, in MiB.
    #[schemars(extend("x-unit" = "MiB"))]
    pub disk: f64,
    /// GPUs of each instance.
    pub gpus: u32,
    /// For load balancers and other tools.
    pub labels: BTreeMap<String, String>,
    /// Field, operator and value of each rule of placement.
    pub constraints: Vec<Vec<String>>,
    /// Apps and groups that are deployed before it.
    pub dependencies: Vec<PathId>,
    /// Variables of its tasks: text, or `{"secret": KEY}` with a key of `secrets`.
    pub(crate) env: Environment,
    /// The stored secrets that its variables, files and image refer to.
    #[serde(skip_serializing_if = "SecretSources::is_empty")]
    pub(crate) secrets: SecretSources,
    /// Ports of other apps, as `APP:PORT`, which its tasks reach at `NAME_HOST` and `NAME_PORT`.
    #[serde(skip_serializing_if = "Upstreams::is_empty")]
    pub(crate) upstreams: Upstreams,
    /// Config files of each instance.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ConfigFile>,
    /// Whether each `${NAME}` in `env`, `args` and the paths of `files` is replaced by that variable of the instance,
    /// also in `init`, `sidecars` and `beforeDeploy`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expand: bool,
    /// Steps that run in order before each instance, and must succeed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub init: Vec<Member>,
    /// Programs that start before the main task and stop after it. The instance ends with any of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sidecars: Vec<Member>,
    /// A command that runs once for each new definition, before its instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_deploy: Option<BeforeDeploy>,
    /// The pause of an upgrade after its first instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// Empty or `//cmd`; custom executors are refused.
    pub(crate) executor: String,
    /// Files to download into each sandbox.
    pub(crate) fetch: Vec<Artifact>,
    /// Limits above the requested `cpus` and `mem`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) resource_limits: BTreeMap<String, ResourceLimit>,
    /// `*` for unreserved resources, its role for reserved ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted_resource_roles: Vec<String>,
    /// Its image, volumes and port mappings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<Container>,
    /// The host's network or, with Docker, a bridge or a named network.
    pub(crate) networks: Vec<Network>,
    /// Its ports on the host's network; one if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_definitions: Option<Vec<PortDefinition>>,
    /// Whether it gets the ports that it names, instead of free ones.
    pub(crate) require_ports: bool,
    /// All must pass; an instance that keeps failing one is replaced.
    pub(crate) health_checks: Vec<HealthCheck>,
    /// At most one; an instance that fails it does not count as serving.
    pub(crate) readiness_checks: Vec<ReadinessCheck>,
    /// A check whose result is only shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<Check>,
    /// Whether its command gets a terminal; only with Docker.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tty: bool,
    /// The delay of a launch after the first failure.
    pub(crate) backoff_seconds: f64,
    /// The growth of that delay with each further failure.
    pub(crate) backoff_factor: f64,
    /// The longest delay after failures.
    pub(crate) max_launch_delay_seconds: f64,
    /// The time between an instance's withdrawal from names and routes, and its SIGTERM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shutdown_delay_seconds: Option<u32>,
    /// The time between SIGTERM and SIGKILL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task_kill_grace_period_seconds: Option<u32>,
    /// The instances that are killed first when it is scaled down.
    pub(crate) kill_selection: KillSelection,
    /// The bounds on its instances during an upgrade.
    pub(crate) upgrade_strategy: UpgradeStrategy,
    /// When instances on unreachable agents are replaced and forgotten.
    pub(crate) unreachable_strategy: UnreachableStrategy,
}

impl Default for App {
    fn default() -> Self {
        Self {
            id: PathId::root(),
            application: None,
            cmd: None,
            args: Vec::new(),
            user: None,
            role: regency_resources::role::DEFAULT.to_owned(),
            instances: 1,
            autoscale: None,
            every_agent: false,
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            labels: Labels::new(),
            constraints: Vec::new(),
            dependencies: Vec::new(),
            env: Environment::default(),
            secrets: SecretSources::default(),
            upstreams: Upstreams::default(),
            files: Vec::new(),
            expand: false,
            init: Vec::new(),
            sidecars: Vec::new(),
            before_deploy: None,
            canary: None,
            executor: String::new(),
            fetch: Vec::new(),
            resource_limits: BTreeMap::new(),
            accepted_resource_roles: Vec::new(),
            container: None,
            networks: Vec::new(),
            port_definitions: None,
            require_ports: false,
            health_checks: Vec::new(),
            readiness_checks: Vec::new(),
            check: None,
            tty: false,
            backoff_seconds: 1.0,
            backoff_factor: 1.15,
            max_launch_delay_seconds: 300.0,
            shutdown_delay_seconds: None,
            task_kill_grace_period_seconds: None,
            kill_selection: KillSelection::YoungestFirst,
            upgrade_strategy: UpgradeStrategy::default(),
            unreachable_strategy: UnreachableStrategy::After(UnreachableTimeouts::default()),
        }
    }
}

impl App {
    /// Returns the properties of the app that the ACLs check.
    #[must_use]
    pub fn run_as(&self) -> RunAs {
        RunAs {
            user: self.user.as_deref().unwrap_or(framework::USER).to_owned(),
            roles: vec![self.role.clone()],
            has_volumes: self.has_persistent_volumes(),
            secrets: self.secrets.names(self.secret_uses()),
        }
    }

    pub(crate) fn command(&self) -> CommandTemplate<'_> {
        CommandTemplate {
            cmd: self.cmd.as_ref(),
            args: &self.args,
            has_image: self.image().is_some(),
            user: self.user.as_ref(),
            artifacts: &self.fetch,
            secrets: &self.secrets,
        }
    }

    pub(crate) fn rollback_after_seconds(&self) -> Option<u16> {
        self.labels.get(ROLLBACK_AFTER_LABEL)?.parse().ok()
    }

    pub(crate) fn min_uptime_seconds(&self) -> Option<u16> {
        self.labels.get(MIN_UPTIME_LABEL)?.parse().ok()
    }

    /// Whether two of its instances must never run together.
    pub(crate) fn is_single_instance(&self) -> bool {
        self.instances <= 1 && (self.has_single_instance_label() || self.has_external_volumes())
    }

    /// What forbids a second instance, for messages.
    pub(crate) fn single_instance_cause(&self) -> Option<String> {
        match self.external_volumes().next() {
            Some((_, volume)) => Some(format!("the external volume '{:.200}'", volume.name)),
            None => self
                .has_single_instance_label()
                .then(|| format!("the label {SINGLE_INSTANCE_LABEL}")),
        }
    }

    fn has_single_instance_label(&self) -> bool {
        let label = self.labels.get(SINGLE_INSTANCE_LABEL);
        label.is_some_and(|value| value == "true")
    }

    /// Returns why no instance can be launched, although Marathon accepts the definition. Such an app is still stored,
    /// so that it does not block the migration of a whole cluster.
    #[must_use]
    pub fn unsupported_reason(&self) -> Option<&'static str> {
        let container = self.container.as_ref();
        let docker = container.and_then(|it| it.docker.as_ref());
        let mut parameters = docker.iter().flat_map(|it| &it.parameters);
        if parameters.any(|it| it.key == "name") {
            Some("the agent names containers, as in Mesos; remove the Docker parameter 'name'")
        } else if self.tty && container.is_none_or(|it| it.r#type != Containerizer::Docker) {
            // A Docker app with `tty` gets no terminal either. It is launched nevertheless, as it is in Mesos, whose
            // Docker containerizer ignores `tty_info`.
            Some("tasks get no terminal; remove 'tty'")
        } else if self.network_mode() != NetworkMode::Host && docker.is_none() {
            Some("only containers with an image get a network of their own; use the mode 'host'")
        } else {
            None
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(
    rename_all = "lowercase",
    expecting = "expected a number or \"unlimited\""
)]
pub(crate) enum ResourceLimit {
    Unlimited,
    #[serde(untagged)]
    Amount(f64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KillSelection {
    YoungestFirst,
    OldestFirst,
}
