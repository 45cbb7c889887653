//! One test for each rule by which agent groups grow and shrink.

use super::*;

#[test]
fn waiting_runs_get_just_enough_machines_which_leave_when_they_are_idle() {
    let mut cloud = Cloud::new(json!({}));
    for n in 0..5 {
        cloud
            .pools
            .submit(&format!("j{n}"), Some(100), json!({"cpus": 2}));
    }
    assert_eq!([30, 600, 200].map(|seconds| cloud.pass(seconds)), [3, 3, 0]);
    assert_eq!(
        (
            cloud.n_created,
            cloud.pools.launches.len(),
            cloud.pools.killed()
        ),
        (3, 5, json!({}))
    );
}

#[test]
fn nothing_is_bought_for_a_misfit_a_limit_or_a_part_of_a_gang() {
    let mut cloud = Cloud::new(json!({"max": 3}));
    cloud.pools.set("small", json!({"limit": {"cpus": 1}}));
    cloud.pools.submit("huge", None, json!({"cpus": 5}));
    cloud
        .pools
        .submit("limited", None, json!({"cpus": 2, "pools": ["small"]}));
    cloud
        .pools
        .submit("gang", None, json!({"cpus": 3, "gang": 4}));
    assert_eq!(cloud.pass(100), 0);
    for words in [
        "job huge: fits no template",
        "job limited: waits at the limit of pool 'small'",
        "job gang: needs more than the maximum",
    ] {
        cloud.assert_reports(words);
    }
    cloud.set("g", json!({"max": 9}));
    assert_eq!(
        (cloud.pass(100), cloud.pools.running()),
        (4, json!({"gang": 4}))
    );
}

#[test]
fn machines_are_bought_only_for_the_tasks_that_a_budget_covers() {
    let mut cloud = Cloud::new(json!({}));
    cloud.pools.set("spot", json!({"priceFloor": 1}));
    cloud
        .pools
        .set_budget("ann", json!({"refill": 0, "balance": 10}));
    for (job, size) in [("a", "gang"), ("b", "count"), ("c", "count")] {
        let run = json!({size: 3, "cpus": 4, "bid": 4, "timeoutSeconds": 3600, "pools": ["spot"]});
        cloud.pools.submit(job, None, run);
    }
    assert_eq!(cloud.pass(200), 2);
    assert_eq!(cloud.pools.launches.len(), 2);
}

#[test]
fn room_that_is_guaranteed_to_another_pool_is_not_free() {
    let mut cloud = Cloud::new(json!({"min": 1}));
    cloud.pass(100);
    cloud.pools.set("owner", json!({"guarantee": {"cpus": 4}}));
    cloud.pools.submit("guest", None, json!({"cpus": 3}));
    assert_eq!(
        (cloud.pass(100), cloud.pools.running()),
        (2, json!({"guest": 1}))
    );
}

#[test]
fn a_leaving_agent_waits_for_its_attempt_and_returns_for_new_work() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    cloud.pools.submit("long", None, json!({"cpus": 1}));
    assert_eq!(cloud.pass(300), 1);
    cloud.assert_reports("leaving");
    cloud.pools.submit("next", None, json!({"cpus": 2}));
    assert_eq!(
        (cloud.pass(20), cloud.pools.running()),
        (1, json!({"long": 1, "next": 1}))
    );
}

#[test]
fn instances_are_gathered_without_a_gap_and_the_spare_agent_stays_empty() {
    let mut cloud = Cloud::new(json!({"min": 4, "spare": 1, "idleSeconds": 30}));
    cloud.pass(100);
    cloud
        .pools
        .jobs
        .cluster
        .put("web", app(json!({"instances": 3})));
    cloud.pass(20);
    cloud.set("g", json!({"min": 0}));
    for _ in 0..100 {
        cloud.pass(ROUND_SECONDS);
        assert!(cloud.n_serving() >= 3);
    }
    assert_eq!((cloud.machines.len(), cloud.n_created), (2, 4));
}

#[test]
fn constraints_buy_machines_and_keep_them() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    cloud.pools.jobs.cluster.put(
        "web",
        app(json!({"instances": 3, "constraints": [["hostname", "UNIQUE"]]})),
    );
    assert_eq!(
        (cloud.pass(600), cloud.n_created, cloud.n_serving()),
        (3, 3, 3)
    );
    cloud.assert_reports("app /web fits on no other agent");
}

