//! Tests of bids, prices and budgets.

use super::*;

fn bidder(cpus: u64, bid: u64) -> Value {
    json!({"pools": ["p"], "cpus": cpus, "bid": bid, "timeoutSeconds": 3600})
}

/// A pool `p` with the floor 1 on all agents, and a budget for `ann`, who submits.
fn market(n_agents: usize, balance: u64) -> Pools {
    let mut it = Pools::new(
        n_agents,
        json!({"p": {"priceFloor": 1, "priceCap": 50, "minRunTimeSeconds": 0}}),
    );
    it.set_budget("ann", json!({"refill": 0, "balance": balance}));
    it
}

#[test]
fn the_winner_pays_the_highest_bid_that_is_left_waiting_and_could_run() {
    let mut it = market(1, 1000);
    it.submit("impossible", None, bidder(5, 200));
    it.submit("low", Some(10), bidder(4, 8));
    it.submit("high", Some(1800), bidder(3, 15));
    it.pass(1);
    assert_eq!(
        (it.running(), it.run("high").price),
        (json!({"high": 1}), Some(2.0))
    );
    it.assert_waits(
        "low",
        "was outbid in pool 'p' at 2 for each cpu: it would have needed 5.001, a bid of 20.004",
    );
    assert_eq!((it.budget().deposits, it.budget().balance), (6.0, 994.0));
    (0..90).for_each(|_| it.step(20));
    assert_eq!((it.run("high").paid, it.run("low").price), (3.0, Some(1.0)));
    let sales: Vec<_> = it
        .pool("p")
        .sales
        .into_iter()
        .map(|it| (it.job, it.payer, it.price))
        .collect();
    assert_eq!(
        sales,
        [
            ("high".into(), "ann".into(), 2.0),
            ("low".into(), "ann".into(), 1.0)
        ]
    );
}

#[test]
fn priority_decides_at_the_cap_and_nothing_is_preempted_inside_the_pool() {
    let mut it = market(1, 10_000);
    let with = |mut run: Value, field: &str, value: Value| {
        run[field] = value;
        run
    };
    it.submit("rich", None, bidder(4, 4000));
    it.submit(
        "first",
        None,
        with(
            with(bidder(4, 200), "priority", json!(60)),
            "preemptible",
            json!(true),
        ),
    );
    it.pass(1);
    it.start("urgent", with(bidder(4, 4000), "priority", json!(100)));
    it.pass(5);
    assert_eq!(
        (it.running(), it.killed(), it.run("first").price),
        (json!({"first": 1}), json!({}), Some(50.0))
    );
}

#[test]
fn a_run_waits_for_its_budget_and_is_blocked_without_one() {
    let mut it = Pools::new(1, json!({"p": {"priceFloor": 1}}));
    it.start("work", bidder(2, 2));
    it.assert_waits("work", "'ann' has no budget");
    assert_eq!(it.jobs.view().problems()[0].runbook, "job-blocked");
    it.set_budget("ann", json!({"refill": 360, "balance": 0}));
    it.pass(10);
    it.assert_waits("work", "the budget of 'ann' has 1.00 of the 2.00 credits");
    it.pass(10);
    assert_eq!(it.running(), json!({"work": 1}));
    let refusal = it
        .jobs
        .request(&Request::RemoveBudget("ann".to_owned()))
        .unwrap_err();
    assert!(
        refusal.to_string().contains("deposits of 2 credits"),
        "{refusal}"
    );
}

#[test]
fn no_task_is_killed_for_a_run_whose_budget_is_promised_to_another() {
    let mut it = market(1, 2);
    it.set("low", json!({"priority": 1, "minRunTimeSeconds": 0}));
    it.start(
        "spot",
        json!({"pools": ["low"], "count": 4, "preemptible": true}),
    );
    it.start("first", bidder(2, 2));
    it.start("second", bidder(2, 2));
    it.pass(10);
    assert_eq!(
        (it.killed(), it.running()),
        (json!({"spot": 2}), json!({"spot": 2, "first": 1}))
    );
}

#[test]
fn the_lowest_bidder_runs_after_an_hour_at_the_floor() {
    let mut it = market(1, 1_000_000);
    let mut stream = bidder(1, 40);
    stream["count"] = json!(100_000);
    it.submit("stream", Some(500), stream);
    it.submit("poor", None, bidder(4, 4));
    while it.run("poor").launches == 0 {
        assert!(
            it.now().0 <= (3600 + 500 + 50) * 1000,
            "{:?}",
            it.run("poor")
        );
        it.step(25);
    }
    assert!(it.now().0 >= 3600 * 1000);
    assert_eq!(it.run("poor").price, Some(1.0));
}

#[test]
fn a_run_takes_the_cheapest_of_its_pools_where_it_fits() {
    let pools =
        json!({"dear": {"priceFloor": 3}, "cheap": {"priceFloor": 1, "limit": {"cpus": 2}}});
    let mut it = Pools::new(2, pools);
    it.set_budget("ann", json!({"refill": 100}));
    for id in ["a", "b"] {
        it.start(
            id,
            json!({"pools": ["dear", "cheap"], "cpus": 2, "bid": 10, "timeoutSeconds": 60}),
        );
    }
    let places = ["a", "b"]
        .map(|id| it.run(id))
        .map(|it| (it.pool.unwrap(), it.price.unwrap()));
    assert_eq!(
        places,
        [("cheap".to_owned(), 1.0), ("dear".to_owned(), 3.0)]
    );
}
