//! The framework of the scale benchmark: it launches tasks on every agent, acknowledges their updates, and declines all
//! other offers.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_client::v1::{Filters, Offer, TaskState, TaskStatus};
use regency_client::{Acknowledge, CallError, ContentType, Event, Events, Framework, TaskBuilder};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) const ROLE: &str = "bench";
pub(crate) const TASK_CPUS: f64 = 0.5;
/// Calls in flight, of each kind.
const ACCEPTS_MAX: usize = 32;
const OTHER_CALLS_MAX: usize = 64;
/// Tasks that are launched and not acknowledged: half of what makes a master refuse ACCEPTs.
const TASKS_UNDER_WAY_MAX: usize = 5000;
/// Longer than any phase.
const HOUR: Duration = Duration::from_secs(3600);

/// The framework's view of tasks and agents. Agents are identified by their hostnames.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// Agents that the benchmark has killed.
    pub(super) killed: HashSet<String>,
    /// Tasks that run and were acknowledged, by agent.
    pub(super) running: HashMap<String, HashSet<String>>,
    /// Tasks of living agents that ran and were then reported in another state.
    pub(super) tasks_lost: u64,
    /// The time at which each agent was reported as lost.
    pub(super) agents_lost: HashMap<String, Instant>,
    /// Room for the tasks of each agent that are under way.
    under_way: HashMap<String, OwnedSemaphorePermit>,
    pub(super) reconciled: u64,
    pub(super) subscriptions: u64,
    pub(super) calls_failed: u64,
}

impl Observations {
    pub(super) fn kill(&mut self, agent: String) {
        self.under_way.remove(&agent);
        self.killed.insert(agent);
    }

    pub(super) fn n_running(&self) -> u64 {
        let living = self.running.iter();
        let living = living.filter(|(agent, _)| !self.killed.contains(*agent));
        living.map(|(_, tasks)| tasks.len() as u64).sum()
    }
}

#[derive(Clone)]
pub(crate) struct Scheduler {
    pub(crate) framework: Framework,
    observed: Arc<Mutex<Observations>>,
    tasks_per_agent: u32,
    under_way: Arc<Semaphore>,
    accepts: Arc<Semaphore>,
    other_calls: Arc<Semaphore>,
}

/// The launches so far, by agent id.
#[derive(Default)]
struct Launches {
    hostnames: HashMap<String, String>,
    /// The prefix of the ids of an agent's tasks. Absent again if their offer had been rescinded.
    batches: HashMap<String, String>,
    /// A new leader sends offers again whose ACCEPT is still being repeated.
    used_offers: HashSet<String>,
    started: HashSet<String>,
}

impl Scheduler {
    pub(crate) fn start(masters: Vec<String>, tasks_per_agent: u32) -> anyhow::Result<Self> {
        let (framework, events) = Framework::builder("regency-bench")
            .masters(masters)
            .role(ROLE)
            .content_type(ContentType::Protobuf)
            .acknowledge(Acknowledge::Manual)
            .failover_timeout(HOUR)
            .call_timeout(HOUR)
            .connect()?;
        let scheduler = Self {
            framework,
            observed: Arc::default(),
            tasks_per_agent,
            under_way: Arc::new(Semaphore::new(TASKS_UNDER_WAY_MAX)),
            accepts: Arc::new(Semaphore::new(ACCEPTS_MAX)),
            other_calls: Arc::new(Semaphore::new(OTHER_CALLS_MAX)),
        };
        tokio::spawn(scheduler.clone().run(events));
        Ok(scheduler)
    }

    pub(super) fn observed(&self) -> MutexGuard<'_, Observations> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self, mut events: Events) {
        let mut launches = Launches::default();
        while let Some(event) = events.next().await {
            match event {
                Event::Subscribed { .. } => self.observed().subscriptions += 1,
                Event::Offers(offers) => self.use_offers(offers, &mut launches),
                Event::Update(status) => self.update(status, &mut launches),
                Event::AgentLost(agent) => {
                    let hostname = launches.hostnames.get(&agent.value);
                    let name = hostname.cloned().unwrap_or(agent.value);
                    self.observed().agents_lost.insert(name, Instant::now());
                }
                _ => {}
            }
        }
    }

    fn use_offers(&self, offers: Vec<Offer>, launches: &mut Launches) {
        let mut unused = Vec::new();
        for offer in offers {
            let agent = &offer.agent_id.value;
            launches
                .hostnames
                .insert(agent.clone(), offer.hostname.clone());
            if launches.used_offers.contains(&offer.id.value) {
                continue;
            }
            if launches.batches.contains_key(agent) {
                unused.push(offer.id);
                continue;
            }
            launches.used_offers.insert(offer.id.value.clone());
            let batch = format!("task-{}-", launches.used_offers.len());
            launches.batches.insert(agent.clone(), batch.clone());
            self.call(&self.accepts, move |scheduler| async move {
                let room =
                    Arc::clone(&scheduler.under_way).acquire_many_owned(scheduler.tasks_per_agent);
                if let Ok(room) = room.await {
                    let mut observed = scheduler.observed();
                    if !observed.killed.contains(&offer.hostname) {
                        observed.under_way.insert(offer.hostname.clone(), room);
                    }
                }
                let task = |n| TaskBuilder::shell(format!("{batch}{n}"), "sleep 3600");
                let tasks = (0..scheduler.tasks_per_agent)
                    .map(|n| task(n).cpus(TASK_CPUS).mem_mb(256.0).on(&offer));
                let tasks: Vec<_> = tasks.collect();
                // What is left stays away until the benchmark revives.
                let refuse_seconds = Some(HOUR.as_secs_f64());
                let filters = Some(Filters { refuse_seconds });
                scheduler.framework.launch([offer.id], tasks, filters).await
            });
        }
        if !unused.is_empty() {
            self.call(&self.other_calls, |scheduler| async move {
                scheduler.framework.decline(unused, None).await
            });
        }
    }

    fn update(&self, status: TaskStatus, launches: &mut Launches) {
        let task = status.task_id.value.clone();
        let agent = status.agent_id.clone().unwrap_or_default().value;
        let hostname = launches.hostnames.get(&agent).cloned().unwrap_or_default();
        if status.state() != TaskState::TaskRunning {
            let mut observed = self.observed();
            if launches.started.contains(&task) {
                observed.tasks_lost += u64::from(!observed.killed.contains(&hostname));
            } else if launches
                .batches
                .get(&agent)
                .is_some_and(|batch| task.starts_with(batch))
            {
                launches.batches.remove(&agent);
                observed.under_way.remove(&hostname);
            }
        } else if status.uuid.is_none() {
            self.observed().reconciled += 1;
        } else {
            launches.started.insert(task.clone());
            self.call(&self.other_calls, |scheduler| async move {
                scheduler.framework.acknowledge(&status).await?;
                let mut observed = scheduler.observed();
                let running = observed.running.entry(hostname.clone()).or_default();
                running.insert(task);
                if running.len() >= scheduler.tasks_per_agent as usize {
                    observed.under_way.remove(&hostname);
                }
                Ok(())
            });
        }
    }

    fn call<F>(&self, turns: &Arc<Semaphore>, call: impl FnOnce(Self) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), CallError>> + Send,
    {
        let scheduler = self.clone();
        let turns = Arc::clone(turns);
        tokio::spawn(async move {
            let _turn = turns.acquire().await;
            // Boxed, so that the many that wait are small.
            if let Err(error) = Box::pin(call(scheduler.clone())).await {
                tracing::warn!(%error, "call failed");
                scheduler.observed().calls_failed += 1;
            }
        });
    }
}
