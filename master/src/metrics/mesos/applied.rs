//! Mesos counters that every master updates for each applied entry: terminal tasks, and added and removed agents.

use regency_state::State;
use regency_types::{AgentId, TaskState};
use regency_wire::v1::master::Event;

use super::{Count, count, count_terminal_task, framework_counters};
use crate::query::v1::events::OperatorEvent;

/// Counts what one entry changed.
pub(crate) fn count_entry(before: &State, after: &State, events: &[OperatorEvent]) {
    for operator_event in events {
        match operator_event {
            OperatorEvent::Event(event) => count_agent_event(before, after, event),
            // The compact form of `AGENT_ADDED`, for an agent without tasks, executors or offers.
            OperatorEvent::IdleAgentAdded(agent) => {
                count_added_agent(before.agent(&agent.id).is_some())
            }
            OperatorEvent::TaskAdded { .. } => {}
            // These are most updates, and are skipped without building their events.
            OperatorEvent::TaskUpdated { task, .. }
                if matches!(task.state, TaskState::Starting | TaskState::Running) => {}
            OperatorEvent::TaskUpdated { task, .. } => {
                // The state is read from the event, which has it as the framework sees it. For example, an
                // unreachable task counts as lost if its framework is not partition-aware.
                if let Some(update) = operator_event.event().task_updated
                    && let Some(state) = TaskState::from_number(update.status.state)
                    && state.is_terminal()
                {
                    count_terminal_task(state, &update.status);
                    framework_counters(&task.key.framework, after).count_ended_task(state);
                }
            }
        }
    }
}

fn count_added_agent(was_known: bool) {
    count(if was_known {
        Count::AgentReregistrations
    } else {
        Count::AgentRegistrations
    });
}

fn count_agent_event(before: &State, after: &State, event: &Event) {
    if let Some(added) = &event.agent_added {
        let info = &added.agent.agent_info;
        let id = info.id.as_ref().and_then(|id| AgentId::new(&id.value).ok());
        count_added_agent(id.is_some_and(|id| before.agent(&id).is_some()));
    }
    if let Some(removed) = &event.agent_removed
        && let Ok(id) = AgentId::new(&removed.agent_id.value)
    {
        count(Count::AgentRemovals);
        // An agent that is reported as removed, but is still in the state, counts as unreachable.
        if after.agent(&id).is_some() {
            count(Count::AgentsUnhealthy);
            count(Count::UnreachableScheduled);
            count(Count::UnreachableCompleted);
            return;
        }
        // An agent is superseded if the same entry added another one at its address.
        let address = before.agent(&id).map(|agent| &agent.spec.address);
        let is_superseded = after
            .agents()
            .any(|other| Some(&other.spec.address) == address && before.agent(&other.id).is_none());
        count(if is_superseded {
            Count::AgentsSuperseded
        } else {
            Count::AgentsUnregistered
        });
    }
}
