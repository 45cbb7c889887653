//! One supervised run of a local cluster, from its start to the verdict.
//!
//! A run starts the cluster, supervises it until the time is over or the user interrupts, and then stops it.
//!
//! The demo framework launches tasks during the run. At the end it *drains*: it waits for the tasks that are still
//! open. Then it *settles* its accounts: it compares the status updates with the ledger file that the tasks wrote.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_client::Http;
use regency_runtime::stop_signal;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep};

use crate::cluster::Cluster;
use crate::demo::accounts::{self, RunEnding};
use crate::demo::{self, Demo};
use crate::event::{Event, Summary};
use crate::monitor::{Monitor, Reporter};
use crate::security_files;
use crate::supervisor::{self, FaultSchedule, Supervisor};

/// Intervals at which the live view is drawn and the totals are reported.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long the drain waits for the next open task to end, if the cluster is responsive: at the normal end of a run,
/// and after an interrupt.
const DRAIN_LIMIT: Duration = Duration::from_secs(20);
const INTERRUPTED_DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// The file to which each task appends its id.
const LEDGER: &str = "ledger";

/// Options of a run.
#[derive(Debug, Clone, Default)]
pub struct RunOptions {
    /// Kills or freezes of the leader; without it, none.
    pub faults: Option<FaultSchedule>,
    /// Duration of the run; without it, until it is interrupted.
    pub run_for: Option<Duration>,
    /// Do not run the demo framework.
    pub no_demo: bool,
    /// Do not restart members that exit or are killed from outside.
    pub no_restart: bool,
}

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing is known to have gone wrong.
    Clean,
    /// A process crashed, or a task, update or offer was lost or duplicated.
    Failed,
    /// Nothing is known to be lost, but tasks were still open and the cluster was slow.
    TooBusy,
}

enum Startup {
    Ready,
    Interrupted,
}

enum Settlement {
    Done(accounts::DemoResult),
    /// A signal cut the drain short.
    Interrupted,
    /// There is no demo framework, or the supervision has failed.
    NotAttempted,
}

/// Starts the cluster, supervises it, and stops all processes in any case.
///
/// The run ends when its time is over, or early on SIGINT, on SIGTERM, or when `cancelled` completes.
pub async fn run(
    mut cluster: Cluster,
    options: &RunOptions,
    reporter: Box<dyn Reporter>,
    cancelled: impl Future<Output = ()>,
) -> anyhow::Result<Verdict> {
    let interrupt = stop_signal();
    tokio::pin!(interrupt);
    let http = cluster.info().admin_http()?;
    let demo_http = cluster.info().http(security_files::DEMO)?;
    let startup = tokio::select! {
        result = cluster.start(&http) => result.map(|()| Startup::Ready),
        signal = &mut interrupt => signal.map(|_| Startup::Interrupted).map_err(Into::into),
    };
    if !matches!(startup, Ok(Startup::Ready)) {
        let stop_result = cluster.stop().await;
        startup?;
        stop_result?;
        return Ok(Verdict::Clean);
    }
    let info = cluster.info();
    let monitor = Arc::new(Monitor::start(&info, options.run_for, reporter));
    let addresses: Vec<String> = cluster
        .masters
        .iter()
        .map(|master| master.http.clone())
        .collect();
    let mut background = BackgroundTasks(vec![
        tokio::spawn(supervisor::track_leader(
            http.clone(),
            addresses.clone(),
            Arc::clone(&monitor),
        )),
        tokio::spawn(refresh(Arc::clone(&monitor))),
    ]);
    let mut demo = if options.no_demo {
        None
    } else {
        Some(RunningDemo::start(
            addresses,
            demo_http,
            &info.dir,
            &monitor,
            &mut background,
        )?)
    };
    let mut supervisor = Supervisor {
        cluster,
        http,
        monitor: Arc::clone(&monitor),
        subscription_times: demo.as_ref().map(|demo| demo.subscription_times.clone()),
        no_restart: options.no_restart,
        unhandled_exits: VecDeque::new(),
        frozen_master: None,
    };

    let started_at = Instant::now();
    // Supervise until the run ends. The first two branches complete only with an error. The others choose the ending
    // that is planned for the demo framework: `Drained` gives its open tasks the full `DRAIN_LIMIT`, and
    // `Interrupted` the short limit.
    let supervision = tokio::select! {
        supervision = supervisor.run(options.faults) => supervision.map(|()| RunEnding::Drained),
        result = wait_for_demo_failure(&mut demo) => result.map(|()| RunEnding::Drained),
        () = wait_for_run_end(options.run_for) => Ok(RunEnding::Drained),
        () = cancelled => Ok(RunEnding::Interrupted),
        signal = &mut interrupt => signal.map(|_| RunEnding::Interrupted).map_err(Into::into),
    };
    // The run may end during a freeze, and a stopped process does not act on SIGTERM.
    supervisor.thaw();
    let seconds = started_at.elapsed().as_secs();
    monitor.state().ending = true;
    // Errors are held back from here on, until the cluster is stopped.
    let settlement = match (&supervision, demo) {
        (Ok(planned_ending), Some(demo)) => demo.settle_unless_interrupted(*planned_ending).await,
        _ => Ok(Settlement::NotAttempted),
    };
    // The live view stops first, so that its last frame shows the running cluster.
    drop(background);
    let stop_result = supervisor.cluster.stop().await;
    supervision?;
    stop_result?;
    let demo_result = match settlement? {
        Settlement::Done(result) => Some(result),
        Settlement::Interrupted if monitor.state().crashes == 0 => return Ok(Verdict::Clean),
        Settlement::Interrupted | Settlement::NotAttempted => None,
    };
    Ok(report_summary(&monitor, seconds, demo_result))
}

