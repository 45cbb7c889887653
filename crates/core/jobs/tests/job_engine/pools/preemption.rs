//! Tests of capacity, lending, claims and preemption.

use super::*;
use regency_scripted::cluster::app;

fn spot(pool: &str, count: u32) -> Value {
    json!({"pools": [pool], "count": count, "preemptible": true})
}

#[test]
fn an_urgent_run_preempts_the_youngest_of_the_lowest_priority_and_only_what_it_needs() {
    let mut it = Pools::new(1, json!({"p": {"minRunTimeSeconds": 10}}));
    it.start(
        "old",
        json!({"pools": ["p"], "priority": 10, "preemptible": true}),
    );
    it.start("fixed", json!({"pools": ["p"], "priority": 0}));
    it.start(
        "young",
        json!({"pools": ["p"], "priority": 10, "preemptible": true, "retries": {"count": 0}}),
    );
    it.start(
        "better",
        json!({"pools": ["p"], "priority": 20, "preemptible": true}),
    );
    it.pass(10);
    it.submit("urgent", Some(20), json!({"pools": ["p"], "priority": 90}));
    it.pass(1 + GRACE);
    assert_eq!(it.killed(), json!({"young": 1}));
    assert_eq!(
        it.running(),
        json!({"old": 1, "fixed": 1, "better": 1, "urgent": 1})
    );
    let young = it.run("young");
    let urgent = it.run("urgent").id;
    assert_eq!(
        young.preemptions[0].cause,
        format!("for run {urgent} of urgent, whose priority 90 is above 10")
    );
    assert_eq!(
        (young.state, young.attempts[0].state),
        (RunState::Waiting, RunState::Preempted)
    );
    it.pass(22);
    assert_eq!(
        (it.run("young").attempts[1].attempt, it.run("young").state),
        (1, RunState::Running)
    );
}

#[test]
fn no_task_is_preempted_before_the_minimum_run_time_or_for_a_run_that_cannot_fit() {
    let mut it = Pools::new(2, json!({"p": {"minRunTimeSeconds": 10}}));
    it.start("spot", spot("p", 8));
    it.start("huge", json!({"pools": ["p"], "priority": 99, "cpus": 5}));
    it.start("urgent", json!({"pools": ["p"], "priority": 90, "cpus": 4}));
    it.assert_waits(
        "urgent",
        "it preempts 4 task(s) when they have had the minimum run time",
    );
    it.pass(7);
    assert_eq!(it.killed(), json!({}));
    it.pass(60);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 4}), json!({"spot": 4, "urgent": 1}))
    );
    it.assert_waits("huge", "none has 5 cpus free");
}

#[test]
fn the_room_of_a_preemption_survives_a_failover_and_a_greedy_framework() {
    let mut it = Pools::new(
        2,
        json!({"p": {"minRunTimeSeconds": 0}, "other": {"priority": 99}}),
    );
    it.start("spot", spot("p", 8));
    it.subscribe("other", 100);
    it.start("urgent", json!({"pools": ["p"], "priority": 90, "cpus": 2}));
    assert_eq!(it.killed(), json!({"spot": 2}));
    it.elect();
    let agents = std::mem::take(&mut it.jobs.cluster.attached);
    it.pass(2 * GRACE);
    it.jobs.cluster.attached = agents;
    it.pass(30);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 2}), json!({"spot": 6, "urgent": 1}))
    );
}

#[test]
fn a_guarantee_stays_free_unless_it_is_lent_and_only_preemptible_jobs_borrow() {
    let mut it = Pools::new(
        2,
        json!({"owner": {"guarantee": {"cpus": 6}}, "guest": {"minRunTimeSeconds": 5}}),
    );
    it.start("fixed", json!({"pools": ["guest"], "count": 3}));
    it.start("spot", spot("guest", 8));
    it.pass(5);
    assert_eq!(it.running(), json!({"fixed": 2}));
    it.assert_waits(
        "spot",
        "kept for the guarantee of pool 'owner', which does not lend",
    );
    it.set("owner", json!({"lend": true}));
    it.pass(2);
    assert_eq!(it.running(), json!({"fixed": 2, "spot": 6}));
    assert_eq!(it.pool("owner").lent["cpus"], 6.0);

    it.start(
        "own",
        json!({"pools": ["owner"], "count": 4, "priority": 0}),
    );
    assert_eq!(it.pool("owner").unmet["cpus"], 4.0);
    it.pass(5 + GRACE);
    assert_eq!(it.running(), json!({"fixed": 2, "spot": 2, "own": 4}));
    assert!(
        it.run("spot").preemptions[0]
            .cause
            .ends_with("within the guarantee of pool 'owner'")
    );
}

