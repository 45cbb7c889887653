//! Encoding of the leader's commands, refusals and other messages to agents.
//!
//! A *generation* tells launches of the same task id apart, and an *instance* those of the same executor id.

use bytes::Bytes;
use prost::Message;
use regency_leader_core::session::message::{
    Adoption, AttachRefusal, Drain, ExecutorInstance, FrameworkDescription, Instruction, Launch,
    NumberedInstruction, Reason,
};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_types::DurationMs;
use regency_wire::resources::{self, ResourceFormat};
use regency_wire::v1::FrameworkInfo;

pub(super) fn refused(refused: AttachRefusal) -> wire::Refused {
    use wire::refused::Reason as Wire;
    let reason = match refused.reason {
        Reason::NotLeader => Wire::NotLeader,
        Reason::WrongCluster => Wire::WrongCluster,
        Reason::WrongEpoch => Wire::WrongEpoch,
        Reason::Superseded => Wire::Superseded,
        Reason::BadInfo => Wire::BadInfo,
        Reason::Gone => Wire::Gone,
        Reason::Retry => Wire::Retry,
    };
    wire::Refused {
        reason: reason.into(),
        message: refused.message,
        leader_address: refused.leader.unwrap_or_default(),
        // Only an overloaded leader asks for a delay, and sets this field afterwards.
        retry_after_ms: 0,
    }
}

/// Encodes the move of an agent to this cluster from a former one, as after a restore.
pub(super) fn adoption(adoption: Adoption) -> wire::Adoption {
    wire::Adoption {
        former_cluster_id: adoption.former.to_bytes().to_vec().into(),
        command_seq: adoption.command_seq,
    }
}

/// Encodes each resource as a `mesos.v1.Resource`.
pub(super) fn encoded_resources(all: &regency_resources::Resources) -> Vec<Bytes> {
    let entries = resources::to_wire(all, ResourceFormat::PostReservationRefinement, None);
    entries
        .iter()
        .map(|entry| entry.encode_to_vec().into())
        .collect()
}

pub(super) fn drain(drain: Drain) -> wire::Drain {
    wire::Drain {
        max_grace_ms: drain.max_grace.map(|DurationMs(ms)| ms),
        mark_gone: drain.mark_gone,
        since_wall_ms: drain.since.0,
    }
}

/// Encodes a command with its sequence number.
pub(super) fn command(numbered: NumberedInstruction) -> wire::Command {
    use wire::command::Command;
    let command = match numbered.instruction {
        Instruction::Launch {
            launch,
            framework,
            task_info,
            executor,
        } => Command::Launch(wire::Launch {
            framework_id: launch.task.framework.to_string(),
            generation: launch.generation.0,
            framework_info: framework_info(framework),
            task_info,
            executor: executor.map(instance),
        }),
        Instruction::LaunchGroup {
            executor,
            framework,
            tasks,
        } => {
            let tasks = tasks.into_iter();
            let tasks = tasks.map(|(launch, task_info)| wire::launch_group::Task {
                generation: launch.generation.0,
                task_info,
            });
            Command::LaunchGroup(wire::LaunchGroup {
                framework_id: executor.executor.framework.to_string(),
                framework_info: framework_info(framework),
                executor: Some(instance(executor)),
                tasks: tasks.collect(),
            })
        }
        Instruction::DropLaunch(launch) => Command::DropLaunch(drop_launch(launch)),
        Instruction::DropGroup(tasks) => Command::DropGroup(wire::DropGroup {
            tasks: tasks.into_iter().map(drop_launch).collect(),
        }),
        Instruction::Kill { launch, grace } => Command::Kill(wire::Kill {
            framework_id: launch.task.framework.to_string(),
            task_id: launch.task.task.to_string(),
            generation: launch.generation.0,
            grace_ms: grace.map(|DurationMs(ms)| ms),
        }),
        Instruction::DrainTask {
            launch,
            max_grace,
            gone,
        } => Command::DrainTask(wire::DrainTask {
            framework_id: launch.task.framework.to_string(),
            task_id: launch.task.task.to_string(),
            generation: launch.generation.0,
            max_grace_ms: max_grace.map(|DurationMs(ms)| ms),
            gone,
        }),
        Instruction::Acknowledge { launch, uuid } => Command::Acknowledge(wire::Acknowledge {
            framework_id: launch.task.framework.to_string(),
            task_id: launch.task.task.to_string(),
            generation: launch.generation.0,
            uuid: uuid.to_bytes().to_vec().into(),
        }),
        Instruction::ShutdownFramework(framework) => {
            Command::ShutdownFramework(wire::ShutdownFramework {
                framework_id: framework.to_string(),
            })
        }
        Instruction::DestroyVolume(volume) => {
            let format = ResourceFormat::PostReservationRefinement;
            let volume = resources::to_wire(&volume, format, None).into_iter().next();
            Command::DestroyVolume(wire::DestroyVolume {
                volume: volume.unwrap_or_default().encode_to_vec().into(),
            })
        }
        Instruction::LaunchExecutor {
            executor,
            framework,
            executor_info,
        } => Command::LaunchExecutor(wire::LaunchExecutor {
            executor: Some(instance(executor)),
            framework_info: framework_info(framework),
            executor_info,
        }),
        Instruction::ShutdownExecutor(executor) => {
            Command::ShutdownExecutor(wire::ShutdownExecutor {
                executor: Some(instance(executor)),
            })
        }
    };
    wire::Command {
        command_seq: numbered.command_seq,
        command: Some(command),
    }
}

