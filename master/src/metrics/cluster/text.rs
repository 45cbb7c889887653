//! Prometheus metrics of agents, tasks, frameworks, offers and roles.
//!
//! This file renders the gauges from the cluster's statistics at each scrape. The two counters, `TASKS_ENDED` and
//! `OFFERS_ENDED`, are only declared here: the parent module increments them as log entries are applied.
//!
//! Each series of a gauge is written as a pair of its label values and its value. `([], 3.0)` is a series without
//! labels.

use std::collections::BTreeSet;

use regency_resources::Quantities;
use regency_stats::{AgentState, ClusterStats, RoleStats};
use regency_telemetry::Gauges;
use regency_types::{ClusterTime, DurationMs, TaskState};

use super::task_state_label;

/// Label: the state of an agent, task, framework or resource.
pub(super) const STATE: &str = "state";
/// Label: a role including its descendants; `other` covers all but the 100 largest.
const ROLE: &str = "role";
/// Label: a resource with its unit, such as `mem_bytes`.
pub(in crate::metrics) const RESOURCE: &str = "resource";

/// Maximum number of roles with their own series.
const ROLES_MAX: usize = 100;

/// The exported resources: label value, Mesos name, and the factor to the label's unit.
pub(in crate::metrics) const RESOURCES: [(&str, &str, f64); 4] = [
    ("cpus", "cpus", 1.0),
    ("mem_bytes", "mem", MEBIBYTE),
    ("disk_bytes", "disk", MEBIBYTE),
    ("gpus", "gpus", 1.0),
];
const MEBIBYTE: f64 = 1_048_576.0;
pub(in crate::metrics) const RESOURCE_NAMES: [&str; 4] =
    ["cpus", "mem_bytes", "disk_bytes", "gpus"];
const AGENT_STATES: [&str; 7] = [
    "active",
    "deactivated",
    "draining",
    "drained",
    "unreachable",
    "down",
    "gone",
];

regency_telemetry::catalogue! {
    /// The metrics that are derived from the replicated state.
    pub(crate) const METRICS;

    /// Agents by state. `down`: the machine is down for maintenance; `gone`: marked gone, until the id is forgotten.
    AGENTS = "regency_cluster_agents", Gauge, Cluster, [STATE => AGENT_STATES];
    /// Those of the unreachable agents that an operator has drained or deactivated.
    UNREACHABLE_OUT_OF_USE = "regency_cluster_agents_unreachable_out_of_use", Gauge, Cluster;
    /// Tasks that have not ended, by the state of their agent.
    AGENT_TASKS = "regency_cluster_agent_tasks", Gauge, Cluster, [STATE => AGENT_STATES];
    /// For how long the agent is unreachable that has been so for the longest time; 0 if none is.
    UNREACHABLE_SECONDS_MAX = "regency_master_agents_unreachable_seconds_max", Gauge, Cluster;
    /// Tasks that have not ended.
    TASKS = "regency_cluster_tasks", Gauge, Cluster,
        [STATE => ["staging", "starting", "running", "killing", "unreachable"]];
    /// Tasks that ended since this master started.
    TASKS_ENDED = "regency_cluster_tasks_ended_total", Counter, Cluster, [STATE => [
        "finished", "failed", "killed", "lost", "error", "dropped", "gone", "gone_by_operator",
    ]];
    /// Frameworks that have not ended.
    FRAMEWORKS = "regency_cluster_frameworks", Gauge, Cluster, [STATE => ["subscribed", "disconnected"]];
    /// Outstanding offers.
    OFFERS = "regency_cluster_offers", Gauge, Cluster;
    /// Age of the oldest outstanding offer; 0 if there is none.
    OFFER_AGE = "regency_cluster_offer_age_max_seconds", Gauge, Cluster;
    /// Offers that ended since this master started. `rescinded`: before their time was over; `expired`: after it.
    OFFERS_ENDED = "regency_cluster_offers_ended_total", Counter, Cluster,
        ["end" => ["accepted", "declined", "rescinded", "expired"]];
    /// Status updates that frameworks have not acknowledged.
    UPDATES_UNACKNOWLEDGED = "regency_cluster_updates_unacknowledged", Gauge, Cluster;
    /// Age of the oldest unacknowledged status update, counted from when this master applied it, or from its start;
    /// 0 if there is none.
    UPDATE_AGE = "regency_cluster_update_age_max_seconds", Gauge, Cluster;
    /// Resources of registered agents: all, those that tasks and executors use, and those in offers.
    CLUSTER_RESOURCES = "regency_cluster_resources", Gauge, Cluster,
        [RESOURCE => RESOURCE_NAMES], [STATE => ["total", "used", "offered"]];

    /// Dominant share of a role with those below it, divided by its weight. The allocator serves the least first.
    /// Offers count, too.
    ROLE_SHARE = "regency_role_share_ratio", Gauge, Cluster, [ROLE];
    /// Weight of a role among its siblings.
    ROLE_WEIGHT = "regency_role_weight", Gauge, Cluster, [ROLE];
    /// Resources that the tasks and executors of a role and of those below it use.
    ROLE_ALLOCATED = "regency_role_allocated", Gauge, Cluster, [ROLE], [RESOURCE => RESOURCE_NAMES];
    /// Resources that the quota of a role guarantees.
    ROLE_GUARANTEE = "regency_role_guarantee", Gauge, Cluster, [ROLE], [RESOURCE => RESOURCE_NAMES];
    /// Resources that a role may have at most by its quota; absent without a limit.
    ROLE_LIMIT = "regency_role_limit", Gauge, Cluster, [ROLE], [RESOURCE => RESOURCE_NAMES];
    /// Frameworks that subscribe to a role; `wanting` are those that want offers.
    ROLE_FRAMEWORKS = "regency_role_frameworks", Gauge, Cluster,
        [ROLE], [STATE => ["wanting", "suppressed", "disconnected"]];
    // A framework that has declined offers counts as waiting again once its decline filters have expired.
    /// For how long a framework of a role has wanted offers and got none; 0 if none waits. Who declined offers waits
    /// again when its filters end.
    ROLE_WAITING = "regency_role_waiting_seconds", Gauge, Cluster, [ROLE];
    /// Frameworks that got offers for more than two minutes and declined them all while others waited.
    FRAMEWORKS_DECLINING = "regency_master_frameworks_declining", Gauge, Cluster;
}

