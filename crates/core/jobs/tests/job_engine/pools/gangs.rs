//! Tests of gangs: they start, fail and are preempted as a whole.

use prost::Message as _;
use regency_wire::v1::TaskInfo;

use super::*;

fn variable(task: &Task, name: &str) -> String {
    let environment = TaskInfo::decode(task.info.to_bytes())
        .unwrap()
        .command
        .unwrap()
        .environment
        .unwrap();
    environment
        .variables
        .into_iter()
        .find(|it| it.name == name)
        .unwrap()
        .value
        .unwrap()
}

#[test]
fn members_know_their_rank_and_the_address_and_port_of_rank_0() {
    let mut it = Pools::new(2, json!({}));
    it.start("train", json!({"gang": 3, "cpus": 2}));
    let tasks = it.jobs.tasks();
    let of_all = |name| {
        tasks
            .iter()
            .map(|task| variable(task, name))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (of_all("RANK"), of_all("WORLD_SIZE")),
        (
            vec!["0".to_owned(), "1".to_owned(), "2".to_owned()],
            vec!["3".to_owned(); 3]
        )
    );
    assert_eq!(of_all("REGENCY_GANG_ADDRS"), ["a0,a0,a1"; 3]);
    assert_eq!(of_all("LOCAL_RANK"), ["0", "1", "0"]);
    assert_eq!(of_all("LOCAL_WORLD_SIZE"), ["2", "2", "1"]);
    assert_eq!(
        (&of_all("MASTER_ADDR")[2][..], &of_all("MASTER_PORT")[2][..]),
        ("a0", "8000")
    );
    assert_eq!(
        tasks[0].resources.named("ports").to_string(),
        "ports:[8000-8000]"
    );
}

#[test]
fn two_gangs_of_sixty_percent_run_one_after_the_other_amid_small_jobs() {
    for second_pool in ["p", "q"] {
        let mut it = Pools::new(5, json!({"p": {}, "q": {}, "small": {}}));
        it.submit(
            "small",
            Some(9),
            json!({"pools": ["small"], "count": 10_000}),
        );
        it.pass(4);
        it.submit(
            "first",
            Some(20),
            json!({"pools": ["p"], "gang": 4, "cpus": 3}),
        );
        it.submit(
            "second",
            Some(20),
            json!({"pools": [second_pool], "gang": 4, "cpus": 3}),
        );
        for _ in 0..70 {
            it.step(1);
            let started = count(it.launches.values().map(|it| &it.name));
            assert!(
                started.iter().all(|(name, n)| *name == "small" || *n == 4),
                "{started:?}"
            );
        }
        assert_eq!(
            [it.run("first").state, it.run("second").state],
            [RunState::Succeeded; 2]
        );
        assert_eq!(it.killed(), json!({}));
    }
}

#[test]
fn one_failure_ends_the_attempt_of_all_and_the_next_begins_when_all_have_ended() {
    let mut it = Pools::new(2, json!({}));
    it.start("train", json!({"gang": 3, "retries": {"count": 1}}));
    for attempt in ["1", "2"] {
        it.pass(3);
        let tasks = it.jobs.tasks();
        assert_eq!(
            tasks
                .iter()
                .map(|it| variable(it, "REGENCY_ATTEMPT"))
                .collect::<Vec<_>>(),
            [attempt; 3]
        );
        it.report_as(&tasks[0], TaskState::Finished, "");
        it.report_as(&tasks[1], TaskState::Failed, "Command exited with status 7");
        it.pass(GRACE);
        assert_eq!(it.running(), json!({"train": 1}));
        it.assert_waits(
            "train",
            "its gang is being ended; rank 1: Command exited with status 7",
        );
    }
    it.pass(2);
    let run = it.run("train");
    assert_eq!(
        (run.state, run.exit_status, run.launches),
        (RunState::Failed, Some(7), 6)
    );
    assert_eq!(
        run.reason.unwrap(),
        "rank 1 ended the gang: Command exited with status 7 (attempt 2)"
    );
}

#[test]
fn a_member_that_does_not_start_in_time_or_is_unreachable_ends_the_others() {
    let mut it = Pools::new(2, json!({}));
    it.start("slow", json!({"gang": 2, "gangStartSeconds": 5}));
    it.pass(6 + GRACE);
    assert!(
        it.run("slow")
            .reason
            .unwrap()
            .ends_with("did not start within gangStartSeconds, 5 s")
    );
    it.start("train", json!({"gang": 2, "cpus": 4}));
    it.pass(1);
    let lost = it.jobs.tasks()[1].agent.clone();
    it.jobs.cluster.lose(&lost);
    it.pass(1);
    assert_eq!(it.killed()["train"], 2);
    it.assert_waits("train", "may still be running on the unreachable agent");
}

#[test]
fn a_gang_is_preempted_as_a_whole_and_uses_no_retry() {
    let mut it = Pools::new(2, json!({"*": {"minRunTimeSeconds": 0}}));
    it.start("train", json!({"gang": 4, "cpus": 2, "preemptible": true}));
    it.submit("urgent", Some(5), json!({"priority": 90}));
    it.pass(2 + GRACE);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"train": 4}), json!({"urgent": 1}))
    );
    it.pass(8);
    assert_eq!(it.running(), json!({"train": 4}));
    assert_eq!(variable(&it.jobs.tasks()[0], "REGENCY_ATTEMPT"), "1");
}

#[test]
fn a_gang_that_fits_only_by_sums_claims_and_kills_nothing() {
    let mut it = Pools::new(2, json!({"*": {"minRunTimeSeconds": 0}}));
    it.start("spot", json!({"count": 8, "preemptible": true}));
    it.start("train", json!({"gang": 3, "cpus": 2.5, "priority": 90}));
    it.pass(10);
    assert_eq!(it.killed(), json!({}));
    assert!(it.state().claims().all(|it| !it.owner.ends_with("train")));
    it.assert_waits("train", "only 2 would fit if all jobs ended");
}
