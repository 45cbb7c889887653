//! Tests of maintenance across a leader failover: draining, deactivating and removing agents, and machine schedules.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::operator::{Operator, text};
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::framework_info::capability::Type;
use regency_client::v1::task_status::Reason;
use regency_client::v1::{Offer, OfferId, TaskState, TaskStatus};
use regency_client::{Framework, Http, TaskBuilder};
use regency_testkit::wait::{PATIENCE, eventually, until, until_true};
use serde_json::{Value, json};

/// Makes a call at the leader, which must accept it, and returns the response.
async fn call(cluster: &Cluster, call: Value) -> Value {
    let body = call.to_string();
    let http = Http::default();
    let text = until(&format!("{body} is done"), || async {
        let leader = cluster.leader().await;
        let address = &cluster.info(Member::Master(leader.node_id)).http;
        let headers = [("content-type", "application/json")];
        let answer = http
            .post(address, "/api/v1", &headers, body.clone().into(), PATIENCE)
            .await
            .ok()?;
        // Who does not lead any more sends on; the next look finds who does.
        (answer.status == 200).then(|| answer.text())
    })
    .await;
    serde_json::from_str(&text).unwrap_or(Value::Null)
}

async fn agents(cluster: &Cluster) -> Vec<Value> {
    let answer = call(cluster, json!({"type": "GET_AGENTS"})).await;
    answer["get_agents"]["agents"]
        .as_array()
        .cloned()
        .unwrap_or_default()
}

async fn agent(cluster: &Cluster, id: &str) -> Option<Value> {
    let all = agents(cluster).await;
    all.into_iter()
        .find(|agent| agent["agent_info"]["id"]["value"] == id)
}

/// Returns `/state` of the agent with this id, from the agent itself and not from a master.
async fn own_state(cluster: &Cluster, id: &str) -> Option<Value> {
    let http = Http::default();
    for member in cluster.members() {
        if let Member::Agent(_) = member {
            let address = &cluster.info(member).http;
            let answer = http.get(address, "/state", PATIENCE).await.ok()?;
            let state: Value = serde_json::from_slice(&answer.body).ok()?;
            if state["id"] == id {
                return Some(state);
            }
        }
    }
    None
}

/// The id that an agent's process shows.
async fn own_id(cluster: &Cluster, n: u64) -> String {
    let address = cluster.info(Member::Agent(n)).http.clone();
    until("an agent with an id", || async {
        let answer = Http::default().get(&address, "/state", PATIENCE).await;
        let state: Value = serde_json::from_slice(&answer.ok()?.body).ok()?;
        state["id"]
            .as_str()
            .filter(|id| !id.is_empty())
            .map(str::to_owned)
    })
    .await
}

/// Status and text of the leader's answer to a call.
async fn answer(cluster: &Cluster, call: Value) -> Option<(u16, String)> {
    let leader = cluster.leader().await;
    let address = &cluster.info(Member::Master(leader.node_id)).http;
    let headers = [("content-type", "application/json")];
    let body = call.to_string().into();
    let http = Http::default();
    let answer = http.post(address, "/api/v1", &headers, body, PATIENCE);
    let answer = answer.await.ok()?;
    Some((answer.status.as_u16(), answer.text()))
}

fn not_found(agent: &str) -> (u16, String) {
    (404, format!("Agent '{agent}' not found"))
}

fn agent_call(name: &str, agent: &str) -> Value {
    json!({"type": name, name.to_lowercase(): {"agent_id": {"value": agent}}})
}

fn partition_aware(name: &str) -> regency_client::FrameworkBuilder {
    Framework::builder(name)
        .failover_timeout(Duration::from_secs(3600))
        .capability(Type::PartitionAware)
}

/// A cluster with one agent, and a framework whose waiting task `task` runs there, with the offer that
/// it was launched with.
async fn start_with_task(name: &str, ledger: &Ledger) -> (Cluster, Scheduler, Offer) {
    let cluster = Cluster::start(&["--agents", "1"]).await;
    let mut scheduler = Scheduler::with(partition_aware(name), &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let task = ledger.waiting_task("task").on(&offer);
    scheduler.launch(offer.id.clone(), vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["task"])
        .await;
    ledger.until_started(&["task"]).await;
    (cluster, scheduler, offer)
}

fn last<'a>(scheduler: &'a Scheduler, task: &str) -> &'a TaskStatus {
    scheduler.updates[task].last().expect("an update")
}

