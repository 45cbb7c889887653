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
/// Most indexes of an array. It bounds the list of failed ones in a run's document.
const COUNT_MAX: u32 = 100_000;
const BID_MAX: f64 = 1e9;
const REMOVE_AFTER_SECONDS_MIN: f64 = 60.0;
const SCHEDULES_MAX: usize = 16;
const YEAR_SECONDS: f64 = 365.0 * 24.0 * 3600.0;

/// Checks a job. Schedules that it has `before` are not required to have a due time after `now`.
pub(crate) fn check(job: &JobSpec, before: Option<&JobSpec>, now: WallTime) -> Result<(), Error> {
    let mut wrong = Violations::default();
    run(&job.run, &mut wrong);
    // The schedules of a job that an earlier release has stored can still be changed.
    if before.is_none_or(|it| it.run != job.run) {
        command_size(&job.run, &mut wrong);
        let paths = volume_paths(&job.run);
        template::validate_secret_paths(paths, job.run.command().has_image, "/volumes", &mut wrong);
    }
    wrong.into_result().map_err(|error| error.below("/run"))?;
    let mut wrong = Violations::default();
    schedules(job, before, now, &mut wrong);
    if job.run.remove_after_seconds.is_some() && !job.schedules.is_empty() {
        wrong.add(
            "/run/removeAfterSeconds",
            "is not allowed in a job with 'schedules'; remove one of them",
        );
    }
    let mut parents = BTreeSet::new();
    for (n, dependency) in job.dependencies.iter().enumerate() {
        if !parents.insert(&dependency.id) {
            wrong.add(
                format!("/dependencies({n})/id"),
                format!("'{}' is listed twice", dependency.id),
            );
        }
    }
    for name in job.labels.keys().filter(|it| it.starts_with("regency.")) {
        wrong.add(format!("/labels/{name}"), "is reserved");
    }
    wrong.into_result()?;
    let task = task_info::sample(job);
    if let Some(container) = &task.container {
        validate_container(container).map_err(|why| Error::invalid("/run", why))?;
    }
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
    files.validate().map_err(|error| error.below("/run"))?;
    template::validate_task(&task).map_err(|error| error.below("/run"))
}

fn volume_paths(run: &RunSpec) -> impl Iterator<Item = VolumePath<'_>> {
    run.volumes.iter().map(|it| VolumePath {
        path: &it.container_path,
        is_secret: it.secret.is_some(),
    })
}

fn schedules(job: &JobSpec, before: Option<&JobSpec>, now: WallTime, wrong: &mut Violations) {
    if job.schedules.len() > SCHEDULES_MAX {
        return wrong.add(
            "/schedules",
            format!("has {}; the limit is {SCHEDULES_MAX}", job.schedules.len()),
        );
    }
    let mut ids = BTreeSet::new();
    for (n, schedule) in job.schedules.iter().enumerate() {
        let mut add = |field: &str, why: String| wrong.add(format!("/schedules({n})/{field}"), why);
        if !ids.insert(&schedule.id) {
            add("id", format!("'{}' is used twice", schedule.id));
        }
        if schedule.starting_deadline_seconds == 0 {
            add(
                "startingDeadlineSeconds",
                "got 0, expected 1 or more".to_owned(),
            );
        }
        let is_known = before.is_some_and(|it| {
            it.schedules
                .iter()
                .any(|it| it.cron == schedule.cron && it.dialect == schedule.dialect)
        });
        match time_zone(&schedule.timezone)
            .map(|zone| Timetable::new(&schedule.cron, zone, schedule.dialect))
        {
            Err(why) => add("timezone", why),
            Ok(Err(why)) => add("cron", why),
            Ok(Ok(table)) if !is_known && table.next(now).is_none() => {
                add("cron", format!("'{}' is never due", schedule.cron));
            }
            Ok(Ok(_)) => {}
        }
    }
}

fn run(run: &RunSpec, wrong: &mut Violations) {
    run.command().validate("/artifacts", wrong);
    run.env.validate(wrong);
    run.upstreams.validate(&run.env, wrong);
    if run.gang.is_some() && run.upstreams.targets().any(|(name, _)| name == "MASTER") {
        wrong.add(
            "/upstreams/MASTER",
            "sets MASTER_PORT, which a gang needs; choose another name",
        );
    }
    run.secrets.validate(run.secret_uses(), wrong);
    if let (true, Err(error)) = (run.pools.is_empty(), role::validate(&run.role)) {
        wrong.add("/role", error);
    }
    pools::check(run, wrong);
    Constraint::validate(&run.placement.rules(), "/placement/constraints", wrong);
    container(run, wrong);
    numbers(run, wrong);
}

