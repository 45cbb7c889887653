//! Tests of reading and validating job definitions, and of the retry policy.

use regency_types::{DurationMs, WallTime};
use regency_workload::Error;
use serde_json::{Value, json};

use super::*;

fn job(mut body: Value) -> Result<JobSpec, Error> {
    body["id"] = "report".into();
    if body["run"].get("docker").is_none() {
        body["run"]["cmd"] = "true".into();
    }
    let job = read(
        &body,
        Defaults {
            role: "*",
            network: None,
        },
    )?;
    validate(&job, None, WallTime(1_800_000_000_000)).map(|()| job)
}

fn refusal(body: Value) -> String {
    match job(body) {
        Err(Error::Invalid(fields)) => format!("{} {}", fields[0].path, fields[0].message),
        other => panic!("{other:?}"),
    }
}

#[test]
fn errors_name_the_field_and_the_value() {
    let run = |run: Value| refusal(json!({"run": run}));
    assert_eq!(
        run(json!({"timeout": 5})),
        "/run/timeout is not a field; did you mean 'timeoutSeconds'?"
    );
    assert_eq!(
        run(json!({"priority": 101})),
        "/run/priority got 101, expected 100 or less"
    );
    assert_eq!(
        run(json!({"count": 0})),
        "/run/count got 0, expected 1 or more"
    );
    assert_eq!(
        run(json!({"retries": {}})),
        "/run/retries missing field `count`"
    );
    assert!(
        run(json!({"env": {"A": {"secret": "a b"}}})).starts_with("/run/env/A/secret got 'a b'")
    );
    let schedule = |cron: &str, zone: &str| {
        refusal(json!({"schedules": [{"id": "a", "cron": cron, "timezone": zone}]}))
    };
    assert_eq!(
        schedule("0 0 31 4 *", "UTC"),
        "/schedules(0)/cron '0 0 31 4 *' is never due"
    );
    assert_eq!(
        schedule("0 0 1 1 * 2020", "UTC"),
        "/schedules(0)/cron '0 0 1 1 * 2020' is never due"
    );
    assert!(
        schedule("* * * * *", "CEST")
            .starts_with("/schedules(0)/timezone 'CEST' is not a time zone")
    );
}

#[test]
fn fields_that_only_apps_have_are_refused() {
    let docker = json!({"image": "busybox", "pullConfig": {"secret": "registry"}});
    let error = refusal(json!({"run": {"docker": docker}}));
    assert!(error.starts_with("/run/docker/pullConfig is not a field"));
    let error = refusal(json!({"run": {"artifacts": [{"uri": "/a", "destPath": "b"}]}}));
    assert!(error.starts_with("/run/artifacts(0)/destPath is not a field"));
}

#[test]
fn removal_needs_a_minute_and_a_job_without_schedules() {
    let mut body = json!({"run": {"removeAfterSeconds": 60}});
    assert_eq!(
        job(body.clone()).unwrap().run.remove_after_seconds,
        Some(60)
    );
    body["schedules"] = json!([{"id": "a", "cron": "* * * * *"}]);
    assert!(refusal(body).starts_with("/run/removeAfterSeconds is not allowed"));
    assert_eq!(
        refusal(json!({"run": {"removeAfterSeconds": 59}})),
        "/run/removeAfterSeconds got 59, expected 60 or more"
    );
}

#[test]
fn a_response_can_be_sent_back_unchanged() {
    let first = job(json!({
        "dependencies": ["extract", {"id": "load", "condition": "DONE"}],
        "schedules": [{"id": "nightly", "cron": "30 2 * * *", "nextRunAt": "2027-01-01T02:30:00.000+0000"}],
        "run": {"docker": {"image": "busybox"}, "retries": {"count": 2}, "secrets": {}, "user": null},
        "activeRuns": [],
    }));
    let first = first.unwrap();
    assert_eq!(first.dependencies[1].condition, Condition::Done);
    assert_eq!(job(json!(first)).unwrap(), first);
}

#[test]
fn retries_back_off_up_to_the_limit_and_follow_the_exit_status() {
    let retries = json!({"count": 3, "delaySeconds": 10, "notOnExitStatus": [2]});
    let run = job(json!({"run": {"retries": retries, "maxLaunchDelay": 30}}))
        .unwrap()
        .run;
    let delay = |failures, status| {
        run.retry_delay(failures, status, DurationMs(0))
            .map(|it| it.0 / 1000)
    };
    assert_eq!(
        [1, 2, 3, 4].map(|n| delay(n, Some(1))),
        [Some(10), Some(20), Some(30), None]
    );
    assert_eq!((delay(1, Some(2)), delay(1, None)), (None, Some(10)));
}

#[test]
fn metronomes_restart_policy_retries_until_its_deadline() {
    let restart = json!({"policy": "ON_FAILURE", "activeDeadlineSeconds": 60});
    let run = job(json!({"run": {"restart": restart}})).unwrap().run;
    let delay = |age| run.retry_delay(5, Some(1), DurationMs::from_secs(age));
    assert_eq!(
        (delay(40), delay(50)),
        (Some(DurationMs::from_secs(16)), None)
    );
}

#[test]
fn files_reach_the_task_and_may_use_only_its_variables() {
    let body = |text| json!({"run": {"files": [{"path": "a", "text": text, "expand": true}]}});
    let task = crate::task_info::sample(&job(body("${REGENCY_INDEX}")).unwrap());
    assert_eq!(task.config_files()[0].text, "${REGENCY_INDEX}");
    assert!(
        refusal(body("${RANK}")).starts_with("/run/files(0)/text 'a' has the unknown variable")
    );
}
