//! Upgrade tests: clusters that an earlier release created are upgraded to this build.
//!
//! `REGENCY_RELEASED=$(chaos-tests/support/released) cargo test --workspace --test end_to_end released:: -- --ignored --skip stopped_masters::`
//! builds the previous release and runs them. `stopped_masters` needs an older one, such as 0.3.0.

mod mixed_masters;
mod rollouts;
mod stopped_masters;
mod workloads;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::operator::Operator;
use regency_chaos_tests::scheduler::Scheduler;
use regency_chaos_tests::writes::{Writes, framework_ids_at};
use regency_client::Http;
use regency_client::v1::{TaskId, TaskState};
use regency_testkit::wait::{PATIENCE, until, until_true};
use serde_json::{Value, json};

/// The variable that names the binary of the earlier release.
const RELEASED: &str = "REGENCY_RELEASED";
const MASTERS: [u64; 3] = [1, 2, 3];
const AGENTS: [u64; 2] = [1, 2];
/// Often enough that states are compared, and snapshots written, in a short test.
const FLAGS: [&str; 4] = [
    "--no-demo",
    "--no-restart",
    "--master-flag=--state-hash-every-entries=50",
    "--master-flag=--snapshot-every-entries=100",
];
/// More entries than lie between two snapshots.
const WRITES: usize = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn members_are_upgraded_one_after_the_other_while_tasks_run_and_nothing_is_lost() {
    let mut upgrade = Upgrade::begin(&[]).await;
    let old = upgrade.old.clone();
    let new = upgrade.new.clone();
    let writes = Writes::start(1, &upgrade.cluster.masters());
    let leader = upgrade.cluster.agreed_leader().await.node_id;
    let followers: Vec<u64> = MASTERS.into_iter().filter(|id| *id != leader).collect();

    // Each release leads masters and agents of the other one, and a master may go back.
    let first = Member::Master(followers[0]);
    upgrade.change(first, &new).await;
    // The alert for mixed versions compares these labels.
    let versions = (
        upgrade.exported_version(followers[0]).await,
        upgrade.exported_version(leader).await,
    );
    assert_eq!(versions.0.as_deref(), Some(env!("CARGO_PKG_VERSION")));
    assert_ne!(versions.0, versions.1);
    upgrade.lead(followers[0]).await;
    upgrade.lead(leader).await;
    upgrade.change(first, &old).await;
    upgrade.lead(followers[0]).await;
    for id in followers.into_iter().chain([leader]) {
        upgrade.change(Member::Master(id), &new).await;
        upgrade.launch().await;
    }
    upgrade.level_rises().await;
    for id in AGENTS {
        upgrade.change(Member::Agent(id), &new).await;
        upgrade.launch().await;
    }

    let written = writes.stop();
    let written = upgrade.scheduler.receive_during(written).await;
    for master in upgrade.cluster.masters() {
        let known = framework_ids_at(&master).await;
        let lost: Vec<&String> = written.difference(&known).collect();
        assert!(lost.is_empty(), "{master} lost {lost:?}");
    }
    upgrade.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn upgraded_agents_limit_as_before_and_their_tasks_can_be_killed() {
    let mut upgrade = Upgrade::begin(&[]).await;
    // One process leaves the session of its command.
    let stays = "setsid sleep 1000 & exec sleep 1000";
    upgrade.run("stays", stays, &[TaskState::TaskRunning]).await;
    let end_before = upgrade.exceed_memory("grows-before").await;
    let new = upgrade.new.clone();
    for id in AGENTS {
        upgrade.change(Member::Agent(id), &new).await;
    }
    let state = upgrade.scheduler.state("stays");
    assert_eq!(state, Some(TaskState::TaskRunning));
    assert!(upgrade.ledger.processes("stays").len() > 1);

    assert_eq!(upgrade.exceed_memory("grows-after").await, end_before);
    let stays = TaskId {
        value: "stays".to_owned(),
    };
    let killed = upgrade.scheduler.framework.kill(stays, None);
    killed.await.expect("an answer");
    let killed = TaskState::TaskKilled;
    upgrade.scheduler.until_all_are(killed, &["stays"]).await;
    until_true("nothing of it runs", || {
        upgrade.ledger.processes("stays").is_empty()
    })
    .await;
    upgrade.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn directories_that_a_power_failure_left_are_opened_whole_over_sled() {
    directories_are_opened_whole("sled").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn directories_that_a_power_failure_left_are_opened_whole_over_segments() {
    directories_are_opened_whole("segment").await;
}

async fn directories_are_opened_whole(engine: &str) {
    let engine = format!("--master-flag=--log-engine={engine}");
    let mut upgrade = Upgrade::begin(&[&engine]).await;
    for settings in [
        json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [
            {"role": "limited", "limits": {"cpus": {"value": 1}}}]}}),
        json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": [
            {"role": "heavy", "weight": 2.5}]}}),
        json!({"type": "UPDATE_MAINTENANCE_SCHEDULE", "update_maintenance_schedule": {"schedule": {
            "windows": [{"machine_ids": [{"hostname": "elsewhere"}],
                "unavailability": {"start": {"nanoseconds": 4_000_000_000_000_000_000_i64}}}]}}}),
    ] {
        upgrade.call(&settings).await;
    }
    let writes = Writes::start(4, &upgrade.cluster.masters());
    let written = async {
        writes.reach(WRITES).await;
        writes.stop().await
    };
    let written = upgrade.scheduler.receive_during(written).await;
    let before = upgrade.settings_and_agents().await;

    let members = upgrade.cluster.members();
    upgrade.cluster.kill_all(&members).await;
    // Nobody is there who could see the end of this one.
    let ends = upgrade.running.remove(0);
    upgrade.ledger.release(&ends);
    let new = upgrade.new.clone();
    for member in members {
        let run_new = |argv: &mut Vec<String>| new.clone_into(&mut argv[0]);
        upgrade.cluster.restart_with(member, run_new);
    }
    let leader = upgrade.cluster.agreed_leader();
    upgrade.scheduler.receive_during(leader).await;
    let finished = TaskState::TaskFinished;
    upgrade.scheduler.until_all_are(finished, &[&ends]).await;
    assert_eq!(upgrade.settings_and_agents().await, before);
    for master in upgrade.cluster.masters() {
        let known = framework_ids_at(&master).await;
        let lost: Vec<&String> = written.difference(&known).collect();
        assert!(lost.is_empty(), "{master} lost {lost:?}");
    }
    upgrade.level_rises().await;
    upgrade.launch().await;
    upgrade.finish().await;
}

