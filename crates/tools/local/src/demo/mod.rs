//! The demo framework: launches short tasks through the public v1 API, and keeps accounts of each.
//!
//! Each task first appends its id to a ledger, a file in the cluster's directory. This file alone decides
//! what ran, and how often. Offers are held for a moment before they are used, so that some are outstanding
//! at a failover.

pub(crate) mod accounts;
mod drain;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use regency_client::v1::{Filters, Offer, OfferId, TaskInfo};
use regency_client::{CallError, Event as SchedulerEvent, Events, Framework};
use regency_client::{OfferExt as _, TaskBuilder, v1};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use self::accounts::{Accounts, LostTask, RunEnding};
use self::drain::Drain;

const ROLE: &str = "demo";
/// Resources of a task, and its run time after the ledger entry.
const TASK_CPUS: f64 = 0.1;
const TASK_MEM_MB: f64 = 32.0;
const TASK_SECONDS: [f64; 4] = [0.1, 0.4, 0.8, 1.5];
/// Maximum number of tasks launched with one offer.
const TASKS_PER_OFFER_MAX: usize = 4;
/// Number of *open* tasks (launched, and not known to have ended) at which no more are launched.
const TASKS_OPEN_MAX: usize = 200;
/// For how long an offer is held before it is used.
const OFFER_HOLD_TIME: Duration = Duration::from_millis(400);
/// Maximum time from the first event of a new subscription until a held offer is resent.
const RESEND_GRACE: Duration = Duration::from_secs(3);
/// Number of most recently used offers that are remembered.
const OFFERS_USED_MAX: usize = 10_000;
/// Interval at which held offers are checked.
const TICK: Duration = Duration::from_millis(50);
/// Interval between probes of the commit latency, while open tasks are waited for.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than any run: nothing may be removed because the framework was away for a moment.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Timeout of a call; longer than any failover.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout of the final teardown.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Times for measuring a failover.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SubscriptionTimes {
    pub(crate) subscribed_at: Option<Instant>,
    /// The first offers of that subscription.
    pub(crate) first_offers_at: Option<Instant>,
}

/// Events for the caller.
#[derive(Debug)]
pub(crate) enum DemoEvent {
    /// It is subscribed.
    Subscribed {
        /// `host:port` of the leading master.
        master: String,
        /// Whether it was subscribed before.
        resumed: bool,
    },
    /// It lost its subscription.
    Disconnected {
        /// The cause.
        reason: String,
    },
    /// A task ended in another state than TASK_FINISHED.
    Lost(LostTask),
}

/// The running demo framework.
pub(crate) struct Demo {
    framework: Framework,
    events: Events,
    ledger: PathBuf,
    notify: Box<dyn Fn(DemoEvent) + Send>,
    accounts: Arc<Mutex<Accounts>>,
    /// The times of the latest subscription, published for the caller. They remain after a disconnection.
    subscription_times: watch::Sender<SubscriptionTimes>,
    held_offers: BTreeMap<String, HeldOffer>,
    /// Offers that a call was made with. Until its call is answered an offer may be sent again
    /// after a change of leader; that call will use it.
    used_offers: VecDeque<String>,
    /// Calls in flight.
    calls: JoinSet<()>,
    /// The start of the current subscription; `None` while the framework is disconnected.
    subscribed_at: Option<Instant>,
    /// Arrival time of the first offers or update on that subscription. Outstanding offers are sent before anything
    /// else.
    first_event_at: Option<Instant>,
    n_tasks: u64,
}

/// An offer that is held before it is used.
struct HeldOffer {
    offer: Offer,
    first_received_at: Instant,
    /// A new leader sends outstanding offers again.
    last_received_at: Instant,
    /// Whether it first arrived on an earlier subscription.
    carried_over: bool,
}

