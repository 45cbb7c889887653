//! The transitions of the agent's state machine: [`Core::handle`] dispatches each input to a submodule.
//!
//! From the bottom up:
//!
//! * `input`: input events. `timing`: timeouts. `update_draft`: the content of status updates.
//! * `state`: the [`Core`] struct and its primitive changes. `connection`: the connection to a master.
//! * `kills`: killing of tasks.
//! * `limits`: containers that exceed a limit.
//! * `executors`: the life cycle of executors. `subscriptions`: messages to and from them.
//! * `groups`: task groups and built-in executors.
//! * `checks`: check results and time limits.
//! * `processes`: events of task processes. `members`: the order of init steps and sidecars.
//!   `task_process`: one process of a task that has them.
//! * `commands`: commands of the masters. `removal`: removal of the agent. `recovery`: recovery after a restart.
//! * `attachment`: attaching to the leader. `reports`: reports sent to it.
//! * `outage`: what is safe while checkpoints cannot be written.

mod attachment;
mod checks;
mod commands;
mod connection;
mod executors;
mod groups;
mod input;
mod kills;
mod limits;
mod members;
mod outage;
mod processes;
mod recovery;
mod removal;
mod reports;
mod state;
mod subscriptions;
mod task_process;
#[cfg(test)]
mod tests;
mod timing;
mod update_draft;

use std::collections::BTreeMap;

use regency_types::BootId;

use crate::launch::LaunchId;
use crate::step::Cx;
use connection::Attachment;

pub use input::{Input, RecoveredProcess};
pub use outage::{CheckpointCursors, CheckpointOutage, RestrictedStep};
pub use state::Core;
pub use timing::Timing;

impl Core {
    /// Recovers after an agent start. `boot` is the machine's current boot, and `found_processes` the state in which
    /// each process in [`crate::DurableState`] was found. A started launch that is missing there counts
    /// as lost.
    pub fn recover(
        &mut self,
        boot: BootId,
        found_processes: &BTreeMap<LaunchId, RecoveredProcess>,
        cx: &mut Cx<'_>,
    ) {
        recovery::recover(self, boot, found_processes, cx);
        groups::handle_newly_ended_tasks(self, cx);
    }

    /// Handles one input. Reports that it causes are sent by [`Self::flush`].
    pub fn handle(&mut self, input: Input, cx: &mut Cx<'_>) {
        match input {
            Input::StreamOpened(stream) => attachment::on_stream_opened(self, stream, cx),
            Input::Received(stream, fence, message) => {
                attachment::on_master_message(self, stream, fence, message, cx);
            }
            Input::Receiving(stream) => attachment::on_receiving(self, stream, cx),
            Input::StreamClosed(stream) => attachment::on_stream_closed(self, stream),
            Input::Prepared(id, process) => processes::on_prepared(self, &id, process, cx),
            Input::LaunchFailed(id, message) => processes::on_launch_failed(self, &id, message, cx),
            Input::AgentFailedLaunch(id, message) => {
                processes::on_agent_failed_launch(self, &id, message, cx);
            }
            Input::Described(id, description) => {
                processes::on_described(self, &id, description, cx);
            }
            Input::Running(id) => processes::on_running(self, &id, cx),
            Input::CheckCompleted(id, result) => {
                let message = None;
                checks::on_check_result(self, &id, result, message, cx)
            }
            Input::HealthCheckFailed(id, message) => checks::on_check_result(
                self,
                &id,
                crate::CheckResult::Health(false),
                Some(message),
                cx,
            ),
            Input::Ended(id, exit, limitation) => {
                processes::on_exit(self, &id, exit, limitation, cx);
            }
            Input::LimitExceeded(id, limitation) => {
                limits::on_limit_exceeded(self, &id, limitation, cx)
            }
            Input::ExecutorReady(id) => executors::on_ready(self, &id, cx),
            Input::ExecutorSubscribed(id, subscription) => {
                subscriptions::on_subscribed(self, &id, subscription, cx);
            }
            Input::ExecutorUnsubscribed(id) => subscriptions::on_unsubscribed(self, &id),
            Input::ExecutorUpdated(id, update) => {
                subscriptions::on_status_update(self, &id, update, cx)
            }
            Input::ExecutorMessage(id, data) => {
                subscriptions::forward_to_framework(self, &id, data, cx)
            }
            Input::Tick => {
                attachment::disconnect_if_leader_is_silent(self, cx);
                executors::kill_if_not_subscribed_in_time(self, cx);
                checks::kill_overdue_tasks(self, cx);
                kills::send_due_sigkills(self, cx);
            }
        }
        groups::handle_newly_ended_tasks(self, cx);
    }

    /// Sends the reports that the master has not been sent yet. Call it after one or more inputs: inputs handled
    /// together share a message.
    pub fn flush(&mut self, cx: &mut Cx<'_>) {
        reports::flush(self, cx);
    }

    /// Returns when the next tick is needed, in the milliseconds of [`Cx::now_ms`].
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        let leader_timeout_ms = self
            .connection
            .attached()
            .map(Attachment::silence_deadline_ms);
        let sigkill_ms = self.kill_timers.values().map(|timer| timer.at_ms).min();
        let time_limit_ms = self.time_limits.values().copied().min();
        let subscription = self
            .subscription_deadlines
            .values()
            .map(|deadline| deadline.at_ms)
            .min();
        let reports_ms = self
            .connection
            .attached()
            .and_then(|it| it.reports_held_until_ms);
        [
            leader_timeout_ms,
            sigkill_ms,
            time_limit_ms,
            subscription,
            reports_ms,
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
