//! Stored protobuf form of the commands that record the inventory of an agent of a former cluster.
//!
//! A restore gives the cluster a new id. An agent that returns with the former id reports its *inventory*: its tasks,
//! executors and frameworks, which the restored state may lack.

use regency_resources::Resources;
use regency_state::model::FrameworkSpec;
use regency_state::{
    InventoryTask, LastStatus, PrepareInventory, RecoveredFramework, TakeInventory, TaskReport,
    TaskSpec,
};
use regency_stored_field::{
    Stored, StoredError, load_all, load_id, load_u128, required, store_all, store_u128,
};
use regency_types::{AgentEpoch, DurationMs};

use crate::proto;

impl Stored<proto::TakeInventory> for TakeInventory {
    fn store(&self) -> proto::TakeInventory {
        proto::TakeInventory {
            agent: self.agent.as_str().to_owned(),
            epoch: store_u128(self.epoch.0),
            report_seq: self.report_seq,
            tasks: store_all(&self.tasks),
            more: self.continues_in_next_entry,
        }
    }

    fn load(message: proto::TakeInventory) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "TakeInventory.agent")?,
            epoch: AgentEpoch(load_u128(&message.epoch, "TakeInventory.epoch")?),
            report_seq: message.report_seq,
            tasks: load_all(message.tasks)?,
            continues_in_next_entry: message.more,
        })
    }
}

impl Stored<proto::InventoryTask> for InventoryTask {
    fn store(&self) -> proto::InventoryTask {
        proto::InventoryTask {
            report: Some(self.report.store()),
            spec: self.spec.as_ref().map(Stored::store),
            role: self.role.clone(),
            last_status: self.last_status.as_ref().map(|last| proto::LastStatus {
                task_seq: last.task_seq,
                status: last.status.clone(),
            }),
        }
    }

    fn load(message: proto::InventoryTask) -> Result<Self, StoredError> {
        Ok(Self {
            report: TaskReport::load(required(message.report, "InventoryTask.report")?)?,
            spec: message.spec.map(TaskSpec::load).transpose()?,
            role: message.role,
            last_status: message.last_status.map(|last| LastStatus {
                task_seq: last.task_seq,
                status: last.status,
            }),
        })
    }
}

impl Stored<proto::PrepareInventory> for PrepareInventory {
    fn store(&self) -> proto::PrepareInventory {
        proto::PrepareInventory {
            agent: self.agent.as_str().to_owned(),
            epoch: store_u128(self.epoch.0),
            command_seq: self.command_seq,
            tasks: store_all(&self.tasks),
            executors: store_all(&self.executors),
            frameworks: store_all(&self.unknown_frameworks),
            checkpointed: self.checkpointed.as_ref().map(Stored::store),
            of_ended_tasks: store_all(&self.reservations_of_ended_tasks),
        }
    }

    fn load(message: proto::PrepareInventory) -> Result<Self, StoredError> {
        Ok(Self {
            agent: load_id(message.agent, "PrepareInventory.agent")?,
            epoch: AgentEpoch(load_u128(&message.epoch, "PrepareInventory.epoch")?),
            command_seq: message.command_seq,
            tasks: load_all(message.tasks)?,
            executors: load_all(message.executors)?,
            unknown_frameworks: load_all(message.frameworks)?,
            checkpointed: message.checkpointed.map(Resources::load).transpose()?,
            reservations_of_ended_tasks: load_all(message.of_ended_tasks)?,
        })
    }
}

impl Stored<proto::RecoveredFramework> for RecoveredFramework {
    fn store(&self) -> proto::RecoveredFramework {
        proto::RecoveredFramework {
            id: self.id.as_str().to_owned(),
            spec: Some(self.spec.store()),
            timeout_ms: self.subscribe_timeout.0,
        }
    }

    fn load(message: proto::RecoveredFramework) -> Result<Self, StoredError> {
        Ok(Self {
            id: load_id(message.id, "RecoveredFramework.id")?,
            spec: FrameworkSpec::load(required(message.spec, "RecoveredFramework.spec")?)?,
            subscribe_timeout: DurationMs(message.timeout_ms),
        })
    }
}
