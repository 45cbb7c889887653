//! Samples of the commands that adopt an agent.

use regency_state::{
    AdoptAgent, Command, PrepareInventory, RecoveredFramework, ReportedExecutor, ReregisterAgent,
};
use regency_types::{AgentEpoch, BootId, DurationMs, Generation};

use super::{CLUSTER, agent_spec, executor_key, framework_spec, reports, reserved, volume};

pub(super) fn commands() -> [Command; 2] {
    [
        Command::AdoptAgent(AdoptAgent(ReregisterAgent {
            agent: CLUSTER.agent_id(0),
            epoch: AgentEpoch(101),
            boot: BootId(103),
            spec: agent_spec(),
        })),
        Command::PrepareInventory(PrepareInventory {
            agent: CLUSTER.agent_id(0),
            epoch: AgentEpoch(101),
            command_seq: 7,
            tasks: reports(),
            executors: vec![ReportedExecutor {
                key: executor_key(1),
                instance: Generation(3),
                spec: None,
                role: None,
            }],
            unknown_frameworks: vec![RecoveredFramework {
                id: CLUSTER.framework_id(1),
                spec: framework_spec(),
                subscribe_timeout: DurationMs(9000),
            }],
            checkpointed: Some(volume(64)),
            reservations_of_ended_tasks: vec![reserved("cpus:1")],
        }),
    ]
}
