//! Stored protobuf form of executors in the replicated state.

use std::sync::Arc;

use imbl::OrdMap;
use regency_resources::Resources;
use regency_state::model::{Executor, ExecutorKey, TaskExecutor};
use regency_stored_field::{Stored, StoredError, load_id, required};
use regency_types::{ClusterTime, Generation};

use crate::proto;

impl Stored<proto::ExecutorKey> for ExecutorKey {
    fn store(&self) -> proto::ExecutorKey {
        proto::ExecutorKey {
            framework: self.framework.as_str().to_owned(),
            executor: self.executor.as_str().to_owned(),
        }
    }

    fn load(message: proto::ExecutorKey) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "ExecutorKey.framework")?,
            executor: load_id(message.executor, "ExecutorKey.executor")?,
        })
    }
}

impl Stored<proto::task::Executor> for TaskExecutor {
    fn store(&self) -> proto::task::Executor {
        proto::task::Executor {
            executor: self.executor.as_str().to_owned(),
            instance: self.instance.0,
        }
    }

    fn load(message: proto::task::Executor) -> Result<Self, StoredError> {
        Ok(Self {
            executor: load_id(message.executor, "Task.Executor.executor")?,
            instance: Generation(message.instance),
        })
    }
}

impl Stored<proto::Executor> for Executor {
    fn store(&self) -> proto::Executor {
        let Self {
            key,
            instance,
            role,
            info,
            resources,
            launch_seq,
            is_shutdown_requested,
            launched,
        } = self;
        proto::Executor {
            key: Some(key.store()),
            instance: instance.0,
            role: role.clone(),
            info: info.clone(),
            resources: Some(resources.store()),
            launch_seq: *launch_seq,
            shutdown: *is_shutdown_requested,
            launched_ms: launched.0,
        }
    }

    fn load(message: proto::Executor) -> Result<Self, StoredError> {
        Ok(Self {
            key: ExecutorKey::load(required(message.key, "Executor.key")?)?,
            instance: Generation(message.instance),
            role: message.role,
            info: message.info,
            resources: Resources::load(required(message.resources, "Executor.resources")?)?,
            launch_seq: message.launch_seq,
            is_shutdown_requested: message.shutdown,
            launched: ClusterTime(message.launched_ms),
        })
    }
}

/// Loads the executors of an agent. Their keys must be strictly ascending, which rules out duplicates.
pub(crate) fn load_executors(
    messages: Vec<proto::Executor>,
) -> Result<OrdMap<ExecutorKey, Arc<Executor>>, StoredError> {
    let mut executors: OrdMap<ExecutorKey, Arc<Executor>> = OrdMap::new();
    for message in messages {
        let executor = Executor::load(message)?;
        if executors
            .get_max()
            .is_some_and(|(last, _)| *last >= executor.key)
        {
            return Err(StoredError::malformed(
                "Agent.executors",
                "they are not in ascending order",
            ));
        }
        executors.insert(executor.key.clone(), Arc::new(executor));
    }
    Ok(executors)
}
