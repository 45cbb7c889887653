//! The content of Mesos' `/metrics/snapshot`: gauges derived from the state, and this process' counters and
//! measurements (see [`crate::metrics::mesos`]). A key without a real value is left out, as Mesos leaves out those that
//! it cannot compute in time.

use std::collections::BTreeMap;

use regency_allocator::dominant_share;
use regency_resources::{Quantities, Resources};
use regency_state::model::AgentPhase;
use regency_types::TaskState;

use super::View;
use super::role;
use super::usage::uses_resources;

/// Resources that always have keys, even if the cluster has none of them.
const STANDARD_RESOURCES: [&str; 4] = ["cpus", "gpus", "mem", "disk"];
/// Resources that always have keys in the metrics of Mesos' allocator.
const ALLOCATOR_RESOURCES: [&str; 3] = ["cpus", "mem", "disk"];

/// The gauges of tasks that have not ended.
const TASK_GAUGES: [(&str, TaskState); 5] = [
    ("master/tasks_staging", TaskState::Staging),
    ("master/tasks_starting", TaskState::Starting),
    ("master/tasks_running", TaskState::Running),
    ("master/tasks_killing", TaskState::Killing),
    ("master/tasks_unreachable", TaskState::Unreachable),
];

/// All keys with their values.
#[must_use]
pub fn snapshot(view: &View<'_>) -> BTreeMap<String, f64> {
    let mut keys = view.local.process_metrics.clone();
    let mut set = |key: &str, value: f64| keys.insert(key.to_owned(), value);
    set("master/elected", f64::from(u8::from(view.local.is_leader)));
    let uptime_ms = view.local.now.0.saturating_sub(view.identity.started.0);
    set("master/uptime_secs", uptime_ms as f64 / 1000.0);
    set(
        "master/outstanding_offers",
        view.state.offers().count() as f64,
    );

    add_framework_keys(view, &mut keys);
    add_usage_keys(view, &mut keys);
    add_allocator_keys(view, &mut keys);
    keys
}

/// Adds the numbers of frameworks. Here a framework is active exactly if it is connected.
fn add_framework_keys(view: &View<'_>, keys: &mut BTreeMap<String, f64>) {
    let mut n_connected = 0_u64;
    let mut n_disconnected = 0_u64;
    for framework in view.state.frameworks() {
        if view.is_connected(framework) {
            n_connected += 1;
        } else {
            n_disconnected += 1;
        }
    }
    for (key, n) in [
        ("master/frameworks_active", n_connected),
        ("master/frameworks_connected", n_connected),
        ("master/frameworks_inactive", n_disconnected),
        ("master/frameworks_disconnected", n_disconnected),
    ] {
        keys.insert(key.to_owned(), n as f64);
    }
}

/// Adds the numbers of tasks and agents, and the resources that they use and have, in one pass over each.
fn add_usage_keys(view: &View<'_>, keys: &mut BTreeMap<String, f64>) {
    let mut set = |key: &str, value: f64| keys.insert(key.to_owned(), value);
    let mut tasks: BTreeMap<TaskState, u64> = BTreeMap::new();
    let mut used = ScalarTotals::default();
    for task in view.state.tasks() {
        *tasks.entry(task.state).or_default() += 1;
        if uses_resources(task) {
            used.add(&task.resources);
        }
    }
    for (key, state) in TASK_GAUGES {
        set(key, tasks.get(&state).copied().unwrap_or(0) as f64);
    }

    let mut agents = AgentCounts::default();
    let mut total = ScalarTotals::default();
    for agent in view.state.agents() {
        match agent.phase {
            AgentPhase::Unreachable { .. } => agents.unreachable += 1,
            // Not counted, like a removed agent.
            AgentPhase::Down { .. } => {}
            AgentPhase::Registered => {
                agents.registered += 1;
                agents.connected += u64::from(view.is_attached(agent));
                agents.active += u64::from(view.is_active(agent));
                total.add(&agent.total);
                for executor in agent.executors.values() {
                    used.add(&executor.resources);
                }
            }
        }
    }
    for (key, n) in [
        ("master/slaves_active", agents.active),
        ("master/slaves_connected", agents.connected),
        ("master/slaves_inactive", agents.registered - agents.active),
        (
            "master/slaves_disconnected",
            agents.registered - agents.connected,
        ),
        ("master/slaves_unreachable", agents.unreachable),
    ] {
        set(key, n as f64);
    }

    for name in STANDARD_RESOURCES {
        for (infix, total, used) in [
            ("", &total.non_revocable, &used.non_revocable),
            ("_revocable", &total.revocable, &used.revocable),
        ] {
            let total = total.get(name).to_f64();
            let used = used.get(name).to_f64();
            set(&format!("master/{name}{infix}_total"), total);
            set(&format!("master/{name}{infix}_used"), used);
            let share = if total > 0.0 { used / total } else { 0.0 };
            set(&format!("master/{name}{infix}_percent"), share);
        }
    }
}