#[test]
fn a_framework_that_wants_offers_gets_its_whole_guarantee_back_and_it_is_lent_again_later() {
    let owner = json!({"guarantee": {"cpus": 3}, "lend": true, "lendAfterSeconds": 30});
    let mut it = Pools::new(
        1,
        json!({"owner": owner, "guest": {"minRunTimeSeconds": 0}}),
    );
    it.start("spot", spot("guest", 4));
    it.pass(2);
    assert_eq!(it.running(), json!({"spot": 4}));
    it.subscribe("owner/team", 1);
    it.pass(2 + GRACE);
    assert_eq!(it.running(), json!({"spot": 1, "greedy": 1}));
    it.suppress();
    it.pass(28);
    assert_eq!(it.running(), json!({"spot": 1, "greedy": 1}));
    it.pass(4);
    assert_eq!(
        (it.running(), it.killed()),
        (json!({"spot": 3, "greedy": 1}), json!({"spot": 3}))
    );
}

#[test]
fn borrowers_do_not_keep_a_framework_from_resources_outside_of_all_guarantees() {
    let mut it = Pools::new(
        2,
        json!({"owner": {"guarantee": {"cpus": 4}, "lend": true}, "guest": {}}),
    );
    it.submit("spot", Some(10), spot("guest", 1000));
    it.pass(3);
    it.subscribe("other", 100);
    it.pass(60);
    assert_eq!(it.running(), json!({"spot": 4, "greedy": 4}));
}

#[test]
fn borrowers_on_a_deactivated_agent_cover_no_guarantee() {
    let mut it = Pools::new(
        2,
        json!({"owner": {"guarantee": {"cpus": 4}, "lend": true}, "guest": {}}),
    );
    it.start(
        "spot",
        json!({"pools": ["guest"], "preemptible": true, "cpus": 4}),
    );
    let agent = it.jobs.tasks()[0].agent.clone();
    it.jobs
        .commit(Command::DeactivateAgent(regency_state::DeactivateAgent {
            agent,
        }));
    it.subscribe("other", 100);
    it.pass(60);
    assert_eq!(it.running(), json!({"spot": 1}));
}

#[test]
fn a_higher_pool_preempts_a_lower_one_only_above_its_guarantee() {
    let low = json!({"guarantee": {"cpus": 3}, "minRunTimeSeconds": 0});
    let mut it = Pools::new(2, json!({"low": low, "high": {"priority": 60}, "peer": {}}));
    it.start("spot", spot("low", 8));
    it.start("equal", json!({"pools": ["peer"], "priority": 100}));
    assert_eq!(
        it.killed(),
        json!({}),
        "the priority of a job counts only in its pool"
    );
    it.start("urgent", json!({"pools": ["high"], "count": 8}));
    it.pass(30);
    assert_eq!(it.running(), json!({"spot": 3, "urgent": 5}));
}

#[test]
fn a_lower_limit_preempts_what_it_may_and_shows_the_rest_as_overhang() {
    let mut it = Pools::new(2, json!({"p": {"minRunTimeSeconds": 0}}));
    it.start("fixed", json!({"pools": ["p"], "count": 3}));
    it.start("spot", spot("p", 5));
    it.set("p", json!({"limit": {"cpus": 6}}));
    it.pass(2 + GRACE);
    assert_eq!(it.running(), json!({"fixed": 3, "spot": 3}));
    it.set("p", json!({"limit": {"cpus": 1}}));
    it.pass(2 + GRACE);
    assert_eq!(
        (it.running(), it.pool("p").overhang["cpus"]),
        (json!({"fixed": 3}), 2.0)
    );
    it.assert_waits(
        "spot",
        "waits at the limit of pool 'p', which uses 3 of 1 cpus",
    );
}

#[test]
fn at_the_limit_of_its_pool_an_urgent_run_preempts_although_agents_are_free() {
    let mut it = Pools::new(
        3,
        json!({"p": {"limit": {"cpus": 4}, "minRunTimeSeconds": 0}}),
    );
    it.start("spot", spot("p", 10));
    it.start("urgent", json!({"pools": ["p"], "priority": 90, "cpus": 3}));
    it.pass(30);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 3}), json!({"spot": 1, "urgent": 1}))
    );
}

