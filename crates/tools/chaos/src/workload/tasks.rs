//! The workload's framework: launches tasks, and records offers and status updates. Each task appends its id to the
//! ledger, if there is one. Most are short; some run until the framework kills them.
//!
//! The *ledger* is a file that shows which tasks really ran. A task is *open* until its terminal update arrives. The
//! framework sometimes uses an offer a second time, which masters must refuse.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use rand::Rng;
use rand::rngs::StdRng;
use regency_client::v1::{Filters, Offer, TaskId, TaskInfo, TaskState, TaskStatus, framework_info};
use regency_client::{
    Acknowledge, CallError, Event, Framework, OfferExt as _, TaskBuilder, is_terminal,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Phase;
use crate::finding::Finding;
use crate::history::FrameworkEventKind;
use crate::recorder::Recorder;

/// Prefix of task names; a number follows.
pub const TASK_PREFIX: &str = "chaos-";
/// Limit of open tasks.
const OPEN_MAX: usize = 12;
/// One of this many offers is used a second time, which must be refused.
const REUSED_ONE_OF: u32 = 4;
/// Declined and unused resources are not offered again for one second.
const REFUSE_FILTER: Filters = Filters {
    refuse_seconds: Some(1.0),
};
/// Longest time a task runs, in milliseconds.
const RUNS_MS_MAX: u32 = 1_500;
/// One of this many tasks runs until it is killed.
const KILLED_ONE_OF: u32 = 4;
/// The time for which such a task would run, which is longer than any recovery may take.
const LONG_RUNNING_MS: u32 = 3_600_000;
/// Longest time from the first update of such a task until it is killed.
const KILLED_AFTER_MAX_MS: u64 = 1_500;
/// Longest delay of an acknowledgement, so that some are pending when a leader dies.
const ACKNOWLEDGED_AFTER_MAX_MS: u64 = 400;

/// The outcome of a scheduler call that ran in the background.
enum CallOutcome {
    Done,
    /// This update must be acknowledged again.
    NotAcknowledged(String),
    /// This task was refused, so there will be no update.
    NotLaunched(String),
}

/// The state of the framework.
struct TaskScheduler {
    record: Arc<Recorder>,
    framework: Framework,
    rng: StdRng,
    n_tasks: u64,
    open: BTreeSet<String>,
    /// Whether some tasks run until they are killed.
    kills: bool,
    /// Long-running tasks whose kill was not sent yet.
    awaiting_kill: BTreeSet<String>,
    /// Offers that were accepted or declined. A new leader may send one again while that call is pending; the repeated
    /// offer is ignored.
    answered_offers: BTreeSet<String>,
    /// UUIDs of updates whose acknowledgement is in flight or done. If it fails, the update is delivered again.
    acknowledged: BTreeSet<String>,
    /// Calls in flight.
    calls: JoinSet<CallOutcome>,
    ledger_dir: Option<PathBuf>,
}

/// Options of the framework.
pub(super) struct TaskOptions {
    /// Addresses of the masters.
    pub(super) addresses: Vec<String>,
    /// The directory of the ledger that tasks append to.
    pub(super) ledger_dir: Option<PathBuf>,
    /// Whether some tasks run until they are killed.
    pub(super) kills: bool,
}

/// Launches tasks until the run winds down, processes updates, and removes the framework at the end.
pub(super) async fn run(
    record: Arc<Recorder>,
    name: String,
    options: TaskOptions,
    rng: StdRng,
    mut phase: watch::Receiver<Phase>,
    open: watch::Sender<Vec<String>>,
) -> anyhow::Result<()> {
    let (framework, mut events) = Framework::builder(name)
        .masters(options.addresses)
        .http(record.http())
        .role("chaos")
        .capability(framework_info::capability::Type::PartitionAware)
        .failover_timeout(Duration::from_secs(3600))
        .acknowledge(Acknowledge::Manual)
        .connect()?;
    let mut scheduler = TaskScheduler {
        record,
        framework,
        rng,
        n_tasks: 0,
        open: BTreeSet::new(),
        kills: options.kills,
        awaiting_kill: BTreeSet::new(),
        answered_offers: BTreeSet::new(),
        acknowledged: BTreeSet::new(),
        calls: JoinSet::new(),
        ledger_dir: options.ledger_dir,
    };
    loop {
        tokio::select! {
            event = events.next() => {
                let event = event.context("the framework's event stream ended")?;
                let stopping = *phase.borrow() != Phase::Running;
                scheduler.on_event(event, stopping)?;
                open.send_replace(scheduler.open.iter().cloned().collect());
            }
            Some(ended) = scheduler.calls.join_next() => {
                match ended.context("a call failed")? {
                    CallOutcome::Done => {}
                    CallOutcome::NotAcknowledged(uuid) => {
                        scheduler.acknowledged.remove(&uuid);
                    }
                    CallOutcome::NotLaunched(task) => {
                        scheduler.open.remove(&task);
                        open.send_replace(scheduler.open.iter().cloned().collect());
                    }
                }
            }
            () = wait_for_end(&mut phase) => {
                scheduler.framework.teardown().await?;
                return Ok(());
            }
        }
    }
}

async fn wait_for_end(phase: &mut watch::Receiver<Phase>) {
    let _ = phase.wait_for(|phase| *phase == Phase::Over).await;
}

impl TaskScheduler {
    fn on_event(&mut self, event: Event, stopping: bool) -> anyhow::Result<()> {
        match event {
            Event::Subscribed {
                master,
                framework_id,
                ..
            } => {
                let framework = framework_id.value;
                self.record
                    .add_framework_event(FrameworkEventKind::Subscribed { master, framework });
            }
            Event::Disconnected(_) => self
                .record
                .add_framework_event(FrameworkEventKind::Disconnected),
            Event::Offers(offers) => {
                for offer in offers {
                    self.record
                        .add_framework_event(FrameworkEventKind::Offered {
                            offer: offer.id.value.clone(),
                            content: describe_offer(&offer),
                        });
                    self.on_offer(offer, stopping);
                }
            }
            Event::Rescinded(offer) => {
                let offer = offer.value;
                self.record
                    .add_framework_event(FrameworkEventKind::Rescinded { offer });
            }
            Event::Update(status) => self.on_update(status),
            Event::Refused(why) => {
                return Err(Finding(format!("framework refused: {why}")).into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Records an update, kills its task if that would run on, and acknowledges it after a random delay.
    fn on_update(&mut self, status: TaskStatus) {
        let task = status.task_id.value.clone();
        let uuid: String = status
            .uuid
            .iter()
            .flat_map(|uuid| uuid.iter())
            .fold(String::new(), |text, byte| format!("{text}{byte:02x}"));
        let terminal = is_terminal(&status);
        self.record
            .add_framework_event(FrameworkEventKind::Updated {
                task: task.clone(),
                state: TaskState::as_str_name(&status.state()).to_owned(),
                terminal,
                uuid: uuid.clone(),
            });
        if terminal {
            self.open.remove(&task);
        }
        let needs_kill = self.awaiting_kill.remove(&task);
        if needs_kill && !terminal {
            self.kill_after_delay(status.task_id.clone());
        }
        if !uuid.is_empty() && !self.acknowledged.contains(&uuid) {
            self.acknowledged.insert(uuid.clone());
            self.acknowledge_after_delay(status, uuid);
        }
    }

    fn acknowledge_after_delay(&mut self, status: TaskStatus, uuid: String) {
        let task = status.task_id.value.clone();
        let record = Arc::clone(&self.record);
        let framework = self.framework.clone();
        let delay = self.rng.random_range(0..ACKNOWLEDGED_AFTER_MAX_MS);
        self.calls.spawn(async move {
            tokio::time::sleep(Duration::from_millis(delay)).await;
            if framework.acknowledge(&status).await.is_err() {
                return CallOutcome::NotAcknowledged(uuid);
            }
            record.add_framework_event(FrameworkEventKind::Acknowledged { task, uuid });
            CallOutcome::Done
        });
    }

    fn on_offer(&mut self, offer: Offer, stopping: bool) {
        let is_repeated = !self.answered_offers.insert(offer.id.value.clone());
        if is_repeated {
            return;
        }
        let framework = self.framework.clone();
        if stopping || self.open.len() >= OPEN_MAX || !has_room_for_task(&offer) {
            self.calls.spawn(async move {
                // An offer that is gone is no error.
                let _ = framework.decline([offer.id], Some(REFUSE_FILTER)).await;
                CallOutcome::Done
            });
            return;
        }
        let plan = self.plan_launch(offer);
        if plan.runs_ms == LONG_RUNNING_MS {
            self.awaiting_kill.insert(plan.task.clone());
        }
        // Only the first task is awaited: a launch with a reused offer may be refused without an update.
        self.open.insert(plan.task.clone());
        self.calls
            .spawn(plan.execute(framework, Arc::clone(&self.record)));
    }

    fn plan_launch(&mut self, offer: Offer) -> LaunchPlan {
        let task = self.next_task_id();
        let task_reusing_offer = if self.rng.random_range(0..REUSED_ONE_OF) == 0 {
            Some(self.next_task_id())
        } else {
            None
        };
        let runs_ms = if self.kills && self.rng.random_range(0..KILLED_ONE_OF) == 0 {
            LONG_RUNNING_MS
        } else {
            self.rng.random_range(0..RUNS_MS_MAX)
        };
        LaunchPlan {
            offer,
            task,
            task_reusing_offer,
            runs_ms,
            ledger_dir: self.ledger_dir.clone(),
        }
    }

    /// Kills a task after a while. The call is retried only until it is answered, so a kill that the masters then lose
    /// leaves the task running.
    fn kill_after_delay(&mut self, task: TaskId) {
        let framework = self.framework.clone();
        let delay = Duration::from_millis(self.rng.random_range(0..KILLED_AFTER_MAX_MS));
        self.calls.spawn(async move {
            tokio::time::sleep(delay).await;
            while let Err(CallError::Unanswered { .. }) = framework.kill(task.clone(), None).await {
            }
            CallOutcome::Done
        });
    }

    fn next_task_id(&mut self) -> String {
        self.n_tasks += 1;
        format!("{TASK_PREFIX}{}", self.n_tasks)
    }
}

/// The tasks to launch with one offer.
struct LaunchPlan {
    offer: Offer,
    task: String,
    task_reusing_offer: Option<String>,
    runs_ms: u32,
    ledger_dir: Option<PathBuf>,
}

impl LaunchPlan {
    async fn execute(self, framework: Framework, record: Arc<Recorder>) -> CallOutcome {
        record.add_framework_event(self.launching_event(&self.task));
        let info = self.task_info(&self.task);
        if launch(&framework, &self.offer, &info).await.is_err() {
            // The offer is still unused, so the second launch is skipped.
            return CallOutcome::NotLaunched(self.task);
        }
        record.add_framework_event(FrameworkEventKind::Launched {
            task: self.task.clone(),
        });
        if let Some(second) = &self.task_reusing_offer {
            record.add_framework_event(self.launching_event(second));
            let info = self.task_info(second);
            // A refusal is expected.
            let _ = launch(&framework, &self.offer, &info).await;
        }
        CallOutcome::Done
    }

    fn launching_event(&self, task: &str) -> FrameworkEventKind {
        FrameworkEventKind::Launching {
            task: task.to_owned(),
            offer: self.offer.id.value.clone(),
            agent: self.offer.agent_id.value.clone(),
            reuses_offer: self.task_reusing_offer.as_deref() == Some(task),
        }
    }

    fn task_info(&self, task: &str) -> TaskInfo {
        task_builder(task, self.runs_ms, self.ledger_dir.as_ref()).on(&self.offer)
    }
}

/// Launches a task, with retries: masters recognise a repeated call.
async fn launch(framework: &Framework, offer: &Offer, info: &TaskInfo) -> Result<(), CallError> {
    loop {
        let sent = framework.launch([offer.id.clone()], [info.clone()], Some(REFUSE_FILTER));
        match sent.await {
            Err(CallError::Unanswered { .. }) => {}
            answered => return answered,
        }
    }
}

fn has_room_for_task(offer: &Offer) -> bool {
    offer.cpus() >= 0.1 && offer.mem_mb() >= 32.0
}

/// Fields that do not change while an offer is outstanding.
fn describe_offer(offer: &Offer) -> String {
    let agent = &offer.agent_id.value;
    let cpus = offer.cpus();
    let mem = offer.mem_mb();
    format!("{agent} cpus:{cpus:.3} mem:{mem:.3}")
}

fn task_builder(id: &str, runs_ms: u32, ledger_dir: Option<&PathBuf>) -> TaskBuilder {
    let sleep = format!("sleep {}.{:03}", runs_ms / 1000, runs_ms % 1000);
    let task = match ledger_dir {
        Some(dir) => {
            let line = format!("echo \"$TASK\" >> \"$DIR/ledger\"; {sleep}");
            TaskBuilder::shell(id, line).env("DIR", dir.to_string_lossy())
        }
        None => TaskBuilder::shell(id, sleep),
    };
    task.env("TASK", id).cpus(0.1).mem_mb(32.0)
}

/// Reads the number of runs of each task from the ledger.
pub(crate) fn read_task_run_counts(dir: &Path) -> BTreeMap<String, u64> {
    let mut runs = BTreeMap::new();
    // Without the file, no task ran.
    let text = std::fs::read_to_string(dir.join("ledger")).unwrap_or_default();
    for id in text.lines().filter(|line| line.starts_with(TASK_PREFIX)) {
        *runs.entry(id.to_owned()).or_default() += 1;
    }
    runs
}
