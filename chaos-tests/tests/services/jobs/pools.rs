//! Tests of pools, preemption, gangs and bids through the real API and command line.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::scheduler::Scheduler;
use regency_testkit::wait::{eventually, until, until_true};
use serde_json::{Value, json};

use super::cli::assert_contains;
use super::{job, one_master, regency};
use crate::services::access::cluster_with_acls;
use crate::services::client::Client;

impl Client {
    /// Creates or changes a pool.
    async fn set_pool(&self, name: &str, settings: Value) {
        self.ok(&format!("PUT /regency/pools/{name}"), settings)
            .await;
    }

    /// The pool and price of a job's newest run, once it is running.
    async fn placement(&self, job: &str) -> Value {
        until("it runs", || async {
            let run = self.get(&format!("/regency/jobs/{job}/runs/latest")).await;
            (run["state"] == "running").then(|| json!([run["pool"], run["price"]]))
        })
        .await
    }

    /// The ports that the first agent offers.
    async fn task_ports(&self) -> RangeInclusive<u16> {
        let agents = self.get("/slaves").await;
        let ports = agents["slaves"][0]["resources"]["ports"].as_str().unwrap();
        let (first, last) = ports.trim_matches(['[', ']']).split_once('-').unwrap();
        first.parse().unwrap()..=last.parse().unwrap()
    }

    async fn stop(&self, jobs: [&str; 2]) {
        for job in jobs.into_iter().rev() {
            self.ok(&format!("POST /regency/jobs/{job}/stop"), json!({}))
                .await;
        }
        for job in jobs {
            self.ended_run(job).await;
        }
    }
}

/// T1 and T2 of the manual. They follow `gate`, so that a run of that makes them wait together.
fn bidders(pools: &[&str]) -> Value {
    let bidder = |id: &str, cpus: u32, bid: u32, priority: u32| {
        let run = json!({"cpus": cpus, "bid": bid, "priority": priority, "pools": pools, "timeoutSeconds": 3600});
        json!({"id": id, "run": crate::services::client::app(run), "dependencies": ["gate"]})
    };
    json!([
        job("gate", json!({"cmd": "true"})),
        bidder("t1", 5, 10, 1),
        bidder("t2", 3, 15, 2)
    ])
}