#[test]
fn an_app_preempts_jobs_once_for_each_instance() {
    let mut it = Pools::new(1, json!({"*": {"minRunTimeSeconds": 0}}));
    it.start(
        "spot",
        json!({"count": 4, "priority": 100, "preemptible": true}),
    );
    it.jobs
        .cluster
        .put("/web", app(json!({"cpus": 1, "instances": 2})));
    it.pass(30);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 2}), json!({"spot": 2, "web": 2}))
    );
    assert!(
        it.run("spot").preemptions[0]
            .cause
            .starts_with("for app /web")
    );
}

#[test]
fn small_runs_pass_a_large_one_but_not_into_its_claim() {
    let mut it = Pools::new(1, json!({"p": {}}));
    for (n, seconds) in [7, 11, 13].into_iter().enumerate() {
        it.submit(
            &format!("small{n}"),
            Some(seconds),
            json!({"pools": ["p"], "count": 1000, "parallelism": 2}),
        );
    }
    it.pass(5);
    it.start("large", json!({"pools": ["p"], "cpus": 4, "priority": 60}));
    it.assert_waits("large", "is first in pool 'p', and has a claim on 1 agent");
    it.pass(13);
    assert_eq!(
        (it.running(), it.killed()),
        (json!({"large": 1}), json!({}))
    );
}

#[test]
fn a_waiting_claim_leaves_a_framework_the_room_of_its_guarantee() {
    let mut it = Pools::new(3, json!({"owner": {"guarantee": {"cpus": 4}}, "p": {}}));
    it.start("fixed", json!({"pools": ["p"], "cpus": 4, "count": 2}));
    it.start("train", json!({"pools": ["p"], "cpus": 4, "gang": 2}));
    assert_eq!(it.pool("p").claims.len(), 1);
    it.subscribe("owner", 4);
    it.pass(8);
    assert_eq!(
        (it.running(), it.pool("p").claims.len()),
        (json!({"fixed": 2, "greedy": 4}), 1)
    );
}

#[test]
fn an_app_does_not_take_the_room_that_was_made_for_another() {
    let mut it = Pools::new(1, json!({"*": {"minRunTimeSeconds": 0}}));
    it.start("spot", json!({"count": 4, "preemptible": true}));
    for id in ["/a", "/b"] {
        it.jobs
            .cluster
            .put(id, app(json!({"cpus": 1, "instances": 1})));
        it.pass(1);
    }
    it.pass(30);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 2}), json!({"spot": 2, "a": 1, "b": 1}))
    );
}

#[test]
fn weights_and_priorities_hold_while_all_pools_have_long_queues() {
    let mut it = Pools::new(
        2,
        json!({"heavy": {"weight": 3}, "light": {}, "last": {"priority": 10}}),
    );
    for (pool, seconds) in [("heavy", 7), ("light", 11), ("last", 5)] {
        for n in 0..3 {
            // One at a time, so that an offer of a whole agent does not decide the shares.
            it.submit(
                &format!("{pool}{n}"),
                Some(seconds + n),
                json!({"pools": [pool], "count": 1000, "parallelism": 3}),
            );
        }
    }
    it.pass(60);
    let mut seconds: BTreeMap<&str, f64> = BTreeMap::new();
    for _ in 0..120 {
        it.step(1);
        for pool in ["heavy", "light", "last"] {
            *seconds.entry(pool).or_default() += it
                .state()
                .consumed_quota(pool)
                .allocated
                .get("cpus")
                .to_f64();
        }
    }
    assert!(
        (2.0..4.5).contains(&(seconds["heavy"] / seconds["light"])) && seconds["last"] == 0.0,
        "{seconds:?}"
    );
}