#[tokio::test]
async fn a_drain_goes_on_at_the_next_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--agents", "2"]).await;
    let mut scheduler = Scheduler::with(partition_aware("drain"), &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let id = offer.agent_id.value.clone();
    // One task that exits on SIGTERM, and one that does not.
    let stubborn = TaskBuilder::shell("stubborn", "trap '' TERM; while :; do sleep 0.1; done")
        .cpus(0.1)
        .mem_mb(32.0)
        .on(&offer);
    let polite = ledger.waiting_task("polite").on(&offer);
    scheduler.launch(offer.id, vec![polite, stubborn]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["polite", "stubborn"])
        .await;
    ledger.until_started(&["polite"]).await;

    let drain = json!({"type": "DRAIN_AGENT", "drain_agent": {
        "agent_id": {"value": id}, "max_grace_period": {"seconds": 2}}});
    call(&cluster, drain).await;
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until_all_are(TaskState::TaskKilled, &["polite", "stubborn"])
        .await;
    for task in ["polite", "stubborn"] {
        assert_eq!(
            last(&scheduler, task).reason(),
            Reason::AgentDraining,
            "{task}"
        );
    }
    let drained = until("the agent is drained", || async {
        let agent = agent(&cluster, &id).await?;
        (agent["drain_info"]["state"] == "DRAINED").then_some(agent)
    });
    let drained = scheduler.receive_during(drained).await;
    assert_eq!(drained["deactivated"], true);
    assert_eq!(drained["active"], false);
    assert_eq!(
        drained["drain_info"]["config"]["max_grace_period"]["nanoseconds"],
        2_000_000_000_u64
    );
    // The agent itself reports the drain, whichever master is the leader.
    let own = until("the agent shows its draining", || async {
        let own = own_state(&cluster, &id).await?;
        own.get("drain_config").is_some().then_some(own)
    })
    .await;
    let grace = &own["drain_config"]["max_grace_period"]["nanoseconds"];
    assert_eq!(*grace, 2_000_000_000_u64, "{own}");
    assert_eq!(own["drain_config"]["mark_gone"], false, "{own}");
    assert!(own["estimated_drain_start_time_seconds"].is_number());
    // What is offered since is the other agent's.
    scheduler
        .until("an offer of the other agent", |s| !s.offers.is_empty())
        .await;
    assert!(
        scheduler
            .offers
            .values()
            .all(|offer| offer.agent_id.value != id)
    );

    let operator = Operator::for_masters(cluster.masters());
    eventually(async || {
        let listed = operator.regency("agents", &["list"]).await;
        let listed = text(&listed.stdout);
        let line = listed
            .lines()
            .find(|line| line.contains(&id))
            .expect(&listed);
        assert!(line.ends_with("drained"), "{listed}");
    })
    .await;
    let reactivated = operator.regency("agents", &["reactivate", &id]).await;
    assert!(
        reactivated.status.success(),
        "{}",
        text(&reactivated.stderr)
    );
    let twice = operator.regency("agents", &["reactivate", &id]).await;
    assert!(text(&twice.stderr).contains("is not deactivated"));
    scheduler
        .until("an offer of the agent that is back", |s| {
            s.offers.values().any(|offer| offer.agent_id.value == id)
        })
        .await;
    until("the agent shows its draining no more", || async {
        let own = own_state(&cluster, &id).await?;
        own.get("drain_config").is_none().then_some(())
    })
    .await;
    ledger.assert_ran_once(["polite"]);
}

