//! An agent without processes or disk. It speaks the real protocol; its tasks run as soon as they are launched,
//! and end as soon as they are killed. It does not follow a change of leader.

use std::collections::HashMap;

use anyhow::bail;
use bytes::Bytes;
use prost::Message as _;
use regency_client::v1::{AgentInfo, TaskInfo, TaskState, TaskStatus, task_status};
use regency_client::{ports, scalar};
use regency_rpc::proto::regency::agent::v1::agent_attachment_client::AgentAttachmentClient;
use regency_rpc::proto::regency::agent::v1::agent_message::Message as Said;
use regency_rpc::proto::regency::agent::v1::command::Command;
use regency_rpc::proto::regency::agent::v1::master_message::Message as Heard;
use regency_rpc::proto::regency::agent::v1::{
    AgentMessage, Attach, Commands, Pong, Report, Reports, Resync,
};
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;

/// Registers at the leader's port for agents, and serves it until something fails.
pub(crate) async fn run(leader: String, number: u32, cpus: f64) -> anyhow::Result<()> {
    let (sender, said) = mpsc::unbounded_channel();
    let say = |message| {
        sender
            .send(AgentMessage {
                message: Some(message),
            })
            .map_err(|_| anyhow::anyhow!("the stream to the leader is closed"))
    };
    let info = AgentInfo {
        hostname: format!("agent-{number}.test"),
        resources: vec![
            scalar("cpus", cpus),
            scalar("mem", cpus * 1024.0),
            ports([20_000..=32_000]),
        ],
        ..AgentInfo::default()
    };
    say(Said::Attach(Attach {
        epoch: uuid(),
        boot_id: uuid(),
        agent_info: info.encode_to_vec().into(),
        // Nobody connects to it, but agents with one address would replace each other.
        address: format!("127.1.{}.{}:0", number / 256, number % 256),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Attach::default()
    }))?;
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{leader}"))?
        .connect()
        .await?;
    let mut client = AgentAttachmentClient::new(channel);
    let mut heard = client
        .attach(UnboundedReceiverStream::new(said))
        .await?
        .into_inner();
    let mut agent = Agent::default();
    loop {
        match heard.message().await?.and_then(|heard| heard.message) {
            Some(Heard::Ping(_)) => say(Said::Pong(Pong {
                command_seq: agent.command_seq,
            }))?,
            Some(Heard::Commands(commands)) => say(Said::Reports(agent.obey(commands)?))?,
            Some(Heard::ResyncRequest(_)) if agent.command_seq == 0 => {
                say(Said::Resync(Resync::default()))?
            }
            Some(Heard::Attached(_) | Heard::ReportsCommitted(_) | Heard::DrainNotice(_)) => {}
            other => bail!("simulated agent {number} cannot go on after {other:?}"),
        }
    }
}

fn uuid() -> Bytes {
    rand::random::<[u8; 16]>().to_vec().into()
}

#[derive(Default)]
struct Agent {
    command_seq: u64,
    report_seq: u64,
    /// By generation.
    tasks: HashMap<u64, Task>,
}

struct Task {
    framework: String,
    /// The last one sent, and its number.
    status: TaskStatus,
    task_seq: u64,
    /// The next update waits for that.
    is_acknowledged: bool,
    state: TaskState,
}

impl Agent {
    fn obey(&mut self, commands: Commands) -> anyhow::Result<Reports> {
        let mut reports = Vec::new();
        for numbered in commands.commands {
            if numbered.command_seq > self.command_seq {
                self.command_seq = numbered.command_seq;
                let generation = self.apply(numbered.command)?;
                reports.extend(self.next_report(generation));
            }
        }
        Ok(Reports {
            reports,
            command_seq: self.command_seq,
        })
    }

    /// Returns which task it concerns.
    fn apply(&mut self, command: Option<Command>) -> anyhow::Result<u64> {
        Ok(match command {
            Some(Command::Launch(launch)) => {
                let info = TaskInfo::decode(launch.task_info)?;
                let status = TaskStatus {
                    task_id: info.task_id,
                    agent_id: Some(info.agent_id),
                    state: TaskState::TaskStaging.into(),
                    source: Some(task_status::Source::Executor.into()),
                    ..TaskStatus::default()
                };
                let task = Task {
                    framework: launch.framework_id,
                    status,
                    task_seq: 0,
                    is_acknowledged: true,
                    state: TaskState::TaskRunning,
                };
                self.tasks.insert(launch.generation, task);
                launch.generation
            }
            Some(Command::Kill(kill)) => {
                self.tasks
                    .entry(kill.generation)
                    .and_modify(|task| task.state = TaskState::TaskKilled);
                kill.generation
            }
            Some(Command::Acknowledge(ack)) => {
                self.tasks
                    .entry(ack.generation)
                    .and_modify(|task| task.is_acknowledged = true);
                ack.generation
            }
            other => bail!("a simulated agent cannot carry out {other:?}"),
        })
    }

    fn next_report(&mut self, generation: u64) -> Option<Report> {
        let task = self
            .tasks
            .get_mut(&generation)
            .filter(|task| task.is_acknowledged && task.status.state() != task.state)?;
        task.status.set_state(task.state);
        task.status.uuid = Some(uuid());
        task.is_acknowledged = false;
        task.task_seq += 1;
        self.report_seq += 1;
        Some(Report {
            report_seq: self.report_seq,
            framework_id: task.framework.clone(),
            task_id: task.status.task_id.value.clone(),
            generation,
            task_seq: task.task_seq,
            status: task.status.encode_to_vec().into(),
            latest_state: task.status.state,
            task_info: Bytes::new(),
        })
    }
}
