//! Validation of a single job definition. Its relations to other jobs are checked in [`crate::workflow`].

use std::collections::BTreeSet;

use regency_resources::{Milli, role};
use regency_types::WallTime;
use regency_wire::validate::container::container as validate_container;
use regency_workload::constraint::Constraint;
use regency_workload::template::{self, FileRules, Network, NetworkMode, VolumePath};
use regency_workload::{Error, Violations};

use super::{JobSpec, PARALLELISM_MAX, RunSpec, pools};
use crate::cron::{Timetable, time_zone};
use crate::shell::{COMMAND_BYTES_MAX, shell_command};
use crate::task_info;

pub(crate) const PRIORITY_MAX: u8 = 100;
/// Most tasks (`count`) of one run. It bounds the list of failed ones in the run's document.
const COUNT_MAX: u32 = 100_000;
const BID_MAX: f64 = 1e9;
const REMOVE_AFTER_SECONDS_MIN: f64 = 60.0;
const SCHEDULES_MAX: usize = 16;
const YEAR_SECONDS: f64 = 365.0 * 24.0 * 3600.0;
/// The factor that turns a delay of one second into a year.
const BACKOFF_FACTOR_MAX: f64 = YEAR_SECONDS;

/// Checks a job. `before` is its stored definition, if any. A new cron expression must be due at some time after
/// `now`; a stored one may have expired.
pub(crate) fn check(job: &JobSpec, before: Option<&JobSpec>, now: WallTime) -> Result<(), Error> {
    check_run_section(job, before).map_err(|error| error.with_path_prefix("/run"))?;
    let mut violations = Violations::default();
    regency_workload::application::validate(job.application.as_deref(), &mut violations);
    check_schedules(job, before, now, &mut violations);
    if job.run.remove_after_seconds.is_some() && !job.schedules.is_empty() {
        violations.add(
            "/run/removeAfterSeconds",
            "is not allowed in a job with 'schedules'; remove one of them",
        );
    }
    let mut parents = BTreeSet::new();
    for (n, dependency) in job.dependencies.iter().enumerate() {
        if !parents.insert(&dependency.id) {
            violations.add(
                format!("/dependencies({n})/id"),
                format!("'{}' is listed twice", dependency.id),
            );
        }
    }
    for name in job.labels.keys().filter(|it| it.starts_with("regency.")) {
        violations.add(format!("/labels/{name}"), "is reserved");
    }
    violations.into_result()?;
    check_sample_task(job)
}

/// Checks the field `run`. The paths in the error are relative to it.
fn check_run_section(job: &JobSpec, before: Option<&JobSpec>) -> Result<(), Error> {
    let mut violations = Violations::default();
    check_run(&job.run, &mut violations);
    // These checks apply only to a changed `run`, so that a job that an earlier release accepted
    // can still have its schedules changed.
    if before.is_none_or(|it| it.run != job.run) {
        check_command_size(&job.run, &mut violations);
        let paths = volume_paths(&job.run);
        template::validate_secret_paths(
            paths,
            job.run.command().has_image,
            "/volumes",
            &mut violations,
        );
    }
    violations.into_result()
}

/// Builds a task of the job, and checks its container, its files and the task as a whole.
fn check_sample_task(job: &JobSpec) -> Result<(), Error> {
    let task = task_info::sample(job);
    if let Some(container) = &task.container {
        validate_container(container).map_err(|why| Error::invalid("/run", why))?;
    }
    // The tasks of a gang, which start together, get further variables that their files may use.
    let gang_variables = [
        &task_info::GANG_VARIABLES[..],
        &task_info::LOCAL_GANG_VARIABLES,
    ]
    .concat();
    let files = FileRules {
        sample: &task,
        volumes: volume_paths(&job.run).collect(),
        upstreams: &job.run.upstreams,
        variables: if job.run.gang.is_some() {
            &gang_variables
        } else {
            &[]
        },
    };
    files
        .validate()
        .map_err(|error| error.with_path_prefix("/run"))?;
    template::validate_task(&task).map_err(|error| error.with_path_prefix("/run"))
}

fn volume_paths(run: &RunSpec) -> impl Iterator<Item = VolumePath<'_>> {
    run.volumes.iter().map(|volume| VolumePath {
        path: &volume.container_path,
        is_secret: volume.secret.is_some(),
    })
}

fn check_schedules(
    job: &JobSpec,
    before: Option<&JobSpec>,
    now: WallTime,
    violations: &mut Violations,
) {
    if job.schedules.len() > SCHEDULES_MAX {
        return violations.add(
            "/schedules",
            format!("has {}; the limit is {SCHEDULES_MAX}", job.schedules.len()),
        );
    }
    let mut ids = BTreeSet::new();
    for (n, schedule) in job.schedules.iter().enumerate() {
        let mut add =
            |field: &str, why: String| violations.add(format!("/schedules({n})/{field}"), why);
        if !ids.insert(&schedule.id) {
            add("id", format!("'{}' is used twice", schedule.id));
        }
        if schedule.starting_deadline_seconds == 0 {
            add(
                "startingDeadlineSeconds",
                "got 0, expected 1 or more".to_owned(),
            );
        }
        let mut stored = before.into_iter().flat_map(|old| &old.schedules);
        let was_accepted_before =
            stored.any(|old| old.cron == schedule.cron && old.dialect == schedule.dialect);
        let zone = match time_zone(&schedule.timezone) {
            Ok(zone) => zone,
            Err(why) => {
                add("timezone", why.to_string());
                continue;
            }
        };
        match Timetable::new(&schedule.cron, zone, schedule.dialect) {
            Err(why) => add("cron", why.to_string()),
            Ok(table) if !was_accepted_before && table.next(now).is_none() => {
                add("cron", format!("'{}' is never due", schedule.cron));
            }
            Ok(_) => {}
        }
    }
}

