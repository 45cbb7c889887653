//! Encoding of the agent's messages to the master.
//!
//! A *report* carries the state of one task, and its *head*: the oldest unacknowledged status update. `report_seq` and
//! `command_seq` are the agent's positions in its numbered reports and in the master's numbered commands. A *resync*
//! lists all tasks and executors. An *inventory* is a resync that also describes what was launched, for masters that
//! may not know it.

use bytes::Bytes;
use prost::Message;
use regency_agent_core::message::Report;
use regency_agent_core::{AgentMessage, DurableState, InstanceId};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::AgentId;
use regency_wire::abilities;

use super::ids::launch_id;
use crate::state::constants::AgentConstants;
use crate::state::task_status::{self, wait_status};

/// Encodes a message. `agent_id` goes into every status in it.
pub(crate) fn to_master(
    message: AgentMessage,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> rpc::AgentMessage {
    use rpc::agent_message::Message as Wire;
    let faults = || {
        Some(rpc::Faults {
            discovery: constants.discovery.report().to_wire(),
            names: constants.faults.names(),
            docker_networks: constants.support.docker_networks.borrow().clone(),
        })
    };
    let message = match message {
        AgentMessage::Attach {
            cluster,
            agent_id,
            highest_term,
            report_seq,
            command_seq,
            digest,
        } => Wire::Attach(rpc::Attach {
            cluster_id: cluster.map_or_else(Bytes::new, |id| copy_to_bytes(id.to_bytes())),
            agent_id: agent_id.map_or_else(String::new, |id| id.to_string()),
            epoch: copy_to_bytes(constants.epoch.to_bytes()),
            boot_id: copy_to_bytes(constants.boot.to_bytes()),
            highest_term: highest_term.0,
            agent_info: constants.info.encode_to_vec().into(),
            address: constants.address.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            report_seq,
            command_seq,
            digest: copy_to_bytes(digest.0.to_be_bytes()),
            abilities: abilities::to_names(&constants.support.abilities),
            follows_ping_schedule: true,
            stores_reservations: true,
            // Set later by the module `attach`, which knows where the master's address came from.
            own_cluster_only: false,
            registration_timeout_ms: 0,
            faults: faults(),
        }),
        AgentMessage::Reports {
            reports,
            command_seq,
        } => Wire::Reports(rpc::Reports {
            reports: encode_reports(reports, constants, agent_id),
            command_seq,
        }),
        AgentMessage::ExecutorExit {
            report_seq,
            executor,
            exit,
            command_seq,
        } => Wire::ExecutorExits(rpc::ExecutorExits {
            exits: vec![rpc::executor_exits::Exit {
                report_seq,
                executor: Some(encode_instance(&executor)),
                status: wait_status(exit),
            }],
            command_seq,
        }),
        AgentMessage::ExecutorMessage { executor, data } => {
            Wire::ExecutorMessage(rpc::ExecutorMessage {
                framework_id: executor.key.framework.to_string(),
                executor_id: executor.key.task.to_string(),
                data,
            })
        }
        AgentMessage::Pong { command_seq } => Wire::Pong(rpc::Pong {
            command_seq,
            faults: faults(),
            notices: constants
                .security
                .iter()
                .flat_map(|it| it.notices())
                .chain(constants.discovery.report().into_notices())
                .chain(constants.steps.notice())
                .collect(),
        }),
        AgentMessage::Resync {
            report_seq,
            command_seq,
            tasks,
            inventory,
            executors,
        } => Wire::Resync(rpc::Resync {
            report_seq,
            command_seq,
            tasks: encode_reports(tasks, constants, agent_id),
            inventory,
            // Set later, if the message is split into parts.
            more: false,
            // These two are added later, and only to an inventory.
            frameworks: Vec::new(),
            reservations: None,
            executors: executors
                .into_iter()
                .map(|(id, executor_info)| rpc::ReportedExecutor {
                    executor: Some(encode_instance(&id)),
                    executor_info,
                })
                .collect(),
        }),
    };
    rpc::AgentMessage {
        message: Some(message),
    }
}

/// Adds the frameworks and the tasks' last statuses to an inventory.
pub(crate) fn complete_inventory(
    inventory: &mut rpc::Resync,
    durable: &DurableState,
    constants: &AgentConstants,
) {
    let frameworks = durable
        .frameworks
        .iter()
        .map(|(id, info)| rpc::ReportedFramework {
            framework_id: id.to_string(),
            framework_info: info.clone(),
        });
    inventory.frameworks = frameworks.collect();
    for report in &mut inventory.tasks {
        let id = launch_id(&report.framework_id, &report.task_id, report.generation)
            .expect("it was made of valid ids");
        if let Some(task) = durable.tasks.get(&id)
            && let Some(status) = task_status::last_acknowledged(task, durable, constants)
        {
            report.last_status = status.encode_to_vec().into();
            report.last_task_seq = task.n_updates;
        }
    }
}

/// Encodes the id of one run of an executor. It has the type of a task's launch id, with the executor id in `key.task`.
fn encode_instance(id: &InstanceId) -> rpc::ExecutorInstance {
    rpc::ExecutorInstance {
        framework_id: id.key.framework.to_string(),
        executor_id: id.key.task.to_string(),
        instance: id.generation.0,
    }
}

fn copy_to_bytes(bytes: [u8; 16]) -> Bytes {
    Bytes::copy_from_slice(&bytes)
}

fn encode_reports(
    reports: Vec<Report>,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> Vec<rpc::Report> {
    let reports = reports.into_iter();
    reports
        .map(|report| encode_report(report, constants, agent_id))
        .collect()
}

fn encode_report(
    report: Report,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> rpc::Report {
    let head = report.oldest_unacknowledged_update.as_ref();
    let status =
        head.map(|head| task_status::encode_for_master(head, &report, constants, agent_id));
    rpc::Report {
        report_seq: report.report_seq,
        // Updates are numbered from 1, so 0 means that there is no head.
        task_seq: head.map_or(0, |head| head.task_seq),
        status: status.unwrap_or_default(),
        latest_state: report.latest_state.number(),
        framework_id: report.id.key.framework.to_string(),
        task_id: report.id.key.task.to_string(),
        generation: report.id.generation.0,
        task_info: report.task_info,
        // These two are set only in an inventory, by `complete_inventory`.
        last_status: Bytes::new(),
        last_task_seq: 0,
    }
}

#[cfg(test)]
mod tests {

    use regency_agent_core::{ContainerId, Source, Update};
    use regency_types::{AgentEpoch, BootId, TaskState, UpdateUuid, WallTime};
    use regency_wire::v1;

    use super::*;
    use crate::state::constants::ContainerSupport;

    fn constants() -> AgentConstants {
        AgentConstants {
            epoch: AgentEpoch(1),
            boot: BootId(2),
            info: v1::AgentInfo::default(),
            address: ([127, 0, 0, 1], 5051).into(),
            security: None,
            docker_stop_timeout: None,
            faults: std::sync::Arc::default(),
            steps: std::sync::Arc::default(),
            discovery: std::sync::Arc::default(),
            support: ContainerSupport::default(),
            waiting_status_bytes_max: 0,
        }
    }

    fn update(source: Source) -> Update {
        Update {
            uuid: UpdateUuid(5),
            task_seq: 3,
            state: TaskState::Finished,
            source,
            reason: None,
            message: Some("Command exited with status 0".to_owned()),
            healthy: None,
            check_status: None,
            limitation: Bytes::new(),
            timestamp: WallTime(1_500),
            status: Bytes::new(),
        }
    }

    fn report(head: Option<Update>) -> Report {
        Report {
            report_seq: 9,
            id: launch_id("f", "t", 4).expect("ids"),
            container: ContainerId(6),
            parent: None,
            executor_pid: Some(77),
            executor: None,
            description: Bytes::new(),
            oldest_unacknowledged_update: head,
            latest_state: TaskState::Finished,
            task_info: Bytes::new(),
        }
    }

    /// The one report of a message with `head`.
    fn written(head: Option<Update>) -> rpc::Report {
        let message = AgentMessage::Reports {
            reports: vec![report(head)],
            command_seq: 8,
        };
        let agent = AgentId::new("a-S0").expect("an id");
        match to_master(message, &constants(), Some(&agent)).message {
            Some(rpc::agent_message::Message::Reports(mut reports)) => reports.reports.remove(0),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_status_has_the_fields_of_a_command_task() {
        let report = written(Some(update(Source::Executor)));
        assert_eq!(
            (report.task_seq, report.generation, report.report_seq),
            (3, 4, 9)
        );
        let status = v1::TaskStatus::decode(report.status).expect("a status");
        assert_eq!(status.task_id.value, "t");
        assert_eq!(status.executor_id.expect("an executor").value, "t");
        assert_eq!(status.agent_id.expect("an agent").value, "a-S0");
        assert_eq!(status.timestamp, Some(1.5));
        assert_eq!(
            status.uuid.expect("a uuid").as_ref(),
            UpdateUuid(5).to_bytes()
        );
        let container = status.container_status.expect("a container");
        assert_eq!(container.executor_pid, Some(77));
        assert_eq!(
            container.network_infos[0].ip_addresses[0]
                .ip_address
                .as_deref(),
            Some("127.0.0.1")
        );
    }

    #[test]
    fn the_agent_speaks_without_an_executor_and_a_report_without_head_has_no_status() {
        let report = written(Some(update(Source::Agent)));
        let status = v1::TaskStatus::decode(report.status).expect("a status");
        assert_eq!((status.executor_id, status.container_status), (None, None));
        let report = written(None);
        assert_eq!((report.task_seq, report.status.is_empty()), (0, true));
    }
}
