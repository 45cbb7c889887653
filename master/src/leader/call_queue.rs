//! The calls of frameworks that wait for earlier ones; the decisions are made in [`regency_leader_core::call_order`].
//!
//! For example, a KILL waits for an earlier ACCEPT of the same framework, which may launch the task that it names.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_leader_core::call_order::{CallKind, CallOrder, CallTicket};
use regency_raft_store::ProposeError;
use regency_types::FrameworkId;
use tokio::sync::Notify;

/// A call goes on after its client has disconnected, so without this limit calls could pile up. It is longer than an
/// overloaded leader may take to delay and commit an earlier ACCEPT.
const TURN_WAIT_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct CallQueue {
    order: Mutex<CallOrder>,
    call_ended: Notify,
}

/// A call that keeps its position in the queue until it is dropped.
pub(crate) struct CallInProgress<'a> {
    queue: &'a CallQueue,
    ticket: CallTicket,
    /// Whether the call's log entry is known to be applied.
    has_verdict: bool,
}

impl CallQueue {
    fn order(&self) -> MutexGuard<'_, CallOrder> {
        self.order.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Enqueues a call, and waits for the earlier calls that it must follow.
    pub(crate) async fn wait_for_turn(
        &self,
        framework: &FrameworkId,
        kind: CallKind,
    ) -> Result<CallInProgress<'_>, ProposeError> {
        let ticket = self.order().begin(framework.clone(), kind);
        let call = CallInProgress {
            queue: self,
            ticket,
            has_verdict: false,
        };
        let turn = async {
            loop {
                // Created before the check, so no wake-up is lost (see tokio's `Notify::notified`).
                let call_ended = self.call_ended.notified();
                if !self.order().must_wait(&call.ticket) {
                    return;
                }
                call_ended.await;
            }
        };
        tokio::time::timeout(TURN_WAIT_MAX, turn)
            .await
            .map_err(|_| ProposeError::Busy)?;
        Ok(call)
    }

    /// False while a call that ended with an unknown outcome may yet be applied; see [`CallOrder::is_settled`].
    pub(crate) fn is_settled(&self) -> bool {
        self.order().is_settled()
    }
}

impl CallInProgress<'_> {
    /// Ends a call whose entry was applied.
    pub(crate) fn end_with_verdict(mut self) {
        self.has_verdict = true;
    }
}

impl Drop for CallInProgress<'_> {
    fn drop(&mut self) {
        self.queue.order().end(&self.ticket, self.has_verdict);
        self.queue.call_ended.notify_waiters();
    }
}
