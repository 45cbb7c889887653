//! A workload client that schedules the workflow of [`crate::job_history`], and submits it again and again.
//!
//! The jobs outlive the client, so that a backup is made, and restored, while they run.
//!
//! A *trigger* is an event that starts the workflow: a due time of its schedule, or a submission. Tasks append their
//! starts and ends to a file, the *ledger*. The client records both the triggers and the ledger in the `jobs` part of
//! the history of the chaos test, so that they can be compared afterwards.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use http::Method;
use regency_api::jobs::{JobStatus, Workflow};
use regency_client::Answer;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Phase;
use super::requests::{PAUSE, RetryingClient};
use crate::finding::ensure_or_finding;
use crate::job_history::{CHILD, CLEANUP, LedgerLine, NEVER_RUN, ROOT, SLOW};
use crate::recorder::Recorder;
use crate::stateful_ledger::complete_lines;

/// The interval between two due times; a divisor of 60.
const PERIOD_SECS: u64 = 3;
/// Defines the shell function `sign`, with which a task appends a line to the ledger. Its argument is the event:
/// `start` or `end`.
const LEDGER_FUNCTION: &str = r#"sign() {
    echo "$1 ${SUBMISSION:-$REGENCY_DUE} $REGENCY_JOB $REGENCY_INDEX $REGENCY_ATTEMPT $(date +%s)" >> "$LEDGER"
}
"#;
/// The root job takes a while, so that a child that does not wait for it is noticed. To cause a retry, the task with
/// index 1 fails in attempt 1: the command joins these two numbers and compares them with `11`.
const ROOT_COMMAND: &str =
    r#"sign start; sleep 0.3; [ "$REGENCY_INDEX$REGENCY_ATTEMPT" != 11 ] && sign end"#;
/// The slow job outlasts its timeout, and exits with 0 whether it is killed or not. It must never count as succeeded.
const SLOW_COMMAND: &str = "trap 'sign end; exit 0' TERM; sign start; sleep 5 & wait; sign end";

pub(super) struct JobClient {
    record: Arc<Recorder>,
    client: RetryingClient,
    /// The prefix of the names of its submissions. No earlier client has had it.
    name: String,
    pool: Option<&'static str>,
}

impl JobClient {
    pub(super) fn new(record: &Arc<Recorder>, test_run: &str, pool: Option<&'static str>) -> Self {
        let name = format!("{test_run}-jobs");
        let first_attempt = 0;
        Self {
            record: Arc::clone(record),
            client: RetryingClient::new(record, &name, first_attempt),
            name,
            pool,
        }
    }

