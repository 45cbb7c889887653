//! Requests that store and remove jobs, and the rights that they need.

use regency_workload::{Denial, RunAs};

use super::*;

/// A caller who may see and run only the jobs of this user.
struct OnlyUser(&'static str);

impl Rights for OnlyUser {
    fn principal(&self) -> Option<&str> {
        Some(self.0)
    }

    fn may_view(&self, job: Option<&RunAs>) -> bool {
        job.is_some_and(|it| it.user == self.0)
    }

    fn authorize(&self, job: Option<&RunAs>) -> Result<(), Denial> {
        self.may_view(job)
            .then_some(())
            .ok_or_else(|| Denial("denied".to_owned()))
    }
}

#[test]
fn a_cycle_or_a_missing_dependency_stores_nothing() {
    let mut jobs = Jobs::new(&[job("a", json!({})), child("b", &["a"])]);
    let before = jobs.documents();
    for (wrong, message) in [
        (child("a", &["b"]), "a -> b -> a"),
        (child("c", &["d"]), "'d' does not exist"),
    ] {
        let refused = jobs.request(&Request::Apply(json!([job("valid", json!({})), wrong])));
        assert!(
            matches!(&refused, Err(Error::Invalid(it)) if it[0].message.contains(message)),
            "{refused:?}"
        );
    }
    assert_eq!(jobs.documents(), before);
}

#[test]
fn removal_of_a_job_stops_its_runs_and_leaves_no_document() {
    let mut jobs = Jobs::new(&[job("a", json!({})), child("b", &["a"])]);
    jobs.submit("a");
    jobs.settle();
    let remove = |job, stop_runs| Request::Remove {
        job: job_id(job),
        stop_runs,
    };
    for refused in [remove("a", true), remove("b", false)] {
        assert!(
            matches!(jobs.request(&refused), Err(Error::Conflict(_))),
            "{refused:?}"
        );
    }
    jobs.request(&remove("b", true)).unwrap();
    jobs.request(&remove("a", true)).unwrap();
    jobs.settle();
    assert!(jobs.view().jobs().jobs.is_empty() && jobs.tasks()[0].kill.is_some());
    jobs.report(TaskState::Killed, "");
    (0..3).for_each(|_| jobs.pass(60));
    assert_eq!(
        (jobs.documents(), jobs.tasks().len()),
        (vec!["jobs/head".to_owned()], 0)
    );
}

#[test]
fn an_update_through_metronome_keeps_the_fields_that_it_lacks() {
    let mut full = job(
        "b",
        json!({"count": 3, "priority": 70, "timeoutSeconds": 5, "retries": {"count": 2}}),
    );
    full["dependencies"] = json!([{"id": "a", "condition": "done"}]);
    full["schedules"] = json!([{"id": "s", "cron": "0 * * * *", "concurrencyPolicy": "QUEUE", "missedPolicy": "ALL"}]);
    let mut jobs = Jobs::new(&[job("a", json!({})), full]);
    let mut expected = jobs.status("b").definition;
    jobs.request(&Request::Update(job_id("b"), job("b", json!({"mem": 64}))))
        .unwrap();
    let schedule = json!({"cron": "5 * * * *", "concurrencyPolicy": "FORBID"});
    jobs.request(&Request::UpdateSchedule(job_id("b"), job_id("s"), schedule))
        .unwrap();
    expected["run"]["mem"] = json!(64.0);
    expected["schedules"][0]["cron"] = json!("5 * * * *");
    assert_eq!(jobs.status("b").definition, expected);
}

#[test]
fn callers_cannot_see_run_change_or_join_the_jobs_of_others() {
    let of = |user, id| job(id, json!({"user": user}));
    let mut jobs = Jobs::new(&[of("ann", "own"), of("bob", "foreign")]);
    let ann = OnlyUser("ann");
    let run = jobs.submit("foreign");
    let mut joined = of("ann", "joined");
    joined["dependencies"] = json!([{"id": "foreign"}]);
    for (request, status) in [
        (submission("foreign"), 404),
        (Request::Stop(run.job.clone(), run.id), 404),
        (
            Request::Remove {
                job: run.job,
                stop_runs: true,
            },
            404,
        ),
        (Request::Apply(of("ann", "foreign")), 403),
        (Request::Apply(of("bob", "own")), 403),
        (Request::Apply(joined), 422),
    ] {
        assert_eq!(
            jobs.request_as(&ann, &request).unwrap_err().status(),
            status,
            "{request:?}"
        );
    }
    jobs.request_as(&ann, &submission("own")).unwrap();
    let seen = view(&jobs.catalog, &jobs.cluster.state, &ann).jobs().jobs;
    assert_eq!(Vec::from_iter(seen.iter().map(|it| &it.id)), ["own"]);

    jobs.request(&Request::Apply(child("follower", &["own"])))
        .unwrap();
    assert_eq!(
        jobs.request_as(&ann, &submission("own"))
            .unwrap_err()
            .status(),
        403
    );
}

#[test]
fn a_script_that_linux_would_not_start_is_refused() {
    let script = json!({"id": "a", "run": {"cmd": format!("#!/bin/sh\n{}", "'".repeat(40_000))}});
    let refusal = Jobs::new(&[]).request(&Request::Apply(script)).unwrap_err();
    assert!(format!("{refusal:?}").contains("Linux takes 131071"));
}

#[test]
fn only_its_application_changes_or_prunes_a_job() {
    let member_of = |application: Value| {
        let mut body = job("a", json!({}));
        body["application"] = application;
        body
    };
    let prune = |application: &str| Request::Prune(job_id("a"), application.to_owned());
    let mut jobs = Jobs::new(&[member_of("shop".into())]);
    for refused in [Request::Apply(member_of("bank".into())), prune("bank")] {
        let result = jobs.request(&refused);
        assert!(matches!(result, Err(Error::Conflict(_))), "{result:?}");
    }
    jobs.request(&Request::TakeOver(member_of("bank".into())))
        .unwrap();
    jobs.request(&Request::Update(job_id("a"), job("a", json!({"cpus": 2}))))
        .unwrap();
    assert_eq!(
        jobs.status("a").summary.application.as_deref(),
        Some("bank")
    );

    jobs.submit("a");
    jobs.settle();
    jobs.request(&prune("bank")).unwrap();
    assert_eq!(jobs.states("a"), [RunState::Running]);
    jobs.exit(0);
    jobs.settle();
    jobs.request(&prune("bank")).unwrap();
    assert!(jobs.view().jobs().jobs.is_empty());
}