/// Adds the keys of Mesos' allocator, derived from the state.
fn add_allocator_keys(view: &View<'_>, keys: &mut BTreeMap<String, f64>) {
    let mut total = Quantities::new();
    let mut offered_or_allocated = Quantities::new();
    for agent in view.state.agents().filter(|agent| agent.is_registered()) {
        total.add_resources(&agent.total);
        offered_or_allocated.add_resources(&agent.allocated);
        offered_or_allocated.add_resources(&agent.offered);
    }
    for name in ALLOCATOR_RESOURCES
        .into_iter()
        .chain(total.iter().map(|(name, _)| name))
    {
        let prefix = format!("allocator/mesos/resources/{name}");
        keys.insert(format!("{prefix}/total"), total.get(name).to_f64());
        keys.insert(
            format!("{prefix}/offered_or_allocated"),
            offered_or_allocated.get(name).to_f64(),
        );
    }
    add_quota_and_share_keys(view, &total, keys);
    add_offer_filter_keys(view, keys);
}

/// Adds the number of decline filters of each role; 0 for a role of a framework that has none.
fn add_offer_filter_keys(view: &View<'_>, keys: &mut BTreeMap<String, f64>) {
    let mut filters: BTreeMap<&str, u64> = BTreeMap::new();
    for framework in view.state.frameworks() {
        for role in &framework.spec.roles {
            filters.entry(role).or_default();
        }
        for filter in framework.filters.values().flatten() {
            *filters.entry(&filter.role).or_default() += 1;
        }
    }
    for (role, n) in filters {
        let key = format!("allocator/mesos/offer_filters/roles/{role}/active");
        keys.insert(key, n as f64);
    }
}

/// Adds each role's quota consumption and share of the cluster. Mesos reports the sum over all roles under an empty
/// role name.
fn add_quota_and_share_keys(view: &View<'_>, total: &Quantities, keys: &mut BTreeMap<String, f64>) {
    let roles = role::totals(view);
    for (name, totals) in roles
        .iter()
        .filter(|(_, totals)| !totals.frameworks.is_empty())
    {
        let mut held = totals.allocated.clone();
        held.add_all(&totals.offered);
        let share = dominant_share(&held, total, view.state.weight_of(name));
        keys.insert(
            format!("allocator/mesos/roles/{name}/shares/dominant"),
            share,
        );
    }
    let top_roles = roles.keys().map(|name| regency_resources::role::top(name));
    let mut total_consumed = Quantities::new();
    for (name, consumption) in view.state.consumed_quotas(&top_roles.collect()) {
        let consumed = consumption.without_offers();
        total_consumed.add_all(&consumed);
        add_consumed_quota_keys(name, &consumed, keys);
        let quota = view.state.quota_of(name);
        let guarantees = &quota.guarantees;
        let key = |resource: &str, suffix: &str| {
            format!("allocator/mesos/quota/roles/{name}/resources/{resource}/{suffix}")
        };
        for (resource, guarantee) in guarantees.iter() {
            keys.insert(key(resource, "guarantee"), guarantee.to_f64());
        }
        for (resource, limit) in &quota.limits {
            keys.insert(key(resource, "limit"), limit.to_f64());
        }
        let Some(totals) = roles.get(name) else {
            continue;
        };
        let guaranteed_names = guarantees.iter().map(|(resource, _)| resource);
        for resource in guaranteed_names.chain(quota.limits.keys().map(String::as_str)) {
            keys.insert(
                key(resource, "offered_or_allocated"),
                (totals.allocated.get(resource) + totals.offered.get(resource)).to_f64(),
            );
        }
    }
    add_consumed_quota_keys("", &total_consumed, keys);
}

