//! Protobuf conversion of the agent's checkpointed state as a whole (a snapshot), and of its drain.

use regency_agent_core::{Drain, DurableState, Task};
use regency_stored_field::{
    Stored, StoredError, load_all, load_id, load_optional, load_optional_u128, store_all,
    store_optional_u128,
};
use regency_types::{BootId, ClusterId, DurationMs, Term, WallTime};

use crate::{executor, proto};

impl Stored<proto::Drain> for Drain {
    fn store(&self) -> proto::Drain {
        let Self {
            max_grace,
            mark_gone,
            since,
        } = self;
        proto::Drain {
            max_grace_ms: max_grace.map(|grace| grace.0),
            mark_gone: *mark_gone,
            since_wall_ms: since.0,
        }
    }

    fn load(message: proto::Drain) -> Result<Self, StoredError> {
        Ok(Self {
            max_grace: message.max_grace_ms.map(DurationMs),
            mark_gone: message.mark_gone,
            since: WallTime(message.since_wall_ms),
        })
    }
}

impl Stored<proto::Snapshot> for DurableState {
    fn store(&self) -> proto::Snapshot {
        let Self {
            cluster,
            agent_id,
            highest_term,
            boot,
            report_seq,
            command_seq,
            tasks,
            executors,
            frameworks,
            drain,
        } = self;
        let agent_id = agent_id.as_ref().map_or("", |id| id.as_str());
        let executors = executors.iter();
        let frameworks = frameworks.iter().map(|(id, info)| proto::Framework {
            id: id.as_str().to_owned(),
            info: info.clone(),
        });
        proto::Snapshot {
            cluster: store_optional_u128(cluster.map(|cluster| cluster.0)),
            agent_id: agent_id.to_owned(),
            highest_term: highest_term.0,
            boot: store_optional_u128(boot.map(|boot| boot.0)),
            report_seq: *report_seq,
            command_seq: *command_seq,
            // The keys are not stored: each task contains its own key, the id of its launch.
            tasks: store_all(tasks.values()),
            executors: executors
                .map(|(id, executor)| executor::store(id, executor))
                .collect(),
            frameworks: frameworks.collect(),
            drain: drain.as_ref().map(Stored::store),
        }
    }

    fn load(message: proto::Snapshot) -> Result<Self, StoredError> {
        let cluster = load_optional_u128(&message.cluster, "Snapshot.cluster")?;
        let boot = load_optional_u128(&message.boot, "Snapshot.boot")?;
        let agent_id = if message.agent_id.is_empty() {
            None
        } else {
            Some(load_id(message.agent_id, "Snapshot.agent_id")?)
        };
        let tasks: Vec<Task> = load_all(message.tasks)?;
        let tasks = tasks.into_iter().map(|task| (task.launch.id.clone(), task));
        let executors = message.executors.into_iter().map(executor::load);
        let frameworks = message.frameworks.into_iter();
        let frameworks = frameworks
            .map(|framework| Ok((load_id(framework.id, "Framework.id")?, framework.info)))
            .collect::<Result<_, StoredError>>()?;
        Ok(Self {
            cluster: cluster.map(ClusterId),
            agent_id,
            highest_term: Term(message.highest_term),
            boot: boot.map(BootId),
            report_seq: message.report_seq,
            command_seq: message.command_seq,
            tasks: tasks.collect(),
            executors: executors.collect::<Result<_, _>>()?,
            frameworks,
            drain: load_optional(message.drain)?,
        })
    }
}