fn command_size(run: &RunSpec, wrong: &mut Violations) {
    let bytes = run
        .cmd
        .as_ref()
        .map_or(0, |it| shell_command(it, run.docker.is_some()).len());
    if bytes > COMMAND_BYTES_MAX {
        wrong.add("/cmd", format!("has {bytes} bytes as an argument of sh, and Linux takes {COMMAND_BYTES_MAX}; list the script in 'artifacts'"));
    }
}

fn container(run: &RunSpec, wrong: &mut Violations) {
    Network::validate(&run.networks, "/networks", wrong);
    if Network::mode_of(&run.networks) != NetworkMode::Host && !run.command().has_image {
        wrong.add(
            "/networks",
            "only containers with an image get a network of their own; use the mode 'host'",
        );
    }
    if let Some(docker) = &run.docker {
        if run.ucr.is_some() {
            wrong.add("/", "has both 'docker' and 'ucr'; set one of them");
        }
        if docker.image.is_empty() {
            wrong.add("/docker/image", "must not be empty");
        }
        if docker.parameters.iter().any(|it| it.key == "name") {
            wrong.add(
                "/docker/parameters",
                "the agent names containers, as in Mesos; remove the parameter 'name'",
            );
        }
    }
    if run.ucr.as_ref().is_some_and(|it| it.privileged) {
        wrong.add(
            "/ucr/privileged",
            "has no effect in Metronome either; use 'docker', or remove it",
        );
    }
    if run.ucr.as_ref().is_some_and(|it| it.image.id.is_empty()) {
        wrong.add("/ucr/image/id", "must not be empty");
    }
    let mut paths = BTreeSet::new();
    for (n, volume) in run.volumes.iter().enumerate() {
        if volume.host_path.is_some() == volume.secret.is_some() {
            wrong.add(
                format!("/volumes({n})"),
                "needs either 'hostPath' or 'secret'",
            );
        }
        let path = &volume.container_path;
        if path.is_empty() || !paths.insert(path) {
            wrong.add(
                format!("/volumes({n})/containerPath"),
                format!("'{path}' is empty or used twice"),
            );
        }
    }
}

fn numbers(run: &RunSpec, wrong: &mut Violations) {
    let (most, retries) = (Milli::INPUT_MAX.to_f64(), run.retries.as_ref());
    let whole = |number: Option<u32>| number.map(f64::from);
    for (path, value, min, max) in [
        ("/cpus", Some(run.cpus), 0.001, most),
        ("/mem", Some(run.mem), 1.0, most),
        ("/disk", Some(run.disk), 0.0, most),
        (
            "/priority",
            Some(run.priority.into()),
            0.0,
            PRIORITY_MAX.into(),
        ),
        ("/gang", whole(run.gang), 1.0, pools::GANG_MAX.into()),
        (
            "/gangStartSeconds",
            whole(run.gang_start_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/removeAfterSeconds",
            whole(run.remove_after_seconds),
            REMOVE_AFTER_SECONDS_MIN,
            f64::INFINITY,
        ),
        ("/bid", run.bid, 0.0, BID_MAX),
        ("/count", Some(run.count.into()), 1.0, COUNT_MAX.into()),
        (
            "/parallelism",
            whole(run.parallelism),
            1.0,
            PARALLELISM_MAX.into(),
        ),
        (
            "/timeoutSeconds",
            whole(run.timeout_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/deadlineSeconds",
            whole(run.deadline_seconds),
            1.0,
            YEAR_SECONDS,
        ),
        (
            "/taskKillGracePeriodSeconds",
            whole(run.task_kill_grace_period_seconds),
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
            YEAR_SECONDS,
        ),
    ] {
        match value {
            Some(value) if value < min => {
                wrong.add(path, format!("got {value}, expected {min} or more"))
            }
            Some(value) if value > max => {
                wrong.add(path, format!("got {value}, expected {max} or less"))
            }
            _ => {}
        }
    }
}
