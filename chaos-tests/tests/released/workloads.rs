//! An upgrade under apps with data, a scheduled job and pools, judged by what processes and volumes did.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regency_chaos::invariants::check_stateful;
use regency_chaos::stateful_history::AppKind::{self, Database, Single, Web};
use regency_chaos::stateful_history::{AppState, DesiredApp, StatefulHistory};
use regency_chaos::stateful_ledger::{APP_POOL, StatefulLedger, complete_lines};
use regency_chaos_tests::cluster::Member;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::until_true;
use serde_json::{Value, json};

use super::{AGENTS, MASTERS, Upgrade};

/// Runs of the job for which each state of the cluster is observed.
const OBSERVED_RUNS: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn an_upgrade_destroys_and_restarts_nothing_and_a_suspended_app_resumes_on_its_data() {
    let mut site = Site::deploy().await;
    let before = site.history();
    assert_eq!(before.volumes.len(), 8, "{before:?}");
    let new = site.upgrade.new.clone();

    for id in [1, 2] {
        site.upgrade.change(Member::Master(id), &new).await;
        for leader in [id, 3] {
            site.upgrade.transfer_leadership(leader).await;
            site.assert_unchanged(&before).await;
        }
    }
    site.upgrade.change(Member::Master(3), &new).await;
    site.upgrade.level_rises().await;
    site.assert_unchanged(&before).await;
    for id in AGENTS {
        site.upgrade.change(Member::Agent(id), &new).await;
        site.assert_unchanged(&before).await;
    }
    for id in MASTERS {
        site.upgrade.transfer_leadership(id).await;
    }
    site.assert_unchanged(&before).await;

    site.apply(
        1,
        &[
            ("suspended", Database, 1),
            ("shrunk", Database, 1),
            ("steady", Database, 1),
            ("recreated", Database, 1),
            ("single", Single, 1),
            ("web", Web, 2),
        ],
    )
    .await;
    for instances in [2, 3] {
        site.apply(1, &[("shrunk", Database, instances)]).await;
    }
    let after = site.history();
    for verdict in check_stateful(&after) {
        assert_eq!(verdict.n_violations, 0, "{verdict:?} in {after:#?}");
    }
    assert_eq!(after.volumes.len(), before.volumes.len());
    let due_times = due_times(&site.due_file());
    let distinct: BTreeSet<&String> = due_times.iter().collect();
    assert_eq!(distinct.len(), due_times.len(), "{due_times:?}");
    site.upgrade.finish().await;
}

/// A cluster of the earlier release with its workload.
struct Site {
    upgrade: Upgrade,
    ledger: StatefulLedger,
    dir: tempfile::TempDir,
}

impl Site {
    async fn deploy() -> Self {
        // The removed app has a ledger of its own, so its namesake must start on an empty volume.
        let removed_dir = tempfile::tempdir().expect("a directory");
        let mut site = Self {
            upgrade: Upgrade::begin(&["--master-flag=--offer-timeout=10secs"]).await,
            ledger: StatefulLedger::in_dir(removed_dir.path()),
            dir: tempfile::tempdir().expect("a directory"),
        };
        // The framework keeps its tasks, but would hold all offers.
        let suppressed = site.upgrade.scheduler.framework.suppress(&[]).await;
        suppressed.expect("an answer");
        site.regency("pool", &["set", APP_POOL, "--guarantee", "cpus:1"])
            .await;
        site.regency("pool", &["set", "batch", "--limit", "cpus:1"])
            .await;
        site.apply(0, &[("recreated", Database, 1)]).await;
        site.regency("service", &["remove", "recreated"]).await;
        site.ledger = StatefulLedger::in_dir(site.dir.path());

        site.apply(
            0,
            &[
                ("suspended", Database, 3),
                ("shrunk", Database, 3),
                ("steady", Database, 1),
                ("recreated", Database, 1),
                ("single", Single, 1),
                ("web", Web, 2),
            ],
        )
        .await;
        for instances in [2, 1] {
            site.apply(
                0,
                &[
                    ("suspended", Database, instances),
                    ("shrunk", Database, instances),
                ],
            )
            .await;
        }
        site.apply(0, &[("suspended", Database, 0)]).await;
        let job = json!({
            "id": "tick",
            "schedules": [{"id": "often", "cron": "*/2 * * * * * *"}],
            "run": {
                "cmd": r#"echo "$REGENCY_DUE" >> "$DUE_FILE""#, "env": {"DUE_FILE": site.due_file()},
                "cpus": 0.1, "mem": 32, "pools": ["batch"],
            },
        });
        site.apply_file("job", &[job]).await;
        site
    }

    async fn regency(&mut self, command: &str, args: &[&str]) {
        let operator = Operator::for_masters(self.upgrade.cluster.masters());
        let output = self
            .upgrade
            .scheduler
            .receive_during(operator.regency(command, args))
            .await;
        assert!(
            output.status.success(),
            "{command} {args:?}: {}{}",
            text(&output.stdout),
            text(&output.stderr)
        );
    }

    async fn apply_file(&mut self, command: &str, definitions: &[Value]) {
        let parts: Vec<String> = definitions
            .iter()
            .map(|it| format!("---\n{it}\n"))
            .collect();
        let file = self.dir.path().join("definitions.yaml");
        std::fs::write(&file, parts.concat()).expect("a file");
        self.regency(command, &["apply", &file.to_string_lossy()])
            .await;
    }

    /// Deploys a revision of apps, each with its number of instances.
    async fn apply(&mut self, revision: usize, apps: &[(&str, AppKind, usize)]) {
        let mut definitions = Vec::new();
        for &(app, kind, instances) in apps {
            let desired = DesiredApp {
                app: app.to_owned(),
                kind,
                revision,
                instances,
            };
            definitions.push(self.ledger.note_apply(&desired).expect("a ledger"));
        }
        self.apply_file("service", &definitions).await;
        let ledger = &self.ledger;
        let settled = until_true("the ordered processes serve", || {
            let state = ledger.state().expect("a ledger");
            state.apps.values().all(AppState::is_settled)
        });
        self.upgrade.scheduler.receive_during(settled).await;
    }

    fn due_file(&self) -> PathBuf {
        self.dir.path().join("due")
    }

    fn history(&self) -> StatefulHistory {
        let work_dirs = AGENTS.map(|id| self.upgrade.cluster.info(Member::Agent(id)).dir.clone());
        self.ledger.history(&work_dirs).expect("a ledger")
    }

    /// The job goes on, and no process or volume of an app has come or gone.
    async fn assert_unchanged(&mut self, before: &StatefulHistory) {
        let file = self.due_file();
        let n_runs = due_times(&file).len() + OBSERVED_RUNS;
        let observed = until_true("the job goes on", || due_times(&file).len() >= n_runs);
        self.upgrade.scheduler.receive_during(observed).await;
        let now = self.history();
        assert_eq!(now.events, before.events);
        assert_eq!(now.volumes, before.volumes);
    }
}

/// The due time of each run of the job.
fn due_times(file: &Path) -> Vec<String> {
    complete_lines(file).expect("due times")
}