/// All gauges at this time. `excluded` names the resources that do not count for the shares of roles.
pub(super) fn text(stats: &ClusterStats, excluded: &BTreeSet<String>, now: ClusterTime) -> String {
    let mut text = Gauges::new(METRICS);
    write_agents(&mut text, stats, now);
    write_tasks(&mut text, stats);
    write_frameworks(&mut text, stats, now);
    write_resources(&mut text, stats);
    text.write(
        FRAMEWORKS_DECLINING,
        [([], stats.declining(now).len() as f64)],
    );
    write_roles(&mut text, &stats.roles(ROLES_MAX, excluded, now));
    text.into_text()
}

fn write_agents(text: &mut Gauges, stats: &ClusterStats, now: ClusterTime) {
    let agents = |count: fn(&ClusterStats, AgentState) -> u64| {
        AgentState::ALL.map(|state| ([state.name()], count(stats, state) as f64))
    };
    text.write(AGENTS, agents(ClusterStats::agents));
    let n_out_of_use = stats.agents_unreachable_out_of_use();
    text.write(UNREACHABLE_OUT_OF_USE, [([], n_out_of_use as f64)]);
    text.write(AGENT_TASKS, agents(ClusterStats::agent_tasks));
    text.write(
        UNREACHABLE_SECONDS_MAX,
        [([], seconds(stats.unreachable_max(now)))],
    );
}

fn write_tasks(text: &mut Gauges, stats: &ClusterStats) {
    let tasks = TaskState::ALL.map(|state| (state, task_state_label(state)));
    let active = tasks
        .iter()
        .filter(|(state, _)| !state.is_terminal() && *state != TaskState::Unknown)
        .map(|(state, label)| ([label.as_str()], stats.tasks(*state) as f64));
    text.write(TASKS, active);
}

fn write_frameworks(text: &mut Gauges, stats: &ClusterStats, now: ClusterTime) {
    let frameworks = stats.frameworks();
    let frameworks = [
        (["subscribed"], frameworks.subscribed as f64),
        (["disconnected"], frameworks.disconnected as f64),
    ];
    text.write(FRAMEWORKS, frameworks);
    text.write(OFFERS, [([], stats.offers() as f64)]);
    text.write(OFFER_AGE, [([], seconds(stats.offer_age_max(now)))]);
    text.write(
        UPDATES_UNACKNOWLEDGED,
        [([], stats.updates_unacknowledged() as f64)],
    );
    text.write(UPDATE_AGE, [([], seconds(stats.update_age_max(now)))]);
}

fn write_resources(text: &mut Gauges, stats: &ClusterStats) {
    let resources = [
        ("total", stats.total()),
        ("used", stats.used()),
        ("offered", stats.offered()),
    ];
    let resources = resources.into_iter().flat_map(|(state, sum)| {
        amounts(sum).map(move |(resource, amount)| ([resource, state], amount))
    });
    text.write(CLUSTER_RESOURCES, resources);
}

