//! Health checks and readiness checks. Agents run both kinds, whatever the protocol is called.

use serde::{Deserialize, Serialize};

use super::App;
use crate::error::Violations;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ShellCommand {
    pub(crate) value: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct HealthCheck {
    pub(crate) protocol: HealthProtocol,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) command: Option<ShellCommand>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_index: Option<usize>,
    pub(crate) delay_seconds: u32,
    pub(crate) grace_period_seconds: u32,
    pub(crate) interval_seconds: u32,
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
            delay_seconds: 15,
            grace_period_seconds: 300,
            interval_seconds: 60,
            timeout_seconds: 20,
            max_consecutive_failures: 3,
        }
    }
}

impl HealthCheck {
    /// The scheme of its requests, if it makes any.
    pub(crate) fn scheme(&self) -> Option<&'static str> {
        match self.protocol {
            HealthProtocol::Http | HealthProtocol::MesosHttp => Some("http"),
            HealthProtocol::Https | HealthProtocol::MesosHttps => Some("https"),
            HealthProtocol::Tcp | HealthProtocol::MesosTcp | HealthProtocol::Command => None,
        }
    }

    /// Fills in the defaults that depend on the protocol.
    pub(super) fn complete(&mut self) {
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

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ReadinessCheck {
    pub(crate) name: String,
    protocol: String,
    pub(crate) path: String,
    pub(crate) port_name: String,
    pub(crate) interval_seconds: u32,
    pub(crate) timeout_seconds: u32,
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

pub(super) fn validate(app: &App, wrong: &mut Violations) {
    let ports = app.ports();
    for (path, n) in [
        ("/healthChecks", app.health_checks.len()),
        ("/readinessChecks", app.readiness_checks.len()),
    ] {
        if n > 1 {
            wrong.add(
                path,
                format!("has {n} checks; an agent runs one of this kind for each task"),
            );
        }
    }
    if let Some(check) = app.health_checks.first() {
        let mut add =
            |field, message: &str| wrong.add(format!("/healthChecks(0)/{field}"), message);
        let is_command = check.protocol == HealthProtocol::Command;
        if is_command != check.command.is_some() {
            add(
                "command",
                "is required for the protocol COMMAND, and allowed for no other",
            );
        }
        match (check.port, check.port_index) {
            _ if is_command => {}
            (Some(0), _) => add("port", "must be 1 or more"),
            (None, Some(index)) if index >= ports.len() => {
                add(
                    "portIndex",
                    &format!("is {index}, but the app has {} port(s)", ports.len()),
                );
            }
            _ => {}
        }
        if check.interval_seconds == 0 {
            add("intervalSeconds", "must be 1 or more");
        }
    }
    if let Some(check) = app.readiness_checks.first() {
        let mut add =
            |field, message: &str| wrong.add(format!("/readinessChecks(0)/{field}"), message);
        if check.protocol != "HTTP" {
            add(
                "protocol",
                &format!("is '{}'; only HTTP is supported", check.protocol),
            );
        }
        if !ports.iter().any(|port| port.name == Some(&check.port_name)) {
            add(
                "portName",
                &format!("the app has no port named '{}'", check.port_name),
            );
        }
        if !check.path.starts_with('/') {
            add("path", &format!("'{}' must begin with a slash", check.path));
        }
        if check.http_status_codes_for_ready.is_empty() {
            add("httpStatusCodesForReady", "must not be empty");
        }
        if check.interval_seconds == 0 {
            add("intervalSeconds", "must be 1 or more");
        }
    }
}