#[tokio::test]
async fn a_machine_is_announced_goes_down_and_comes_up_across_failovers() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let (mut cluster, mut scheduler, offer) = start_with_task("leave", &ledger).await;
    let id = offer.agent_id.value.clone();

    let machine = json!({"hostname": offer.hostname});
    let window = json!({"machine_ids": [machine],
        "unavailability": {"start": {"nanoseconds": 1_795_159_765_677_113_344_u64}}});
    let schedule = json!({"type": "UPDATE_MAINTENANCE_SCHEDULE",
        "update_maintenance_schedule": {"schedule": {"windows": [window]}}});
    call(&cluster, schedule).await;
    // Each arrow of schedule, inverse offers, answer, down and up is where a leader dies.
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until("an inverse offer and offers that tell the time", |s| {
            let told = |offer: &Offer| offer.unavailability.is_some();
            !s.inverse_offers.is_empty() && s.offers.values().any(told)
        })
        .await;
    // It is still asked the same by the next leader.
    let asked: Vec<String> = scheduler.inverse_offers.keys().cloned().collect();
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until("the same inverse offer", |s| {
            s.inverse_offers.keys().eq(&asked)
        })
        .await;
    let ids = asked.iter().map(|value| OfferId {
        value: value.clone(),
    });
    scheduler
        .framework
        .accept_inverse(ids)
        .await
        .expect("an answer");
    scheduler.kill_leader(&mut cluster).await;
    let status = call(&cluster, json!({"type": "GET_MAINTENANCE_STATUS"})).await;
    let machines = &status["get_maintenance_status"]["status"]["draining_machines"];
    assert_eq!(machines[0]["id"], machine, "{status}");
    assert_eq!(machines[0]["statuses"][0]["status"], "ACCEPT", "{status}");

    let start = json!({"type": "START_MAINTENANCE", "start_maintenance": {"machines": [machine]}});
    call(&cluster, start).await;
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until_all_are(TaskState::TaskLost, &["task"])
        .await;
    until_true("the agent has ended", || !cluster.runs(Member::Agent(1))).await;
    until_true("its task has, too", || !ledger.is_running("task")).await;
    // It is refused for as long as its machine is down.
    cluster.restart(Member::Agent(1));
    until_true("the agent has ended again", || {
        !cluster.runs(Member::Agent(1))
    })
    .await;
    let stop = json!({"type": "STOP_MAINTENANCE", "stop_maintenance": {"machines": [machine]}});
    call(&cluster, stop).await;
    scheduler.kill_leader(&mut cluster).await;
    cluster.restart(Member::Agent(1));
    scheduler
        .until("an offer of the same agent", |s| {
            let offers = s.offers.values();
            let mut fresh = offers.filter(|offer| offer.unavailability.is_none());
            fresh.any(|offer| offer.agent_id.value == id)
        })
        .await;
}

#[tokio::test]
async fn a_deactivated_agent_is_not_offered_by_the_next_leader_either() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let (mut cluster, mut scheduler, offer) = start_with_task("idle", &ledger).await;
    let id = offer.agent_id.value.clone();
    scheduler
        .until("an offer of what is left", |s| !s.offers.is_empty())
        .await;

    call(&cluster, agent_call("DEACTIVATE_AGENT", &id)).await;
    scheduler
        .until("it is taken back", |s| s.offers.is_empty())
        .await;
    scheduler.kill_leader(&mut cluster).await;
    // Its task runs on, and ends as it likes.
    ledger.release("task");
    scheduler
        .until_all_are(TaskState::TaskFinished, &["task"])
        .await;
    assert!(scheduler.offers.is_empty(), "{:?}", scheduler.offers);
    let shown = agent(&cluster, &id).await.expect("it is there");
    assert_eq!(shown["deactivated"], true, "{shown}");
    call(&cluster, agent_call("REACTIVATE_AGENT", &id)).await;
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until("an offer of the agent that is back", |s| {
            !s.offers.is_empty()
        })
        .await;
    ledger.assert_ran_once(["task"]);
}

