//! Parser of the checks and health checks in a `TaskInfo`: the probe of each, and its schedule.
//!
//! A task is killed when its *health checks* keep failing. The result of its general *check* is only reported.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::anyhow;
use regency_agent_core::{CheckStatus, HealthRule};
use regency_types::DurationMs;
use regency_wire::check_options::CheckOptions;
use regency_wire::v1::network_info::Protocol;
use regency_wire::v1::{CheckInfo, CommandInfo, HealthCheck, TaskInfo, check_info, health_check};
use regency_wire::validate::task as validate;

/// Defaults of Mesos, in seconds.
const DELAY_SECONDS: f64 = 15.0;
const INTERVAL_SECONDS: f64 = 10.0;
const TIMEOUT_SECONDS: f64 = 20.0;
const GRACE_SECONDS: f64 = 10.0;
const CONSECUTIVE_FAILURES: u32 = 3;
/// Limit of the health checks of one task.
const HEALTH_CHECKS_MAX: usize = 16;

/// The action of a check.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Probe {
    /// Runs this command in the task's container.
    Command(Box<CommandInfo>),
    /// Requests this URL.
    Http(String),
    /// Connects to this address.
    Tcp(SocketAddr),
}

/// One check: its probe and its schedule.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CheckPlan {
    pub(crate) probe: Probe,
    /// Whether it imitates a probe from another host, as Marathon makes them: it names the agent as `Host`, follows no
    /// redirect, and also reaches a server that does not listen on loopback.
    pub(crate) is_external: bool,
    /// Between the start of the task and the first probe.
    pub(crate) delay: Duration,
    /// Between two probes.
    pub(crate) interval: Duration,
    /// A probe that takes longer has failed.
    pub(crate) timeout: Duration,
}

/// All checks of a task.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct CheckPlans {
    pub(crate) health: Option<(CheckPlan, HealthRule)>,
    /// Further health checks, under the same rule.
    pub(crate) more_health_checks: Vec<CheckPlan>,
    /// The general check, with its status before the first result.
    pub(crate) check: Option<(CheckPlan, CheckStatus)>,
    /// Whether status updates say why a health check fails.
    pub(crate) explains_failures: bool,
}

impl CheckPlans {
    /// Parses the checks of `task`.
    ///
    /// # Errors
    /// The defect of an invalid check, for the message of a TASK_ERROR.
    pub(crate) fn for_task(task: &TaskInfo) -> anyhow::Result<Self> {
        let options = CheckOptions::from_task(task)?;
        // The task's own `health_check` counts towards the limit too.
        if options.more_health_checks.len() >= HEALTH_CHECKS_MAX {
            return Err(anyhow!(
                "a task has at most {HEALTH_CHECKS_MAX} health checks"
            ));
        }
        // The task's `health_check` has the index 0, and the further ones count from 1.
        let plan_health_check = |index, definition| {
            let is_external = options.external_health_checks.contains(&index);
            parse_health_check(definition, is_external)
        };
        let further_checks = (1..).zip(&options.more_health_checks);
        Ok(Self {
            health: task
                .health_check
                .as_deref()
                .map(|it| plan_health_check(0, it))
                .transpose()?,
            more_health_checks: further_checks
                .map(|(index, definition)| {
                    plan_health_check(index, definition).map(|(plan, _rule)| plan)
                })
                .collect::<anyhow::Result<_>>()?,
            check: task
                .check
                .as_deref()
                .map(|it| parse_general_check(it, &options))
                .transpose()?,
            explains_failures: options.explain_failures,
        })
    }
}

fn parse_health_check(
    health: &HealthCheck,
    is_external: bool,
) -> anyhow::Result<(CheckPlan, HealthRule)> {
    let missing = || anyhow!("the health check is not complete");
    let probe = match validate::health_check(health)? {
        health_check::Type::Unknown => return Err(missing()),
        health_check::Type::Command => {
            Probe::Command(Box::new(health.command.clone().ok_or_else(missing)?))
        }
        health_check::Type::Http => {
            let http = health.http.as_ref().ok_or_else(missing)?;
            let address = loopback(http.protocol(), http.port);
            let scheme = http.scheme.as_deref().unwrap_or("http");
            Probe::Http(format!(
                "{scheme}://{address}{}",
                path_or_root(http.path.as_deref())
            ))
        }
        health_check::Type::Tcp => {
            let tcp = health.tcp.as_ref().ok_or_else(missing)?;
            Probe::Tcp(loopback(tcp.protocol(), tcp.port))
        }
    };
    let grace = duration_or_default(health.grace_period_seconds, GRACE_SECONDS);
    let rule = HealthRule {
        consecutive_failures: health.consecutive_failures.unwrap_or(CONSECUTIVE_FAILURES),
        grace: DurationMs(u64::try_from(grace.as_millis()).unwrap_or(u64::MAX)),
    };
    let plan = CheckPlan {
        probe,
        is_external,
        delay: duration_or_default(health.delay_seconds, DELAY_SECONDS),
        interval: duration_or_default(health.interval_seconds, INTERVAL_SECONDS),
        timeout: probe_timeout(health.timeout_seconds),
    };
    Ok((plan, rule))
}

