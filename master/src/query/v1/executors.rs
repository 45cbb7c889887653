//! The response to GET_EXECUTORS of the v1 operator API.

use regency_wire::v1::master::response::{GetExecutors, get_executors};

use crate::query::View;
use crate::query::executor::executor_info_without_secrets;

/// All executors on registered agents. Command executors are omitted, as in Mesos, and there are never orphans.
pub(super) fn get(view: &View<'_>) -> GetExecutors {
    let agents = view.state.agents().filter(|agent| agent.is_registered());
    let executors = agents.flat_map(|agent| {
        let executors = agent.executors.values();
        executors.map(|executor| get_executors::Executor {
            executor_info: executor_info_without_secrets(executor),
            agent_id: (&agent.id).into(),
        })
    });
    GetExecutors {
        executors: executors.collect(),
        orphan_executors: Vec::new(),
    }
}
