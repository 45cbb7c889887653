//! The origin of a task's new status, its agent or the masters, inferred from the task before and after a change.

use regency_state::State;
use regency_state::model::{StatusReason, Task};
use regency_types::{TaskState, WallTime};
use regency_wire::v1::task_status::Reason;

use crate::query::task::last_agent_status;

/// The origin of a task's new status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateOrigin {
    /// An update sent by the task's agent.
    Agent,
    /// A state set by the masters.
    Masters {
        /// The reason, if the status has one.
        reason: Option<StatusReason>,
        /// The time of the decision.
        at: WallTime,
    },
}

/// The origin of a task's change; `None` if it causes no event. As in Mesos, a status from the agent is an event only if
/// it has a new state or a check result.
pub(super) fn infer(old: &Task, new: &Task, after: &State) -> Option<UpdateOrigin> {
    if old.status != new.status
        && let Some(status) = last_agent_status(new)
    {
        let is_check_result = matches!(
            status.reason(),
            Reason::TaskCheckStatusUpdated | Reason::TaskHealthCheckStatusUpdated
        );
        let has_new_state = last_agent_status(old).is_none_or(|last| last.state != status.state);
        let is_reachable_again = old.state != new.state && old.state == TaskState::Unreachable;
        return (is_check_result || has_new_state || is_reachable_again)
            .then_some(UpdateOrigin::Agent);
    }
    if old.state == new.state {
        return None;
    }
    infer_master_decision(old, new, after)
}

/// Infers why the masters changed the state of a task that has no new status from its agent.
///
/// `None` if they did not: an agent reports a task's newest state immediately, but holds the status back until the
/// framework has acknowledged the earlier ones. That status causes the event when it arrives.
fn infer_master_decision(old: &Task, new: &Task, after: &State) -> Option<UpdateOrigin> {
    let is_framework_removed = after.framework(&new.key.framework).is_none();
    let will_agent_send_no_status = new.is_lost_by_agent;
    let is_reachable_again = old.state == TaskState::Unreachable;
    let may_agent_hold_status_back = new.unacked.is_some();
    let reason = match new.state {
        TaskState::Unreachable => Some(StatusReason::AgentRemoved),
        TaskState::Killed if is_framework_removed => Some(StatusReason::FrameworkRemoved),
        TaskState::GoneByOperator if will_agent_send_no_status => {
            Some(StatusReason::AgentRemovedByOperator)
        }
        TaskState::Lost | TaskState::Gone | TaskState::Unknown => None,
        _ if is_reachable_again => Some(StatusReason::AgentReregistered),
        TaskState::Error | TaskState::Dropped if !may_agent_hold_status_back => None,
        _ => return None,
    };
    Some(UpdateOrigin::Masters {
        reason,
        at: after.wall(),
    })
}
