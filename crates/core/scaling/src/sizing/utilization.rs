//! The test of whether an agent is used so little that its group may try to do without it.

use regency_resources::Milli;
use regency_state::State;
use regency_state::model::Agent;
use regency_workload::every_agent;

/// Whether less than half of each main resource is allocated. The apps that run on every agent do not count:
/// if they take 2 of 8 CPUs, other tasks must use less than 3.
pub(crate) fn is_underused(state: &State, agent: &Agent) -> bool {
    let keys = agent
        .tasks
        .iter()
        .filter(|key| every_agent::is_instance(key));
    let every_agent_tasks: Vec<_> = keys
        .filter_map(|key| state.task(key))
        .filter(|task| task.is_charged())
        .collect();
    ["cpus", "mem", "gpus"].into_iter().all(|name| {
        let overhead: Milli = every_agent_tasks
            .iter()
            .map(|task| task.resources.scalar(name))
            .sum();
        let used = agent.allocated.scalar(name) - overhead;
        used.is_zero() || used + used < agent.total.scalar(name) - overhead
    })
}
