//! A test framework that records every event that it receives: offers, status updates and executor exits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_client::v1::{
    InverseOffer, Offer, OfferId, OperationStatus, TaskInfo, TaskState, TaskStatus,
};
use regency_client::{Acknowledge, Event, Events, Framework, FrameworkBuilder};

use crate::cluster::{Cluster, Member};
use regency_testkit::wait::PATIENCE;

/// The role of the test frameworks.
const ROLE: &str = "chaos";

/// The framework, and the events that it has received.
#[derive(Debug)]
pub struct Scheduler {
    /// The handle for calls.
    pub framework: Framework,
    events: Events,
    /// Outstanding offers, by id, as last sent.
    pub offers: BTreeMap<String, Offer>,
    /// Offers that were used by [`Self::launch`]. A new leader sends one again if the ACCEPT reaches it later.
    accepted: Mutex<BTreeSet<String>>,
    /// The updates of each task in order of arrival, without duplicates.
    pub updates: BTreeMap<String, Vec<TaskStatus>>,
    /// The statuses of operations by id, in order of arrival.
    pub operations: BTreeMap<String, Vec<OperationStatus>>,
    /// Executors that exited, with the reported status.
    pub executors_ended: Vec<(String, Option<i32>)>,
    /// Inverse offers that it was asked and has not answered, by id.
    pub inverse_offers: BTreeMap<String, InverseOffer>,
    /// Masters it was subscribed at, in order.
    pub masters: Vec<String>,
}

impl Scheduler {
    /// Subscribes at these masters.
    ///
    /// # Panics
    /// When that is not possible within [`PATIENCE`].
    pub async fn start(name: &str, masters: &[String]) -> Self {
        let builder = Framework::builder(name).failover_timeout(Duration::from_secs(3600));
        Self::with(builder, masters).await
    }

    /// Subscribes a framework with custom settings.
    ///
    /// # Panics
    /// When that is not possible within [`PATIENCE`].
    pub async fn with(builder: FrameworkBuilder, masters: &[String]) -> Self {
        let (framework, events) = builder
            .masters(masters.iter().cloned())
            .role(ROLE)
            .acknowledge(Acknowledge::Automatic)
            .connect()
            .expect("good addresses");
        let mut scheduler = Self {
            framework,
            events,
            offers: BTreeMap::new(),
            accepted: Mutex::default(),
            updates: BTreeMap::new(),
            operations: BTreeMap::new(),
            executors_ended: Vec::new(),
            inverse_offers: BTreeMap::new(),
            masters: Vec::new(),
        };
        scheduler
            .until("a subscription", |scheduler| !scheduler.masters.is_empty())
            .await;
        scheduler
    }

    /// Takes events until something holds.
    ///
    /// # Panics
    /// When it does not within [`PATIENCE`], or the framework is refused.
    pub async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let all = async {
            while !holds(self) {
                let event = self.events.next().await.expect("the framework lives");
                self.note(event);
            }
        };
        if tokio::time::timeout(PATIENCE, all).await.is_err() {
            panic!("within {PATIENCE:?} never: {what}; known is {self:#?}");
        }
    }

    /// Processes events while a future is awaited. The last update is acknowledged only when the next event is
    /// requested.
    ///
    /// # Panics
    /// When the framework is refused.
    pub async fn receive_during<T>(&mut self, awaited: impl Future<Output = T>) -> T {
        tokio::pin!(awaited);
        loop {
            tokio::select! {
                done = &mut awaited => return done,
                event = self.events.next() => self.note(event.expect("the framework lives")),
            }
        }
    }

    /// Waits for an offer, of any agent, that was not used yet, and takes it.
    ///
    /// # Panics
    /// When there is none within [`PATIENCE`].
    pub async fn take_offer(&mut self) -> Offer {
        loop {
            self.until("an offer", |scheduler| !scheduler.offers.is_empty())
                .await;
            let (id, offer) = self.offers.pop_first().expect("just seen");
            if !self.accepted().contains(&id) {
                return offer;
            }
        }
    }

    fn accepted(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Launches tasks with one offer; the remaining resources are offered again immediately.
    ///
    /// # Panics
    /// When the master refuses the call.
    pub async fn launch(&self, offer: OfferId, tasks: Vec<TaskInfo>) {
        self.accepted().insert(offer.value.clone());
        let again = regency_client::v1::Filters {
            refuse_seconds: Some(0.0),
        };
        self.framework
            .launch([offer], tasks, Some(again))
            .await
            .expect("an answer");
    }

    /// kill -9 of the leader; waits until the framework is subscribed at the next one. The old one is
    /// started again.
    ///
    /// # Panics
    /// When that takes longer than [`PATIENCE`].
    pub async fn kill_leader(&mut self, cluster: &mut Cluster) {
        let n_masters = self.masters.len();
        let old = cluster.leader().await.node_id;
        cluster.kill(Member::Master(old)).await;
        self.until("a subscription at the next leader", |s| {
            s.masters.len() > n_masters
        })
        .await;
        cluster.restart(Member::Master(old));
    }

    /// The last state of a task.
    #[must_use]
    pub fn state(&self, task: &str) -> Option<TaskState> {
        self.updates.get(task)?.last().map(TaskStatus::state)
    }

    /// Waits until the last state of all these tasks is this one.
    ///
    /// # Panics
    /// When that takes longer than [`PATIENCE`].
    pub async fn until_all_are(&mut self, state: TaskState, tasks: &[&str]) {
        let what = format!("{} of {tasks:?}", state.as_str_name());
        self.until(&what, |scheduler| {
            tasks
                .iter()
                .all(|task| scheduler.state(task) == Some(state))
        })
        .await;
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::Subscribed { master, .. } => {
                // What is not sent again is gone.
                self.offers.clear();
                self.inverse_offers.clear();
                self.masters.push(master);
            }
            Event::Offers(offers) => {
                self.offers
                    .extend(offers.into_iter().map(|o| (o.id.value.clone(), o)));
            }
            Event::Rescinded(id) => {
                self.offers.remove(&id.value);
            }
            Event::InverseOffers(offers) => {
                self.inverse_offers
                    .extend(offers.into_iter().map(|o| (o.id.value.clone(), o)));
            }
            Event::InverseRescinded(id) => {
                self.inverse_offers.remove(&id.value);
            }
            Event::Update(status) => {
                let known = self
                    .updates
                    .entry(status.task_id.value.clone())
                    .or_default();
                let repeated = |one: &TaskStatus| one.uuid.is_some() && one.uuid == status.uuid;
                if !known.iter().any(repeated) {
                    known.push(status);
                }
            }
            Event::OperationUpdate(status) => {
                let id = status.operation_id.clone().unwrap_or_default().value;
                self.operations.entry(id).or_default().push(status);
            }
            Event::ExecutorEnded {
                executor_id,
                wait_status,
                ..
            } => self.executors_ended.push((executor_id.value, wait_status)),
            Event::Refused(reason) => panic!("the framework is refused: {reason}"),
            _ => {}
        }
    }
}
