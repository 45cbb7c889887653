//! Middleware that holds calls while the leader is in doubt, and lets them go on in the order of their arrival.
//!
//! A leader is *in doubt* while no quorum has recently confirmed its leadership, and it has not stepped down yet.

use std::future::poll_fn;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use regency_raft_store::ServingGate;
use tokio::sync::Mutex;

pub(super) struct HeldRequests {
    gate: ServingGate,
    /// First in, first out (tokio's documentation of `Mutex`).
    queue: Mutex<()>,
}

impl HeldRequests {
    pub(super) fn new(gate: ServingGate) -> Arc<Self> {
        Arc::new(Self {
            gate,
            queue: Mutex::new(()),
        })
    }

    /// A leader in doubt holds a call until it serves again or steps down.
    pub(super) async fn hold<F: Future<Output = Response>>(
        &self,
        respond: impl FnOnce() -> F,
    ) -> Response {
        let mut queue_guard = None;
        if self.gate.is_in_doubt() {
            queue_guard = Some(self.queue.lock().await);
            self.gate.wait_while_in_doubt().await;
        }
        // A framework's calls must keep their order, but need not wait for each other's responses. So the lock is held
        // for just the first poll of the handler. As the body is already read, that puts the call into its framework's
        // queue.
        let mut response = Box::pin(respond());
        poll_fn(|cx| {
            let polled = response.as_mut().poll(cx);
            queue_guard = None;
            polled
        })
        .await
    }
}

/// Middleware of the router that applies [`HeldRequests::hold`] to calls. Status, health and metrics are answered.
pub(super) async fn hold_in_doubt(
    State(requests): State<Arc<HeldRequests>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() {
        return next.run(request).await;
    }
    requests.hold(|| next.run(request)).await
}