/// The encoded `FrameworkInfo` of the newest subscription, but with the user of the first, for whom launches are
/// authorized. An agent runs a task as this user, unless the task names its own.
fn framework_info(FrameworkDescription { info, user }: FrameworkDescription) -> Bytes {
    match FrameworkInfo::decode(info.clone()) {
        Ok(newest) if newest.user != user => {
            FrameworkInfo { user, ..newest }.encode_to_vec().into()
        }
        // The user is already right, or the info cannot be decoded. An agent cannot decode such an info either, and
        // starts nothing.
        Ok(_) | Err(_) => info,
    }
}

fn instance(name: ExecutorInstance) -> wire::ExecutorInstance {
    wire::ExecutorInstance {
        framework_id: name.executor.framework.to_string(),
        executor_id: name.executor.executor.to_string(),
        instance: name.instance.0,
    }
}

fn drop_launch(launch: Launch) -> wire::DropLaunch {
    wire::DropLaunch {
        framework_id: launch.task.framework.to_string(),
        task_id: launch.task.task.to_string(),
        generation: launch.generation.0,
    }
}

#[cfg(test)]
mod tests {
    use regency_leader_core::session::outstanding;
    use regency_state::model::Capabilities;
    use regency_state::{
        AcceptOffers, Command, ExecutorSpec, LaunchSpec, Operation, SubscribeFramework, TaskSpec,
        TeardownFramework,
    };
    use regency_types::{AgentId, ExecutorId, TaskId};
    use regency_wire::v1;
    use wire::command::Command as Wire;

    use super::*;
    use crate::query::fixture::{Cluster, resources};

    /// Returns the commands that would be sent to the agent.
    fn commands(cluster: &Cluster, agent: &AgentId) -> Vec<Wire> {
        let record = cluster.state.agent(agent).expect("there");
        let (sent, unknown) = outstanding(&cluster.state, record, record.confirmed_seq);
        assert_eq!(unknown, None);
        let sent = sent.into_iter().map(command);
        sent.filter_map(|command| command.command).collect()
    }

    #[test]
    fn an_executor_is_sent_before_its_task_and_not_started_when_it_is_gone() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.launch_in_executor(&framework, &agent, "t", "cpus:1", "e");
        let sent = commands(&cluster, &agent);
        let [Wire::LaunchExecutor(launch), Wire::Launch(task)] = &sent[..] else {
            panic!("{sent:?}");
        };
        assert_eq!(launch.executor, task.executor);
        let info = v1::ExecutorInfo::decode(launch.executor_info.clone()).expect("a description");
        assert_eq!(info.executor_id.value, "e");

