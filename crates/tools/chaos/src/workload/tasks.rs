//! The workload's framework: launches tasks, and records offers and status updates. Each task appends its id to the
//! ledger, if there is one. Most are short; some run until the framework kills them.
//!
//! The *ledger* is a file that shows which tasks really ran. A task is *open* until its terminal update arrives. An
//! offer is *spent* once a launch has used it; the framework sometimes uses it again, which masters must refuse.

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
const SPENT_ONE_OF: u32 = 4;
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

/// A task to launch.
struct Launch {
    task: String,
    /// Whether its offer was used before, so that the launch must be refused.
    spent: bool,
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
    used: BTreeSet<String>,
    /// UUIDs of updates whose acknowledgement is in flight or done. If it fails, the update is delivered again.
    acknowledged: BTreeSet<String>,
    /// Calls in flight.
    calls: JoinSet<CallOutcome>,
    ledger: Option<PathBuf>,
}

/// Options of the framework.
pub(super) struct Options {
    /// Addresses of the masters.
    pub(super) addresses: Vec<String>,
    /// The directory of the ledger that tasks append to.
    pub(super) ledger: Option<PathBuf>,
    /// Whether some run until they are killed.
    pub(super) kills: bool,
}

/// Launches tasks until the run winds down, processes updates, and removes the framework at the end.
pub(super) async fn run(
    record: Arc<Recorder>,
    name: String,
    options: Options,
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
        used: BTreeSet::new(),
        acknowledged: BTreeSet::new(),
        calls: JoinSet::new(),
        ledger: options.ledger,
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
            // The sender lives as long as the clients.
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
                            of: describe_offer(&offer),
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
        if self.awaiting_kill.remove(&task) && !terminal {
            self.kill(status.task_id.clone());
        }
        if !uuid.is_empty() && self.acknowledged.insert(uuid.clone()) {
            let record = Arc::clone(&self.record);
            let framework = self.framework.clone();
            let after = self.rng.random_range(0..ACKNOWLEDGED_AFTER_MAX_MS);
            self.calls.spawn(async move {
                tokio::time::sleep(Duration::from_millis(after)).await;
                if framework.acknowledge(&status).await.is_err() {
                    return CallOutcome::NotAcknowledged(uuid);
                }
                record.add_framework_event(FrameworkEventKind::Acknowledged { task, uuid });
                CallOutcome::Done
            });
        }
    }

    fn on_offer(&mut self, offer: Offer, stopping: bool) {
        if !self.used.insert(offer.id.value.clone()) {
            return;
        }
        let record = Arc::clone(&self.record);
        let framework = self.framework.clone();
        if stopping || self.open.len() >= OPEN_MAX || !fits(&offer) {
            self.calls.spawn(async move {
                // An offer that is gone is no error.
                let _ = framework.decline([offer.id], Some(REFUSE_FILTER)).await;
                CallOutcome::Done
            });
            return;
        }
        let first = self.next_task_id();
        let again = (self.rng.random_range(0..SPENT_ONE_OF) == 0).then(|| self.next_task_id());
        let runs_ms = match self.kills && self.rng.random_range(0..KILLED_ONE_OF) == 0 {
            true => LONG_RUNNING_MS,
            false => self.rng.random_range(0..RUNS_MS_MAX),
        };
        if runs_ms == LONG_RUNNING_MS {
            self.awaiting_kill.insert(first.clone());
        }
        // Only the first task is awaited: a launch with a spent offer may be refused without an update.
        self.open.insert(first.clone());
        let launches = [
            Some(Launch {
                task: first,
                spent: false,
            }),
            again.map(|task| Launch { task, spent: true }),
        ];
        let ledger = self.ledger.clone();
        self.calls.spawn(async move {
            for Launch { task, spent } in launches.into_iter().flatten() {
                record.add_framework_event(FrameworkEventKind::Launching {
                    task: task.clone(),
                    offer: offer.id.value.clone(),
                    agent: offer.agent_id.value.clone(),
                    spent,
                });
                let info = task_builder(&task, runs_ms, ledger.as_ref()).on(&offer);
                match launch(&framework, &offer, &info).await {
                    Ok(()) if !spent => {
                        record.add_framework_event(FrameworkEventKind::Launched { task })
                    }
                    Ok(()) => {}
                    // The first launch failed, so the offer is not spent, and the second is skipped.
                    Err(_) if !spent => return CallOutcome::NotLaunched(task),
                    Err(_) => {}
                }
            }
            CallOutcome::Done
        });
    }

    /// Kills a task after a while. The call is retried only until it is answered, so a kill that the masters then lose
    /// leaves the task running.
    fn kill(&mut self, task: TaskId) {
        let framework = self.framework.clone();
        let after = Duration::from_millis(self.rng.random_range(0..KILLED_AFTER_MAX_MS));
        self.calls.spawn(async move {
            tokio::time::sleep(after).await;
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

fn fits(offer: &Offer) -> bool {
    offer.cpus() >= 0.1 && offer.mem_mb() >= 32.0
}

/// Fields that do not change while an offer is outstanding.
fn describe_offer(offer: &Offer) -> String {
    let agent = &offer.agent_id.value;
    let cpus = offer.cpus();
    let mem = offer.mem_mb();
    format!("{agent} cpus:{cpus:.3} mem:{mem:.3}")
}

fn task_builder(id: &str, runs_ms: u32, ledger: Option<&PathBuf>) -> TaskBuilder {
    let sleep = format!("sleep {}.{:03}", runs_ms / 1000, runs_ms % 1000);
    let task = match ledger {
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