    /// Submits until the chaos test winds down, and then waits until all tasks of its triggers have started.
    pub(super) async fn run(
        mut self,
        ledger_dir: Option<PathBuf>,
        phase: watch::Receiver<Phase>,
    ) -> anyhow::Result<()> {
        let ledger = ledger_dir.context("jobs are judged by a file that their tasks write, so they need a local cluster; remove --cluster")?;
        let ledger = ledger.join("jobs.ledger");
        if let Some(pool) = self.pool {
            let settings = json!({"limit": {"cpus": 1}, "priority": 40});
            self.client.set_pool(pool, &settings).await?;
        }
        self.request(Method::PUT, "", definitions(&ledger, self.pool).to_string())
            .await?;
        let scheduled_from = now_secs()? + 1;
        while *phase.borrow() == Phase::Running {
            self.submit(&phase).await?;
        }
        self.record_due_times_since(scheduled_from)?;
        loop {
            let have_all_started = self.record_progress(&ledger).await?;
            if have_all_started {
                break;
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Records each time at which the schedule was due as a trigger, in the format of `$REGENCY_DUE`.
    fn record_due_times_since(&self, from_secs: u64) -> anyhow::Result<()> {
        let due = (from_secs..now_secs()?).filter(|secs| secs % PERIOD_SECS == 0);
        let due = due.map(|secs| {
            humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_secs(secs)).to_string()
        });
        self.record
            .history()
            .jobs
            .get_or_insert_default()
            .triggers
            .extend(due);
        Ok(())
    }

    /// Submits the workflow, and waits for its end or that of the phase.
    async fn submit(&mut self, phase: &watch::Receiver<Phase>) -> anyhow::Result<()> {
        let n_earlier_triggers = self
            .record
            .history()
            .jobs
            .get_or_insert_default()
            .triggers
            .len();
        let trigger = format!("{}-{n_earlier_triggers}", self.name);
        let body = json!({"env": {"SUBMISSION": trigger}}).to_string();
        let answer = self
            .request(Method::POST, &format!("/{ROOT}/runs"), body)
            .await?;
        self.record
            .history()
            .jobs
            .get_or_insert_default()
            .triggers
            .push(trigger);
        let mut workflow: Workflow = serde_json::from_slice(&answer.body)?;
        let path = format!("/{ROOT}/runs/{}/workflow?consistent=true", workflow.id);
        while *phase.borrow() == Phase::Running
            && !workflow.runs.iter().all(|run| run.state.has_ended())
        {
            sleep(PAUSE).await;
            workflow = serde_json::from_slice(
                &self.request(Method::GET, &path, String::new()).await?.body,
            )?;
        }
        Ok(())
    }

    /// Records the ledger, and how many runs of the slow job the masters count as succeeded. Returns whether no task is
    /// missing from the ledger.
    async fn record_progress(&mut self, ledger: &Path) -> anyhow::Result<bool> {
        let lines = complete_lines(ledger)?.into_iter().map(|line| {
            LedgerLine::parse(&line).with_context(|| format!("invalid line in ledger: {line}"))
        });
        let lines = lines.collect::<anyhow::Result<_>>()?;
        let slow = self
            .request(Method::GET, &format!("/{SLOW}"), String::new())
            .await?;
        let slow: JobStatus = serde_json::from_slice(&slow.body)?;
        let mut history = self.record.history();
        let jobs = history.jobs.get_or_insert_default();
        jobs.ledger = lines;
        jobs.slow_succeeded = slow.summary.succeeded_runs;
        Ok(jobs.unstarted_tasks().is_empty())
    }

    async fn request(
        &mut self,
        method: Method,
        subpath: &str,
        body: String,
    ) -> anyhow::Result<Answer> {
        let path = format!("/regency/jobs{subpath}");
        let answer = self.client.request(method.clone(), &path, body).await;
        ensure_or_finding(answer.status.is_success(), || {
            format!("{method} {path}: {} {}", answer.status, answer.text())
        })?;
        Ok(answer)
    }
}

/// The workflow: `CHILD` and `SLOW` follow `ROOT`; `CLEANUP` follows a failure of `SLOW`, and `NEVER_RUN` a success.
fn definitions(ledger: &Path, pool: Option<&str>) -> Value {
    let job = |id: &str, command: &str, dependencies: Value| {
        let mut run = json!({"cmd": format!("{LEDGER_FUNCTION}{command}"), "cpus": 0.01, "mem": 32, "env": {"LEDGER": ledger}});
        if let Some(pool) = pool {
            run["pools"] = json!([pool]);
        }
        json!({"id": id, "run": run, "dependencies": dependencies})
    };
    let mut root = job(ROOT, ROOT_COMMAND, json!([]));
    root["run"]["count"] = 2.into();
    root["run"]["retries"] = json!({"count": 1, "delaySeconds": 1});
    root["schedules"] = json!([{"id": "often", "cron": format!("*/{PERIOD_SECS} * * * * * *"), "missedPolicy": "ALL"}]);
    let mut slow = job(SLOW, SLOW_COMMAND, json!([{"id": ROOT}]));
    slow["run"]["timeoutSeconds"] = 2.into();
    slow["run"]["taskKillGracePeriodSeconds"] = 10.into();
    json!([
        root,
        slow,
        job(CHILD, "sign start", json!([{"id": ROOT}])),
        job(
            CLEANUP,
            "sign start",
            json!([{"id": SLOW, "condition": "failed"}])
        ),
        job(NEVER_RUN, "sign start", json!([{"id": SLOW}])),
    ])
}

fn now_secs() -> anyhow::Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}