impl Demo {
    /// Subscribes at these masters. Tasks append to `ledger`, and `notify` is called with events.
    pub(crate) fn start(
        masters: impl IntoIterator<Item = String>,
        http: regency_client::Http,
        ledger: PathBuf,
        notify: impl Fn(DemoEvent) + Send + 'static,
    ) -> anyhow::Result<Self> {
        std::fs::write(&ledger, "")
            .with_context(|| format!("cannot write {}", ledger.display()))?;
        let (framework, events) = Framework::builder("regency-local-demo")
            .masters(masters)
            .http(http)
            .role(ROLE)
            .capability(v1::framework_info::capability::Type::PartitionAware)
            .failover_timeout(FAILOVER_TIMEOUT)
            .call_timeout(CALL_TIMEOUT)
            .connect()?;
        Ok(Self {
            framework,
            events,
            ledger,
            notify: Box::new(notify),
            accounts: Arc::default(),
            subscription_times: watch::Sender::default(),
            held_offers: BTreeMap::new(),
            used_offers: VecDeque::new(),
            calls: JoinSet::new(),
            subscribed_at: None,
            first_event_at: None,
            n_tasks: 0,
        })
    }

    /// The accounts, for reading while the framework runs.
    pub(crate) fn accounts(&self) -> Arc<Mutex<Accounts>> {
        Arc::clone(&self.accounts)
    }

    /// Times for measuring a failover.
    pub(crate) fn subscription_times(&self) -> watch::Receiver<SubscriptionTimes> {
        self.subscription_times.subscribe()
    }

    /// Launches tasks until the caller sends a duration through `stop`. Then waits for the open tasks, and removes the
    /// framework. Open tasks count as lost if none ends for that duration although the cluster responds promptly; see
    /// [`Drain`].
    pub(crate) async fn run(
        mut self,
        mut stop: watch::Receiver<Option<Duration>>,
    ) -> anyhow::Result<RunEnding> {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let limit = loop {
            tokio::select! {
                handled = self.handle_next() => handled?,
                _ = tick.tick() => self.use_offers(),
                Ok(()) = stop.changed() => if let Some(limit) = *stop.borrow() { break limit },
            }
        };
        let ending = self.wait_for_open_tasks(Drain::new(limit)).await?;
        // Pending calls are cancelled, since the teardown removes the framework with all its tasks and offers.
        self.calls.shutdown().await;
        match timeout(TEARDOWN_TIMEOUT, self.framework.teardown()).await {
            Ok(Err(error)) => tracing::warn!(%error, "cannot tear down framework"),
            Err(_elapsed) => tracing::warn!("framework teardown timed out"),
            Ok(Ok(())) => {}
        }
        Ok(ending)
    }

    /// Handles the next event, or the end of a call.
    async fn handle_next(&mut self) -> anyhow::Result<()> {
        tokio::select! {
            event = self.events.next() => self.on_event(event.context("the demo framework was removed")?),
            Some(ended) = self.calls.join_next() => ended.context("a call panicked"),
        }
    }

    /// Waits until the open tasks have ended, or `drain` gives up.
    async fn wait_for_open_tasks(&mut self, mut drain: Drain) -> anyhow::Result<RunEnding> {
        let drain_start = Instant::now();
        let framework = self.framework.clone();
        // A probe tells `drain` how fast the cluster commits. A DECLINE of nothing is committed like any other call.
        let probe = || async {
            sleep(PROBE_INTERVAL).await;
            let probe_start = drain_start.elapsed();
            let was_committed = framework.decline([], None).await.is_ok();
            (probe_start, drain_start.elapsed(), was_committed)
        };
        let mut probing = Box::pin(probe());
        let mut n_open_tasks = lock(&self.accounts).n_open_tasks();
        while n_open_tasks > 0 {
            if let Some(ending) = drain.ending(drain_start.elapsed()) {
                return Ok(ending);
            }
            tokio::select! {
                handled = self.handle_next() => handled?,
                (probe_start, ended, was_committed) = &mut probing => {
                    drain.record_probe(probe_start, ended, was_committed);
                    probing.set(probe());
                }
                () = sleep(TICK) => {}
            }
            let n_before = n_open_tasks;
            n_open_tasks = lock(&self.accounts).n_open_tasks();
            if n_open_tasks < n_before {
                drain.record_task_end(drain_start.elapsed());
            }
        }
        Ok(RunEnding::Drained)
    }

