//! Test fixture: a master with ACLs, whose engines do not run, so that only requests change its documents.

use std::collections::BTreeMap;

use regency_auth::Action;
use regency_runtime::TaskSet;
use regency_state::{Command, DocumentWrite, State, WriteDocuments};
use regency_testkit::malformed::Request;
use regency_testkit::wait::until;
use regency_workload::document;
use regency_workload::store::{CAPACITY_KIND, StoreSize};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{TestMaster, propose};
use crate::context::MasterContext;
use crate::scaling::GroupRounds;
use crate::workload::driver::Rounds as _;

/// It may do everything.
pub(crate) const ADMIN: &str = "admin";
/// It may see everything, and do nothing.
pub(crate) const VIEWER: &str = "viewer";
/// It may do everything but use secrets.
pub(crate) const ON_CALL: &str = "on-call";
/// Each may see and run the tasks of the user and the role of its own name.
pub(crate) const TEAMS: [&str; 2] = ["bank", "shop"];

pub(crate) struct WorkloadMaster {
    pub(crate) master: TestMaster,
    folder: TempDir,
}

fn acls() -> Value {
    let lists = Action::ALL.iter().map(|action| {
        let principals = match action {
            Action::UseSecrets => vec![ADMIN],
            _ if action.list().starts_with("view_") => vec![ADMIN, ON_CALL, VIEWER],
            _ => vec![ADMIN, ON_CALL, "golden-principal"],
        };
let mut entries = vec![json!({"principals": {"values": principals}, action.object_key(): {"type": "ANY"}})];
if matches!(action, Action::ViewTasks | Action::RunTasks | Action::RegisterFrameworks) {
entries.extend(TEAMS.map(|team| json!({"principals": {"values": [team]}, action.object_key(): {"values": [team]}})));
}
(action.list(), json!(entries))
    });
    lists.chain([("permissive", json!(false))]).collect()
}

/// `line` is a method and a URL.
pub(crate) fn request(principal: &str, line: &str, body: &Value) -> Request {
    let (method, path) = line.split_once(' ').expect("a method and a URL");
    Request {
        method: method.to_owned(),
        path: path.to_owned(),
        headers: vec![
            ("content-type".into(), "application/json".into()),
            (
                "authorization".into(),
                format!("Bearer token-of-{principal}"),
            ),
        ],
        body: if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into()
        },
    }
}

