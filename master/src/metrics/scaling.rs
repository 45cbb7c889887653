//! The metrics of autoscaled apps and agent groups.
//!
//! Each series of a gauge is written as a pair of its label values and its value.

use regency_api::scaling::{AutoscaleStatus, GroupList, GroupStatus, MACHINE_STATES};
use regency_telemetry::Gauges;

const APP: &str = "app";
const GROUP: &str = "group";
/// Most apps with series of their own, by id.
pub(crate) const APPS_MAX: usize = 200;

regency_telemetry::catalogue! {
    /// The metrics of scaling.
    pub(crate) const METRICS;

    /// The number of instances that an app with `autoscale` should have; for the first 200 such apps.
    INSTANCES_WANTED = "regency_master_autoscale_instances", Gauge, Leader, [APP];
    /// Its load divided by its target: the instances that the load needs. Absent while the load is unknown.
    INSTANCES_NEEDED = "regency_master_autoscale_instances_needed", Gauge, Leader, [APP];
    /// The machines of an agent group.
    MACHINES = "regency_master_agent_group_machines", Gauge, Leader, [GROUP], ["state" => MACHINE_STATES];
    /// The machines that an agent group should have.
    MACHINES_WANTED = "regency_master_agent_group_machines_wanted", Gauge, Leader, [GROUP];
    /// The machines that an agent group does not need.
    MACHINES_REMOVABLE = "regency_master_agent_group_machines_removable", Gauge, Leader, [GROUP];
    /// The maximum of an agent group. Their sum is limited by `--machines-max`.
    MACHINES_MAX = "regency_master_agent_group_machines_max", Gauge, Leader, [GROUP];
    /// Calls of the machine program that have ended.
    PROGRAM_CALLS = "regency_master_machine_program_calls_total", Counter, Process, ["call" => ["create", "destroy", "list"]], ["result" => ["ok", "failed"]];
    /// Restarts of the autoscaler or of the scaler of agent groups after a failure.
    RESTARTS = "regency_master_scaler_restarts_total", Counter, Process;
}

/// The gauges, in Prometheus' text format.
pub(crate) fn text(
    apps: &[(&str, AutoscaleStatus)],
    GroupList { groups, .. }: &GroupList,
) -> String {
    let mut text = Gauges::new(METRICS);
    text.write(
        INSTANCES_WANTED,
        apps.iter()
            .map(|(id, status)| ([*id], f64::from(status.count))),
    );
    let instances_needed = apps.iter().filter_map(|(id, status)| {
        let load = status.samples.last()?.load?;
        Some(([*id], load / status.target))
    });
    text.write(INSTANCES_NEEDED, instances_needed);
    let by_state = groups.iter().flat_map(|group| {
        MACHINE_STATES.map(|state| {
            let machines = group
                .machines
                .iter()
                .filter(|machine| machine.state == state);
            ([&*group.name, state], machines.count() as f64)
        })
    });
    text.write(MACHINES, by_state);
    let per_group = |value: fn(&GroupStatus) -> f64| {
        groups
            .iter()
            .map(move |group| ([&*group.name], value(group)))
    };
    text.write(MACHINES_WANTED, per_group(|group| group.wanted.into()));
    text.write(
        MACHINES_REMOVABLE,
        per_group(|group| {
            group
                .machines
                .iter()
                .filter(|machine| machine.removable)
                .count() as f64
        }),
    );
    text.write(MACHINES_MAX, per_group(|group| group.max.into()));
    text.into_text()
}