#[test]
fn instances_that_are_spread_are_not_gathered() {
    let mut cloud = Cloud::new(json!({"min": 3, "idleSeconds": 30}));
    cloud.pass(100);
    cloud.pools.jobs.cluster.put(
        "web",
        app(json!({"instances": 3, "constraints": [["hostname", "GROUP_BY"]]})),
    );
    cloud.pass(20);
    cloud.set("g", json!({"min": 0}));
    assert_eq!(cloud.pass(300), 3);
    cloud.assert_reports("spread over fewer values");
}

#[test]
fn an_unreachable_agent_stays_until_its_machine_is_no_longer_listed() {
    let mut cloud = Cloud::new(json!({"min": 2, "idleSeconds": 30}));
    cloud.pass(100);
    let agent = cloud
        .machines
        .values()
        .next()
        .unwrap()
        .agent
        .clone()
        .unwrap();
    cloud.pools.jobs.cluster.lose(&agent);
    cloud.set("g", json!({"min": 0}));
    assert_eq!(cloud.pass(2000), 2);
    cloud.machines.pop_first();
    assert_eq!(cloud.pass(120), 0);
    assert!(cloud.pools.state().is_gone(&agent));
}

#[test]
fn nothing_shrinks_while_the_listing_fails_is_nonsense_or_is_wrongly_empty() {
    let faults: [(fn(&ProgramCall) -> _, _); 3] = [
        (
            |_| Some(Err(ProgramError("no credentials".to_owned()))),
            "list: no credentials",
        ),
        (|_| Some(Ok("<html>".to_owned())), "it printed '<html>'"),
        (|_| Some(Ok(String::new())), "whose agent is connected"),
    ];
    for (fault, words) in faults {
        let mut cloud = Cloud::new(json!({"min": 2}));
        cloud.pass(200);
        cloud.fault = fault;
        cloud.set("g", json!({"min": 0}));
        cloud.pass(1000);
        cloud.assert_reports(words);
        assert_eq!(
            cloud
                .pools
                .state()
                .agents()
                .filter(|it| it.is_active())
                .count(),
            2
        );
        cloud.fault = |_| None;
        assert_eq!(cloud.pass(100), 0);
    }
}

#[test]
fn another_group_serves_when_the_first_cannot_create_machines() {
    let mut cloud = Cloud::new(json!({}));
    cloud.set(
        "large",
        json!({"resources": "cpus:8;mem:1000;disk:100", "max": 1}),
    );
    cloud.fault = |call| {
        (call.environment.get("MACHINE_GROUP")? == "g")
            .then(|| Err(ProgramError("sold out".to_owned())))
    };
    cloud.pools.submit("job", None, json!({"cpus": 4}));
    assert_eq!(
        (cloud.pass(120), cloud.pools.running()),
        (1, json!({"job": 1}))
    );
    cloud.assert_reports("sold out");
}

#[test]
fn a_failed_request_is_repeated_only_while_something_needs_its_machine() {
    for (settings, n_large, n_created) in [
        (json!({}), 1, 1),
        (json!({}), 0, 1),
        (json!({"min": 1}), 1, 2),
        (json!({"spare": 1}), 1, 2),
    ] {
        let mut cloud = Cloud::new(settings.clone());
        cloud.set(
            "large",
            json!({"resources": "cpus:8;mem:1000;disk:100", "max": n_large}),
        );
        cloud.fault = |call| {
            let is_creation = matches!(call.operation, Operation::Create(_));
            (is_creation && call.environment["MACHINE_GROUP"] == "g")
                .then(|| Err(ProgramError("sold out".to_owned())))
        };
        cloud.pools.submit("job", None, json!({"cpus": 4}));
        cloud.pass(60);
        cloud.assert_reports("sold out");
        cloud.pass(60);
        cloud.fault = |_| None;
        cloud.pass(400);
        assert_eq!(cloud.pools.running(), json!({"job": 1}));
        assert_eq!(cloud.n_created, n_created, "{settings}");
    }
}

#[test]
fn a_machine_without_an_agent_is_destroyed_after_the_boot_timeout() {
    let mut cloud = Cloud::new(json!({"min": 1}));
    cloud.boot_seconds = u64::MAX;
    assert_eq!([890, 60].map(|seconds| cloud.pass(seconds)), [1, 0]);
    cloud.assert_reports("--machine-boot-timeout");
    cloud.boot_seconds = 60;
    assert_eq!(cloud.pass(400), 1);
    assert_eq!(cloud.status.groups[0].failure, None);
}

#[test]
fn machines_that_are_smaller_than_their_template_are_bought_once() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    cloud.real_resources = Some("cpus:3;mem:1000;disk:100");
    cloud.pools.submit("job", None, json!({"cpus": 4}));
    cloud.pass(300);
    cloud.elect();
    assert_eq!((cloud.pass(300), cloud.n_created), (0, 1));
    cloud.assert_reports("only 3 cpus");
}

