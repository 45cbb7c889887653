//! The fields that change how an app is rolled out: `beforeDeploy`, `canary` and `everyAgent`.

use regency_resources::Milli;
use regency_workload::Violations;
use regency_workload::constraint::Constraint;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

const SECONDS_MAX: u32 = 7 * 24 * 3600;

/// A command that must succeed once before any instance of a new definition starts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct BeforeDeploy {
    /// A command for the shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cmd: Option<String>,
    /// A program with its arguments, or arguments for the entry point of the app's image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Its processors; by default those of the app.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-unit" = "cpus"))]
    pub(crate) cpus: Option<f64>,
    /// Its memory in MiB; by default that of the app.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-unit" = "MiB"))]
    pub(crate) mem: Option<f64>,
    /// The time after which it is killed, and has failed.
    pub(crate) timeout_seconds: u32,
    /// Credits for each hour, in a pool with a price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bid: Option<f64>,
}

impl Default for BeforeDeploy {
    fn default() -> Self {
        Self {
            cmd: None,
            args: Vec::new(),
            cpus: None,
            mem: None,
            timeout_seconds: 1800,
            bid: None,
        }
    }
}

/// A pause in each upgrade, while some new instances serve beside all old ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Canary {
    /// The number of new instances.
    pub instances: u32,
    /// The upgrade goes on when they have served for this time; without it, only on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promote_after_seconds: Option<u32>,
}

impl Default for Canary {
    fn default() -> Self {
        Self {
            instances: 1,
            promote_after_seconds: None,
        }
    }
}

impl App {
    /// The number of new instances before a promotion.
    pub(crate) fn n_canaries(&self) -> u32 {
        self.canary
            .map_or(0, |canary| canary.instances.min(self.instances))
    }
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    if let Some(step) = &app.before_deploy {
        validate_command(step, violations);
    }
    validate_ranges(app, violations);
    validate_combinations(app, violations);
    if app.every_agent {
        validate_every_agent_constraints(app, violations);
    }
}

fn validate_every_agent_constraints(app: &App, violations: &mut Violations) {
    for (index, words) in app.constraints.iter().enumerate() {
        if let Ok(constraint) = Constraint::new(words)
            && !constraint.is_selector()
            && !constraint.is_one_per_host()
        {
            violations.add(
                format!("/constraints({index})"),
                format!("'{:.200}' cannot be combined with everyAgent; select its agents with IS, LIKE or UNLIKE", constraint.text),
            );
        }
    }
}

fn validate_command(step: &BeforeDeploy, violations: &mut Violations) {
    let has_cmd = step.cmd.is_some();
    let has_args = !step.args.is_empty();
    if has_cmd == has_args {
        violations.add("/beforeDeploy", "needs either 'cmd' or 'args'");
    }
    if step.cmd.as_ref().is_some_and(|cmd| cmd.trim().is_empty()) {
        violations.add("/beforeDeploy/cmd", "must not be empty");
    }
    if step
        .cmd
        .iter()
        .chain(&step.args)
        .any(|text| text.contains('\0'))
    {
        violations.add(
            "/beforeDeploy",
            "its command must not contain a NUL character",
        );
    }
}

fn validate_ranges(app: &App, violations: &mut Violations) {
    let mut check = |path: &str, value: Option<f64>, min: f64, max: f64| {
        if let Some(value) = value.filter(|value| !(min..=max).contains(value)) {
            violations.add(path, format!("got {value}, expected {min} to {max}"));
        }
    };
    let amount_max = Milli::INPUT_MAX.to_f64();
    if let Some(step) = &app.before_deploy {
        check("/beforeDeploy/cpus", step.cpus, 0.01, amount_max);
        check("/beforeDeploy/mem", step.mem, 1.0, amount_max);
        check("/beforeDeploy/bid", step.bid, 0.0, amount_max);
        check(
            "/beforeDeploy/timeoutSeconds",
            Some(step.timeout_seconds.into()),
            1.0,
            SECONDS_MAX.into(),
        );
    }
    if let Some(canary) = app.canary {
        check(
            "/canary/instances",
            Some(canary.instances.into()),
            1.0,
            u32::MAX.into(),
        );
        check(
            "/canary/promoteAfterSeconds",
            canary.promote_after_seconds.map(f64::from),
            0.0,
            SECONDS_MAX.into(),
        );
    }
}

fn validate_combinations(app: &App, violations: &mut Violations) {
    let has_canary = app.canary.is_some();
    let single = app
        .single_instance_cause()
        .map(|cause| format!("{cause}, which allows no second instance"));
    let mut refuse = |path: &str, other: &str| {
        violations.add(path, format!("cannot be combined with {other}"));
    };
    if has_canary && app.has_persistent_volumes() {
        refuse(
            "/canary",
            "persistent volumes, since a new instance needs those of an old one",
        );
    }
    if has_canary && let Some(single) = &single {
        refuse("/canary", single);
    }
    if has_canary && app.every_agent {
        refuse(
            "/canary",
            "everyAgent, whose instances are replaced in place",
        );
    }
    if app.every_agent && app.has_persistent_volumes() {
        refuse(
            "/everyAgent",
            "persistent volumes; keep its data in a hostPath",
        );
    }
    if app.every_agent
        && let Some(single) = &single
    {
        refuse("/everyAgent", single);
    }
    if app.every_agent && app.autoscale.is_some() {
        refuse(
            "/everyAgent",
            "autoscale, since the agents decide its count",
        );
    }
}