        cluster.ok(Command::TeardownFramework(TeardownFramework { framework }));
        let sent = commands(&cluster, &agent);
        let [Wire::ShutdownExecutor(shutdown), Wire::DropLaunch(_), ..] = &sent[..] else {
            panic!("{sent:?}");
        };
        assert_eq!(shutdown.executor, launch.executor);
    }

    #[test]
    fn launches_keep_their_user_when_the_framework_subscribes_as_another_one() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.launch_in_executor(&framework, &agent, "t", "cpus:1", "e");
        let known = cluster.state.framework(&framework).expect("known");
        let mut spec = known.spec.clone();
        let stream = known.stream().expect("subscribed");
        let first_user = std::mem::replace(&mut spec.user, "another".to_owned());
        let newest = FrameworkInfo {
            user: spec.user.clone(),
            name: "renamed".to_owned(),
            ..FrameworkInfo::default()
        };
        spec.info = newest.encode_to_vec().into();
        cluster.ok(Command::SubscribeFramework(SubscribeFramework {
            framework: Some(framework),
            spec,
            suppressed: Vec::new(),
            stream,
            offers_to_keep: None,
        }));

        let sent = commands(&cluster, &agent);
        let [Wire::LaunchExecutor(executor), Wire::Launch(task)] = &sent[..] else {
            panic!("{sent:?}");
        };
        for info in [&executor.framework_info, &task.framework_info] {
            let info = FrameworkInfo::decode(info.clone()).expect("a description");
            assert_eq!([info.user, info.name], [&first_user, "renamed"]);
        }
    }

    #[test]
    fn a_group_is_one_command_with_all_that_its_agent_needs() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:4;mem:64");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let offer = cluster.offer(&framework, "eng", &agent, "cpus:3");
        let task = |id: &str| {
            LaunchSpec::Valid(TaskSpec {
                task: TaskId::new(id).expect("a test's id is valid"),
                agent: agent.clone(),
                name: id.to_owned(),
                resources: resources("cpus:1"),
                info: Cluster::task_info(id).encode_to_vec().into(),
                executor: Some(ExecutorSpec {
                    executor: ExecutorId::new("pod").expect("a test's id is valid"),
                    resources: resources("cpus:0.5"),
                    info: Bytes::from_static(b"pod"),
                }),
            })
        };
        cluster.ok(Command::AcceptOffers(AcceptOffers {
            framework: framework.clone(),
            offers: vec![Some(offer)],
            operations: vec![Operation::LaunchGroup(vec![task("b"), task("a")])],
            refuse_for: DurationMs(0),
            content_digest: 44,
        }));
        let sent = |cluster: &Cluster| {
            let mut sent = commands(cluster, &agent).into_iter();
            let group =
                sent.find(|command| matches!(command, Wire::LaunchGroup(_) | Wire::DropGroup(_)));
            group.expect("it is on its way")
        };
        let Wire::LaunchGroup(group) = sent(&cluster) else {
            panic!("{:?}", sent(&cluster));
        };
        assert_eq!(group.executor.expect("its executor").executor_id, "pod");
        let ids = group.tasks.iter().map(|task| {
            let info = v1::TaskInfo::decode(task.task_info.clone()).expect("a task");
            (info.task_id.value, task.generation)
        });
        let ids: Vec<_> = ids.collect();
        assert_eq!([&ids[0].0, &ids[1].0], ["b", "a"]);

        cluster.ok(Command::TeardownFramework(TeardownFramework { framework }));
        let Wire::DropGroup(group) = sent(&cluster) else {
            panic!("{:?}", sent(&cluster));
        };
        let dropped = group.tasks.into_iter();
        let dropped: Vec<_> = dropped
            .map(|drop| (drop.task_id, drop.generation))
            .collect();
        assert_eq!(dropped, ids);
    }
}