fn add_consumed_quota_keys(role: &str, consumed: &Quantities, keys: &mut BTreeMap<String, f64>) {
    for (resource, amount) in consumed.iter() {
        let key = format!("allocator/mesos/quota/roles/{role}/resources/{resource}/consumed");
        keys.insert(key, amount.to_f64());
    }
}

/// Numbers of agents. Active ones are also connected, and connected ones also registered.
#[derive(Default)]
struct AgentCounts {
    registered: u64,
    connected: u64,
    active: u64,
    unreachable: u64,
}

/// Totals of scalar resources, with revocable ones apart.
#[derive(Default)]
struct ScalarTotals {
    non_revocable: Quantities,
    revocable: Quantities,
}

impl ScalarTotals {
    fn add(&mut self, resources: &Resources) {
        self.non_revocable
            .add_resources(&resources.filter(|entry| !entry.key.revocable));
        self.revocable
            .add_resources(&resources.filter(|entry| entry.key.revocable));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};

    #[test]
    fn a_cluster_without_agents_has_the_keys_of_its_resources() {
        let local = LocalState::default();
        let identity = identity();
        let keys = snapshot(&View {
            state: &Cluster::new().state,
            local: &local,
            identity: &identity,
        });
        for name in ["cpus", "mem", "disk"] {
            for what in ["total", "offered_or_allocated"] {
                let key = format!("allocator/mesos/resources/{name}/{what}");
                assert_eq!(keys.get(&key), Some(&0.0), "{key}");
            }
        }
    }

    #[test]
    fn keys_follow_the_state() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.agent(2, "cpus:4;mem:512");
        cluster.report(&key, 1, TaskState::Running);
        let identity = identity();
        let first = cluster
            .state
            .agents()
            .next()
            .expect("there are two")
            .id
            .clone();
        let local = LocalState {
            is_leader: true,
            attached_agents: std::sync::Arc::new([first].into()),
            connected_frameworks: [].into(),
            now: regency_types::WallTime(identity.started.0 + 2_500),
            ..LocalState::default()
        };
        let keys = snapshot(&View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        });
        for (key, value) in [
            ("master/elected", 1.0),
            ("master/uptime_secs", 2.5),
            ("master/slaves_active", 1.0),
            ("master/slaves_inactive", 1.0),
            ("master/frameworks_active", 0.0),
            ("master/frameworks_disconnected", 1.0),
            ("master/tasks_running", 1.0),
            ("master/tasks_staging", 0.0),
            ("master/cpus_total", 8.0),
            ("master/cpus_used", 1.0),
            ("master/cpus_percent", 0.125),
            ("master/gpus_percent", 0.0),
            ("master/cpus_revocable_total", 0.0),
            ("allocator/mesos/resources/mem/total", 1536.0),
            ("allocator/mesos/resources/mem/offered_or_allocated", 32.0),
            ("allocator/mesos/offer_filters/roles/eng/active", 0.0),
        ] {
            assert_eq!(keys.get(key), Some(&value), "{key}");
        }
    }
}