fn parse_general_check(
    check: &CheckInfo,
    options: &CheckOptions,
) -> anyhow::Result<(CheckPlan, CheckStatus)> {
    let missing = || anyhow!("the check is not complete");
    let (probe, status) = match validate::check(check)? {
        check_info::Type::Unknown => return Err(missing()),
        check_info::Type::Command => {
            let command = check.command.clone().ok_or_else(missing)?.command;
            (
                Probe::Command(Box::new(command)),
                CheckStatus::Command(None),
            )
        }
        check_info::Type::Http => {
            let http = check.http.as_ref().ok_or_else(missing)?;
            let address = loopback(Protocol::IPv4, http.port);
            let scheme = if options.https_check { "https" } else { "http" };
            let url = format!("{scheme}://{address}{}", path_or_root(http.path.as_deref()));
            (Probe::Http(url), CheckStatus::Http(None))
        }
        check_info::Type::Tcp => {
            let tcp = check.tcp.as_ref().ok_or_else(missing)?;
            let address = loopback(Protocol::IPv4, tcp.port);
            (Probe::Tcp(address), CheckStatus::Tcp(None))
        }
    };
    let plan = CheckPlan {
        probe,
        is_external: options.external_check,
        delay: duration_or_default(check.delay_seconds, DELAY_SECONDS),
        interval: duration_or_default(check.interval_seconds, INTERVAL_SECONDS),
        timeout: probe_timeout(check.timeout_seconds),
    };
    Ok((plan, status))
}

/// Tasks share the network of the agent's machine.
fn loopback(protocol: Protocol, port: u32) -> SocketAddr {
    let ip = match protocol {
        Protocol::IPv4 => IpAddr::from(Ipv4Addr::LOCALHOST),
        Protocol::IPv6 => IpAddr::from(Ipv6Addr::LOCALHOST),
    };
    SocketAddr::new(ip, u16::try_from(port).unwrap_or_default())
}

fn path_or_root(path: Option<&str>) -> &str {
    path.unwrap_or("/")
}

/// Returns the timeout of one probe: zero means unlimited, as in Mesos.
fn probe_timeout(value: Option<f64>) -> Duration {
    match duration_or_default(value, TIMEOUT_SECONDS) {
        Duration::ZERO => Duration::MAX,
        limit => limit,
    }
}

fn duration_or_default(value: Option<f64>, default: f64) -> Duration {
    Duration::try_from_secs_f64(value.unwrap_or(default)).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use regency_wire::{ContentType, decode};

    use super::*;

    fn plans(part: &str) -> Result<CheckPlans, String> {
        let json = format!(
            r#"{{"name":"t","task_id":{{"value":"t"}},"agent_id":{{"value":"a"}},{part}}}"#
        );
        let task: TaskInfo = decode(ContentType::Json, json.as_bytes()).expect("it decodes");
        CheckPlans::for_task(&task).map_err(|error| error.to_string())
    }

    #[test]
    fn defaults_are_those_of_mesos() {
        let plans =
            plans(r#""health_check":{"http":{"port":80}},"check":{"type":"TCP","tcp":{"port":9}}"#);
        let plans = plans.expect("good checks");
        let (plan, rule) = plans.health.expect("a health check");
        assert_eq!(plan.probe, Probe::Http("http://127.0.0.1:80/".to_owned()));
        let seconds = |span: Duration| span.as_secs();
        let spans = (
            seconds(plan.delay),
            seconds(plan.interval),
            seconds(plan.timeout),
        );
        assert_eq!(spans, (15, 10, 20));
        assert_eq!(
            (rule.consecutive_failures, rule.grace),
            (3, DurationMs(10_000))
        );
        let (plan, status) = plans.check.expect("a check");
        assert_eq!(plan.probe, Probe::Tcp(([127, 0, 0, 1], 9).into()));
        assert_eq!(status, CheckStatus::Tcp(None));
    }

    #[test]
    fn explicit_settings_replace_the_defaults() {
        let plans = plans(
            r#""health_check":{"type":"HTTP","http":{"protocol":"IPv6","scheme":"https","port":8,
               "path":"/a?b=c"},"delay_seconds":0,"interval_seconds":0.5,"timeout_seconds":1,
               "consecutive_failures":7,"grace_period_seconds":0.25}"#,
        );
        let (plan, rule) = plans.expect("good checks").health.expect("a health check");
        assert_eq!(plan.probe, Probe::Http("https://[::1]:8/a?b=c".to_owned()));
        assert_eq!(
            (plan.delay, plan.interval),
            (Duration::ZERO, Duration::from_millis(500))
        );
        assert_eq!(
            (rule.consecutive_failures, rule.grace),
            (7, DurationMs(250))
        );
        assert!(plans_without_port().contains("port"));
    }

    #[test]
    fn a_time_limit_of_zero_is_none() {
        let plans = plans(
            r#""health_check":{"type":"TCP","tcp":{"port":9},"timeout_seconds":0},
               "check":{"type":"TCP","tcp":{"port":9},"timeout_seconds":0.0,"delay_seconds":0}"#,
        );
        let plans = plans.expect("good checks");
        let (health, _) = plans.health.expect("a health check");
        let (check, _) = plans.check.expect("a check");
        for plan in [&health, &check] {
            assert_eq!(plan.timeout, Duration::MAX);
        }
        assert_eq!(check.delay, Duration::ZERO);
    }

    fn plans_without_port() -> String {
        plans(r#""check":{"type":"HTTP","http":{"port":0}}"#).expect_err("no port")
    }
}
