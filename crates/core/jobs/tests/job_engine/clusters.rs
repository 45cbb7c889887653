//! Scripted tests of runs with `clusters`. The simulation has the partitions, failovers and restores.

use regency_jobs::federation::{ClusterNames, Dispatcher, GuestHost};
use regency_scripted::job_engine::{Principal, reader};
use regency_state::DocumentWrite;
use regency_workload::{Denial, RunAs};

use super::*;

/// A home and its peer, each with four cpus.
struct Peers {
    east: Jobs,
    west: Jobs,
    dispatcher: Dispatcher,
    rights_at_home: AuthorRights,
}

/// ACLs that let the authors of all jobs run them, or none.
struct AuthorRights(bool);

impl Rights for AuthorRights {
    fn principal(&self) -> Option<&str> {
        None
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        true
    }

    fn is_allowed_to(&self, _: Option<&str>, _: &RunAs) -> bool {
        self.0
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}

fn with_context<T>(jobs: &Jobs, name: &str, plan: impl FnOnce(Context<'_>) -> T) -> T {
    let state = &jobs.cluster.state;
    let clusters = ClusterNames {
        home: Some(name),
        known: &["east", "west"].map(str::to_owned),
    };
    plan(Context {
        clusters,
        ..context(state, state.now(), state.wall())
    })
}

fn write(jobs: &mut Jobs, writes: Vec<DocumentWrite>) {
    if !writes.is_empty() {
        jobs.commit(Command::WriteDocuments(WriteDocuments { writes }));
    }
    jobs.settle();
}

impl Peers {
    /// So many runs of a job with four cpus wait in east.
    fn new(clusters: &[&str], n_runs: usize) -> Self {
        Self::with_job(json!({"cpus": 4, "clusters": clusters}), n_runs)
    }

    fn with_job(run: Value, n_runs: usize) -> Self {
        let mut east = Jobs::new(&[]);
        let request = Request::Apply(json!([job("work", run), child("next", &["work"])]));
        let plan = with_context(&east, "east", |cx| request.plan(&east.catalog, cx)).unwrap();
        write(&mut east, plan.writes);
        for _ in 0..n_runs {
            east.submit("work");
        }
        Self {
            east,
            west: Jobs::new(&[]),
            dispatcher: Dispatcher::default(),
            rights_at_home: AuthorRights(true),
        }
    }

    /// Some exchanges, a second apart. `change` gets each request and each response.
    fn exchange(&mut self, change: impl Fn(&mut Value)) {
        let transmit = |mut message: Value| {
            change(&mut message);
            message
        };
        for _ in 0..5 {
            let Self {
                east,
                west,
                dispatcher,
                rights_at_home,
            } = self;
            let at_home = view(&east.catalog, &east.cluster.state, rights_at_home);
            if let Some(exchange) = dispatcher.prepare(&at_home, "east", "west") {
                let request = serde_json::from_value(transmit(json!(exchange.request))).unwrap();
                let answer = with_context(west, "west", |cx| {
                    let host = GuestHost {
                        home: "east",
                        principal_of: &|_| None,
                        guests_max: 10,
                        cx,
                        reader: reader(cx.state, cx.rights),
                    };
                    host.answer(&west.catalog, &request)
                });
                let (response, writes) = answer.unwrap();
                write(west, writes);
                let now = east.cluster.now;
                let result = dispatcher.receive(
                    &exchange,
                    Ok(serde_json::from_value(transmit(json!(response))).unwrap()),
                    now,
                );
                write(
                    east,
                    dispatcher.writes(&east.catalog, &exchange, &result, east.limits, now),
                );
            }
            east.pass(1);
            west.pass(1);
        }
    }
}

#[test]
fn a_run_starts_in_the_first_cluster_with_room_and_one_without_room_has_the_reasons_of_all() {
    for order in [["east", "west"], ["west", "east"]] {
        let mut peers = Peers::new(&order, 3);
        peers.exchange(|_| {});
        let runs = peers.east.runs("work");
        assert_eq!(
            [0, 1].map(|it| runs[it].cluster.as_deref().unwrap_or("east")),
            order
        );
        assert_eq!(
            peers.east.states("work"),
            [RunState::Running, RunState::Running, RunState::Waiting]
        );
        let reason = runs[2].reason.as_ref().unwrap();
        assert!(
            reason.contains("east: ") && reason.contains("west: 0 of 1 fit"),
            "{reason}"
        );
    }
}

#[test]
fn a_field_that_the_peer_does_not_know_is_a_reason_for_waiting() {
    let mut peers = Peers::new(&["west"], 1);
    peers.exchange(|message| {
        if let Some(run) = message.pointer_mut("/templates/0/job/run") {
            run["colour"] = "red".into();
        }
    });
    let reason = peers.east.runs("work").remove(0).reason.unwrap();
    assert!(reason.contains("/run/colour is not a field"), "{reason}");
    assert_eq!(peers.east.view().problems()[0].runbook, "job-blocked");
    assert!(peers.west.documents().is_empty());
}

#[test]
fn the_reason_of_a_refusal_is_reported_only_for_the_peer_that_gave_it() {
    let mut east = Jobs::new(&[]);
    let known = ["east", "west", "north"].map(str::to_owned);
    let state = &east.cluster.state;
    let cx = Context {
        clusters: ClusterNames {
            home: Some("east"),
            known: &known,
        },
        ..context(state, state.now(), state.wall())
    };
    let request = Request::Apply(job("work", json!({"clusters": ["west", "north"]})));
    let plan = request.plan(&east.catalog, cx).unwrap();
    write(&mut east, plan.writes);
    east.submit("work");

    let mut dispatcher = Dispatcher::default();
    for (peer, reason) in [("west", "no secret"), ("north", "no budget")] {
        let room = json!({"epoch": 7, "highest": 0, "reports": {}, "room": [{"count": 1}]});
        let refusal =
            json!({"epoch": 7, "highest": 1, "reports": {"1": {"refused": reason}}, "room": []});
        for response in [room, refusal] {
            let exchange = dispatcher.prepare(&east.view(), "east", peer).unwrap();
            let now = east.cluster.now;
            let response = serde_json::from_value(response).unwrap();
            let result = dispatcher.receive(&exchange, Ok(response), now);
            let writes = dispatcher.writes(&east.catalog, &exchange, &result, east.limits, now);
            write(&mut east, writes);
            east.pass(1);
        }
    }
    assert_eq!(
        east.runs("work").remove(0).reason.unwrap(),
        "west: it has just refused this run. north: no budget"
    );
}

#[test]
fn a_report_that_cannot_be_true_is_no_success_and_starts_nothing() {
    for (path, value, state) in [
        ("", json!({"refused": "never saw it"}), RunState::Unknown),
        ("/progress/failed", json!("0-4294967295"), RunState::Unknown),
        ("/progress/n_running", json!(7), RunState::Unknown),
        (
            "/progress/guest/framework",
            json!("../x"),
            RunState::Unknown,
        ),
        ("/progress/end/wall", json!(u64::MAX), RunState::Unknown),
        (
            "/progress/outputs",
            json!({"LD_PRELOAD": "x"}),
            RunState::Failed,
        ),
    ] {
        let mut peers = Peers::new(&["west", "east"], 1);
        peers.exchange(|_| {});
        peers.west.exit(0);
        peers.exchange(|message| {
            if let Some(field) = message.pointer_mut(&format!("/reports/1{path}")) {
                *field = value.clone();
            }
        });
        assert_eq!(peers.east.states("work"), [state], "{path}");
        assert_eq!(peers.east.runs("work")[0].indexes.succeeded, 0, "{path}");
        assert!(peers.east.tasks().is_empty(), "{path}");
    }
}

#[test]
fn the_peer_keeps_an_end_until_the_home_has_it_and_then_forgets_the_job() {
    let mut peers = Peers::new(&["west"], 1);
    peers.exchange(|_| {});
    peers.west.exit(3);
    (0..4).for_each(|_| peers.west.pass(30 * 24 * 3600));
    peers.exchange(|_| {});
    assert_eq!(peers.east.runs("work")[0].exit_status, Some(3));
    (0..4).for_each(|_| peers.west.pass(3600));
    assert_eq!(peers.west.documents(), ["jobs/head", "jobs/inbox/east"]);
}

#[test]
fn an_unknown_cluster_is_refused_with_the_known_ones() {
    let east = Jobs::new(&[]);
    let request = Request::Apply(job("work", json!({"clusters": "mars"})));
    let error = with_context(&east, "east", |cx| request.plan(&east.catalog, cx)).unwrap_err();
    assert_eq!(
        error.body()["details"][0]["errors"][0],
        "cluster 'mars' is unknown; the known ones are east, west"
    );
}

#[test]
fn a_retry_goes_to_the_peer_in_the_name_of_its_caller() {
    let mut peers = Peers::new(&["west"], 1);
    peers.exchange(|_| {});
    peers.west.exit(1);
    peers.exchange(|_| {});
    peers
        .east
        .request_as(
            &Principal("bob"),
            &Request::Retry(job_id("work"), "latest".into()),
        )
        .unwrap();
    let exchange = peers
        .dispatcher
        .prepare(&peers.east.view(), "east", "west")
        .unwrap();
    assert_eq!(json!(exchange.request)["templates"][0]["submitter"], "bob");
}

#[test]
fn both_sides_show_a_run_that_a_restored_home_cannot_stop() {
    let mut peers = Peers::new(&["west"], 1);
    peers.exchange(|_| {});
    peers.east.restore(peers.east.cluster.state.clone());
    peers.exchange(|_| {});
    for request in [
        Request::StopAll(job_id("work")),
        Request::GiveUp(job_id("work"), None),
    ] {
        peers.east.request(&request).unwrap();
    }
    assert!(
        peers
            .east
            .runs("work")
            .remove(0)
            .reason
            .unwrap()
            .contains("may still be running in west")
    );
    assert!(
        peers.west.view().problems()[0]
            .message
            .contains("east no longer follows it")
    );
}

#[test]
fn a_stop_is_a_problem_at_home_only_if_the_peer_has_ordered_it() {
    for is_by_peer in [true, false] {
        let mut peers = Peers::new(&["west"], 1);
        peers.exchange(|_| {});
        if is_by_peer {
            let task = &peers.west.tasks()[0];
            let (guest, ..) = regency_jobs::RunKey::from_task_id(task.key.task.as_str()).unwrap();
            peers
                .west
                .request(&Request::Stop(guest.job, guest.id))
                .unwrap();
        } else {
            peers
                .east
                .request(&Request::StopAll(job_id("work")))
                .unwrap();
        }
        peers.exchange(|_| {});
        peers.west.report(TaskState::Killed, "");
        peers.exchange(|_| {});
        assert_eq!(peers.east.states("work"), [RunState::Stopped]);
        let runbooks = super::schedules::runbooks(&peers.east);
        assert_eq!(runbooks == ["job-failed"], is_by_peer, "{runbooks:?}");
    }
}

#[test]
fn an_array_starts_no_index_in_the_peer_while_its_author_lacks_the_rights_at_home() {
    let mut peers = Peers::with_job(
        json!({"count": 3, "parallelism": 1, "clusters": ["west"]}),
        1,
    );
    peers.exchange(|_| {});
    peers.rights_at_home.0 = false;
    peers.exchange(|_| {});
    assert!(peers.west.tasks()[0].kill.is_none());
    peers.west.exit(0);
    // A new leader keeps the hold.
    peers.dispatcher = Dispatcher::default();
    peers.exchange(|_| {});
    assert_eq!(peers.west.running(), [""; 0]);

    peers.rights_at_home.0 = true;
    peers.exchange(|_| {});
    assert_eq!(peers.west.running().len(), 1);
}