fn write_roles(text: &mut Gauges, roles: &[RoleStats]) {
    let series =
        |value: fn(&RoleStats) -> f64| roles.iter().map(move |role| ([role.name()], value(role)));
    text.write(ROLE_SHARE, series(|role| role.share));
    text.write(ROLE_WEIGHT, series(|role| role.weight.to_f64()));
    text.write(ROLE_WAITING, series(|role| seconds(role.waited)));
    let mut write_sums = |name, sum: fn(&RoleStats) -> &Quantities| {
        let series = roles.iter().flat_map(|role| {
            let amounts = amounts(sum(role));
            amounts.map(move |(resource, amount)| ([role.name(), resource], amount))
        });
        text.write(name, series);
    };
    write_sums(ROLE_ALLOCATED, |role| &role.used);
    write_sums(ROLE_GUARANTEE, |role| &role.guarantees);
    let limits = roles.iter().flat_map(|role| {
        RESOURCES
            .into_iter()
            .filter_map(move |(label, name, unit_factor)| {
                let limit = role.limits.get(name)?;
                Some(([role.name(), label], limit.to_f64() * unit_factor))
            })
    });
    text.write(ROLE_LIMIT, limits);
    let frameworks = roles.iter().flat_map(|role| {
        let counts = role.frameworks;
        [
            ([role.name(), "wanting"], counts.wanting as f64),
            ([role.name(), "suppressed"], counts.suppressed as f64),
            ([role.name(), "disconnected"], counts.disconnected as f64),
        ]
    });
    text.write(ROLE_FRAMEWORKS, frameworks);
}

/// Amounts by the value of their label, in the unit that it names.
fn amounts(sum: &Quantities) -> impl Iterator<Item = (&'static str, f64)> {
    RESOURCES
        .into_iter()
        .map(move |(label, name, unit_factor)| (label, sum.get(name).to_f64() * unit_factor))
}

fn seconds(duration: DurationMs) -> f64 {
    duration.0 as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use regency_resources::Milli;
    use regency_state::model::{Capabilities, Quota};
    use regency_state::{Command, QuotaConfig, UpdateQuota};

    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn every_gauge_is_written_with_the_labels_that_are_listed() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:100");
        let role = r#"a"b\"#;
        let framework = cluster.subscribe(role, Capabilities::default());
        let task = (Cluster::task_info("t"), "cpus:1;mem:10");
        cluster.launch(&framework, role, &agent, vec![task]);
        let quota = Quota {
            limits: [("cpus".to_owned(), Milli(2_000))].into(),
            ..Quota::default()
        };
        let role = role.to_owned();
        cluster.ok(Command::UpdateQuota(UpdateQuota {
            configs: vec![QuotaConfig { role, quota }],
            force: false,
        }));
        let now = cluster.state.now();
        let stats = ClusterStats::from_state(&cluster.state);
        let text = text(&stats, &BTreeSet::new(), now);
        let role_label = r#"role="a\"b\\""#;
        for line in [
            r#"regency_cluster_agents{state="active"} 1"#.to_owned(),
            r#"regency_cluster_agent_tasks{state="active"} 1"#.to_owned(),
            r#"regency_cluster_tasks{state="staging"} 1"#.to_owned(),
            r#"regency_cluster_resources{resource="mem_bytes",state="used"} 10485760"#.to_owned(),
            format!("regency_role_share_ratio{{{role_label}}} 0.25"),
            format!(r#"regency_role_allocated{{{role_label},resource="cpus"}} 1"#),
            format!(r#"regency_role_limit{{{role_label},resource="cpus"}} 2"#),
            format!(r#"regency_role_frameworks{{{role_label},state="wanting"}} 1"#),
        ] {
            assert!(text.lines().any(|l| l == line), "no '{line}' in:\n{text}");
        }
        for metric in METRICS {
            let is_gauge = metric.kind == regency_telemetry::catalogue::Kind::Gauge;
            let n = text.matches(&format!("# TYPE {} ", metric.name)).count();
            assert_eq!(n, usize::from(is_gauge), "{}", metric.name);
            for label in metric.labels {
                for value in label.values.iter().filter(|_| is_gauge) {
                    let series = text.lines().filter(|line| line.starts_with(metric.name));
                    let part = format!("{}=\"{value}\"", label.name);
                    let known = series.filter(|line| line.contains(&part)).count();
                    assert!(
                        known > 0 || metric.name == ROLE_LIMIT,
                        "{} {part}",
                        metric.name
                    );
                }
            }
        }
    }
}
