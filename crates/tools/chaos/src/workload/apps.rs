//! A workload client that upgrades an app through Marathon's `/v2` API as soon as its last deployment has ended.
//!
//! Each upgrade is a *revision*, counted from 0. The instances append their starts and stops to a file, the
//! *ledger*. The client records that file and the masters' responses, on which the invariants are checked.

use std::path::PathBuf;
use std::sync::Arc;

use http::Method;
use regency_client::Answer;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Phase;
use super::requests::{PAUSE, RetryingClient};
use crate::app_history::{App, AppRead, Deployment};
use crate::finding::ensure_or_finding;
use crate::recorder::Recorder;

/// The size of an app, and the limits of its upgrade strategy.
#[derive(Debug, Clone, Copy)]
struct AppProfile {
    instances: usize,
    healthy_min: usize,
    instances_max: usize,
    /// Whether every second revision has a command that fails immediately.
    has_broken_revisions: bool,
}

impl AppProfile {
    /// The app with broken revisions is also the one that covers deployments without a health check.
    fn has_health_check(self) -> bool {
        !self.has_broken_revisions
    }
}

/// Assigned to apps round-robin.
const PROFILES: [AppProfile; 5] = [
    AppProfile {
        instances: 4,
        healthy_min: 4,
        instances_max: 5,
        has_broken_revisions: false,
    },
    AppProfile {
        instances: 4,
        healthy_min: 2,
        instances_max: 4,
        has_broken_revisions: false,
    },
    AppProfile {
        instances: 4,
        healthy_min: 3,
        instances_max: 6,
        has_broken_revisions: false,
    },
    AppProfile {
        instances: 1,
        healthy_min: 0,
        instances_max: 1,
        has_broken_revisions: false,
    },
    AppProfile {
        instances: 2,
        healthy_min: 2,
        instances_max: 4,
        has_broken_revisions: true,
    },
];
/// The script of each instance. It is not healthy at first and does not end immediately, so that a
/// deployment that does not wait is noticed.
const COMMAND: &str = r#"sign() { echo "$1 $MESOS_TASK_ID" >> "$LEDGER"; }
trap 'sleep 0.2; sign stop; exit' TERM
sign start; sleep 0.5; sign healthy; : > "$MESOS_SANDBOX/healthy"
sleep 86400 & wait; sign stop"#;

pub(super) struct Deployer {
    recorder: Arc<Recorder>,
    client: RetryingClient,
    /// Index of its app in the history.
    app_index: usize,
    id: String,
    profile: AppProfile,
    ledger: Option<PathBuf>,
}

impl Deployer {
    pub(super) fn new(recorder: &Arc<Recorder>, run: &str, ledger_dir: Option<&PathBuf>) -> Self {
        let mut history = recorder.history();
        let app_index = history.apps.len();
        let id = format!("{run}-app-{app_index}");
        let profile = PROFILES[app_index % PROFILES.len()];
        history.apps.push(App {
            id: id.clone(),
            healthy_min: profile.healthy_min,
            instances_max: profile.instances_max,
            is_single: profile.instances_max == 1,
            ..App::default()
        });
        Self {
            recorder: Arc::clone(recorder),
            client: RetryingClient::new(recorder, &id, app_index),
            app_index,
            ledger: ledger_dir.map(|dir| dir.join(format!("{id}.ledger"))),
            id,
            profile,
        }
    }

    /// Deploys until the run winds down, and deletes the app.
    pub(super) async fn run(mut self, phase: watch::Receiver<Phase>) -> anyhow::Result<()> {
        let mut revision = 0;
        while *phase.borrow() == Phase::Running {
            self.change(Method::PUT, self.definition(revision)).await?;
            let deployment = Deployment {
                from_us: self.recorder.now_us(),
                is_broken: self.is_broken(revision),
                ..Deployment::default()
            };
            self.recorder.history().apps[self.app_index]
                .deployments
                .push(deployment);
            loop {
                let is_wait_over = self.poll_deployment(revision).await?;
                if is_wait_over {
                    break;
                }
                sleep(PAUSE).await;
            }
            self.record_ledger()?;
            revision += 1;
        }
        self.change(Method::DELETE, String::new()).await
    }

    fn is_broken(&self, revision: usize) -> bool {
        self.profile.has_broken_revisions && revision % 2 == 1
    }