fn check_run(run: &RunSpec, violations: &mut Violations) {
    run.command().validate("/artifacts", violations);
    run.env.validate(violations);
    run.upstreams.validate(&run.env, violations);
    if run.gang.is_some() && run.upstreams.targets().any(|(name, _)| name == "MASTER") {
        violations.add(
            "/upstreams/MASTER",
            "sets MASTER_PORT, which a gang needs; choose another name",
        );
    }
    run.secrets.validate(run.secret_uses(), violations);
    if run.pools.is_empty()
        && let Err(error) = role::validate(&run.role)
    {
        violations.add("/role", error);
    }
    pools::check(run, violations);
    Constraint::validate(&run.placement.rules(), "/placement/constraints", violations);
    check_container(run, violations);
    check_numbers(run, violations);
}

fn check_command_size(run: &RunSpec, violations: &mut Violations) {
    let bytes = run
        .cmd
        .as_ref()
        .map_or(0, |it| shell_command(it, run.docker.is_some()).len());
    if bytes > COMMAND_BYTES_MAX {
        violations.add("/cmd", format!("has {bytes} bytes as an argument of sh, and Linux takes {COMMAND_BYTES_MAX}; list the script in 'artifacts'"));
    }
}

fn check_container(run: &RunSpec, violations: &mut Violations) {
    Network::validate(&run.networks, "/networks", violations);
    if Network::mode_of(&run.networks) != NetworkMode::Host && !run.command().has_image {
        violations.add(
            "/networks",
            "only containers with an image get a network of their own; use the mode 'host'",
        );
    }
    if let Some(docker) = &run.docker {
        if run.ucr.is_some() {
            violations.add("/", "has both 'docker' and 'ucr'; set one of them");
        }
        if docker.image.is_empty() {
            violations.add("/docker/image", "must not be empty");
        }
        if docker.parameters.iter().any(|it| it.key == "name") {
            violations.add(
                "/docker/parameters",
                "the agent names containers, as in Mesos; remove the parameter 'name'",
            );
        }
    }
    if run.ucr.as_ref().is_some_and(|it| it.privileged) {
        violations.add(
            "/ucr/privileged",
            "has no effect in Metronome either; use 'docker', or remove it",
        );
    }
    if run.ucr.as_ref().is_some_and(|it| it.image.id.is_empty()) {
        violations.add("/ucr/image/id", "must not be empty");
    }
    let mut paths = BTreeSet::new();
    for (n, volume) in run.volumes.iter().enumerate() {
        if volume.host_path.is_some() == volume.secret.is_some() {
            violations.add(
                format!("/volumes({n})"),
                "needs either 'hostPath' or 'secret'",
            );
        }
        let path = &volume.container_path;
        if path.is_empty() || !paths.insert(path) {
            violations.add(
                format!("/volumes({n})/containerPath"),
                format!("'{path}' is empty or used twice"),
            );
        }
    }
}

fn check_numbers(run: &RunSpec, violations: &mut Violations) {
    let amount_max = Milli::INPUT_MAX.to_f64();
    let retries = run.retries.as_ref();
    let as_f64 = |number: Option<u32>| number.map(f64::from);
    for (path, value, min, max) in [
        ("/cpus", Some(run.cpus), 0.001, amount_max),
        ("/mem", Some(run.mem), 1.0, amount_max),
        ("/disk", Some(run.disk), 0.0, amount_max),
        (
            "/priority",
            Some(run.priority.into()),
            0.0,
            PRIORITY_MAX.into(),
        ),
        ("/gang", as_f64(run.gang), 1.0, pools::GANG_MAX.into()),
        (
            "/gangStartSeconds",
            as_f64(run.gang_start_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/removeAfterSeconds",
            as_f64(run.remove_after_seconds),
            REMOVE_AFTER_SECONDS_MIN,
            f64::INFINITY,
        ),
        ("/bid", run.bid, 0.0, BID_MAX),
        ("/count", Some(run.count.into()), 1.0, COUNT_MAX.into()),
        (
            "/parallelism",
            as_f64(run.parallelism),
            1.0,
            PARALLELISM_MAX.into(),
        ),
        (
            "/timeoutSeconds",
            as_f64(run.timeout_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/deadlineSeconds",
            as_f64(run.deadline_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/taskKillGracePeriodSeconds",
            as_f64(run.task_kill_grace_period_seconds),
            0.0,
            YEAR_SECONDS,
        ),
        (
            "/retries/delaySeconds",
            retries.map(|it| it.delay_seconds),
            0.0,
            YEAR_SECONDS,
        ),
        (
            "/retries/backoffFactor",
            retries.map(|it| it.backoff_factor),
            1.0,
            BACKOFF_FACTOR_MAX,
        ),
    ] {
        match value {
            Some(value) if value < min => {
                violations.add(path, format!("got {value}, expected {min} or more"))
            }
            Some(value) if value > max => {
                violations.add(path, format!("got {value}, expected {max} or less"))
            }
            _ => {}
        }
    }
}
