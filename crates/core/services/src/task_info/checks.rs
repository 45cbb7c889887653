//! Conversion of an app's health, readiness and general checks into the Mesos checks that its agent runs.
//!
//! An *external* check is one that Marathon would make from its own host: a readiness check, or a health check with
//! the protocol HTTP, HTTPS or TCP. Here the agent runs those too. A Mesos task has only one health check, so further
//! ones go into a label, as `CheckOptions`.

use regency_wire::check_options::CheckOptions;
use regency_wire::v1::network_info::Protocol;
use regency_wire::v1::{self, check_info, health_check};

use super::InstanceLaunch;
use crate::app::{Check, HealthCheck, IpProtocol, ReadinessCheck};

/// The longest wait for the first of Marathon's own checks (`DefaultFirstHealthCheckAfter` in its `HealthCheck.scala`).
const FIRST_CHECK_SECONDS_MAX: u32 = 5;

impl InstanceLaunch<'_> {
    /// The first health check. An agent applies one failure limit and one grace period to all health checks, so this
    /// one carries the greatest of each.
    pub(super) fn first_health_check(&self) -> Option<v1::HealthCheck> {
        let all: Vec<_> = self.health_checks().collect();
        Some(v1::HealthCheck {
            consecutive_failures: all.iter().filter_map(|it| it.consecutive_failures).max(),
            grace_period_seconds: all
                .iter()
                .filter_map(|it| it.grace_period_seconds)
                .reduce(f64::max),
            ..all.first()?.clone()
        })
    }

    /// The one check of a Mesos task whose result is only reported, and never kills it. It carries the app's readiness
    /// check, or else the app's field `check`.
    pub(super) fn general_check(&self) -> Option<v1::CheckInfo> {
        let app = &self.definition.app;
        let readiness = app.readiness_checks.first();
        let readiness = readiness.map(|it| self.readiness_check(it));
        readiness.or_else(|| app.check.as_ref().map(|it| self.plain_check(it)))
    }

    /// Returns the check options that the Mesos messages cannot express.
    pub(super) fn check_options(&self) -> CheckOptions {
        let app = &self.definition.app;
        let checks = app.health_checks.iter();
        let readiness = app.readiness_checks.first();
        let scheme = match readiness {
            Some(readiness) => Some(&readiness.protocol),
            None => app
                .check
                .as_ref()
                .and_then(|it| it.http.as_ref()?.scheme.as_ref()),
        };
        CheckOptions {
            more_health_checks: self.health_checks().skip(1).collect(),
            external_health_checks: checks
                .enumerate()
                .filter_map(|(n, it)| it.is_external().then_some(n))
                .collect(),
            external_check: readiness.is_some(),
            explain_failures: !app.health_checks.is_empty(),
            https_check: scheme.is_some_and(|it| it == "HTTPS"),
        }
    }

    fn health_checks(&self) -> impl Iterator<Item = v1::HealthCheck> {
        let checks = self.definition.app.health_checks.iter();
        checks.map(|it| self.health_check(it))
    }

    /// The number of the app's port at `index` in the task's own network, which is where checks run; 0 if there is no
    /// such port.
    fn inner_port(&self, index: Option<usize>) -> u32 {
        let mut ports = self.definition.app.ports().into_iter().zip(self.host_ports);
        match index.and_then(|index| ports.nth(index)) {
            // A container port of 0 means the same number as on the agent.
            Some((port, Some(host))) if port.container == 0 => (*host).into(),
            Some((port, _)) => port.container.into(),
            None => 0,
        }
    }

    fn checked_port(&self, check: &HealthCheck) -> u32 {
        let ports = self.definition.app.ports();
        let Some(number) = check.port else {
            return self.inner_port(check.port_index);
        };
        // An external check names a port of the agent, but runs in the task's network. So if host port 31000 is mapped
        // to container port 80, a check of 31000 goes to 80.
        let is_container_port = ports.iter().any(|it| it.container == number);
        if check.is_external()
            && !is_container_port
            && let Some(index) = ports.iter().position(|it| it.host == Some(number))
        {
            return self.inner_port(Some(index));
        }
        number.into()
    }

    fn health_check(&self, check: &HealthCheck) -> v1::HealthCheck {
        let port = self.checked_port(check);
        let protocol = (check.ip_protocol == IpProtocol::IPv6).then_some(Protocol::IPv6 as i32);
        let delay_seconds = if check.is_external() {
            check
                .delay_seconds
                .min(check.interval_seconds)
                .min(FIRST_CHECK_SECONDS_MAX)
        } else {
            check.delay_seconds
        };
        let mut info = v1::HealthCheck {
            delay_seconds: Some(delay_seconds.into()),
            interval_seconds: Some(check.interval_seconds.into()),
            timeout_seconds: Some(check.timeout_seconds.into()),
            grace_period_seconds: Some(check.grace_period_seconds.into()),
            consecutive_failures: Some(match check.max_consecutive_failures {
                // In Marathon, 0 means that the instance is never killed.
                0 => u32::MAX,
                n => n,
            }),
            ..v1::HealthCheck::default()
        };
        if let Some(command) = &check.command {
            info.set_type(health_check::Type::Command);
            info.command = Some(shell(&command.value));
        } else if let Some(scheme) = check.scheme() {
            info.set_type(health_check::Type::Http);
            info.http = Some(health_check::HttpCheckInfo {
                scheme: Some(scheme.to_owned()),
                port,
                protocol,
                path: check.path.clone(),
                ..health_check::HttpCheckInfo::default()
            });
        } else {
            info.set_type(health_check::Type::Tcp);
            info.tcp = Some(health_check::TcpCheckInfo { port, protocol });
        }
        info
    }

    fn readiness_check(&self, check: &ReadinessCheck) -> v1::CheckInfo {
        let ports = self.definition.app.ports();
        let index = ports
            .iter()
            .position(|port| port.name == Some(&check.port_name));
        v1::CheckInfo {
            r#type: Some(check_info::Type::Http as i32),
            http: Some(check_info::Http {
                port: self.inner_port(index),
                path: Some(check.path.clone()),
            }),
            delay_seconds: Some(0.0),
            interval_seconds: Some(check.interval_seconds.into()),
            timeout_seconds: Some(check.timeout_seconds.into()),
            ..v1::CheckInfo::default()
        }
    }

    /// The port of an HTTP or TCP check: given by number or by index, or else the app's first.
    fn target_port(&self, check: &Check) -> u32 {
        let Some(target) = check.target() else {
            return 0;
        };
        match target.port {
            Some(number) => number.into(),
            None => self.inner_port(Some(target.port_index.unwrap_or(0))),
        }
    }

    fn plain_check(&self, check: &Check) -> v1::CheckInfo {
        let mut info = v1::CheckInfo {
            delay_seconds: Some(check.delay_seconds.into()),
            interval_seconds: Some(check.interval_seconds.into()),
            timeout_seconds: Some(check.timeout_seconds.into()),
            ..v1::CheckInfo::default()
        };
        if let Some(http) = &check.http {
            info.set_type(check_info::Type::Http);
            let port = self.target_port(check);
            let path = http.path.clone();
            info.http = Some(check_info::Http { port, path });
        } else if let Some(exec) = &check.exec {
            info.set_type(check_info::Type::Command);
            let command = shell(&exec.command.shell);
            info.command = Some(check_info::Command { command });
        } else {
            info.set_type(check_info::Type::Tcp);
            let port = self.target_port(check);
            info.tcp = Some(check_info::Tcp { port });
        }
        info
    }
}

fn shell(command: &str) -> v1::CommandInfo {
    v1::CommandInfo {
        value: Some(command.to_owned()),
        ..v1::CommandInfo::default()
    }
}
