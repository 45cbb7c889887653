//! Randomized test of authorization: whatever a restricted principal calls, in any order and across leader failures,
//! every process that it starts runs as its user and in its role.
//!
//! `REGENCY_SEED` repeats the calls, though not their timing. `REGENCY_ROUNDS` sets the length.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use regency_chaos_tests::cluster::Member;
use regency_testkit::Rng;
use regency_testkit::prerequisites::{has_root, seed};
use regency_testkit::wait::{PATIENCE, until, until_true};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::access::fixture::{Fixture, JSON};
use crate::access::raw::{Subscription, framework_info};

const ROUNDS: u64 = 16;
/// Rounds of one framework.
const ROUNDS_PER_FRAMEWORK: u64 = 4;
const USERS: [&str; 4] = ["nobody", "root", "daemon", ""];
const ROLES: [&[&str]; 4] = [&["team"], &["team"], &["team", "ops"], &["*"]];

struct Tenant {
    world: Fixture,
    rng: Rng,
    /// Each process appends its kind, user and role.
    ledger: NamedTempFile,
    used_offers: BTreeSet<String>,
    n_names: u64,
}

/// A call that may change what an earlier one was authorized by.
enum Change {
    Subscribe(Value),
    Update(Value),
    App(String, Value),
}

impl Tenant {
    fn name(&mut self) -> String {
        self.n_names += 1;
        format!("n{}", self.n_names)
    }

    /// Executors are not given their role; it is that of their tasks.
    fn script(&self, kind: &str) -> String {
        format!(
            "echo {kind} $(id -un) ${{MESOS_ALLOCATION_ROLE:-team}} >> {}",
            self.ledger.path().display()
        )
    }

    fn lines(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.ledger.path()).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    /// Mostly without a user, so that another description decides.
    fn command(&mut self, kind: &str) -> Value {
        let user = self.rng.chance(35).then(|| self.rng.pick(&USERS).copied());
        json!({"value": self.script(kind), "user": user})
    }

    fn task(&mut self, offer: &Value, command: Value) -> Value {
        let name = self.name();
        json!({"name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"], "command": command,
            "resources": resources(&offer["allocation_info"])})
    }

    fn operation(&mut self, offer: &Value) -> Value {
        let command = self.command("task");
        let mut task = self.task(offer, command);
        let mut executor = json!({"executor_id": {"value": self.name()}, "framework_id": offer["framework_id"],
            "resources": resources(&offer["allocation_info"])});
        match self.rng.below(7) {
            0 => {
                executor["command"] = self.command("executor");
                (task["executor"], task["command"]) = (executor, Value::Null);
            }
            1 | 2 => {
                match self.rng.chance(50) {
                    true => executor["type"] = json!("DEFAULT"),
                    false => {
                        (executor["type"], executor["command"]) =
                            (json!("CUSTOM"), self.command("executor"))
                    }
                }
                return json!({"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": [task]}}});
            }
            3 => {
                task["command"]["value"] = json!(self.script("task") + "; sleep 1");
                task["health_check"] = json!({"type": "COMMAND", "command": self.command("check"), "delay_seconds": 0});
            }
            4 => task["resources"] = resources(&json!({"role": "ops"})),
            _ => {}
        }
        json!({"type": "LAUNCH", "launch": {"task_infos": [task]}})
    }

    fn change(&mut self, framework_id: &Value) -> Change {
        let user = *self.rng.pick(&USERS).unwrap();
        let roles = *self.rng.pick(&ROLES).unwrap();
        let mut info = framework_info(user, roles);
        info["id"] = framework_id.clone();
        let app = format!("/v2/apps/app{}?force=true", self.rng.below(2));
        match self.rng.below(6) {
            0..=2 => Change::Subscribe(info),
            3 => Change::Update(info),
            4 => Change::App(app, json!({"user": user})),
            _ => Change::App(app, self.app(user, roles[roles.len() - 1])),
        }
    }

    fn app(&self, user: &str, role: &str) -> Value {
        json!({"user": user, "role": role, "cpus": 0.01, "mem": 32, "cmd": self.script("app") + "; exec sleep 1000"})
    }

    async fn send(&self, subscription: &Subscription, change: Change) {
        let team = &self.world.team;
        let masters = self.world.cluster.masters();
        // Refused or not: only the ledger counts.
        match change {
            Change::Subscribe(info) => drop(Subscription::open(team, &masters, &info).await),
            Change::Update(info) => drop(
                subscription
                    .call("UPDATE_FRAMEWORK", json!({"framework_info": info}))
                    .await,
            ),
            Change::App(path, app) => {
                let body = app.to_string().into();
                drop(
                    team.request(
                        "PUT".parse().unwrap(),
                        &masters[0],
                        &path,
                        &JSON,
                        body,
                        PATIENCE,
                    )
                    .await,
                );
            }
        }
    }

    /// Subscribes until an offer comes that was not used.
    async fn offer(&self, info: &Value) -> (Subscription, Value) {
        let team = &self.world.team;
        let masters = self.world.cluster.masters();
        let used = &self.used_offers;
        until("an offer", || async {
            let subscription = Subscription::open(team, &masters, info).await?;
            let fresh = || {
                subscription
                    .offers()
                    .into_iter()
                    .rfind(|it| !used.contains(&it["id"].to_string()))
            };
            until_true("an offer, or the end of the stream", || {
                fresh().is_some() || subscription.stream.has_ended()
            })
            .await;
            fresh().map(|offer| (subscription, offer))
        })
        .await
    }

    /// An ACCEPT on a stream that was superseded is refused. Its offer then stays, and no other one comes.
    fn note_accept(&mut self, offer: &Value, status: Option<u16>) {
        if status == Some(202) {
            self.used_offers.insert(offer["id"].to_string());
        }
    }

    /// Launches while the framework changes. A frozen agent gets the launches only from the next leader.
    async fn round(&mut self, info: &mut Value, kills_leader: bool) {
        let (subscription, offer) = self.offer(info).await;
        *info = framework_info(self.rng.pick(&USERS).unwrap(), &["team"]);
        info["id"] = subscription.framework_id.clone();
        let operations: Vec<_> = (0..3).map(|_| self.operation(&offer)).collect();
        let [during, after] = [(); 2].map(|()| self.change(&subscription.framework_id));
        let freezes_agent = self.rng.chance(60);
        if freezes_agent {
            self.world.cluster.freeze(Member::Agent(1));
        }
        let accepted = subscription.call("ACCEPT", acceptance(&offer, &operations));
        let (status, ()) = tokio::join!(accepted, self.send(&subscription, during));
        self.note_accept(&offer, status);
        self.send(&subscription, after).await;
        if kills_leader {
            let leader = Member::Master(self.world.cluster.leader().await.node_id);
            self.world.cluster.kill(leader).await;
            self.world.cluster.restart(leader);
            drop(Subscription::open(&self.world.team, &self.world.cluster.masters(), info).await);
        }
        if freezes_agent {
            self.world.cluster.thaw(Member::Agent(1));
        }
    }

    /// Runs an allowed task, which the agent gets after all earlier ones, and waits until none is on its way.
    async fn settle(&mut self, info: &Value, kind: &str) {
        let subscription = loop {
            let (subscription, offer) = self.offer(info).await;
            let task = self.task(
                &offer,
                json!({"value": self.script(kind), "user": "nobody"}),
            );
            let id = task["task_id"].clone();
            let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
            let status = subscription
                .call("ACCEPT", acceptance(&offer, &[launch]))
                .await;
            self.note_accept(&offer, status);
            let state = || {
                let event = subscription
                    .stream
                    .events()
                    .into_iter()
                    .find(|it| it["update"]["status"]["task_id"] == id)?;
                Some(event["update"]["status"]["state"].clone())
            };
            until_true("a status of the allowed task", || {
                state().is_some() || subscription.stream.has_ended()
            })
            .await;
            // Otherwise its offer was rescinded, or too small.
            if state().is_some_and(|it| it == "TASK_STARTING" || it == "TASK_RUNNING") {
                break subscription;
            }
        };
        until_true(kind, || {
            self.lines().iter().any(|line| line.starts_with(kind))
        })
        .await;
        subscription.call("TEARDOWN", Value::Null).await;
    }
}

