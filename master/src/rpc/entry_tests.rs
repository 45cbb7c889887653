//! Tests that large reports and inventories of agents are split into entries of bounded size with the same total
//! effect.

use bytes::Bytes;
use regency_leader_core::reports::{entry_bytes_max, split_inventory, split_reports, split_resync};
use regency_state::model::{AgentCommand, Capabilities};
use regency_state::{
    ApplyReports, ChangeCluster, Command, InventoryTask, ReportedUpdate, ResyncAgent,
    TakeInventory, TaskReport, TaskSpec,
};
use regency_types::{AgentEpoch, AgentId, ClusterId, Generation, TaskKey, TaskState, UpdateUuid};

use crate::query::fixture::{Cluster, resources};

const PROPOSAL_BYTES_MAX: usize = 4 << 20;
const MIB: usize = 1 << 20;
const LARGE: usize = 230_000;

/// An agent that runs so many tasks.
fn running(n: usize) -> (Cluster, AgentId, Vec<TaskKey>) {
    let mut cluster = Cluster::new();
    let agent = cluster.agent(1, "cpus:100");
    let framework = cluster.subscribe("eng", Capabilities::default());
    let names: Vec<String> = (0..n).map(|n| format!("t{n}")).collect();
    let tasks = names
        .iter()
        .map(|name| (Cluster::task_info(name), "cpus:1"));
    cluster.launch(&framework, "eng", &agent, tasks.collect());
    let keys = names.iter().map(|name| Cluster::key(&framework, name));
    let keys = keys.collect();
    (cluster, agent, keys)
}

/// That a task runs, with as much data as executors like to send.
fn report(cluster: &Cluster, key: &TaskKey, nth: usize) -> TaskReport {
    let known = cluster.state.task(key).map(|task| task.generation);
    TaskReport {
        report_seq: nth as u64 + 1,
        task: key.clone(),
        generation: known.unwrap_or(Generation(1)),
        task_seq: 1,
        head: Some(ReportedUpdate {
            uuid: UpdateUuid(nth as u128),
            state: TaskState::Running,
            status: Bytes::from(vec![7; LARGE]),
        }),
        latest_state: TaskState::Running,
    }
}

fn reports(cluster: &Cluster, keys: &[TaskKey]) -> Vec<TaskReport> {
    let keys = keys.iter().enumerate();
    keys.map(|(nth, key)| report(cluster, key, nth)).collect()
}

/// Bytes of statuses.
fn bytes<'a>(reports: impl IntoIterator<Item = &'a TaskReport>) -> usize {
    let heads = reports
        .into_iter()
        .filter_map(|report| report.head.as_ref());
    heads.map(|head| head.status.len()).sum()
}

fn waiting(cluster: &Cluster) -> usize {
    let waits = cluster.state.tasks().filter(|task| task.unacked.is_some());
    waits.count()
}

#[test]
fn many_large_updates_become_several_entries() {
    let (mut cluster, agent, keys) = running(20);
    let command = ApplyReports {
        agent,
        epoch: AgentEpoch(1),
        command_seq: 1,
        reports: reports(&cluster, &keys),
    };
    let entries = split_reports(command, entry_bytes_max(PROPOSAL_BYTES_MAX));
    for entry in entries {
        assert!(bytes(&entry.reports) < MIB);
        cluster.ok(Command::ApplyReports(entry));
    }
    assert_eq!(waiting(&cluster), keys.len());
}

#[test]
fn a_large_resync_is_applied_in_parts_and_loses_only_missing_tasks() {
    let (mut cluster, agent, keys) = running(20);
    let command = ResyncAgent {
        agent: agent.clone(),
        epoch: AgentEpoch(1),
        command_seq: 1000,
        report_seq: 77,
        tasks: reports(&cluster, &keys[1..]),
    };
    let entries = split_resync(command, entry_bytes_max(PROPOSAL_BYTES_MAX));
    assert!(entries.len() > 4, "{}", entries.len());
    for entry in entries {
        assert!(bytes(&entry.tasks) < MIB);
        // Until the last one, the agent's reports count as not applied.
        let record = cluster.state.agent(&agent).expect("there");
        assert_eq!(record.report_seq, 0);
        cluster.ok(Command::ResyncAgent(entry));
        assert!(cluster.state.task(&keys[0]).is_none(), "it is gone");
        assert_eq!(cluster.state.tasks().count(), keys.len() - 1);
    }
    assert_eq!(waiting(&cluster), keys.len() - 1);
    let record = cluster.state.agent(&agent).expect("there");
    assert_eq!(record.report_seq, 77);
}

#[test]
fn tasks_unknown_to_a_restored_cluster_are_adopted_in_parts() {
    let (mut cluster, agent, mut keys) = running(1);
    let framework = keys[0].framework.clone();
    let new = (0..12).map(|n| Cluster::key(&framework, &format!("new{n}")));
    keys.extend(new);
    let from = cluster.state.cluster().expect("a cluster");
    let to = ClusterId(from.0 + 1);
    let index = 9;
    cluster.ok(Command::ChangeCluster(ChangeCluster { from, to, index }));
    let tasks = reports(&cluster, &keys).into_iter();
    let tasks = tasks.map(|report| InventoryTask {
        spec: Some(TaskSpec {
            task: report.task.task.clone(),
            agent: agent.clone(),
            name: "t".to_owned(),
            resources: resources("cpus:1"),
            executor: None,
            info: Bytes::from(vec![7; 2 * LARGE]),
        }),
        report,
        role: None,
        last_status: None,
    });
    let command = TakeInventory {
        agent: agent.clone(),
        epoch: AgentEpoch(1),
        report_seq: 50,
        tasks: tasks.collect(),
        continues_in_next_entry: false,
    };
    let entries = split_inventory(command, entry_bytes_max(PROPOSAL_BYTES_MAX));
    assert!(entries.len() > 4, "{}", entries.len());
    for entry in entries {
        let infos = entry.tasks.iter().filter_map(|task| task.spec.as_ref());
        let infos: usize = infos.map(|spec| spec.info.len()).sum();
        assert!(infos + bytes(entry.tasks.iter().map(|task| &task.report)) < MIB);
        cluster.ok(Command::TakeInventory(entry));
    }
    assert_eq!(waiting(&cluster), keys.len());
    let record = cluster.state.agent(&agent).expect("there");
    assert!(!record.awaits_inventory && record.report_seq == 50);
    let kills = record.outbox.values();
    let kills = kills.filter(|command| matches!(command, AgentCommand::Kill { .. }));
    assert_eq!(kills.count(), 0);
}
