//! The field `autoscale` of an app: the bounds of its count, and the load that one instance should have.

use std::fmt;

use regency_workload::Violations;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

const QUERY_BYTES_MAX: usize = 4096;
const DELAY_SECONDS_MAX: u32 = 24 * 3600;

/// The policy by which the number of an app's instances follows its load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Autoscale {
    /// The least number of instances.
    #[serde(default = "number::<1>")]
    pub min: u32,
    /// The greatest number of instances.
    pub max: u32,
    /// The target use of each instance, in percent of its `cpus`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_percent: Option<f64>,
    /// The Prometheus query for the load of all instances. Without one, the load is the cpu that they use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// The part of the query's value that one instance should carry.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<f64>,
    /// The time for which a new instance is not measured.
    #[serde(default = "number::<10>")]
    pub(crate) warm_up_seconds: u32,
    /// The time for which the load must be low before the count falls.
    #[serde(default = "number::<300>")]
    pub(crate) scale_down_delay_seconds: u32,
}

/// A constant as a function, which is the form that `#[serde(default = ...)]` takes.
const fn number<const N: u32>() -> u32 {
    N
}

impl Autoscale {
    /// The load that one instance of `app` should have.
    pub(crate) fn target(&self, app: &App) -> f64 {
        self.target
            .unwrap_or_else(|| app.cpus * self.cpu_percent.unwrap_or(100.0) / 100.0)
    }

    pub(crate) fn clamp_count(&self, count: u32) -> u32 {
        count.max(self.min).min(self.max)
    }
}

impl fmt::Display for Autoscale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {} instances, each at ", self.min, self.max)?;
        match self.query.as_ref().zip(self.target) {
            Some((query, target)) => write!(f, "{target} of {query}"),
            None => write!(f, "{} % of its cpus", self.cpu_percent.unwrap_or_default()),
        }
    }
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    let Some(policy) = &app.autoscale else { return };
    let mut add =
        |field: &str, message: &str| violations.add(format!("/autoscale{field}"), message);
    if policy.max < policy.min {
        add(
            "/max",
            &format!(
                "got {}, expected at least min, which is {}",
                policy.max, policy.min
            ),
        );
    }
    if policy.max > 1
        && let Some(cause) = app.single_instance_cause()
    {
        add(
            "/max",
            &format!("got {}, expected 0 or 1 with {cause}", policy.max),
        );
    }
    match (policy.cpu_percent, &policy.query, policy.target) {
        (Some(percent), None, None) => validate_cpu_target(app, policy, percent, &mut add),
        (None, Some(query), Some(target)) => validate_query_target(query, target, &mut add),
        _ => add("", "needs either cpuPercent, or query and target"),
    }
    for (field, seconds) in [
        ("/warmUpSeconds", policy.warm_up_seconds),
        ("/scaleDownDelaySeconds", policy.scale_down_delay_seconds),
    ] {
        if seconds > DELAY_SECONDS_MAX {
            add(
                field,
                &format!("got {seconds}, expected {DELAY_SECONDS_MAX} or less"),
            );
        }
    }
}

fn validate_cpu_target(
    app: &App,
    policy: &Autoscale,
    percent: f64,
    mut add: impl FnMut(&str, &str),
) {
    if percent < 1.0 {
        add(
            "/cpuPercent",
            &format!("got {percent}, expected a percentage of 1 or more, such as 60"),
        );
    }
    if app.cpus < 0.001 {
        add(
            "/cpuPercent",
            &format!("is a share of the app's cpus, which are {}", app.cpus),
        );
    }
    if policy.min == 0 && policy.max > 0 {
        add(
            "/min",
            "got 0, but without instances no cpu is used; only a query can scale to zero",
        );
    }
}

fn validate_query_target(query: &str, target: f64, mut add: impl FnMut(&str, &str)) {
    if query.trim().is_empty() || query.len() > QUERY_BYTES_MAX {
        add(
            "/query",
            &format!(
                "has {} bytes, expected a query of up to {QUERY_BYTES_MAX}",
                query.len()
            ),
        );
    }
    if target <= 0.0 {
        add("/target", &format!("got {target}, expected more than 0"));
    }
}
