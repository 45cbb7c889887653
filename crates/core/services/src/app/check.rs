//! Health checks, readiness checks and general checks of a Marathon app: JSON types, defaults and validation. Agents
//! run all of them, also those without `MESOS_` in their protocol, which Marathon would run from its own host.

use regency_workload::Violations;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

/// Most health checks of one app. Each is a separate loop on the agent.
const HEALTH_CHECKS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum IpProtocol {
    #[default]
    IPv4,
    IPv6,
}

impl IpProtocol {
    fn is_default(&self) -> bool {
        *self == Self::IPv4
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum HealthProtocol {
    Http,
    Https,
    Tcp,
    Command,
    MesosHttp,
    MesosHttps,
    MesosTcp,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ShellCommand {
    pub(crate) value: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct HealthCheck {
    /// The kind of probe.
    pub(crate) protocol: HealthProtocol,
    /// The command of a `COMMAND` check, which passes with exit status 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<ShellCommand>,
    /// The path of an HTTP request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    /// A fixed port, instead of `portIndex`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port: Option<u16>,
    /// The position of the checked port among those of the app.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_index: Option<usize>,
    /// The IP version of the probe.
    #[serde(skip_serializing_if = "IpProtocol::is_default")]
    pub(crate) ip_protocol: IpProtocol,
    /// The time before the first probe.
    pub(crate) delay_seconds: u32,
    /// Failures do not count in this time after the start, until the first success.
    pub(crate) grace_period_seconds: u32,
    /// The time between two probes.
    pub(crate) interval_seconds: u32,
    /// A probe that takes longer has failed.
    pub(crate) timeout_seconds: u32,
    /// 0: the instance is never killed.
    pub(crate) max_consecutive_failures: u32,
}

impl Default for HealthCheck {
    fn default() -> Self {
        Self {
            protocol: HealthProtocol::Http,
            command: None,
            path: None,
            port: None,
            port_index: None,
            ip_protocol: IpProtocol::IPv4,
            delay_seconds: 15,
            grace_period_seconds: 300,
            interval_seconds: 60,
            timeout_seconds: 20,
            max_consecutive_failures: 3,
        }
    }
}

impl HealthCheck {
    /// Whether Marathon would run this check from its own host, and not on the agent.
    pub(crate) fn is_external(&self) -> bool {
        use HealthProtocol::{Http, Https, Tcp};
        matches!(self.protocol, Http | Https | Tcp)
    }

    /// The scheme of its requests, if it makes any.
    pub(crate) fn scheme(&self) -> Option<&'static str> {
        match self.protocol {
            HealthProtocol::Http | HealthProtocol::MesosHttp => Some("http"),
            HealthProtocol::Https | HealthProtocol::MesosHttps => Some("https"),
            HealthProtocol::Tcp | HealthProtocol::MesosTcp | HealthProtocol::Command => None,
        }
    }

    /// Fills in the defaults that depend on the protocol.
    pub(super) fn fill_defaults(&mut self) {
        self.command.take_if(|it| it.value.is_empty());
        if self.protocol != HealthProtocol::Command && self.port.is_none() {
            self.port_index.get_or_insert(0);
        }
        if self.scheme().is_some() {
            let path = self.path.get_or_insert_default();
            if !path.starts_with('/') {
                path.insert(0, '/');
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ReadinessCheck {
    /// Its name in results.
    pub(crate) name: String,
    /// HTTP or HTTPS.
    #[schemars(extend("x-words" = ["HTTP", "HTTPS"]))]
    pub(crate) protocol: String,
    /// The path of its request.
    pub(crate) path: String,
    /// The name of the checked port.
    pub(crate) port_name: String,
    /// The time between two probes.
    pub(crate) interval_seconds: u32,
    /// A probe that takes longer has failed.
    pub(crate) timeout_seconds: u32,
    /// The statuses with which it passes.
    pub(crate) http_status_codes_for_ready: Vec<u16>,
    preserve_last_response: bool,
}

impl Default for ReadinessCheck {
    fn default() -> Self {
        Self {
            name: "readinessCheck".to_owned(),
            protocol: "HTTP".to_owned(),
            path: "/".to_owned(),
            port_name: "http-api".to_owned(),
            interval_seconds: 30,
            timeout_seconds: 10,
            http_status_codes_for_ready: vec![200],
            preserve_last_response: false,
        }
    }
}

impl ReadinessCheck {
    pub(super) fn fill_defaults(&mut self) {
        if self.http_status_codes_for_ready.is_empty() {
            self.http_status_codes_for_ready = Self::default().http_status_codes_for_ready;
        }
    }
}

/// A general check, whose result is only reported.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Check {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) http: Option<CheckTarget>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tcp: Option<CheckTarget>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exec: Option<CheckExec>,
    pub(crate) delay_seconds: u32,
    pub(crate) interval_seconds: u32,
    pub(crate) timeout_seconds: u32,
}

impl Default for Check {
    fn default() -> Self {
        Self {
            http: None,
            tcp: None,
            exec: None,
            delay_seconds: 15,
            interval_seconds: 60,
            timeout_seconds: 20,
        }
    }
}

impl Check {
    pub(crate) fn target(&self) -> Option<&CheckTarget> {
        self.http.as_ref().or(self.tcp.as_ref())
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CheckTarget {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_index: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-words" = ["HTTP", "HTTPS"]))]
    pub(crate) scheme: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CheckExec {
    pub(crate) command: CheckCommand,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CheckCommand {
    pub(crate) shell: String,
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    for (path, n, max) in [
        ("/healthChecks", app.health_checks.len(), HEALTH_CHECKS_MAX),
        ("/readinessChecks", app.readiness_checks.len(), 1),
    ] {
        if n > max {
            violations.add(path, format!("has {n} checks; the limit is {max}"));
        }
    }
    for (n, check) in app.health_checks.iter().enumerate() {
        let mut add = |field: &str, message: &str| {
            violations.add(format!("/healthChecks({n})/{field}"), message)
        };
        validate_health(app, check, &mut add);
    }
    if let Some(check) = app.readiness_checks.first() {
        let mut add = |field: &str, message: &str| {
            violations.add(format!("/readinessChecks(0)/{field}"), message)
        };
        validate_readiness(app, check, &mut add);
    }
    if let Some(check) = &app.check {
        validate_general(app, check, violations);
    }
}

/// A function that records a violation, given the field and the message.
type AddViolation<'a> = &'a mut dyn FnMut(&str, &str);

fn validate_health(app: &App, check: &HealthCheck, add: AddViolation<'_>) {
    let is_command = check.protocol == HealthProtocol::Command;
    if is_command != check.command.is_some() {
        let message = "is required for the protocol COMMAND, and allowed for no other";
        add("command", message);
    }
    if !is_command {
        validate_port(app, check.port, check.port_index, add);
    }
    if check.ip_protocol == IpProtocol::IPv6 && (is_command || check.is_external()) {
        let message = "IPv6 needs the protocol MESOS_HTTP, MESOS_HTTPS or MESOS_TCP";
        add("ipProtocol", message);
    }
    validate_interval(check.interval_seconds, add);
}

fn validate_readiness(app: &App, check: &ReadinessCheck, add: AddViolation<'_>) {
    validate_request(Some(&check.protocol), Some(&check.path), "protocol", add);
    if !app
        .ports()
        .iter()
        .any(|it| it.name == Some(&check.port_name))
    {
        let message = format!("the app has no port named '{}'", check.port_name);
        add("portName", &message);
    }
    validate_interval(check.interval_seconds, add);
}

fn validate_general(app: &App, check: &Check, violations: &mut Violations) {
    let kinds = [
        check.http.is_some(),
        check.tcp.is_some(),
        check.exec.is_some(),
    ];
    if kinds.iter().filter(|it| **it).count() != 1 {
        return violations.add("/check", "needs exactly one of 'http', 'tcp' and 'exec'");
    }
    if !app.readiness_checks.is_empty() {
        violations.add(
            "/check",
            "an agent runs either this or readinessChecks; remove one",
        );
    }
    if let Some(target) = check.target() {
        let kind = if check.http.is_some() { "http" } else { "tcp" };
        let mut add =
            |field: &str, message: &str| violations.add(format!("/check/{kind}/{field}"), message);
        validate_port(app, target.port, target.port_index.or(Some(0)), &mut add);
        validate_request(
            target.scheme.as_ref(),
            target.path.as_ref(),
            "scheme",
            &mut add,
        );
    }
    let mut add = |field: &str, message: &str| violations.add(format!("/check/{field}"), message);
    validate_interval(check.interval_seconds, &mut add);
}

fn validate_port(app: &App, port: Option<u16>, index: Option<usize>, add: AddViolation<'_>) {
    let n_ports = app.ports().len();
    match (port, index) {
        (Some(0), _) => add("port", "must be 1 or more"),
        (None, Some(index)) if index >= n_ports => {
            let message = format!("is {index}, but the app has {n_ports} port(s)");
            add("portIndex", &message);
        }
        _ => {}
    }
}

/// Checks the scheme and path of an HTTP check. `field` is the name under which a wrong scheme is reported.
fn validate_request(
    scheme: Option<&String>,
    path: Option<&String>,
    field: &str,
    add: AddViolation<'_>,
) {
    if let Some(scheme) = scheme.filter(|it| !matches!(it.as_str(), "HTTP" | "HTTPS")) {
        add(field, &format!("is '{scheme}'; expected HTTP or HTTPS"));
    }
    if let Some(path) = path.filter(|it| !it.starts_with('/')) {
        add("path", &format!("'{path}' must begin with a slash"));
    }
}

fn validate_interval(seconds: u32, add: AddViolation<'_>) {
    if seconds == 0 {
        add("intervalSeconds", "must be 1 or more");
    }
}