#[test]
fn machines_that_a_backup_lacks_are_adopted() {
    let mut cloud = Cloud::new(json!({"min": 2}));
    cloud.pass(100);
    let state = cloud.pools.state().clone();
    let writes = state
        .documents("scaling/machine/")
        .map(|it| regency_workload::document::remove(&state, it.key.clone()))
        .collect();
    cloud
        .pools
        .jobs
        .commit(Command::WriteDocuments(WriteDocuments { writes }));
    cloud.elect();
    assert_eq!(
        (
            cloud.pass(1000),
            cloud.n_created,
            cloud.status.groups[0].machines.len()
        ),
        (2, 2, 2)
    );
}

#[test]
fn without_a_program_a_group_only_reports() {
    let mut cloud = Cloud::new(json!({"min": 2, "idleSeconds": 30}));
    cloud.pass(100);
    cloud.program = None;
    cloud.set("g", json!({"min": 1}));
    assert_eq!((cloud.pass(100), cloud.status.groups[0].wanted), (2, 1));
    cloud
        .pools
        .submit("gang", None, json!({"cpus": 4, "gang": 5}));
    assert_eq!((cloud.pass(100), cloud.status.groups[0].wanted), (2, 5));
}

#[test]
fn documents_of_feature_level_11_are_read() {
    let mut cloud = Cloud::new(json!({}));
    let observed = json!({"abilities": [], "smaller": {"mem": 900.0}, "missing_attributes": []});
    let template = json!({"resources": "cpus:2;mem:1000", "attributes": "", "revision": 2, "observed": observed});
    let machine = |phase| json!({"group": "g", "revision": 1, "phase": phase, "since": 0});
    let documents = [
        (
            "group/g",
            json!({"template": template, "min": 0, "max": 7, "spare": 0, "idle_seconds": 5, "boot_failure": [0, "late"]}),
        ),
        ("machine/a", machine(json!("requested"))),
        ("machine/b", machine(json!({"running": "S0"}))),
        ("machine/c", machine(json!("destroying"))),
    ];
    let writes = documents.map(|(key, it)| {
        regency_workload::document::put(cloud.pools.state(), format!("scaling/{key}"), &it, None)
    });
    cloud
        .pools
        .jobs
        .commit(Command::WriteDocuments(WriteDocuments {
            writes: writes.into(),
        }));
    let calls: Vec<_> = cloud
        .decide()
        .calls
        .iter()
        .map(|it| it.operation.to_string())
        .collect();
    assert_eq!(calls, ["create a", "destroy c", "list"]);
}

#[test]
fn an_empty_machine_leaves_instead_of_an_occupied_one_that_was_idle_for_longer() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 100}));
    cloud.pools.jobs.cluster.put("web", app(json!({})));
    cloud.pass(200);
    cloud.set("g", json!({"min": 2}));
    assert_eq!(cloud.pass(90), 2);
    cloud.set("g", json!({"min": 0}));
    assert_eq!((cloud.pass(200), cloud.pools.killed()), (1, json!({})));
}

#[test]
fn the_error_of_a_failed_creation_outlasts_the_boot_timeout() {
    let mut cloud = Cloud::new(json!({"min": 1}));
    cloud.fault = |call| {
        matches!(call.operation, Operation::Create(_))
            .then(|| Err(ProgramError("sold out".to_owned())))
    };
    cloud.pass(1000);
    cloud.assert_reports("could not be created: sold out");
}

#[test]
fn a_machine_stays_while_a_crashed_instance_keeps_its_room_there() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    cloud
        .pools
        .jobs
        .cluster
        .put("web", app(json!({"backoffSeconds": 50})));
    cloud.pass(200);
    let task = cloud.pools.jobs.cluster.tasks("web").remove(0);
    cloud
        .pools
        .report_as(&task, regency_types::TaskState::Failed, "crashed");
    cloud.pass(200);
    assert_eq!((cloud.n_created, cloud.n_serving()), (1, 1));
}

#[test]
fn buying_ends_when_a_constraint_excludes_the_real_host_names() {
    let mut cloud = Cloud::new(json!({"idleSeconds": 30}));
    let fields = json!({"constraints": [["hostname", "UNLIKE", ".*example"]]});
    cloud.pools.jobs.cluster.put("web", app(fields));
    assert_eq!((cloud.pass(600), cloud.n_created), (0, 2));
    cloud.assert_reports("its constraints exclude the agents that g has had");
}