#[tokio::test]
async fn two_bidders_get_two_pools_at_the_floor_and_in_one_small_pool_the_higher_bid_pays_the_lower()
 {
    let (cluster, client) = one_master(&["--agent-resources=cpus:24;mem:4096"]).await;
    for pool in ["first", "second"] {
        regency(
            &cluster,
            &format!("pool set {pool} --guarantee cpus:10 --limit cpus:10 --price-floor 1"),
            0,
        )
        .await;
    }
    regency(&cluster, "budget set anonymous --refill 100", 0).await;
    client
        .ok("PUT /regency/jobs", bidders(&["first", "second"]))
        .await;
    for (job, pool) in [("t1", "first"), ("t2", "second")] {
        client
            .ok(&format!("POST /regency/jobs/{job}/runs"), json!({}))
            .await;
        assert_eq!(client.placement(job).await, json!([pool, 1.0]));
    }
    client.stop(["t1", "t2"]).await;

    client.ok("POST /regency/jobs/gate/runs", json!({})).await;
    assert_eq!(
        [client.placement("t1").await, client.placement("t2").await],
        [json!(["second", 1.0]), json!(["first", 1.0])]
    );
    client.stop(["t1", "t2"]).await;

    regency(
        &cluster,
        "pool set first --guarantee cpus:6 --limit cpus:6",
        0,
    )
    .await;
    client.ok("PUT /regency/jobs", bidders(&["first"])).await;
    client.ok("POST /regency/jobs/gate/runs", json!({})).await;
    assert_eq!(client.placement("t2").await, json!(["first", 2.0]));
    eventually(async || {
        let explanation = regency(&cluster, "explain job t1", 0).await;
        assert_contains(
            &explanation,
            &[
                "at the limit of pool 'first'",
                "outbid",
                "would have needed 5.001",
            ],
        );
        assert_contains(
            &regency(&cluster, "pool list first", 0).await,
            &["price 2 for a cpu", "anonymous", "t2"],
        );
        assert_contains(
            &regency(&cluster, "budget list", 0).await,
            &["anonymous", " 6.000"],
        );
    })
    .await;
    client.until_contains("/ui/pools", "anonymous").await;
    client
        .until_contains("/metrics", r#"regency_pool_price{pool="first"} 2"#)
        .await;

    assert_eq!(
        client.get("/quota").await["configs"][0]["limits"]["cpus"]["value"],
        6.0
    );
    assert_eq!(
        client
            .send("PUT /weights", r#"[{"role": "first", "weight": 2}]"#)
            .await
            .0,
        200
    );
    assert_eq!(client.get("/regency/pools/first").await["weight"], 2.0);
    assert_contains(
        &regency(&cluster, "pool set first --priority 101", 1).await,
        &["priority 101"],
    );
    assert_contains(
        &regency(&cluster, "pool set first --guarantee cpus:7", 1).await,
        &["exceed its limits"],
    );
    assert_contains(
        &regency(&cluster, "pool remove first", 1).await,
        &["2 job(s) name pool 'first'"],
    );
    regency(&cluster, "pool remove second", 0).await;
    assert_eq!(client.send("GET /regency/pools/second", "").await.0, 404);
}

#[tokio::test]
async fn the_leader_dies_between_the_kills_and_the_launch_and_the_waiting_run_still_gets_the_room()
{
    let mut cluster = Cluster::start(&["--agents=1", "--timing=wan"]).await;
    let client =
        Client::new(&cluster.masters()[cluster.agreed_leader().await.node_id as usize % 3]);
    let dir = cluster.dir().to_owned();
    let n_lines = |name: &str| {
        std::fs::read_to_string(dir.join(name))
            .unwrap_or_default()
            .lines()
            .count()
    };
    client
        .set_pool("batch", json!({"minRunTimeSeconds": 0, "priority": 10}))
        .await;
    let cmd = format!(
        "cd {}; trap 'echo >> killed; until [ -e release ]; do sleep 0.1; done; exit 1' TERM; echo >> started; while :; do sleep 0.1; done",
        dir.display()
    );
    let spot = json!({"cmd": cmd, "cpus": 1, "count": 4, "pools": ["batch"], "preemptible": true, "taskKillGracePeriodSeconds": 120});
    client.start(job("spot", spot)).await;
    until_true("the agent is full", || n_lines("started") == 4).await;
    // Its pool ranks before `batch`, and it keeps whatever it is offered.
    let mut greedy = Scheduler::start("greedy", &cluster.masters()).await;

    client
        .start(job(
            "huge",
            json!({"cpus": 5, "priority": 99, "pools": ["batch"]}),
        ))
        .await;
    let cmd = format!("echo >> {}/urgent; exec sleep 1000", dir.display());
    client
        .start(job(
            "urgent",
            json!({"cmd": cmd, "cpus": 2, "priority": 90, "pools": ["batch"]}),
        ))
        .await;
    until_true("two tasks have their signal", || n_lines("killed") == 2).await;
    greedy.kill_leader(&mut cluster).await;
    std::fs::write(dir.join("release"), "").unwrap();
    greedy
        .receive_during(until_true("the urgent run has started", || {
            n_lines("urgent") == 1
        }))
        .await;

    assert!(
        greedy
            .offers
            .values()
            .all(|offer| offer.resources.iter().all(|it| it.name != "cpus"))
    );
    let spot = eventually(async || {
        let spot = client.get("/regency/jobs/spot/runs/latest").await;
        assert_eq!(spot["indexes"]["running"], 2, "{spot}");
        assert_contains(
            &spot["preemptions"].to_string(),
            &["of urgent, whose priority 90 is above 50", r#""tasks":2"#],
        );
        spot
    })
    .await;
    assert_eq!((n_lines("killed"), &spot["launches"]), (2, &json!(4)));
    assert_eq!(
        client.get("/regency/jobs/huge/runs/latest").await["launches"],
        0
    );
}

#[tokio::test]
async fn the_members_of_a_gang_get_their_variables_and_an_app_preempts_it_whole() {
    let (cluster, client) = one_master(&[]).await;
    client.set_pool("*", json!({"minRunTimeSeconds": 0})).await;
    let ledger = cluster.dir().join("ledger");
    let cmd = format!(
        "echo $RANK/$WORLD_SIZE $MASTER_ADDR:$MASTER_PORT >> {}; exec sleep 1000",
        ledger.display()
    );
    client
        .start(job(
            "train",
            json!({"cmd": cmd, "gang": 2, "cpus": 2, "preemptible": true}),
        ))
        .await;
    let lines = || std::fs::read_to_string(&ledger).unwrap_or_default();
    until_true("both have started", || lines().lines().count() == 2).await;
    let port: u16 = lines().trim().rsplit_once(':').unwrap().1.parse().unwrap();
    for rank in 0..2 {
        assert_contains(&lines(), &[&format!("{rank}/2 127.0.0.1:{port}\n")]);
    }
    assert!(client.task_ports().await.contains(&port), "{port}");
    client
        .ok("PUT /v2/apps/web", crate::services::client::app(json!({})))
        .await;
    client
        .until_contains("/v2/apps/web", r#""tasksRunning":1"#)
        .await;
    client
        .until_contains("/regency/jobs/train/runs/latest", r#""running":0"#)
        .await;
    eventually(async || {
        assert_contains(
            &regency(&cluster, "job history train", 0).await,
            &["waiting", "/web"],
        );
    })
    .await;
}

#[tokio::test]
async fn gangs_on_agents_of_one_machine_get_different_ports_and_excess_guarantees_are_a_problem() {
    let cluster = Cluster::start(&["--masters=1", "--timing=wan", "--agents=2"]).await;
    let client = Client::new(&cluster.masters()[0]);
    let ledger = cluster.dir().join("ledger");
    let cmd = format!("echo $MASTER_PORT >> {}; exec sleep 1000", ledger.display());
    for id in ["first", "second"] {
        client
            .start(job(id, json!({"cmd": cmd, "gang": 2, "cpus": 2})))
            .await;
    }
    let ports = || std::fs::read_to_string(&ledger).unwrap_or_default();
    until_true("all have started", || ports().lines().count() == 4).await;
    assert_eq!(
        ports().lines().collect::<BTreeSet<_>>().len(),
        2,
        "{}",
        ports()
    );

    regency(&cluster, "pool set large --guarantee cpus:9 --force", 0).await;
    client
        .until_contains(
            "/regency/problems",
            "guaranteed 9 cpus, and the agents have 8",
        )
        .await;
}

#[tokio::test]
async fn a_principal_runs_jobs_only_in_the_pools_that_the_acls_give_it_and_sees_only_its_budget() {
    let dir = tempfile::tempdir().unwrap();
    let (_cluster, follower) = cluster_with_acls(dir.path()).await;
    let [admin, team] =
        ["admin", "team"].map(|it| Client::new(&follower).with_password(it, "for-tests"));
    for name in ["team", "admin"] {
        admin.set_pool(name, json!({})).await;
        admin
            .ok(
                &format!("PUT /regency/budgets/{name}"),
                json!({"refill": 1}),
            )
            .await;
    }
    for (pools, status) in [(json!(["team"]), 200), (json!(["team", "admin"]), 403)] {
        let definition = job("own", json!({"user": "nobody", "pools": pools}));
        assert_eq!(
            team.send("PUT /regency/jobs", definition.to_string())
                .await
                .0,
            status,
            "{pools}"
        );
    }
    assert_eq!(
        Client::new(&follower)
            .send("PUT /regency/pools/team", "{}")
            .await
            .0,
        401
    );
    assert_eq!(
        team.send("PUT /regency/budgets/team", r#"{"refill": 9}"#)
            .await
            .0,
        403
    );
    assert_eq!(team.send("PUT /regency/pools/admin", "{}").await.0, 403);
    assert_eq!(
        team.send("PUT /regency/pools/team", r#"{"priority": 99}"#)
            .await
            .0,
        403
    );
    team.set_pool("team", json!({"minRunTimeSeconds": 1})).await;
    let budgets = team.get("/regency/budgets").await;
    assert_eq!(
        (
            budgets["budgets"].as_array().unwrap().len(),
            &budgets["budgets"][0]["principal"]
        ),
        (1, &json!("team"))
    );
    admin.until_contains("/regency/audit", "set_budget").await;
}

#[tokio::test]
async fn an_app_at_the_limit_of_its_pool_is_explained_and_listed_until_the_limit_is_raised() {
    let (cluster, client) = one_master(&[]).await;
    client.set_pool("web", json!({"limit": {"cpus": 1}})).await;
    let app = crate::services::client::app(json!({"role": "web", "cpus": 1, "instances": 2}));
    client.ok("PUT /v2/apps/shop", app).await;
    eventually(async || {
        assert_contains(
            &regency(&cluster, "explain service shop", 0).await,
            &["/shop: 1 of 2 serving", "at the limit of pool 'web'"],
        );
        assert_contains(
            &regency(&cluster, "pool list", 0).await,
            &["web: 1 app(s) wait, such as /shop"],
        );
    })
    .await;

    client.set_pool("web", json!({"limit": {"cpus": 2}})).await;
    eventually(async || {
        let explanation = regency(&cluster, "explain service shop --json", 0).await;
        assert_eq!(
            serde_json::from_str::<Value>(&explanation).unwrap(),
            json!({"app": "/shop", "instances": 2, "serving": 2, "waiting": null})
        );
    })
    .await;
}
