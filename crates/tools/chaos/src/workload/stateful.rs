//! A workload client that upgrades, scales and suspends the apps of [`crate::stateful_history`].
//!
//! The *ledger* is a file with all applied definitions, and with the starts and stops of all processes. Like an
//! operator's own files, it is not turned back when the cluster is restored from a backup. The apps outlive a client,
//! and the next client finds them in the ledger.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use http::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Phase;
use super::requests::{PAUSE, RetryingClient};
use crate::finding::ensure_or_finding;
use crate::recorder::Recorder;
use crate::stateful_history::{AppKind, AppState, DesiredApp};
use crate::stateful_ledger::{APP_POOL, StatefulLedger};

/// The pool of the jobs that run beside the apps.
pub(super) const JOB_POOL: &str = "chaos-batch";
/// The pause between two rounds of changes, so that faults also meet apps at rest.
const REST: Duration = Duration::from_secs(2);
/// Each restore adds a database, up to this number of apps.
const APPS_MAX: usize = 12;

pub(crate) struct StatefulClient {
    api: RetryingClient,
    ledger: StatefulLedger,
}

/// Creates the apps unless the ledger has them, and changes them until the run winds down.
pub(super) async fn run(
    record: Arc<Recorder>,
    run_name: String,
    ledger_dir: Option<PathBuf>,
    phase: watch::Receiver<Phase>,
) -> anyhow::Result<()> {
    let dir = ledger_dir.context("'workload.stateful' needs a local cluster; remove --cluster")?;
    let mut client = StatefulClient::new(&record, &run_name, StatefulLedger::in_dir(&dir));
    let pool = json!({"guarantee": {"cpus": 1}, "lend": true});
    client.api.set_pool(APP_POOL, &pool).await?;
    let mut desired_apps = Vec::new();
    if client.apps()?.is_empty() {
        desired_apps.extend(AppKind::ALL.map(|kind| first_desired_app(kind, 0)));
    }
    loop {
        // If an earlier client created the apps, the first round applies nothing and only waits until they are at rest.
        client.deploy(&desired_apps).await?;
        if *phase.borrow() == Phase::Running {
            sleep(REST).await;
            // A fault during the pause may have caused a kill. The next change waits for its end, so that the kill is
            // judged by the definition under which it was decided.
            client.wait_for_rest().await?;
        }
        // The phase is read again, because the run may have begun to wind down during the pause.
        if *phase.borrow() != Phase::Running {
            return Ok(());
        }
        desired_apps = client.apps()?.iter().map(next_desired_app).collect();
    }
}

impl StatefulClient {
    /// `name` must be unique in the run.
    pub(crate) fn new(record: &Arc<Recorder>, name: &str, ledger: StatefulLedger) -> Self {
        let first_attempt = 0;
        Self {
            api: RetryingClient::new(record, &format!("{name}-stateful"), first_attempt),
            ledger,
        }
    }

    /// Makes the last backup outdated: creates a database, and upgrades the first app and those that `random_bits`
    /// chooses. The caller must then restore that backup.
    pub(crate) async fn change_apps_after_backup(
        &mut self,
        random_bits: u64,
    ) -> anyhow::Result<()> {
        let saved = self.apps()?;
        let is_chosen = |index: usize| index == 0 || random_bits & (1 << index) != 0;
        let mut desired_apps = Vec::new();
        if saved.len() < APPS_MAX {
            desired_apps.push(first_desired_app(AppKind::Database, saved.len()));
        }
        // An app's next change may only scale it, so it is changed until it has a new revision.
        loop {
            let state = self.ledger.state()?;
            for (index, before) in saved.iter().enumerate() {
                let app = &state.apps[&before.desired.app];
                if is_chosen(index) && app.desired.revision == before.desired.revision {
                    desired_apps.push(next_desired_app(app));
                }
            }
            if desired_apps.is_empty() {
                // All chosen apps are upgraded. Record in the ledger that the caller restores the backup next.
                return self.ledger.note_restore();
            }
            self.deploy(&desired_apps).await?;
            desired_apps.clear();
        }
    }

