//! The workload: clients that use the public APIs during the faults, and record everything in the history.
//!
//! A *register* is the weight of an otherwise unused role, which clients write and read for the consistency checks. The
//! *ledger* is a record on disk that the tasks themselves append to.

mod apps;
mod jobs;
mod observer;
pub(crate) mod operator;
mod registers;
mod requests;
mod sampler;
mod settings;
pub(crate) mod stateful;
mod tasks;
mod visitors;
mod watchers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};

use crate::recorder::Recorder;
use crate::scenario::Workload;
pub use tasks::TASK_PREFIX;
pub(crate) use tasks::read_task_run_counts;

/// Timeout of the framework's teardown, because the cluster may not have recovered.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The phase of a run, which clients watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// All clients are active.
    Running,
    /// No more launches; registers continue.
    WindingDown,
    /// The framework is removed.
    Over,
}

/// The clients of a run.
#[derive(Debug)]
pub struct Clients {
    phase: watch::Sender<Phase>,
    /// The clients that poll the masters, change settings, and write and read registers.
    endless_clients: Vec<JoinHandle<()>>,
    /// Frameworks that subscribe and disconnect again.
    visitors: Vec<JoinHandle<anyhow::Result<()>>>,
    /// The clients that deploy and delete apps.
    deployers: Vec<JoinHandle<anyhow::Result<()>>>,
    jobs: Option<JoinHandle<anyhow::Result<()>>>,
    /// The Mesos framework that launches the tasks of the workload.
    framework: Option<JoinHandle<anyhow::Result<()>>>,
    /// Tasks without a terminal state.
    pub unfinished_tasks: watch::Receiver<Vec<String>>,
    /// Readers of the operator event stream.
    event_watchers: Vec<JoinHandle<()>>,
}

impl Clients {
    /// Starts the clients that `workload` defines. `addresses` are those of the masters.
    #[must_use]
    pub fn start(
        recorder: &Arc<Recorder>,
        workload: &Workload,
        seed: u64,
        addresses: Vec<String>,
        ledger_dir: Option<PathBuf>,
    ) -> Self {
        let (phase, phase_receiver) = watch::channel(Phase::Running);
        let mut rng = StdRng::seed_from_u64(seed);
        // An earlier run with this seed may have left its registers in the cluster.
        let start_secs = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as u32;
        let mut spawner = ClientSpawner {
            recorder,
            workload,
            run_name: format!("chaos-{:08x}", rng.random::<u32>() ^ start_secs),
            rng,
            addresses,
            ledger_dir,
            phase: phase_receiver,
        };
        // This order decides which seed each client draws.
        let mut endless_clients = spawner.spawn_pollers();
        if workload.settings {
            endless_clients.push(spawner.spawn_settings_client());
        }
        let visitors = (0..workload.visitors)
            .map(|id| spawner.spawn_visitor(id))
            .collect();
        for id in 0..workload.writers + workload.readers {
            endless_clients.push(spawner.spawn_register_client(id));
        }
        let event_watchers = (0..workload.watchers)
            .map(|id| spawner.spawn_event_watcher(id))
            .collect();
        let deployers = spawner.spawn_deployers();
        let jobs = workload.jobs.then(|| spawner.spawn_job_client());
        let (unfinished_tasks_tx, unfinished_tasks) = watch::channel(Vec::new());
        let framework = workload
            .tasks
            .then(|| spawner.spawn_framework(unfinished_tasks_tx));
        Self {
            phase,
            endless_clients,
            visitors,
            deployers,
            jobs,
            framework,
            unfinished_tasks,
            event_watchers,
        }
    }

    /// Stops launches; registers continue until the end.
    pub fn wind_down_tasks(&self) {
        self.phase.send_replace(Phase::WindingDown);
    }

    /// Whether the framework stopped early.
    #[must_use]
    pub fn framework_ended(&self) -> bool {
        self.framework.as_ref().is_some_and(JoinHandle::is_finished)
    }

    /// Whether an app is still being deployed or deleted.
    #[must_use]
    pub fn is_deploying(&self) -> bool {
        !self.deployers.iter().all(JoinHandle::is_finished)
    }

    /// Whether a task of a job has still to start.
    #[must_use]
    pub fn has_unstarted_job_tasks(&self) -> bool {
        !self.jobs.iter().all(JoinHandle::is_finished)
    }