#[test]
fn invalid_fields_are_named_with_their_values() {
    let mut it = Pools::new(1, json!({"p": {}, "priced": {"priceFloor": 2}}));
    for (run, words) in [
        (json!({"pools": ["q"]}), "'q' is not a pool"),
        (json!({"pools": ["p", "p"]}), "'p' is listed twice"),
        (
            json!({"pools": ["p"], "role": "r"}),
            "is 'r', and the job names 'pools'",
        ),
        (
            json!({"preemptible": true, "taskKillGracePeriodSeconds": 121}),
            "got 121",
        ),
        (json!({"gang": 101}), "got 101, expected 100 or less"),
        (json!({"gang": 2, "count": 3}), "got 3, but a gang of 2"),
        (json!({"gang": 2, "env": {"RANK": "0"}}), "/run/env/RANK"),
        (
            json!({"pools": ["priced"], "bid": 9}),
            "is required with a bid",
        ),
        (
            json!({"pools": ["p"], "bid": 9, "timeoutSeconds": 1}),
            "none of the job's pools has a price",
        ),
        (
            json!({"role": "priced/team", "cpus": 3}),
            "is missing; pool 'priced' has the floor 2, so bid 6 or more",
        ),
        (
            json!({"pools": ["priced"], "cpus": 2, "bid": 3, "timeoutSeconds": 1}),
            "is 3, or 1.5 for each cpu",
        ),
    ] {
        let error = it
            .jobs
            .request(&Request::Apply(job("bad", run)))
            .unwrap_err()
            .body()
            .to_string();
        assert!(error.contains(words), "{words}: {error}");
    }
    for (settings, words) in [
        (json!({"limit": {"cpu": 1}}), "/limit/cpu"),
        (json!({"weight": -1}), "got -1"),
        (json!({"priceCap": 5}), "need a floor"),
        (json!({"guarantee": {"cpus": 0.0001}}), "got 0.0001"),
        (json!({"lend": true}), "has no guarantee to lend"),
    ] {
        let error = pools::update(
            it.state(),
            "p",
            &serde_json::from_value(settings).unwrap(),
            false,
        )
        .unwrap_err();
        assert!(
            error.body().to_string().contains(words),
            "{words}: {error:?}"
        );
    }
}

#[test]
fn the_reasons_differ_for_a_run_that_will_preempt_one_that_waits_and_one_that_never_fits() {
    let mut it = Pools::new(2, json!({}));
    it.start("fixed", json!({"cpus": 4}));
    it.start("spot", json!({"cpus": 4, "preemptible": true}));
    it.start("urgent", json!({"cpus": 3, "priority": 100}));
    it.start("equal", json!({"cpus": 3}));
    it.start("wide", json!({"cpus": 5}));
    it.assert_waits(
        "urgent",
        "it preempts 1 task(s) when they have had the minimum run time",
    );
    it.assert_waits("equal", "it can preempt nothing, and waits for jobs to end");
    it.assert_waits("wide", "so it needs a larger agent");
}

#[test]
fn a_run_that_a_restore_holds_is_not_preempted() {
    let mut it = Pools::new(1, json!({"p": {"minRunTimeSeconds": 10}}));
    it.start("spot", spot("p", 4));
    it.pass(10);
    it.jobs.restore(it.jobs.cluster.state.clone());
    it.submit("urgent", Some(20), json!({"pools": ["p"], "priority": 90}));
    it.pass(1 + GRACE);
    assert_eq!(it.running(), json!({"spot": 4}));
}

#[test]
fn a_run_does_not_wait_for_the_room_of_an_instance_in_a_long_shutdown_delay() {
    let mut it = Pools::new(1, json!({"p": {"minRunTimeSeconds": 0}}));
    let web = app(json!({"cpus": 2, "shutdownDelaySeconds": 600}));
    it.jobs.cluster.put("/web", web);
    it.jobs.cluster.settle();
    it.start("spot", spot("p", 2));
    it.jobs.cluster.put("/web", json!({"instances": 0}));
    for urgent in ["first", "second"] {
        it.start(urgent, json!({"pools": ["p"], "priority": 90}));
    }
    it.pass(2 * GRACE);
    assert_eq!(it.running(), json!({"first": 1, "second": 1, "web": 1}));
}

#[test]
fn a_claim_on_room_that_is_coming_gives_way_to_room_that_is_there() {
    let mut it = Pools::new(1, json!({"p": {"minRunTimeSeconds": 0}}));
    it.start("spot", spot("p", 4));
    it.start("urgent", json!({"pools": ["p"], "priority": 90}));
    assert_eq!(it.killed(), json!({"spot": 1}));
    it.jobs.cluster.add_host("new");
    it.step(0);
    assert_eq!(it.running()["urgent"], 1);
}
