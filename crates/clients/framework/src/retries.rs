//! The attempts at one call of [`Framework::send`]: which responses are final, and how long to wait between attempts.

use std::time::Duration;

use http::StatusCode;
use regency_http::{Answer, RequestError};
use regency_runtime::Backoff;
use regency_wire::encode;
use regency_wire::v1::scheduler::Call;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::calls::{CallError, Framework, SCHEDULER_PATH, STREAM_ID_HEADER};
use crate::session::{ActiveSubscription, SessionState};

/// Timeout after which one attempt of a call counts as lost.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delays between attempts while the subscription looks sound; when it breaks, the next attempt
/// waits for the next subscription instead.
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
/// Maximum number of retries after "framework is not subscribed" before it is an error; the subscription may just be
/// changing.
const NOT_SUBSCRIBED_MAX: u32 = 10;

/// The state of one call across its attempts. An error of any method ends the call.
pub(crate) struct CallRetries<'a> {
    framework: &'a Framework,
    call_name: &'static str,
    deadline: Instant,
    states: watch::Receiver<SessionState>,
    backoff: Backoff,
    /// Whether some master may have applied the call.
    may_be_applied: bool,
    n_refusals: u32,
}

pub(crate) enum AttemptOutcome {
    Done,
    /// With the reason, for the log.
    TryAgain(String),
}

impl<'a> CallRetries<'a> {
    pub(crate) fn new(framework: &'a Framework, call_name: &'static str) -> Self {
        Self {
            framework,
            call_name,
            deadline: Instant::now() + framework.call_timeout,
            states: framework.session.watch(),
            backoff: Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX),
            may_be_applied: false,
            n_refusals: 0,
        }
    }

    pub(crate) async fn wait_for_subscription(&mut self) -> Result<ActiveSubscription, CallError> {
        let connected = wait_until_connected(&mut self.states, self.call_name);
        let result = timeout_at(self.deadline, connected).await;
        result.map_err(|_elapsed| self.timeout_error())?
    }

    /// Sends the call once, and waits for the response, the deadline or a later subscription.
    pub(crate) async fn attempt(
        &mut self,
        subscription: &ActiveSubscription,
        call: &Call,
    ) -> Result<AttemptOutcome, CallError> {
        let result = tokio::select! {
            biased;
            result = timeout_at(self.deadline, post(self.framework, subscription, call)) => result,
            () = wait_for_later_subscription(&mut self.states, subscription) => {
                self.may_be_applied = true;
                return Ok(AttemptOutcome::TryAgain("the subscription was replaced".to_owned()));
            }
        };
        match result {
            Ok(Ok(response)) => self.on_response(subscription, &response),
            Ok(Err(error)) => {
                self.may_be_applied |= !error.was_not_sent();
                Ok(AttemptOutcome::TryAgain(error.to_string()))
            }
            Err(_elapsed) => {
                self.may_be_applied = true;
                Err(self.timeout_error())
            }
        }
    }

    fn on_response(
        &mut self,
        subscription: &ActiveSubscription,
        response: &Answer,
    ) -> Result<AttemptOutcome, CallError> {
        let status = response.status;
        let message = response.text();
        if status == StatusCode::ACCEPTED || status == StatusCode::OK {
            return Ok(AttemptOutcome::Done);
        }
        if is_transient(status) {
            self.may_be_applied = true;
            return Ok(AttemptOutcome::TryAgain(format!("{status}: {message}")));
        }
        self.n_refusals += 1;
        let has_subscription_ended = !is_connected_with(&self.states.borrow(), subscription);
        // Masters respond with 403 to a framework that is not subscribed.
        let may_be_subscribing =
            status == StatusCode::FORBIDDEN && self.n_refusals < NOT_SUBSCRIBED_MAX;
        if has_subscription_ended || may_be_subscribing {
            return Ok(AttemptOutcome::TryAgain(message));
        }
        Err(CallError::Refused {
            call: self.call_name,
            status,
            message,
        })
    }

    /// Pauses before the next attempt, but only while `subscription` lasts.
    pub(crate) async fn back_off(
        &mut self,
        subscription: &ActiveSubscription,
    ) -> Result<(), CallError> {
        let pause = self
            .backoff
            .next_delay()
            .min(self.deadline - Instant::now());
        let replaced = self
            .states
            .wait_for(|state| !is_connected_with(state, subscription));
        if timeout(pause, replaced).await.is_ok() {
            self.backoff.reset();
        }
        if Instant::now() >= self.deadline {
            return Err(self.timeout_error());
        }
        Ok(())
    }

    fn timeout_error(&self) -> CallError {
        CallError::Unanswered {
            call: self.call_name,
            timeout_ms: self.framework.call_timeout.as_millis(),
            sent: self.may_be_applied,
        }
    }
}

async fn post(
    framework: &Framework,
    subscription: &ActiveSubscription,
    call: &Call,
) -> Result<Answer, RequestError> {
    let media_type = framework.content_type.media_type();
    let headers = [
        ("content-type", media_type),
        ("accept", media_type),
        (STREAM_ID_HEADER, subscription.stream_id.as_str()),
    ];
    let body = encode(framework.content_type, call);
    let leader = &subscription.leader;
    framework
        .http
        .post(leader, SCHEDULER_PATH, &headers, body, ATTEMPT_TIMEOUT)
        .await
}

/// The master is no longer the leader, has no quorum, does not know the outcome, or a proxy limits the rate.
fn is_transient(status: StatusCode) -> bool {
    status.is_redirection() || status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

fn is_connected_with(state: &SessionState, subscription: &ActiveSubscription) -> bool {
    matches!(state, SessionState::Connected(current) if current.generation == subscription.generation)
}

/// Waits for a later subscription. A call is not given up merely because `subscription` ends, since a master closes
/// the subscription before it responds to a TEARDOWN.
async fn wait_for_later_subscription(
    states: &mut watch::Receiver<SessionState>,
    subscription: &ActiveSubscription,
) {
    let is_later = |state: &SessionState| {
        matches!(state, SessionState::Connected(_)) && !is_connected_with(state, subscription)
    };
    // The framework holds the sender, so that waiting cannot fail.
    let _later = states.wait_for(is_later).await;
}

async fn wait_until_connected(
    states: &mut watch::Receiver<SessionState>,
    call: &'static str,
) -> Result<ActiveSubscription, CallError> {
    let state = states
        .wait_for(|state| *state != SessionState::Disconnected)
        .await;
    match state.as_deref() {
        Ok(SessionState::Connected(subscription)) => Ok(subscription.clone()),
        Ok(SessionState::Ended(reason)) => Err(CallError::Over {
            call,
            why: reason.clone(),
        }),
        Ok(SessionState::Disconnected) | Err(_) => Err(CallError::Over {
            call,
            why: "the subscription stopped".to_owned(),
        }),
    }
}