    fn on_event(&mut self, event: SchedulerEvent) -> anyhow::Result<()> {
        if matches!(event, SchedulerEvent::Offers(_) | SchedulerEvent::Update(_)) {
            self.first_event_at.get_or_insert_with(Instant::now);
        }
        match event {
            SchedulerEvent::Subscribed {
                master, resumed, ..
            } => {
                let now = Instant::now();
                (self.subscribed_at, self.first_event_at) = (Some(now), None);
                self.subscription_times.send_replace(SubscriptionTimes {
                    subscribed_at: Some(now),
                    first_offers_at: None,
                });
                (self.notify)(DemoEvent::Subscribed { master, resumed });
            }
            SchedulerEvent::Disconnected(why) => {
                self.subscribed_at = None;
                (self.notify)(DemoEvent::Disconnected {
                    reason: why.to_string(),
                });
            }
            SchedulerEvent::Offers(offers) => self.on_offers(offers),
            SchedulerEvent::Rescinded(id) => {
                let was_held = self.held_offers.remove(&id.value).is_some();
                if was_held {
                    lock(&self.accounts).offer_counts_mut().rescinded += 1;
                }
            }
            SchedulerEvent::Update(status) => {
                let lost = lock(&self.accounts).record_update(&status);
                if let Some(lost) = lost {
                    (self.notify)(DemoEvent::Lost(lost));
                }
            }
            SchedulerEvent::Refused(reason) => {
                anyhow::bail!("demo framework refused: {reason}");
            }
            SchedulerEvent::InverseOffers(_)
            | SchedulerEvent::InverseRescinded(_)
            | SchedulerEvent::OperationUpdate(_)
            | SchedulerEvent::Message { .. }
            | SchedulerEvent::AgentLost(_)
            | SchedulerEvent::ExecutorEnded { .. } => {}
        }
        Ok(())
    }

    fn on_offers(&mut self, offers: Vec<Offer>) {
        let now = Instant::now();
        self.subscription_times
            .send_if_modified(|subscription_times| {
                let first = subscription_times.first_offers_at.is_none();
                subscription_times.first_offers_at.get_or_insert(now);
                first
            });
        for offer in offers {
            match self.held_offers.get_mut(&offer.id.value) {
                Some(held) => {
                    held.last_received_at = now;
                    held.carried_over = true;
                }
                None if self.used_offers.contains(&offer.id.value) => {}
                None => {
                    lock(&self.accounts).offer_counts_mut().received += 1;
                    let held = HeldOffer {
                        offer,
                        first_received_at: now,
                        last_received_at: now,
                        carried_over: false,
                    };
                    self.held_offers.insert(held.offer.id.value.clone(), held);
                }
            }
        }
    }

    /// Drops the offers that a new leader has not sent again, and launches tasks on those that were held long enough.
    fn use_offers(&mut self) {
        let Some(subscribed_at) = self.subscribed_at else {
            return;
        };
        let now = Instant::now();
        let is_resend_over = self
            .first_event_at
            .is_some_and(|at| now > at + RESEND_GRACE);
        if is_resend_over {
            self.drop_offers_not_resent(subscribed_at);
        }
        if lock(&self.accounts).n_open_tasks() >= TASKS_OPEN_MAX {
            return;
        }
        let due_ids: Vec<String> = self
            .held_offers
            .iter()
            .filter(|(_, held)| {
                let is_held_long_enough = held.first_received_at + OFFER_HOLD_TIME <= now;
                let is_from_this_subscription = held.last_received_at >= subscribed_at;
                is_held_long_enough && is_from_this_subscription
            })
            .map(|(id, _)| id.clone())
            .collect();
        let due_offers: Vec<HeldOffer> = due_ids
            .iter()
            .filter_map(|id| self.held_offers.remove(id))
            .collect();
        for held in due_offers {
            self.launch(held);
        }
    }

    /// Counts the held offers as lost that have not arrived on the current subscription.
    fn drop_offers_not_resent(&mut self, subscribed_at: Instant) {
        let n_before = self.held_offers.len();
        self.held_offers
            .retain(|_, held| held.last_received_at >= subscribed_at);
        let n_lost = n_before - self.held_offers.len();
        lock(&self.accounts).offer_counts_mut().lost += n_lost as u64;
    }