impl WorkloadMaster {
    pub(crate) async fn start() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let tokens = [ADMIN, VIEWER, ON_CALL, TEAMS[0], TEAMS[1]]
            .map(|it| json!({"principal": it, "token": format!("token-of-{it}")}));
        let files = [
            ("acls", acls().to_string()),
            ("tokens", json!({"tokens": tokens}).to_string()),
            ("secrets-key-file", "k".repeat(40)),
        ];
        let flags = files.map(|(flag, text)| {
            let path = folder.path().join(flag);
            std::fs::write(&path, text).expect("a file");
            format!("--{flag}={}", path.display())
        });
        // Responses wait for this one, and without a machine program it writes nothing.
        let duties = |cx: &MasterContext| {
            cx.framework_duties()
                .into_iter()
                .filter(|it| it.name == GroupRounds::NAME)
                .collect()
        };
        let master = TestMaster::start_with(&flags.each_ref().map(String::as_str), duties).await;
        Self { master, folder }
    }

    pub(crate) fn cx(&self) -> &MasterContext {
        &self.master.cx
    }

    pub(crate) fn state(&self) -> State {
        self.master.consensus.state().get().state.clone()
    }

    /// A request of the administrator that must succeed.
    pub(crate) async fn ok(&self, line: &str, body: Value) -> Value {
        let (status, text) = self.master.send(&request(ADMIN, line, &body)).await;
        assert!(status < 300, "{line}: {status} {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(crate) async fn commit(&self, writes: Vec<DocumentWrite>) {
        propose(
            &self.master.consensus,
            Command::WriteDocuments(WriteDocuments { writes }),
        )
        .await;
    }

    /// Stores any text as a document of the administrator.
    pub(crate) async fn put(&self, key: &str, text: &str) {
        let write = DocumentWrite {
            value: Some(text.to_owned().into()),
            principal: Some(ADMIN.to_owned()),
            ..document::remove(&self.state(), key.to_owned())
        };
        self.commit(vec![write]).await;
    }

    /// Gives the stores a capacity that any document exceeds.
    pub(crate) async fn fill_stores(&self) {
        let shrink = |store| {
            document::put(
                &self.state(),
                format!("{}{store}", CAPACITY_KIND.prefix),
                &StoreSize::new(2, 2),
                None,
            )
        };
        self.commit(["services", "jobs", "secrets"].map(shrink).into())
            .await;
    }

    /// Returns to the documents of an earlier state.
    pub(crate) async fn restore_documents(&self, earlier: &State) {
        let state = self.state();
        let writes = earlier.documents_since(&state).map(|change| DocumentWrite {
            key: change
                .after
                .or(change.before)
                .expect("one of both")
                .key
                .clone(),
            expected_version: change.before.map(|it| it.version),
            value: change.after.map(|it| it.value.clone()),
            principal: change.after.and_then(|it| it.principal.clone()),
        });
        self.commit(writes.collect()).await;
    }

    /// Creates something for every route to change. Returns the value of each placeholder in paths and examples.
    pub(crate) async fn populate(&self) -> BTreeMap<&'static str, String> {
        let secret = json!({"data": "eA=="});
        self.ok("PUT /regency/secrets/batch", secret).await;
        let rotated = format!("{}\n{}", "n".repeat(40), "k".repeat(40));
        std::fs::write(self.folder.path().join("secrets-key-file"), rotated).expect("a file");
        self.ok("PUT /regency/pools/batch", json!({"weight": 2}))
            .await;
        self.ok("PUT /regency/budgets/ci", json!({"refill": 1}))
            .await;
        self.ok(
            "PUT /regency/agent-groups/batch",
            json!({"resources": "cpus:1;mem:64", "max": 1}),
        )
        .await;
        let token = self
            .ok(
                "POST /regency/tokens",
                json!({"principal": "ci", "ttl_seconds": 3600}),
            )
            .await;
        self.put("tokens/damaged", "{").await;
        let hold =
            json!({"format": 1, "value": {"hostname": "held", "start_ns": 0, "is_down": false}});
        self.put("restore/maintenance/held@", &hold.to_string())
            .await;
        let first = self
            .ok(
                "PUT /v2/apps/site/web",
                json!({"cmd": "first", "cpus": 0.1, "application": "site"}),
            )
            .await;
        let second = self
            .ok("PUT /v2/apps/site/web?force=true", json!({"cmd": "second"}))
            .await;
        for cmd in ["first", "second"] {
            let body = json!({"cmd": cmd, "cpus": 99, "canary": {}});
            self.ok("PUT /v2/apps/site/canary?force=true", body).await;
        }
        let run = json!({"cmd": "true", "cpus": 99});
        self.ok("PUT /v2/apps/site/created", run.clone()).await;
        let jobs = json!([
            {"id": "dump", "run": run},
            {"id": "backup", "run": run, "dependencies": [{"id": "dump", "condition": "done"}],
             "schedules": [{"id": "leap-day", "cron": "0 0 29 2 *"}]},
        ]);
        let paused = json!({"run": run, "schedules": jobs[1]["schedules"]});
        self.ok("PUT /regency/jobs/paused", paused).await;
        self.ok("POST /regency/jobs/paused/pause", Value::Null)
            .await;
        self.ok(
            "PUT /regency/jobs/left",
            json!({"run": run, "application": "site"}),
        )
        .await;
        let started = self.ok("POST /regency/runs", jobs).await;
        self.ok("POST /regency/jobs/dump/stop", Value::Null).await;
        let task = self.run_engines().await;
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let run = text(&started["runs"]["backup"]);
        // One run is held, and one is unknown in a peer.
        self.edit_run(&format!("jobs/run/backup/{run}"), "epoch", json!(1))
            .await;
        let placed = self.ok("POST /regency/jobs/paused/runs", Value::Null).await;
        let key = format!("jobs/run/paused/{}", text(&placed["id"]));
        self.edit_run(&key, "route", json!({"placement": {"cluster": "west"}}))
            .await;
        let ledger = json!({
            "created": first["version"], "adopted": [], "volumes": [], "is_order_guessed": false,
            "lost": [{"instance": "site_web.instance-1a2b3c4d", "hostname": "a1"}],
        });
        self.put(
            "services/volumes/site/web",
            &json!({"format": 1, "value": ledger}).to_string(),
        )
        .await;
        let owner = json!({"app": "/site/old", "user": "root", "role": "*"});
        self.put(
            "services/external/left",
            &json!({"format": 1, "value": owner}).to_string(),
        )
        .await;
        let fixed = [
            ("volumes/{volume}/release", "volumes/left/release"),
            ("{volume}", "site_web.1a2b3c4d"),
            ("promote/{app}", "promote/site/canary"),
            ("rollback/{app}", "rollback/site/created"),
            ("{app}", "site/web"),
            ("{group}", "site"),
            ("jobs/{job}/resume", "jobs/paused/resume"),
            ("jobs/{job}/give-up", "jobs/paused/give-up"),
            ("jobs/{job}/prune", "jobs/left/prune"),
            ("{job}", "backup"),
            ("{schedule}", "leap-day"),
            ("{name}", "batch"),
            ("{principal}", "ci"),
            ("{store}", "jobs"),
            ("{key}", "tokens/damaged"),
            ("{agent_id}", &self.master.ids.agent),
        ];
        let mut values = BTreeMap::from(fixed.map(|(name, value)| (name, value.to_owned())));
        values.extend([
            ("{run}", run),
            ("{task}", task),
            ("{version}", text(&first["version"])),
            ("tokens/{id}", format!("tokens/{}", text(&token["id"]))),
            (
                "deployments/{id}",
                format!("deployments/{}", text(&second["deploymentId"])),
            ),
        ]);
        values
    }

    async fn edit_run(&self, key: &str, field: &str, value: Value) {
        let mut run: Value =
            serde_json::from_slice(&self.state().document(key).expect("a run").value)
                .expect("JSON");
        run["value"][field] = value;
        self.put(key, &run.to_string()).await;
    }

    /// Until the stopped run has ended and the app has a task, whose id is returned.
    async fn run_engines(&self) -> String {
        let TestMaster {
            leader, ids, cx, ..
        } = &self.master;
        let teardown =
            json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": ids.framework}}});
        self.ok("POST /api/v1", teardown).await;
        leader.attachments.attach(
            ids.agent.parse().expect("an id"),
            Default::default(),
            leader.clock.monotonic_ms(),
        );
        let mut engines = TaskSet::default();
        for duty in cx
            .framework_duties()
            .iter()
            .filter(|it| it.name != GroupRounds::NAME)
        {
            duty.spawn(leader, &mut engines);
        }
        let task = until("the engines have acted", || async {
            let run = self
                .ok("GET /regency/jobs/dump/runs/latest", Value::Null)
                .await;
            let tasks = self.ok("GET /v2/tasks", Value::Null).await;
            tasks["tasks"][0]["id"]
                .as_str()
                .filter(|_| run["state"] == "stopped")
                .map(str::to_owned)
        });
        let task = task.await;
        // No round is in flight while these are held.
        let _services = cx.services.engine.lock().await;
        let _jobs = cx.jobs.engine.lock().await;
        drop(engines);
        task
    }
}