#[tokio::test]
async fn an_agent_that_is_gone_is_refused_when_it_comes_back_and_its_tasks_are_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let (mut cluster, mut scheduler, offer) = start_with_task("gone", &ledger).await;
    let id = offer.agent_id.value.clone();

    cluster.kill(Member::Agent(1)).await;
    assert!(
        ledger.is_running("task"),
        "the task runs on without its agent"
    );
    call(&cluster, agent_call("MARK_AGENT_GONE", &id)).await;
    scheduler.kill_leader(&mut cluster).await;
    scheduler
        .until_all_are(TaskState::TaskGoneByOperator, &["task"])
        .await;
    assert_eq!(
        last(&scheduler, "task").reason(),
        Reason::AgentRemovedByOperator
    );
    assert!(ledger.is_running("task"), "nobody could tell the machine");

    cluster.restart(Member::Agent(1));
    until_true("the agent has ended", || !cluster.runs(Member::Agent(1))).await;
    until_true("its task has, too", || !ledger.is_running("task")).await;
    assert_eq!(agent(&cluster, &id).await, None);
    ledger.assert_ran_once(["task"]);
}

#[tokio::test]
async fn agents_that_were_forgotten_stay_forgotten_across_failovers() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let flags = [
        "--agents=2",
        // Longer than between two pings.
        "--master-flag=--agent-ping-timeout=2s",
        "--master-flag=--max-agent-ping-timeouts=3",
        "--master-flag=--registry-gc-interval=50ms",
        "--master-flag=--registry-max-agent-age=500ms",
    ];
    let mut cluster = Cluster::start(&flags).await;
    let mut scheduler = Scheduler::with(partition_aware("forgotten"), &cluster.masters()).await;
    scheduler
        .until("offers of both agents", |s| {
            let agents = s.offers.values().map(|offer| &offer.agent_id.value);
            agents.collect::<BTreeSet<_>>().len() == 2
        })
        .await;
    // On the one that is going to be unreachable runs a task.
    let away = own_id(&cluster, 1).await;
    let gone = own_id(&cluster, 2).await;
    let offers = scheduler.offers.values();
    let offer = offers.clone().find(|offer| offer.agent_id.value == away);
    let offer = offer.expect("an offer of both").clone();
    scheduler.offers.remove(&offer.id.value);
    let task = ledger.waiting_task("task").on(&offer);
    scheduler.launch(offer.id, vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["task"])
        .await;

    cluster
        .kill_all(&[Member::Agent(1), Member::Agent(2)])
        .await;
    call(&cluster, agent_call("MARK_AGENT_GONE", &gone)).await;
    // It is unreachable first, and given up when it was so for long enough.
    scheduler
        .until_all_are(TaskState::TaskGone, &["task"])
        .await;
    let states = scheduler.updates["task"].iter().map(TaskStatus::state);
    let states: Vec<TaskState> = states.collect();
    assert!(
        states.ends_with(&[TaskState::TaskUnreachable, TaskState::TaskGone]),
        "{states:?}"
    );
    scheduler.kill_leader(&mut cluster).await;
    // One that is still remembered as gone may be marked again.
    let nobody = until("nobody is remembered", || async {
        let told = answer(&cluster, agent_call("MARK_AGENT_GONE", &gone)).await?;
        (told == not_found(&gone)).then_some(())
    });
    scheduler.receive_during(nobody).await;
    // An agent that returns with one of these ids is refused, kills its tasks, and stays down.
    for agent in [1, 2] {
        cluster.restart(Member::Agent(agent));
        until_true("the agent has ended", || {
            !cluster.runs(Member::Agent(agent))
        })
        .await;
    }
    until_true("its task has, too", || !ledger.is_running("task")).await;
    scheduler.kill_leader(&mut cluster).await;
    for id in [&away, &gone] {
        assert_eq!(agent(&cluster, id).await, None);
        let told = until("an answer of the leader", || async {
            let told = answer(&cluster, agent_call("MARK_AGENT_GONE", id)).await?;
            (told.0 < 500).then_some(told)
        })
        .await;
        assert_eq!(told, not_found(id));
    }
    // With nothing left of what it was, a machine joins under an id that was never used.
    let agent_dir = cluster.info(Member::Agent(1)).dir.clone();
    std::fs::rename(&agent_dir, agent_dir.with_extension("old")).expect("a directory to move");
    cluster.restart(Member::Agent(1));
    scheduler
        .until("an offer of a new agent", |s| {
            let mut offers = s.offers.values();
            offers.any(|offer| ![&away, &gone].contains(&&offer.agent_id.value))
        })
        .await;
    ledger.assert_ran_once(["task"]);
}
