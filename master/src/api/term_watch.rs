//! `GET /regency/status?after_term=N`: a long poll, by which a client learns that its leader was replaced.

use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse as _, Response};
use regency_workload::Error;

use super::workload::{Parameters, RequestContext, WorkloadError};
use crate::context::{CurrentLeader, MasterContext};
use crate::metrics;

pub(super) const AFTER_TERM: &str = "after_term";
/// Part of the protocol: clients give up after 25 seconds.
const HOLD_MAX: Duration = Duration::from_secs(20);

/// Whether a request is a long poll.
pub(super) fn is_long_poll(uri: &Uri) -> bool {
    uri.path() == regency_api::routes::STATUS
        && Parameters::from_uri(uri).is_ok_and(|parameters| parameters.text(AFTER_TERM).is_some())
}

/// Returns the status; with `after_term`, once a later term has a leader or `HOLD_MAX` has passed.
///
/// Above `--term-watches-max` the status is returned immediately, as by earlier releases, and the client polls.
pub(super) async fn status_after_term(request: RequestContext) -> Result<Response, WorkloadError> {
    if let Some(text) = request.parameters.text(AFTER_TERM) {
        let term: u64 = text.parse().map_err(|_| {
            Error::Parameter(format!(
                "'{AFTER_TERM}' is '{text:.100}'; expected the 'term' of an earlier status"
            ))
        })?;
        let result = match request
            .cx
            .term_watches
            .try_acquire(request.caller().principal())
        {
            Some(_slot) => tokio::time::timeout(HOLD_MAX, wait_for_leader_after(&request.cx, term))
                .await
                .map_or("unchanged", |()| "newer_term"),
            None => "over_limit",
        };
        ::metrics::counter!(metrics::TERM_WATCHES, metrics::RESULT => result).increment(1);
    }
    Ok(super::status::status(State(request.cx))
        .await
        .into_response())
}

/// Waits until this master serves, or follows a leader, in a later term; or until it stops.
async fn wait_for_leader_after(cx: &MasterContext, term: u64) {
    let mut leadership = cx.consensus.leadership();
    while leadership
        .wait_for(|current| current.term.0 > term)
        .await
        .is_ok()
    {
        let has_leader = !matches!(cx.await_leader().await, CurrentLeader::Nowhere);
        // `has_changed` fails once the sender is gone, which means that this master stops.
        if has_leader || leadership.has_changed().is_err() || cx.leader.has_changed().is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use crate::api::testing::workloads::{ADMIN, WorkloadMaster, request};

    #[tokio::test]
    async fn only_a_watch_of_the_current_term_is_held_and_only_within_the_limit() {
        let fixture = &WorkloadMaster::start().await;
        let slots = &fixture.cx().term_watches;
        let term = fixture.cx().consensus.status().term.0;
        // `None` if it is held.
        let watch = |term: String| async move {
            let line = format!("GET /regency/status?after_term={term}");
            let request = request(ADMIN, &line, &Value::Null);
            let n_before = slots.n_taken();
            let held = async {
                while slots.n_taken() == n_before {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                (status, _) = fixture.master.send(&request) => Some(status),
                () = held => None,
            }
        };
        assert_eq!(watch((term - 1).to_string()).await, Some(200));
        assert_eq!(watch("-1".to_owned()).await, Some(400));
        assert_eq!(watch(term.to_string()).await, None);
        assert_eq!(slots.n_taken(), 0);
        let _all: Vec<_> = std::iter::from_fn(|| slots.try_acquire(Some(ADMIN))).collect();
        assert_eq!(watch(term.to_string()).await, Some(200));
    }
}
