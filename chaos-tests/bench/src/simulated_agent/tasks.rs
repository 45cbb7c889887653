//! The tasks of a simulated agent, and its numbered streams of commands and reports.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::bail;
use bytes::Bytes;
use prost::Message as _;
use regency_client::v1::{TaskInfo, TaskState, TaskStatus, task_status};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::digest::DigestBuilder;
use regency_types::{FrameworkId, Generation, TaskId, TaskKey, UpdateUuid};
use rpc::agent_message::Message as ToMaster;
use rpc::command::Command;

use super::AgentCounts;

#[derive(Default)]
pub(super) struct Tasks {
    command_seq: u64,
    report_seq: u64,
    tasks: BTreeMap<TaskKey, Task>,
    uncommitted: Vec<rpc::Report>,
}

struct Task {
    generation: u64,
    /// The last one sent, and its number. It has a uuid until it is acknowledged; the next one waits for that.
    status: TaskStatus,
    task_seq: u64,
    state: TaskState,
}

pub(super) fn uuid() -> Bytes {
    rand::random::<[u8; 16]>().to_vec().into()
}

fn key(framework: &str, task: &str) -> anyhow::Result<TaskKey> {
    Ok(TaskKey {
        framework: FrameworkId::new(framework)?,
        task: TaskId::new(task)?,
    })
}

impl Tasks {
    pub(super) fn with_cursors(&self, attach: rpc::Attach) -> rpc::Attach {
        let mut digest = DigestBuilder::default();
        for (key, task) in &self.tasks {
            let state = match task.status.state() {
                TaskState::TaskKilled => regency_types::TaskState::Killed,
                TaskState::TaskFinished => regency_types::TaskState::Finished,
                _ => regency_types::TaskState::Running,
            };
            let head = task.status.uuid.as_deref().and_then(UpdateUuid::from_bytes);
            digest.add_task(key, Generation(task.generation), state, head);
        }
        rpc::Attach {
            report_seq: self.report_seq,
            command_seq: self.command_seq,
            digest: digest.finish().0.to_be_bytes().to_vec().into(),
            ..attach
        }
    }

    pub(super) fn pong(&self) -> ToMaster {
        let command_seq = self.command_seq;
        ToMaster::Pong(rpc::Pong {
            notices: Vec::new(),
            command_seq,
            faults: None,
        })
    }

    pub(super) fn committed(&mut self, report_seq: u64) {
        self.uncommitted.retain(|it| it.report_seq > report_seq);
        self.uncommitted.shrink_to_fit();
    }

    /// The uncommitted reports from this position on, if there are any.
    pub(super) fn reports_from(&self, first: usize) -> Option<ToMaster> {
        let reports = self.uncommitted[first..].to_vec();
        (!reports.is_empty()).then_some(ToMaster::Reports(rpc::Reports {
            reports,
            command_seq: self.command_seq,
        }))
    }

    pub(super) fn apply_commands(
        &mut self,
        commands: rpc::Commands,
        counts: &AgentCounts,
    ) -> anyhow::Result<Option<ToMaster>> {
        let n_before = self.uncommitted.len();
        for numbered in commands.commands {
            if numbered.command_seq > self.command_seq {
                self.command_seq = numbered.command_seq;
                let is_launch = matches!(numbered.command, Some(Command::Launch(_)));
                counts.launches.fetch_add(is_launch.into(), Relaxed);
                let is_acknowledgement = matches!(numbered.command, Some(Command::Acknowledge(_)));
                counts
                    .acknowledgements
                    .fetch_add(is_acknowledgement.into(), Relaxed);
                let key = self.apply(numbered.command)?;
                self.report(&key);
            }
        }
        Ok(self.reports_from(n_before))
    }

    /// Returns which task it concerns.
    fn apply(&mut self, command: Option<Command>) -> anyhow::Result<TaskKey> {
        match command {
            Some(Command::Launch(launch)) => {
                let info = TaskInfo::decode(launch.task_info)?;
                let key = key(&launch.framework_id, &info.task_id.value)?;
                let status = TaskStatus {
                    task_id: info.task_id,
                    agent_id: Some(info.agent_id),
                    state: TaskState::TaskStaging.into(),
                    source: Some(task_status::Source::Executor.into()),
                    healthy: info.health_check.map(|_| true),
                    ..TaskStatus::default()
                };
                let task = Task {
                    generation: launch.generation,
                    status,
                    task_seq: 0,
                    state: match info.command.and_then(|it| it.value).as_deref() {
                        Some("true") => TaskState::TaskFinished,
                        _ => TaskState::TaskRunning,
                    },
                };
                self.tasks.insert(key.clone(), task);
                Ok(key)
            }
            Some(Command::Kill(kill)) => {
                let key = key(&kill.framework_id, &kill.task_id)?;
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.state = TaskState::TaskKilled;
                }
                Ok(key)
            }
            Some(Command::Acknowledge(ack)) => {
                let key = key(&ack.framework_id, &ack.task_id)?;
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.status.uuid = None;
                    if matches!(
                        task.status.state(),
                        TaskState::TaskKilled | TaskState::TaskFinished
                    ) {
                        self.tasks.remove(&key);
                    }
                }
                Ok(key)
            }
            other => bail!("a simulated agent cannot carry out {other:?}"),
        }
    }

    fn report(&mut self, key: &TaskKey) {
        let has_news =
            |task: &&mut Task| task.status.uuid.is_none() && task.status.state() != task.state;
        let Some(task) = self.tasks.get_mut(key).filter(has_news) else {
            return;
        };
        task.status.set_state(task.state);
        task.status.uuid = Some(uuid());
        task.task_seq += 1;
        self.report_seq += 1;
        self.uncommitted.push(rpc::Report {
            report_seq: self.report_seq,
            framework_id: key.framework.to_string(),
            task_id: key.task.to_string(),
            generation: task.generation,
            task_seq: task.task_seq,
            status: task.status.encode_to_vec().into(),
            latest_state: task.status.state,
            task_info: Bytes::new(),
            ..rpc::Report::default()
        });
    }
}