    fn launch(&mut self, held: HeldOffer) {
        if self.used_offers.len() == OFFERS_USED_MAX {
            self.used_offers.pop_front();
        }
        self.used_offers.push_back(held.offer.id.value.clone());
        let tasks: Vec<TaskInfo> = (0..tasks_that_fit(&held.offer))
            .map(|_| self.task(&held.offer))
            .collect();
        let ids: Vec<String> = tasks
            .iter()
            .map(|task| task.task_id.value.clone())
            .collect();
        {
            let now = std::time::Instant::now();
            let mut accounts = lock(&self.accounts);
            for id in &ids {
                accounts.record_launch(id, now);
            }
        }
        let framework = self.framework.clone();
        let accounts = Arc::clone(&self.accounts);
        self.calls.spawn(async move {
            // Remaining resources may be offered again immediately.
            let filters = Some(Filters {
                refuse_seconds: Some(0.0),
            });
            let offer: OfferId = held.offer.id;
            let answer = if tasks.is_empty() {
                framework.decline([offer], filters).await
            } else {
                framework.launch([offer], tasks, filters).await
            };
            record_answer(&mut lock(&accounts), answer, &ids, held.carried_over);
        });
    }

    fn task(&mut self, offer: &Offer) -> TaskInfo {
        let seconds = TASK_SECONDS[(self.n_tasks % TASK_SECONDS.len() as u64) as usize];
        self.n_tasks += 1;
        let id = format!("task-{}", self.n_tasks);
        TaskBuilder::shell(
            &id,
            format!("echo \"$TASK\" >> \"$LEDGER\" && sleep {seconds}"),
        )
        .env("TASK", &id)
        .env("LEDGER", self.ledger.to_string_lossy())
        .cpus(TASK_CPUS)
        .mem_mb(TASK_MEM_MB)
        .on(offer)
    }
}

/// Records the result of the call that has used an offer for these tasks.
fn record_answer(
    accounts: &mut Accounts,
    answer: Result<(), CallError>,
    task_ids: &[String],
    was_carried_over: bool,
) {
    match answer {
        Ok(()) => {
            for id in task_ids {
                accounts.record_acceptance(id);
            }
            accounts.offer_counts_mut().carried_over += u64::from(was_carried_over);
        }
        // The call may have been committed, so its tasks stay open.
        Err(CallError::Unanswered { sent: true, .. }) => {
            tracing::warn!("ACCEPT was never answered");
        }
        Err(error) => {
            tracing::warn!(%error, "ACCEPT failed");
            for id in task_ids {
                accounts.forget_unsent_launch(id);
            }
        }
    }
}

pub(crate) fn lock(accounts: &Mutex<Accounts>) -> MutexGuard<'_, Accounts> {
    accounts.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The ids that tasks wrote, one for each time that one ran.
pub(crate) fn read_ledger(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the number of tasks that fit into an offer, up to the limit per offer.
fn tasks_that_fit(offer: &Offer) -> usize {
    // With a small epsilon, so that 0.3 CPUs hold three tasks despite rounding errors.
    let fit = (offer.cpus() / TASK_CPUS + 1e-6).min(offer.mem_mb() / TASK_MEM_MB + 1e-6);
    (fit as usize).min(TASKS_PER_OFFER_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_tasks_as_fit_up_to_the_bound() {
        let offer = |cpus, mem| Offer {
            resources: vec![
                regency_client::scalar("cpus", cpus),
                regency_client::scalar("mem", mem),
            ],
            ..Offer::default()
        };
        assert_eq!(tasks_that_fit(&offer(0.3, 1000.0)), 3);
        assert_eq!(tasks_that_fit(&offer(10.0, 33.0)), 1);
        assert_eq!(tasks_that_fit(&offer(10.0, 31.9)), 0);
        assert_eq!(tasks_that_fit(&offer(10.0, 1000.0)), TASKS_PER_OFFER_MAX);
        assert_eq!(tasks_that_fit(&Offer::default()), 0);
    }
}