fn released_program() -> PathBuf {
    let program = std::env::var_os(RELEASED).map(PathBuf::from);
    program.unwrap_or_else(|| panic!("{RELEASED} must name an earlier release"))
}

/// A cluster of the earlier release, and what must outlive its upgrade.
struct Upgrade {
    cluster: Cluster,
    old: String,
    new: String,
    scheduler: Scheduler,
    ledger: Ledger,
    /// Tasks that run until they are released.
    running: Vec<String>,
    n_launched: usize,
    _dir: tempfile::TempDir,
}

impl Upgrade {
    /// Starts the cluster, and a task on each agent.
    async fn begin(flags: &[&str]) -> Self {
        let old = released_program();
        let cluster = Cluster::start_program(&old, &[&FLAGS[..], flags].concat()).await;
        let dir = tempfile::tempdir().expect("a directory");
        let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
        let mut upgrade = Self {
            old: text(&old),
            new: text(binary::regency()),
            scheduler: Scheduler::start("upgraded", &cluster.masters()).await,
            cluster,
            ledger: Ledger::new(dir.path()),
            running: Vec::new(),
            n_launched: 0,
            _dir: dir,
        };
        let mut agents = BTreeSet::new();
        while agents.len() < AGENTS.len() {
            agents.insert(upgrade.launch().await);
        }
        upgrade
    }

    /// Launches a task that runs until the end. Gives the agent on which it does.
    async fn launch(&mut self) -> String {
        let offer = self.scheduler.take_offer().await;
        let id = format!("t{}", self.n_launched);
        let task = self.ledger.waiting_task(&id).on(&offer);
        self.scheduler.launch(offer.id, vec![task]).await;
        let running = TaskState::TaskRunning;
        self.scheduler.until_all_are(running, &[&id]).await;
        self.running.push(id);
        self.n_launched += 1;
        offer.agent_id.value
    }

    /// Launches a task that runs these lines of shell, and waits until it is in one of these states.
    async fn run(&mut self, id: &str, lines: &str, states: &[TaskState]) {
        let offer = self.scheduler.take_offer().await;
        let task = self.ledger.task(id, lines).on(&offer);
        self.scheduler.launch(offer.id, vec![task]).await;
        let reached = |it: &Scheduler| it.state(id).is_some_and(|state| states.contains(&state));
        self.scheduler
            .until(&format!("{id} is one of {states:?}"), reached)
            .await;
        self.n_launched += 1;
    }

    /// Runs a task that takes 200 MB and asked for 32. Gives its end.
    async fn exceed_memory(&mut self, id: &str) -> Option<TaskState> {
        let grows = "head -c 200M /dev/zero | tail > /dev/null";
        self.run(id, grows, &[TaskState::TaskFinished, TaskState::TaskFailed])
            .await;
        self.scheduler.state(id)
    }