    /// Applies the current definitions after a restore, so that the masters manage the instances again whose
    /// revision or app is missing in the backup.
    pub(crate) async fn apply_again(&mut self) -> anyhow::Result<()> {
        for app in self.apps()? {
            self.apply(&app.desired).await?;
        }
        Ok(())
    }

    fn apps(&self) -> anyhow::Result<Vec<AppState>> {
        Ok(self.ledger.state()?.apps.into_values().collect())
    }

    /// Applies whole definitions, and waits until all apps are at rest.
    async fn deploy(&mut self, desired_apps: &[DesiredApp]) -> anyhow::Result<()> {
        for desired in desired_apps {
            self.apply(desired).await?;
        }
        self.wait_for_rest().await
    }

    async fn apply(&mut self, desired: &DesiredApp) -> anyhow::Result<()> {
        let definition = self.ledger.note_apply(desired)?;
        let path = format!("/v2/apps/{}?partialUpdate=false", desired.app);
        self.request(Method::PUT, &path, definition.to_string())
            .await
            .map(drop)
    }

    async fn wait_for_rest(&mut self) -> anyhow::Result<()> {
        while !self.is_at_rest().await? {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Whether the desired instances serve, and the masters list exactly these and no deployment.
    async fn is_at_rest(&mut self) -> anyhow::Result<bool> {
        let apps = self.apps()?;
        if !apps.iter().all(AppState::is_settled) {
            return Ok(false);
        }
        for app in apps {
            let path = format!("/v2/apps/{}", app.desired.app);
            let answer = self.request(Method::GET, &path, String::new()).await?;
            let tasks = answer["app"]["tasks"]
                .as_array()
                .context("an app without 'tasks'")?;
            // Both sets pair a task's id with whether it runs. Idle volumes are listed as finished tasks.
            let listed: BTreeSet<_> = tasks
                .iter()
                .filter(|task| task["state"] != "TASK_FINISHED")
                .map(|task| (task["id"].as_str(), task["state"] == "TASK_RUNNING"))
                .collect();
            let serving: BTreeSet<_> = app
                .serving
                .iter()
                .map(|task| (Some(task.as_str()), true))
                .collect();
            let is_deploying = answer["app"]["deployments"][0].is_object();
            if listed != serving || is_deploying {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn request(&mut self, method: Method, path: &str, body: String) -> anyhow::Result<Value> {
        let answer = self.api.request(method.clone(), path, body).await;
        ensure_or_finding(answer.status.is_success(), || {
            format!("{method} {path}: {} {}", answer.status, answer.text())
        })?;
        serde_json::from_slice(&answer.body)
            .with_context(|| format!("invalid answer to {method} {path}"))
    }
}

/// The numbers of instances that an app goes through. A repeated number is an upgrade.
fn instance_cycle(kind: AppKind) -> &'static [usize] {
    match kind {
        AppKind::Database => &[1, 1, 2, 1, 1, 0],
        AppKind::Single => &[1],
        AppKind::Web => &[3, 3, 4, 4],
    }
}

fn first_desired_app(kind: AppKind, number: usize) -> DesiredApp {
    DesiredApp {
        app: format!("chaos-{}-{number}", kind.name()),
        kind,
        revision: 0,
        instances: instance_cycle(kind)[0],
    }
}

fn next_desired_app(app: &AppState) -> DesiredApp {
    let cycle = instance_cycle(app.desired.kind);
    let instances = cycle[(app.n_changes + 1) % cycle.len()];
    let is_upgrade = instances == app.desired.instances;
    DesiredApp {
        revision: app.desired.revision + usize::from(is_upgrade),
        instances,
        ..app.desired.clone()
    }
}
