//! Per-framework Mesos counters (`master/frameworks/…`), kept until the framework is removed.
//!
//! Each array of counters is in the order of its list of kinds below. A counter is exported under a *key* such as
//! `master/frameworks/NAME/ID/calls/accept`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_state::State;
use regency_types::{ClusterId, FrameworkId, TaskState};
use regency_wire::v1::offer::operation::Type as OperationType;
use regency_wire::v1::scheduler::call::Type as CallType;
use regency_wire::v1::scheduler::event::Type as EventType;

use crate::query::url::percent_encoded;

const CALLS: [CallType; 17] = [
    CallType::Subscribe,
    CallType::Teardown,
    CallType::Accept,
    CallType::Decline,
    CallType::AcceptInverseOffers,
    CallType::DeclineInverseOffers,
    CallType::Revive,
    CallType::Suppress,
    CallType::Kill,
    CallType::Shutdown,
    CallType::Acknowledge,
    CallType::AcknowledgeOperationStatus,
    CallType::Reconcile,
    CallType::ReconcileOperations,
    CallType::Message,
    CallType::Request,
    CallType::UpdateFramework,
];

const EVENTS: [EventType; 11] = [
    EventType::Subscribed,
    EventType::Offers,
    EventType::InverseOffers,
    EventType::Rescind,
    EventType::RescindInverseOffer,
    EventType::Update,
    EventType::UpdateOperationStatus,
    EventType::Message,
    EventType::Failure,
    EventType::Error,
    EventType::Heartbeat,
];

const OPERATIONS: [OperationType; 10] = [
    OperationType::Launch,
    OperationType::LaunchGroup,
    OperationType::Reserve,
    OperationType::Unreserve,
    OperationType::Create,
    OperationType::Destroy,
    OperationType::GrowVolume,
    OperationType::ShrinkVolume,
    OperationType::CreateDisk,
    OperationType::DestroyDisk,
];

const TERMINAL_TASK_STATES: [TaskState; 8] = [
    TaskState::Finished,
    TaskState::Failed,
    TaskState::Killed,
    TaskState::Lost,
    TaskState::Error,
    TaskState::Dropped,
    TaskState::Gone,
    TaskState::GoneByOperator,
];

/// Tasks in these states have no counters. They are counted in the state at each export.
const ACTIVE_TASK_STATES: [TaskState; 6] = [
    TaskState::Staging,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Killing,
    TaskState::Unreachable,
    TaskState::Unknown,
];

/// The counted events in the life of an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfferOutcome {
    /// The framework got it.
    Sent,
    /// The framework used it.
    Accepted,
    /// The framework gave it back.
    Declined,
    /// It was taken back.
    Rescinded,
}

const OFFER_OUTCOMES: [(&str, OfferOutcome); 4] = [
    ("sent", OfferOutcome::Sent),
    ("accepted", OfferOutcome::Accepted),
    ("declined", OfferOutcome::Declined),
    ("rescinded", OfferOutcome::Rescinded),
];

/// The counters of one framework.
#[derive(Debug, Default)]
pub(crate) struct FrameworkCounters {
    calls: [AtomicU64; CALLS.len()],
    events: [AtomicU64; EVENTS.len()],
    operations: [AtomicU64; OPERATIONS.len()],
    terminal: [AtomicU64; TERMINAL_TASK_STATES.len()],
    offers: [AtomicU64; OFFER_OUTCOMES.len()],
}

/// By cluster, because tests run the masters of several clusters in one process.
type CounterTable = BTreeMap<Option<ClusterId>, BTreeMap<FrameworkId, Arc<FrameworkCounters>>>;

/// Bounded: adding a framework drops the counters of removed ones.
static FRAMEWORKS: Mutex<CounterTable> = Mutex::new(BTreeMap::new());

fn lock() -> MutexGuard<'static, CounterTable> {
    FRAMEWORKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The counters of a framework. An unknown framework gets throwaway counters, which are not exported.
pub(crate) fn framework_counters(id: &FrameworkId, state: &State) -> Arc<FrameworkCounters> {
    let mut table = lock();
    let by_framework = table.entry(state.cluster()).or_default();
    if let Some(counters) = by_framework.get(id) {
        return Arc::clone(counters);
    }
    let counters = Arc::new(FrameworkCounters::default());
    if state.framework(id).is_some() {
        by_framework.retain(|id, _| state.framework(id).is_some());
        by_framework.insert(id.clone(), Arc::clone(&counters));
    }
    counters
}

/// Adds `n` to the counter at the position that `kind` has in `kinds`.
fn add_to_counter<T: PartialEq>(counters: &[AtomicU64], kinds: &[T], kind: &T, n: u64) {
    if let Some(index) = kinds.iter().position(|other| other == kind) {
        counters[index].fetch_add(n, Ordering::Relaxed);
    }
}