    /// Stops all clients. Returns errors of clients that ended early: a refused request is a fault of the cluster,
    /// anything else one of this tool.
    pub async fn end(self) -> Vec<anyhow::Error> {
        self.phase.send_replace(Phase::Over);
        let mut errors = Vec::new();
        for task in self.endless_clients.iter().chain(&self.event_watchers) {
            task.abort();
        }
        for task in self.endless_clients.into_iter().chain(self.event_watchers) {
            errors.extend(client_error(task.await.map(Ok)));
        }
        for client in self
            .visitors
            .into_iter()
            .chain(self.deployers)
            .chain(self.jobs)
        {
            client.abort();
            errors.extend(client_error(client.await));
        }
        if let Some(mut framework) = self.framework {
            match tokio::time::timeout(TEARDOWN_TIMEOUT, &mut framework).await {
                Ok(ended) => errors.extend(client_error(ended)),
                Err(_elapsed) => framework.abort(),
            }
        }
        errors
    }
}

/// The inputs from which all clients of a run are started.
struct ClientSpawner<'a> {
    recorder: &'a Arc<Recorder>,
    workload: &'a Workload,
    run_name: String,
    rng: StdRng,
    addresses: Vec<String>,
    ledger_dir: Option<PathBuf>,
    phase: watch::Receiver<Phase>,
}

impl ClientSpawner<'_> {
    fn recorder(&self) -> Arc<Recorder> {
        Arc::clone(self.recorder)
    }

    fn next_rng(&mut self) -> StdRng {
        StdRng::seed_from_u64(self.rng.random())
    }

    fn spawn_pollers(&self) -> Vec<JoinHandle<()>> {
        let observer = observer::observe(self.recorder());
        let sampler = sampler::sample_masters(self.recorder(), self.run_name.clone());
        vec![tokio::spawn(observer), tokio::spawn(sampler)]
    }

    fn spawn_settings_client(&mut self) -> JoinHandle<()> {
        tokio::spawn(settings::change_settings(
            self.recorder(),
            self.run_name.clone(),
            self.next_rng(),
        ))
    }

    fn spawn_visitor(&mut self, id: u32) -> JoinHandle<anyhow::Result<()>> {
        let name = format!("{}-{id}", self.run_name);
        tokio::spawn(visitors::visit(
            self.recorder(),
            name,
            self.addresses.clone(),
            self.next_rng(),
        ))
    }

    fn spawn_register_client(&mut self, id: u32) -> JoinHandle<()> {
        let client = registers::RegisterClient {
            id,
            is_writer: id < self.workload.writers,
            record: self.recorder(),
            n_registers: self.workload.keys,
            pause: self.workload.pause,
            run: self.run_name.clone(),
            rng: self.next_rng(),
            highest_index_read: 0,
        };
        tokio::spawn(client.run())
    }

    fn spawn_event_watcher(&mut self, id: u32) -> JoinHandle<()> {
        tokio::spawn(watchers::watch(self.recorder(), id, self.next_rng()))
    }

    fn spawn_deployers(&self) -> Vec<JoinHandle<anyhow::Result<()>>> {
        let mut deployers = Vec::new();
        for _ in 0..self.workload.apps {
            let deployer =
                apps::Deployer::new(self.recorder, &self.run_name, self.ledger_dir.as_ref());
            deployers.push(tokio::spawn(deployer.run(self.phase.clone())));
        }
        if self.workload.stateful {
            deployers.push(tokio::spawn(stateful::run(
                self.recorder(),
                self.run_name.clone(),
                self.ledger_dir.clone(),
                self.phase.clone(),
            )));
        }
        deployers
    }

    fn spawn_job_client(&self) -> JoinHandle<anyhow::Result<()>> {
        // The invariants of jobs are checked only if the history has a section for jobs, so it is created now.
        self.recorder.history().jobs.get_or_insert_default();
        let pool = self.workload.stateful.then_some(stateful::JOB_POOL);
        let client = jobs::JobClient::new(self.recorder, &self.run_name, pool);
        tokio::spawn(client.run(self.ledger_dir.clone(), self.phase.clone()))
    }

    fn spawn_framework(
        mut self,
        unfinished_tasks: watch::Sender<Vec<String>>,
    ) -> JoinHandle<anyhow::Result<()>> {
        let rng = self.next_rng();
        let recorder = self.recorder();
        let options = tasks::TaskOptions {
            addresses: self.addresses,
            ledger_dir: self.ledger_dir,
            kills: self.workload.kills,
        };
        tokio::spawn(tasks::run(
            recorder,
            self.run_name,
            options,
            rng,
            self.phase,
            unfinished_tasks,
        ))
    }
}

/// The error of a client that ended early.
fn client_error(ended: Result<anyhow::Result<()>, JoinError>) -> Option<anyhow::Error> {
    match ended {
        Ok(ended) => ended.err(),
        Err(error) if error.is_cancelled() => None,
        Err(error) => Some(anyhow::Error::from(error).context("a client failed")),
    }
}