    /// The version in the build metric of a master.
    async fn exported_version(&self, id: u64) -> Option<String> {
        let address = &self.cluster.info(Member::Master(id)).http;
        let answer = Http::default().get(address, "/metrics", PATIENCE).await;
        let text = answer.expect("an answer").text();
        let line = text
            .lines()
            .find(|line| line.starts_with("regency_build_info{"))?;
        let (_, rest) = line.split_once("version=\"").expect("a version");
        rest.split('"').next().map(str::to_owned)
    }

    /// Asks a member to stop, and starts it with another program.
    async fn change(&mut self, member: Member, program: &str) {
        let cluster = &mut self.cluster;
        let changed = async {
            cluster.terminate(member).await;
            cluster.restart_with(member, |argv| program.clone_into(&mut argv[0]));
            cluster.agreed_leader().await;
        };
        self.scheduler.receive_during(changed).await;
    }

    /// Lets a master lead, and launch a task.
    async fn lead(&mut self, id: u64) {
        self.transfer_leadership(id).await;
        self.launch().await;
    }

    async fn transfer_leadership(&mut self, id: u64) {
        let cluster = &self.cluster;
        let operator = Operator::for_masters(cluster.masters());
        let to = id.to_string();
        let led = until("leadership transferred", || async {
            if cluster.agreed_leader().await.node_id == id {
                return Some(());
            }
            // Refused while it has to catch up.
            operator.run(&["transfer-leader", &to]).await;
            None
        });
        self.scheduler.receive_during(led).await;
    }

    /// Waits until the cluster is at the highest level of this release, and all masters have the same state.
    async fn level_rises(&mut self) {
        let http = Http::default();
        let masters = self.cluster.masters();
        let risen = until("the level rises on all, and their states agree", || async {
            for master in &masters {
                let answer = http.get(master, "/regency/status", PATIENCE).await;
                let status: Value = serde_json::from_slice(&answer.ok()?.body).expect("JSON");
                let risen = status["feature_level"] == status["feature_level_max"];
                if !risen || status["state_hash"]["agree"] != 3 {
                    return None;
                }
            }
            Some(())
        });
        // There is something to compare.
        let writes = Writes::start(1, &masters);
        self.scheduler.receive_during(risen).await;
        self.scheduler.receive_during(writes.stop()).await;
    }

    /// Makes a call of an operator until it is answered with 200.
    async fn call(&mut self, call: &Value) -> Value {
        let headers = [
            ("content-type", "application/json"),
            ("accept", "application/json"),
        ];
        let http = Http::default();
        let cluster = &self.cluster;
        let what = format!("{call} is done");
        let done = until(&what, || async {
            let leader = cluster.leader().await.node_id;
            let leader = &cluster.info(Member::Master(leader)).http;
            let body = call.to_string().into();
            let answer = http.post(leader, "/api/v1", &headers, body, PATIENCE);
            let answer = answer.await.ok()?;
            (answer.status == 200).then(|| serde_json::from_slice(&answer.body))
        });
        // Changes are answered with nothing.
        self.scheduler
            .receive_during(done)
            .await
            .unwrap_or(Value::Null)
    }

    /// The masters' view of settings and agents.
    async fn settings_and_agents(&mut self) -> [Value; 4] {
        let mut known = [
            "GET_QUOTA",
            "GET_WEIGHTS",
            "GET_MAINTENANCE_SCHEDULE",
            "GET_AGENTS",
        ]
        .map(|what| json!({"type": what}));
        for what in &mut known {
            *what = self.call(what).await;
        }
        let agents = known[3]["get_agents"]["agents"].as_array();
        let agents = agents.expect("agents").iter().map(|agent| {
            json!([
                agent["agent_info"]["id"],
                agent["agent_info"]["hostname"],
                agent["total_resources"],
            ])
        });
        known[3] = agents.collect();
        known
    }

    /// All tasks still run, ran once, and end when they are told to.
    async fn finish(mut self) {
        let running: Vec<&str> = self.running.iter().map(String::as_str).collect();
        for task in &running {
            let state = self.scheduler.state(task);
            assert_eq!(state, Some(TaskState::TaskRunning), "{task}");
            self.ledger.release(task);
        }
        let finished = TaskState::TaskFinished;
        self.scheduler.until_all_are(finished, &running).await;
        let runs = self.ledger.runs();
        assert_eq!(runs.len(), self.n_launched, "{runs:?}");
        assert!(runs.values().all(|n| *n == 1), "{runs:?}");
    }
}