    fn definition(&self, revision: usize) -> String {
        let AppProfile {
            instances,
            healthy_min,
            instances_max,
            ..
        } = self.profile;
        let share = |n: usize| n as f64 / instances as f64;
        let ledger = self
            .ledger
            .as_ref()
            .map_or("/dev/null".into(), |path| path.to_string_lossy());
        let check = json!({
            "protocol": "COMMAND", "command": {"value": r#"test -e "$MESOS_SANDBOX/healthy""#},
            "delaySeconds": 0, "intervalSeconds": 1,
        });
        let health_checks = if self.profile.has_health_check() {
            json!([check])
        } else {
            json!([])
        };
        let definition = json!({
            "cmd": if self.is_broken(revision) { "exit 1" } else { COMMAND },
            "instances": instances, "cpus": 0.1, "mem": 32, "portDefinitions": [], "taskKillGracePeriodSeconds": 60,
            "env": {"LEDGER": ledger, "REVISION": revision.to_string()},
            "labels": {"MARATHON_SINGLE_INSTANCE_APP": (instances_max == 1).to_string()},
            "upgradeStrategy": {"minimumHealthCapacity": share(healthy_min), "maximumOverCapacity": share(instances_max - instances)},
            "healthChecks": health_checks,
        });
        definition.to_string()
    }

    async fn request(&mut self, method: Method, body: String) -> Answer {
        // The deployment of a broken revision never ends, so the next change needs `force`.
        let path = format!(
            "/v2/apps/{}?embed=app.condition&force={}",
            self.id,
            self.profile.has_broken_revisions || method == Method::DELETE
        );
        self.client.request(method, &path, body).await
    }

    /// Sends a change. A retry must get the first response, and not find the app locked or deleted by the first
    /// attempt.
    async fn change(&mut self, method: Method, body: String) -> anyhow::Result<()> {
        let answer = self.request(method.clone(), body).await;
        ensure_or_finding(answer.status.is_success(), || {
            format!(
                "{method} of app {}: {} {}",
                self.id,
                answer.status,
                answer.text()
            )
        })
    }

    /// Reads the app, records the result, and returns whether the client can stop waiting for this deployment.
    async fn poll_deployment(&mut self, revision: usize) -> anyhow::Result<bool> {
        let begun_us = self.recorder.now_us();
        let answer = self.request(Method::GET, String::new()).await;
        let app = serde_json::from_slice::<Value>(&answer.body)?["app"].take();
        let is_broken = self.is_broken(revision);
        let read = self.summarize_app(&app, is_broken);
        let is_deploying = app["deployments"][0].is_object();
        let mut history = self.recorder.history();
        let deployment = &mut history.apps[self.app_index].deployments[revision];
        if deployment.reads.last() != Some(&read) {
            deployment.reads.push(read);
        }
        if is_deploying {
            deployment.last_in_progress_us = begun_us;
        }
        let fully_deployed = AppRead {
            revision: Some(revision),
            instances: self.profile.instances,
            healthy: self.profile.instances,
        };
        deployment.has_ended = !is_deploying;
        deployment.has_expected_outcome = if is_broken {
            // A broken deployment is expected to stay in progress and be reported as failing. If it ends instead, this
            // flag is set as well, because the client would otherwise poll forever. A separate invariant reports that
            // violation, based on `has_ended`.
            !is_deploying || app["condition"]["status"] == "failing"
        } else {
            let are_all_current = tasks(&app).iter().all(|task| is_current(task, &app));
            !is_deploying && read == fully_deployed && are_all_current
        };
        Ok(deployment.has_expected_outcome)
    }

    fn summarize_app(&self, app: &Value, is_broken: bool) -> AppRead {
        let healthy = tasks(app)
            .iter()
            .filter(|task| self.is_healthy(task, app, is_broken));
        AppRead {
            revision: app["env"]["REVISION"]
                .as_str()
                .and_then(|it| it.parse().ok()),
            instances: tasks(app).len(),
            healthy: healthy.count(),
        }
    }

    fn is_healthy(&self, task: &Value, app: &Value, is_broken: bool) -> bool {
        if task["state"] != "TASK_RUNNING" {
            return false;
        }
        if self.profile.has_health_check() {
            return task["healthCheckResults"][0]["alive"] == true;
        }
        let is_about_to_fail = is_broken && is_current(task, app);
        !is_about_to_fail
    }

    fn record_ledger(&self) -> anyhow::Result<()> {
        if let Some(path) = &self.ledger {
            let text = std::fs::read_to_string(path)?;
            let lines = text.lines().filter_map(|line| line.split_once(' '));
            let lines = lines
                .map(|(what, task)| (what.to_owned(), task.to_owned()))
                .collect();
            self.recorder.history().apps[self.app_index].ledger = lines;
        }
        Ok(())
    }
}

fn tasks(app: &Value) -> &[Value] {
    app["tasks"].as_array().map_or(&[][..], Vec::as_slice)
}

fn is_current(task: &Value, app: &Value) -> bool {
    task["version"] == app["version"]
}