impl FrameworkCounters {
    /// Counts a call.
    pub(crate) fn count_call(&self, call: CallType) {
        add_to_counter(&self.calls, &CALLS, &call, 1);
    }

    /// Counts a sent event.
    pub(crate) fn count_event(&self, event: EventType) {
        add_to_counter(&self.events, &EVENTS, &event, 1);
    }

    /// Counts a requested operation.
    pub(crate) fn count_operation(&self, operation: OperationType) {
        add_to_counter(&self.operations, &OPERATIONS, &operation, 1);
    }

    /// Counts a task that ended in this state.
    pub(crate) fn count_ended_task(&self, state: TaskState) {
        add_to_counter(&self.terminal, &TERMINAL_TASK_STATES, &state, 1);
    }

    /// Counts `n` offers with this outcome.
    pub(crate) fn count_offers(&self, outcome: OfferOutcome, n: usize) {
        let outcomes = OFFER_OUTCOMES.map(|(_, outcome)| outcome);
        add_to_counter(&self.offers, &outcomes, &outcome, n as u64);
    }

    fn write(&self, prefix: &str, keys: &mut BTreeMap<String, f64>) {
        let mut write_group = |group: &str, names: &[&str], counters: &[AtomicU64]| {
            let mut total = 0.0;
            for (name, counter) in names.iter().zip(counters) {
                let count = counter.load(Ordering::Relaxed) as f64;
                total += count;
                keys.insert(format!("{prefix}/{group}/{}", name.to_lowercase()), count);
            }
            total
        };
        let calls = write_group("calls", &CALLS.map(|it| it.as_str_name()), &self.calls);
        let events = write_group("events", &EVENTS.map(|it| it.as_str_name()), &self.events);
        let operations = write_group(
            "operations",
            &OPERATIONS.map(|it| it.as_str_name()),
            &self.operations,
        );
        write_group(
            "tasks/terminal",
            &TERMINAL_TASK_STATES.map(TaskState::name),
            &self.terminal,
        );
        write_group(
            "offers",
            &OFFER_OUTCOMES.map(|(name, _)| name),
            &self.offers,
        );
        for (name, total) in [
            ("calls", calls),
            ("events", events),
            ("operations", operations),
        ] {
            keys.insert(format!("{prefix}/{name}"), total);
        }
    }
}

/// Writes the counters and gauges of all frameworks that have not ended.
pub(super) fn write(state: &State, keys: &mut BTreeMap<String, f64>) {
    let by_framework = lock().get(&state.cluster()).cloned().unwrap_or_default();
    let zeros = FrameworkCounters::default();
    for framework in state.frameworks() {
        let prefix = format!(
            "master/frameworks/{}/{}",
            percent_encoded(&framework.spec.name),
            framework.id
        );
        let counters = by_framework.get(&framework.id).map_or(&zeros, Arc::as_ref);
        counters.write(&prefix, keys);
        let mut set = |key: &str, n: f64| keys.insert(format!("{prefix}/{key}"), n);
        set("subscribed", f64::from(u8::from(framework.is_subscribed())));
        for task_state in ACTIVE_TASK_STATES {
            let tasks = state
                .tasks_of(framework)
                .filter(|task| task.state == task_state);
            let key = format!("tasks/active/{}", task_state.name().to_lowercase());
            set(&key, tasks.count() as f64);
        }
        for role in &framework.spec.roles {
            let suppressed = framework.suppressed.contains(role);
            set(
                &format!("roles/{role}/suppressed"),
                f64::from(u8::from(suppressed)),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn a_framework_has_its_keys_from_its_beginning_to_its_end() {
        let (cluster, key) = Cluster::with_task();
        let counts = framework_counters(&key.framework, &cluster.state);
        let mut keys = BTreeMap::new();
        write(&cluster.state, &mut keys);
        let name = &cluster
            .state
            .framework(&key.framework)
            .expect("there")
            .spec
            .name;
        let prefix = format!("master/frameworks/{name}/{}", key.framework);
        let before = keys[&format!("{prefix}/calls/kill")];
        assert_eq!(keys[&format!("{prefix}/subscribed")], 1.0);
        assert_eq!(keys[&format!("{prefix}/tasks/active/task_staging")], 1.0);
        counts.count_call(CallType::Kill);
        counts.count_call(CallType::Unknown);
        counts.count_offers(OfferOutcome::Sent, 3);
        write(&cluster.state, &mut keys);
        assert_eq!(keys[&format!("{prefix}/calls/kill")], before + 1.0);
        assert!(keys[&format!("{prefix}/offers/sent")] >= 3.0);
        let mut after = BTreeMap::new();
        write(&State::default(), &mut after);
        assert!(after.is_empty());
    }

    #[test]
    fn names_of_frameworks_cannot_add_slashes_to_a_key() {
        assert_eq!(percent_encoded("my app/1"), "my%20app%2F1");
    }
}
