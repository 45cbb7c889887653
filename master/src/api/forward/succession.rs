//! Detection of a replaced leader, to stop waiting for its response: a frozen or unplugged leader closes no
//! connection.

use std::future::pending;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use futures::{StreamExt as _, stream};
use regency_raft_store::Leadership;
use regency_types::Term;
use tokio::sync::watch;

/// How long a replaced leader may still take to answer a request that cannot be retried.
const REPLACED_GRACE: Duration = Duration::from_secs(2);

/// A watch for the successor of the leader that this master knows at its creation.
#[derive(Debug)]
pub(super) struct SuccessorWatch {
    leadership: watch::Receiver<Leadership>,
    /// `None` if no leader was known.
    term: Option<Term>,
}

impl SuccessorWatch {
    pub(super) fn new(leadership: &watch::Receiver<Leadership>) -> Self {
        Self {
            leadership: leadership.clone(),
            term: leadership.borrow().term_with_leader(),
        }
    }

    /// Completes when a later term has a leader other than the one at `address`.
    pub(super) async fn wait_until_replaced(&mut self, address: &str) {
        let term = self.term;
        let has_successor = |leadership: &Leadership| {
            let is_later_term = Some(leadership.term) > term;
            let leader = leadership.leader.as_ref();
            is_later_term && leader.is_some_and(|leader| leader.http != address)
        };
        let has_stopped = self.leadership.wait_for(has_successor).await.is_err();
        if has_stopped {
            // This master stops, and will learn of no successor.
            pending::<()>().await;
        }
    }

    /// Completes [`REPLACED_GRACE`] after the leader is replaced.
    pub(super) async fn wait_until_replaced_with_grace(&mut self, address: &str) {
        self.wait_until_replaced(address).await;
        tokio::time::sleep(REPLACED_GRACE).await;
    }

    /// Makes a response body fail once its sender is both replaced and silent.
    pub(super) fn fail_body_once_replaced(self, address: String, body: Body) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let start = (self, address, body.into_data_stream());
        Body::from_stream(stream::try_unfold(
            start,
            |(mut successor, address, mut chunks)| async move {
                let chunk = tokio::select! {
                    biased;
                    chunk = chunks.next() => chunk.transpose()?,
                    () = successor.wait_until_replaced_with_grace(&address) => {
                        return Err(axum::Error::new(format!("the leader at {address} was replaced during its answer")));
                    }
                };
                Ok::<_, axum::Error>(chunk.map(|chunk| (chunk, (successor, address, chunks))))
            },
        ))
    }
}