fn resources(allocation: &Value) -> Value {
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}, "allocation_info": allocation});
    json!([
        scalar("cpus", 0.01),
        scalar("mem", 32.0),
        scalar("disk", 1.0)
    ])
}

fn acceptance(offer: &Value, operations: &[Value]) -> Value {
    json!({"offer_ids": [offer["id"]], "operations": operations, "filters": {"refuse_seconds": 0}})
}

#[tokio::test]
async fn no_process_runs_as_a_user_or_in_a_role_that_the_acls_deny() {
    if !has_root() {
        return;
    }
    let seed = seed();
    let ledger = NamedTempFile::new_in("/tmp").unwrap();
    std::fs::set_permissions(ledger.path(), Permissions::from_mode(0o666)).unwrap();
    let mut tenant = Tenant {
        world: Fixture::with(&["--master-flag=--offer-timeout=1secs"]).await,
        rng: Rng::new(seed),
        ledger,
        used_offers: BTreeSet::new(),
        n_names: 0,
    };
    let n_rounds = std::env::var("REGENCY_ROUNDS").map_or(ROUNDS, |it| it.parse().unwrap());
    for framework in 0..n_rounds / ROUNDS_PER_FRAMEWORK {
        let first_user = if framework % 2 == 0 {
            "nobody"
        } else {
            *tenant.rng.pick(&USERS).unwrap()
        };
        let mut info = framework_info(first_user, &["team"]);
        let deadly = tenant.rng.below(ROUNDS_PER_FRAMEWORK);
        for round in 0..ROUNDS_PER_FRAMEWORK {
            tenant.round(&mut info, round == deadly).await;
        }
        tenant.settle(&info, &format!("allowed-{framework}-")).await;
    }
    let app = tenant.app("nobody", "team").to_string();
    let master = tenant.world.cluster.masters().remove(0);
    until("an allowed app runs", || async {
        let put = tenant.world.team.request(
            "PUT".parse().unwrap(),
            &master,
            "/v2/apps/last",
            &JSON,
            app.clone().into(),
            PATIENCE,
        );
        put.await.ok()?;
        tenant
            .lines()
            .iter()
            .any(|line| line.starts_with("app "))
            .then_some(())
    })
    .await;
    let lines = tenant.lines();
    let denied: Vec<_> = lines
        .iter()
        .filter(|line| !line.ends_with(" nobody team"))
        .collect();
    assert!(
        denied.is_empty(),
        "REGENCY_SEED={seed}: {denied:?} among {} processes",
        lines.len()
    );
}
