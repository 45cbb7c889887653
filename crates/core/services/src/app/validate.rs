//! Validation of a single app definition. Its relations to other apps are checked in [`crate::request`].

use regency_resources::{Milli, role};
use regency_wire::validate;
use regency_workload::constraint::Constraint;
use regency_workload::{Violations, template};

use super::unreachable_strategy::UnreachableStrategy;
use super::{
    App, MIN_UPTIME_LABEL, ROLLBACK_AFTER_LABEL, ResourceLimit, autoscale, check, container,
    members, port,
};
use crate::{Error, task_info};

/// Adds the invalid fields of an app to `violations`.
pub(super) fn app(app: &App, violations: &mut Violations) {
    regency_workload::application::validate(app.application.as_deref(), violations);
    check_command(app, violations);
    check_environment(app, violations);
    check_reserved_labels(app, violations);
    check_number_ranges(app, violations);
    check_time_labels(app, violations);
    check_resources(app, violations);
    check_strategies(app, violations);
    check_single_instance(app, violations);
    check_placement(app, violations);
    container::validate(app, violations);
    port::validate(app, violations);
    check::validate(app, violations);
    autoscale::validate(app, violations);
}

fn check_command(app: &App, violations: &mut Violations) {
    app.command().validate("/fetch", violations);
    if !matches!(app.executor.as_str(), "" | "//cmd") {
        violations.add("/executor", "custom executors are not supported");
    }
}

fn check_environment(app: &App, violations: &mut Violations) {
    app.env.validate(violations);
    app.upstreams.validate(&app.env, violations);
    app.secrets.validate(app.secret_uses(), violations);
}

fn check_reserved_labels(app: &App, violations: &mut Violations) {
    for name in app
        .labels
        .keys()
        .filter(|name| name.starts_with(task_info::LABEL_PREFIX))
    {
        violations.add(format!("/labels/{name}"), "is reserved");
    }
}

fn check_number_ranges(app: &App, violations: &mut Violations) {
    const YEAR: f64 = 365.0 * 24.0 * 3600.0;
    const BACKOFF_FACTOR_MAX: f64 = 31_536_000.0;
    let most = Milli::INPUT_MAX.to_f64();
    let upgrade = &app.upgrade_strategy;
    for (path, value, min, max) in [
        ("/cpus", app.cpus, 0.0, most),
        ("/mem", app.mem, 0.0, most),
        ("/disk", app.disk, 0.0, most),
        (
            "/shutdownDelaySeconds",
            app.shutdown_delay_seconds.unwrap_or(0).into(),
            0.0,
            3600.0,
        ),
        ("/backoffSeconds", app.backoff_seconds, 0.0, YEAR),
        (
            "/backoffFactor",
            app.backoff_factor,
            1.0,
            BACKOFF_FACTOR_MAX,
        ),
        (
            "/maxLaunchDelaySeconds",
            app.max_launch_delay_seconds,
            0.0,
            YEAR,
        ),
        (
            "/upgradeStrategy/minimumHealthCapacity",
            upgrade.minimum_health_capacity,
            0.0,
            1.0,
        ),
        (
            "/upgradeStrategy/maximumOverCapacity",
            upgrade.maximum_over_capacity,
            0.0,
            1.0,
        ),
    ] {
        if value < min {
            violations.add(path, format!("got {value}, expected {min} or more"));
        } else if value > max {
            violations.add(path, format!("got {value}, expected {max} or less"));
        }
    }
}

/// Checks the labels that set the minimum uptime and the deadline of an upgrade, both in seconds.
fn check_time_labels(app: &App, violations: &mut Violations) {
    for (label, min) in [(MIN_UPTIME_LABEL, 0), (ROLLBACK_AFTER_LABEL, 1)] {
        if let Some(text) = app.labels.get(label)
            && !text.parse::<u16>().is_ok_and(|it| it >= min)
        {
            violations.add(
                format!("/labels/{label}"),
                format!(
                    "got '{text}', expected a whole number from {min} to {}",
                    u16::MAX
                ),
            );
        }
    }
    if let Some(deadline) = app.rollback_after_seconds()
        && let Some(uptime) = app.min_uptime_seconds()
        && deadline <= uptime
    {
        violations.add(
            format!("/labels/{ROLLBACK_AFTER_LABEL}"),
            format!("got {deadline}, expected more than {MIN_UPTIME_LABEL}, which is {uptime}"),
        );
    }
}

fn check_resources(app: &App, violations: &mut Violations) {
    if app.cpus < 0.001 && app.mem < 0.001 {
        violations.add("/cpus", "an instance needs some cpus or some mem");
    }
    for (name, limit) in &app.resource_limits {
        let path = format!("/resourceLimits/{name}");
        let requested = if name == "cpus" { app.cpus } else { app.mem };
        if name != "cpus" && name != "mem" {
            violations.add(path, "only cpus and mem have limits");
        } else if matches!(limit, ResourceLimit::Amount(limit) if *limit < requested) {
            violations.add(
                path,
                format!("is less than the {requested} that the app asks for"),
            );
        }
    }
}

fn check_strategies(app: &App, violations: &mut Violations) {
    if let UnreachableStrategy::After(after) = app.unreachable_strategy
        && after.expunge_after_seconds < after.inactive_after_seconds
    {
        violations.add(
            "/unreachableStrategy/expungeAfterSeconds",
            "must not be less than inactiveAfterSeconds",
        );
    }
    if app.has_persistent_volumes() && app.upgrade_strategy.maximum_over_capacity > 0.0 {
        violations.add(
            "/upgradeStrategy/maximumOverCapacity",
            "must be 0 with persistent volumes",
        );
    }
}

fn check_single_instance(app: &App, violations: &mut Violations) {
    if app.instances > 1
        && let Some(cause) = app.single_instance_cause()
    {
        let n = app.instances;
        let message = format!("got {n}, expected 0 or 1 with {cause}");
        violations.add("/instances", message);
    }
}

fn check_placement(app: &App, violations: &mut Violations) {
    if let Err(error) = role::validate(&app.role) {
        violations.add("/role", error);
    }
    if app.has_persistent_volumes() && app.role == role::DEFAULT {
        violations.add(
            "/role",
            "persistent volumes are reserved for a role; name one other than '*' here, or for all apps with --service-role on the masters",
        );
    }
    for accepted in &app.accepted_resource_roles {
        if accepted != role::DEFAULT && !role::is_within(&app.role, accepted) {
            violations.add(
                "/acceptedResourceRoles",
                format!(
                    "resources of '{accepted}' are not offered to the role '{}'; set 'role' too, or start the masters with --service-role {accepted}",
                    app.role
                ),
            );
        }
    }
    Constraint::validate(&app.constraints, "/constraints", violations);
}

/// Checks a sample task of the app, so that the request is refused instead of each launch.
pub(super) fn task(app: &App) -> Result<(), Error> {
    members::validate(app)?;
    let task = task_info::sample(app);
    // An app that Marathon accepts and Regency cannot launch is still stored, so that it does not block the migration
    // of a cluster. Its container is therefore not checked.
    if let Some(container) = &task.container
        && app.unsupported_reason().is_none()
    {
        validate::container::container(container)
            .map_err(|reason| Error::invalid("/container", reason))?;
    }
    let files = template::FileRules {
        sample: &task,
        volumes: container::volume_paths(app).collect(),
        upstreams: &app.upstreams,
        variables: &[],
    };
    files.validate()?;
    template::validate_task(&task)
}