/// Decides the verdict of a run that lasted `seconds`, and emits the summary as its last event.
fn report_summary(monitor: &Monitor, seconds: u64, demo: Option<accounts::DemoResult>) -> Verdict {
    let (failovers, crashes) = {
        let state = monitor.state();
        (state.failovers.clone(), state.crashes)
    };
    let verdict = if crashes > 0 || demo.is_some_and(|result| !result.is_clean()) {
        Verdict::Failed
    } else if demo.is_some_and(|result| result.late > 0) {
        Verdict::TooBusy
    } else {
        Verdict::Clean
    };
    monitor.emit(Event::Summary(Summary {
        ok: verdict == Verdict::Clean,
        too_busy: verdict == Verdict::TooBusy,
        seconds,
        failovers,
        crashes,
        demo,
    }));
    verdict
}

/// Async tasks that end with the run.
struct BackgroundTasks(Vec<JoinHandle<()>>);

impl Drop for BackgroundTasks {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

/// The demo framework as an async task.
struct RunningDemo {
    task: JoinHandle<anyhow::Result<RunEnding>>,
    /// Stops launches, and sets how long open tasks may take to end.
    stop: watch::Sender<Option<Duration>>,
    subscription_times: watch::Receiver<demo::SubscriptionTimes>,
    accounts: Arc<std::sync::Mutex<accounts::Accounts>>,
    ledger: std::path::PathBuf,
}

impl RunningDemo {
    fn start(
        masters: Vec<String>,
        http: Http,
        dir: &Path,
        monitor: &Arc<Monitor>,
        background: &mut BackgroundTasks,
    ) -> anyhow::Result<Self> {
        let ledger = dir.join(LEDGER);
        let events = Arc::clone(monitor);
        let notify = move |event| events.emit(Event::from_demo(event));
        let demo = Demo::start(masters, http, ledger.clone(), notify)?;
        let accounts = demo.accounts();
        let subscription_times = demo.subscription_times();
        let (stop, stop_receiver) = watch::channel(None);
        let reporting = tokio::spawn(report_totals(Arc::clone(&accounts), Arc::clone(monitor)));
        background.0.push(reporting);
        let task = tokio::spawn(demo.run(stop_receiver));
        Ok(Self {
            task,
            stop,
            subscription_times,
            accounts,
            ledger,
        })
    }

    async fn settle_unless_interrupted(
        self,
        planned_ending: RunEnding,
    ) -> anyhow::Result<Settlement> {
        tokio::select! {
            result = self.settle(planned_ending) => result.map(Settlement::Done),
            signal = stop_signal() => signal.map(|_| Settlement::Interrupted).map_err(Into::into),
        }
    }

    /// Stops launches, waits for open tasks, and settles the accounts.
    async fn settle(self, planned_ending: RunEnding) -> anyhow::Result<accounts::DemoResult> {
        self.stop.send_replace(Some(match planned_ending {
            RunEnding::Drained | RunEnding::Late => DRAIN_LIMIT,
            RunEnding::Interrupted => INTERRUPTED_DRAIN_LIMIT,
        }));
        let drain_outcome = self.task.await.context("the demo framework panicked")??;
        // The ending decides how tasks that are still open are counted. A full drain reports either `Drained`, so
        // that they are lost, or `Late` if the cluster was too slow to judge them. An interrupted run stays
        // interrupted, because its tasks had too little time.
        let actual_ending = if planned_ending == RunEnding::Drained {
            drain_outcome
        } else {
            planned_ending
        };
        let ledger = demo::read_ledger(&self.ledger)?;
        Ok(demo::lock(&self.accounts).settle(actual_ending, ledger.lines()))
    }
}

/// Waits for the demo framework to fail. It never returns `Ok`, because the framework ends normally only after
/// `RunningDemo::settle` has stopped it.
async fn wait_for_demo_failure(demo: &mut Option<RunningDemo>) -> anyhow::Result<()> {
    match demo {
        Some(demo) => (&mut demo.task)
            .await
            .context("the demo framework panicked")?
            .map(drop),
        None => std::future::pending().await,
    }
}

async fn wait_for_run_end(run_for: Option<Duration>) {
    match run_for {
        Some(run_for) => sleep(run_for).await,
        None => std::future::pending().await,
    }
}

/// Reports the totals of the demo framework. Never returns.
async fn report_totals(accounts: Arc<std::sync::Mutex<accounts::Accounts>>, monitor: Arc<Monitor>) {
    let mut tick = interval(PROGRESS_INTERVAL);
    loop {
        tick.tick().await;
        let totals = demo::lock(&accounts).totals(std::time::Instant::now());
        monitor.emit(Event::Progress(totals));
    }
}

/// Lets the reporter update its live view. Never returns.
async fn refresh(monitor: Arc<Monitor>) {
    let mut tick = interval(REFRESH_INTERVAL);
    loop {
        tick.tick().await;
        monitor.refresh();
    }
}
