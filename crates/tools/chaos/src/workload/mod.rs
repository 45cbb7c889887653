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
use std::time::Duration;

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
        let run_name = format!("chaos-{:08x}", rng.random::<u32>());
        let mut endless_clients = vec![
            tokio::spawn(observer::observe(Arc::clone(recorder))),
            tokio::spawn(sampler::sample_masters(
                Arc::clone(recorder),
                run_name.clone(),
            )),
        ];
        if workload.settings {
            let rng = StdRng::seed_from_u64(rng.random());
            endless_clients.push(tokio::spawn(settings::change_settings(
                Arc::clone(recorder),
                run_name.clone(),
                rng,
            )));
        }
        let visitors = (0..workload.visitors)
            .map(|visitor| {
                let rng = StdRng::seed_from_u64(rng.random());
                let visitor_name = format!("{run_name}-{visitor}");
                let recorder = Arc::clone(recorder);
                let addresses = addresses.clone();
                tokio::spawn(visitors::visit(recorder, visitor_name, addresses, rng))
            })
            .collect();
        for client in 0..workload.writers + workload.readers {
            let client = registers::RegisterClient {
                id: client,
                is_writer: client < workload.writers,
                record: Arc::clone(recorder),
                n_registers: workload.keys,
                pause: workload.pause,
                run: run_name.clone(),
                rng: StdRng::seed_from_u64(rng.random()),
                highest_index_read: 0,
            };
            endless_clients.push(tokio::spawn(client.run()));
        }
        let event_watchers = (0..workload.watchers)
            .map(|reader| {
                let rng = StdRng::seed_from_u64(rng.random());
                tokio::spawn(watchers::watch(Arc::clone(recorder), reader, rng))
            })
            .collect();
        let mut deployers: Vec<_> = (0..workload.apps)
            .map(|_| {
                tokio::spawn(
                    apps::Deployer::new(recorder, &run_name, ledger_dir.as_ref())
                        .run(phase_receiver.clone()),
                )
            })
            .collect();
        if workload.stateful {
            let client = stateful::run(
                Arc::clone(recorder),
                run_name.clone(),
                ledger_dir.clone(),
                phase_receiver.clone(),
            );
            deployers.push(tokio::spawn(client));
        }
        let jobs = workload.jobs.then(|| {
            // The invariants of jobs are checked only if the history has a section for jobs, so it is created now.
            recorder.history().jobs.get_or_insert_default();
            let pool = workload.stateful.then_some(stateful::JOB_POOL);
            tokio::spawn(
                jobs::JobClient::new(recorder, &run_name, pool)
                    .run(ledger_dir.clone(), phase_receiver.clone()),
            )
        });
        let (unfinished_tasks_tx, unfinished_tasks) = watch::channel(Vec::new());
        let framework = workload.tasks.then(|| {
            let rng = StdRng::seed_from_u64(rng.random());
            let recorder = Arc::clone(recorder);
            let options = tasks::TaskOptions {
                addresses,
                ledger_dir,
                kills: workload.kills,
            };
            tokio::spawn(tasks::run(
                recorder,
                run_name,
                options,
                rng,
                phase_receiver,
                unfinished_tasks_tx,
            ))
        });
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

/// The error of a client that ended early.
fn client_error(ended: Result<anyhow::Result<()>, JoinError>) -> Option<anyhow::Error> {
    match ended {
        Ok(ended) => ended.err(),
        Err(error) if error.is_cancelled() => None,
        Err(error) => Some(anyhow::Error::from(error).context("a client failed")),
    }
}
