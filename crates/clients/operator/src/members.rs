//! Calls below `/regency/members`: the search for the leader, and retries until the outcome of a change is known.
//!
//! The outcome is *unknown* if a request may have arrived, but no response confirms it. A request is *hedged* if a
//! second copy goes to another master while the first is open. A *peer* is another cluster, to which the masters
//! forward.

use std::time::Duration;

use http::{Method, StatusCode};
use regency_api::error::{ErrorResponse, code};
use regency_api::members::{Health, MemberChange, Membership, TransferLeader};
use regency_api::routes;
use regency_client::cluster::Leader;
use regency_http::{Answer, Denial, RequestError};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{
    NO_RESPONSE_TIMEOUT, OperatorClient, RETRY_INTERVAL, RETRY_TIMEOUT, error_message,
    new_idempotency_key,
};
use crate::denied::Denied;
use crate::reads::Parsed;
use crate::request::{Request, is_success, redirect_target};
use crate::search::{NO_MASTER, RequestKind};

/// Timeout of a read that a master answers from memory.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of the search for a master that responds. It includes a TLS handshake over a long distance, and a frozen
/// master does not delay it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of one attempt at the leader: a change waits for its commit.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

/// The error of a call about members.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// There is no leader, or none of the masters knows it.
    #[error(
        "no leader found at {masters}: {reason}; check --masters, and that a majority of the voters is up"
    )]
    NoLeader {
        /// The masters that were tried.
        masters: String,
        /// The last error.
        reason: String,
    },
    /// The masters got no response from the peer cluster.
    #[error("{0}")]
    PeerUnreachable(String),
    /// The leader refused the change.
    #[error("{}", .0.message)]
    Refused(ErrorResponse),
    /// The caller is not admitted.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The change may or may not have been made.
    #[error("outcome unknown: {0}; check 'regency members list' and repeat the command")]
    OutcomeUnknown(String),
    /// The server is no Regency master, or one that lacks the route.
    #[error(
        "unexpected response from {address} to {path}: {response}; is it a Regency master of this version?"
    )]
    UnexpectedResponse {
        /// The server.
        address: String,
        /// The path of the request.
        path: String,
        /// A description of the response.
        response: String,
    },
}

impl MembersError {
    /// Whether it is a refusal that may pass, because a member does not respond or has not caught up yet.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.has_code(code::BEHIND)
            || self.has_code(code::SILENT)
            || self.has_code(code::WOULD_LOSE_QUORUM)
    }

    pub(crate) fn has_code(&self, code: &str) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.error == code)
    }
}

/// The result of one search for the leader.
enum LeaderSearch {
    /// The address of the leader, or of a master that forwards to it.
    Leader(String),
    /// Some masters respond, but no leader was found.
    NoLeader,
    /// No master responds; with the last error.
    NoResponse(String),
    /// The masters that respond deny the caller access.
    Denied(String, Denial),
}

/// The result of one attempt that did not fail permanently.
enum AttemptOutcome {
    Succeeded(Value),
    /// To this address.
    Redirected(String),
    /// Certainly nothing was changed.
    NotApplied(String),
    /// Something may have been changed.
    OutcomeUnknown(String),
}

/// The state that the attempts of one request share.
struct Retries {
    started_at: Instant,
    /// The address to which the previous attempt was redirected. It replaces the next search for the leader.
    redirect: Option<String>,
    /// Set, with the reason, once an attempt may have made the change. It is never cleared, because the failure of a
    /// later attempt does not prove that the earlier one had no effect.
    unknown_outcome: Option<String>,
}

impl OperatorClient {
    /// The members as the leader reports them, or as any master does if there is no leader.
    pub async fn members(&self) -> Result<Parsed<Membership>, MembersError> {
        if self.is_for_peer() {
            // Only the health report is sure to come from the peer's leader.
            let health = Box::pin(self.health()).await?;
            return parse(serde_json::json!(health.body.membership));
        }
        // The search makes this client prefer the leader below. A denial is final, unless it is a rate limit.
        if let LeaderSearch::Denied(address, denial) = self.find_leader().await {
            Denied::check(&address, Some(denial))?;
        }
        let request =
            &Request::new(Method::GET, routes::MEMBERS, READ_TIMEOUT).wait_for_rate_limit();
        let mut search = self.search(RequestKind::Read);
        while let Some(master) = search.next_master().await {
            let send = |master: String| async move { request.send(&self.http, &master).await };
            let hedged = self
                .hedge(&master, RequestKind::Read, send, is_success)
                .await;
            let address = &hedged.master;
            if let Ok(response) = hedged.result {
                if let Some(denial) = response.denial() {
                    return Err(Denied::new(address, denial)
                        .with_response(Some(&response))
                        .into());
                }
                return parse(success_body(address, routes::MEMBERS, &response)?);
            }
        }
        Err(self.no_leader("no response".to_owned()))
    }

    /// The leader's health report.
    pub async fn health(&self) -> Result<Parsed<Health>, MembersError> {
        let timeout = if self.is_for_peer() {
            // The forwarding master has its own timeout, with a more exact error.
            ATTEMPT_TIMEOUT
        } else {
            ATTEMPT_TIMEOUT.min(self.leader_timeout)
        };
        let request = Request::new(Method::GET, routes::MEMBERS_HEALTH, timeout);
        let report = self.send_to_leader(request).await?;
        // An empty report would pass for a cluster without members.
        if let Some(peer) = self.http.cluster()
            && report == serde_json::json!({})
        {
            return Err(MembersError::UnexpectedResponse {
                address: format!("cluster {peer}"),
                path: routes::MEMBERS_HEALTH.to_owned(),
                response: "it has no fields".to_owned(),
            });
        }
        parse(report)
    }

    /// Makes a change, and returns the members after it. Retries while the outcome is unknown, because changes are
    /// idempotent.
    pub async fn change_members(
        &self,
        change: &MemberChange,
    ) -> Result<Parsed<Membership>, MembersError> {
        let key = new_idempotency_key();
        let request =
            Request::member_change(change, ATTEMPT_TIMEOUT).header("idempotency-key", &key);
        parse(self.send_to_leader(request).await?)
    }

    /// Transfers leadership, and returns the members as the new leader reports them.
    pub async fn transfer_leader(
        &self,
        to: Option<u64>,
    ) -> Result<Parsed<Membership>, MembersError> {
        let before = self.members().await?;
        if to.is_some() && to == before.body.leader {
            return Ok(before);
        }
        self.change_members(&MemberChange::TransferLeader(TransferLeader { to }))
            .await?;
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let members = self.members().await?;
            let is_reported_by_leader = members.body.leader == Some(members.body.node_id);
            if is_reported_by_leader {
                return Ok(members);
            }
            if Instant::now() >= deadline {
                return Err(self.no_leader("no new leader yet".to_owned()));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Finds the leader and sends it the request, until that succeeds, is refused, or `leader_timeout` has passed.
    async fn send_to_leader(&self, request: Request<'_>) -> Result<Value, MembersError> {
        let request = &request.wait_for_rate_limit();
        let mut retries = Retries {
            started_at: Instant::now(),
            redirect: None,
            unknown_outcome: None,
        };
        loop {
            let attempt = self.attempt_at_leader(request, &mut retries).await;
            let may_be_done = retries.unknown_outcome.is_some();
            let reason = match attempt {
                Ok(AttemptOutcome::Succeeded(body)) => return Ok(body),
                // The member was removed by an attempt whose response was lost.
                Err(error) if may_be_done && error.has_code(code::UNKNOWN_MEMBER) => {
                    return Ok(self.members().await?.json);
                }
                // The change in progress may be this one, forwarded by a leader that has stepped down.
                Err(error) if may_be_done && error.has_code(code::IN_PROGRESS) => error.to_string(),
                Err(error) => return Err(error),
                Ok(AttemptOutcome::Redirected(address)) => {
                    let reason = format!("leadership is moving to {address}");
                    retries.redirect = Some(address);
                    reason
                }
                Ok(AttemptOutcome::NotApplied(reason)) => reason,
                Ok(AttemptOutcome::OutcomeUnknown(reason)) => {
                    retries.unknown_outcome = Some(reason.clone());
                    reason
                }
            };
            if retries.started_at.elapsed() >= self.leader_timeout {
                return Err(match retries.unknown_outcome {
                    Some(reason) => MembersError::OutcomeUnknown(reason),
                    None => self.no_leader(reason),
                });
            }
            if retries.redirect.is_none() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Follows the last redirect or searches for the leader, and makes one attempt there.
    async fn attempt_at_leader(
        &self,
        request: &Request<'_>,
        retries: &mut Retries,
    ) -> Result<AttemptOutcome, MembersError> {
        let search = match retries.redirect.take() {
            Some(address) => LeaderSearch::Leader(address),
            None => self.find_leader().await,
        };
        let is_transfer = request.path() == routes::MEMBERS_TRANSFER_LEADER;
        match search {
            LeaderSearch::Leader(address) if is_transfer => {
                self.attempt_transfer(&address, request).await
            }
            LeaderSearch::Leader(address) => {
                let send = |master: String| async move { self.attempt(&master, request).await };
                let hedged = self
                    .hedge(&address, request.kind(), send, |attempt| {
                        matches!(attempt, Ok(AttemptOutcome::Succeeded(_)))
                    })
                    .await;
                // Whatever the response to one copy says, the other may have made the change.
                if hedged.was_repeated && !request.is_read() {
                    retries.unknown_outcome = Some(format!("no response from {address}"));
                }
                hedged.result
            }
            LeaderSearch::Denied(address, denial) => retry_if_rate_limited(&address, denial),
            LeaderSearch::NoLeader => Ok(AttemptOutcome::NotApplied("no known leader".to_owned())),
            // If no master responds, give up early, unless an attempt may have made the change: its outcome is
            // worth the whole `leader_timeout`.
            LeaderSearch::NoResponse(reason)
                if retries.started_at.elapsed() >= NO_RESPONSE_TIMEOUT
                    && retries.unknown_outcome.is_none() =>
            {
                Err(self.no_leader(reason))
            }
            LeaderSearch::NoResponse(reason) => Ok(AttemptOutcome::NotApplied(reason)),
        }
    }

    /// Sends a transfer of leadership to one master only. A leader that cannot commit keeps no receipt of it, so a
    /// second copy could depose the leader that the first has made.
    async fn attempt_transfer(
        &self,
        address: &str,
        request: &Request<'_>,
    ) -> Result<AttemptOutcome, MembersError> {
        match self
            .cancel_if_leader_replaced(self.attempt(address, request))
            .await
        {
            Ok(result) => result,
            Err(replaced) => Err(MembersError::OutcomeUnknown(replaced.to_string())),
        }
    }

    async fn attempt(
        &self,
        address: &str,
        request: &Request<'_>,
    ) -> Result<AttemptOutcome, MembersError> {
        let result = request.send(&self.http, address).await;
        if let Some(denial) = Denial::of(&result) {
            return retry_if_rate_limited(address, denial);
        }
        // The result if the response is lost: a read has changed nothing, but a write may have.
        let unconfirmed = if request.is_read() {
            AttemptOutcome::NotApplied
        } else {
            AttemptOutcome::OutcomeUnknown
        };
        let response = match result {
            Ok(response) => response,
            Err(error @ (RequestError::Lost { .. } | RequestError::Timeout { .. })) => {
                return Ok(unconfirmed(error.to_string()));
            }
            Err(error) => return Ok(AttemptOutcome::NotApplied(error.to_string())),
        };
        if response.status == StatusCode::BAD_GATEWAY && self.is_for_peer() {
            return Err(if request.is_read() {
                MembersError::PeerUnreachable(error_message(&response))
            } else {
                MembersError::OutcomeUnknown(error_message(&response))
            });
        }
        if response.status == StatusCode::TEMPORARY_REDIRECT {
            return Ok(match redirect_target(&response) {
                Some(target) => AttemptOutcome::Redirected(target),
                None => AttemptOutcome::NotApplied(format!("{address} knows no leader")),
            });
        }
        if response.status == StatusCode::SERVICE_UNAVAILABLE
            && serde_json::from_slice::<Value>(&response.body).is_err()
        {
            // Plain text comes from a master that could not forward the request.
            return Ok(unconfirmed(response.text()));
        }
        match success_body(address, request.path(), &response) {
            Ok(body) => Ok(AttemptOutcome::Succeeded(body)),
            Err(error) if error.has_code(code::NO_LEADER) => {
                Ok(AttemptOutcome::NotApplied(error.to_string()))
            }
            Err(error) if error.has_code(code::OUTCOME_UNKNOWN) => {
                Ok(AttemptOutcome::OutcomeUnknown(error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    /// Finds a master that itself reports that it serves as leader, so it is not frozen, and prefers it from now on.
    async fn find_leader(&self) -> LeaderSearch {
        let Some(probe) = self
            .cluster
            .first_response(&self.candidates(), SEARCH_TIMEOUT)
            .await
        else {
            return LeaderSearch::NoResponse(NO_MASTER.to_owned());
        };
        let address = probe.address.clone();
        if probe.has_response() {
            self.prefer(&address);
        }
        let Some(status) = &probe.status else {
            if let Some(denial) = Denial::of(&probe.result) {
                return LeaderSearch::Denied(address, denial);
            }
            return LeaderSearch::NoResponse(match &probe.result {
                Err(error) => error.to_string(),
                Ok(response) => format!(
                    "{address} returned {} and no status for {}",
                    response.status,
                    routes::STATUS
                ),
            });
        };
        // Any master passes a request on to a peer cluster.
        if status.leads() || self.is_for_peer() {
            return LeaderSearch::Leader(address);
        }
        // The master that responded does not lead. Wait briefly for any other to report that it does. The default
        // `Leader` has the term 0, so every real leader counts as newer.
        let no_known_leader = Leader::default();
        if let Ok(leader) = timeout(READ_TIMEOUT, self.cluster.newer_leader(&no_known_leader)).await
        {
            self.prefer(&leader.address);
            return LeaderSearch::Leader(leader.address);
        }
        // The leader may be out of this client's reach, as behind a load balancer. A follower forwards to it.
        if self.has_recent_leader_contact(&address).await {
            LeaderSearch::Leader(address)
        } else {
            LeaderSearch::NoLeader
        }
    }

    /// Whether a follower knows a leader, and has heard from it within [`READ_TIMEOUT`].
    async fn has_recent_leader_contact(&self, follower: &str) -> bool {
        let addresses = [follower.to_owned()];
        let probe = self.cluster.first_response(&addresses, READ_TIMEOUT).await;
        probe
            .and_then(|probe| probe.status)
            .filter(|status| status.leader.is_some())
            .and_then(|status| status.last_leader_contact_ms)
            .is_some_and(|ms| Duration::from_millis(ms) < READ_TIMEOUT)
    }

    fn no_leader(&self, reason: String) -> MembersError {
        MembersError::NoLeader {
            masters: self.masters.join(","),
            reason,
        }
    }
}

/// Turns a rate limit into an attempt to repeat, and any other denial into an error.
fn retry_if_rate_limited(address: &str, denial: Denial) -> Result<AttemptOutcome, MembersError> {
    let reason = denial.to_string();
    Denied::check(address, Some(denial))?;
    Ok(AttemptOutcome::NotApplied(reason))
}

/// The body of a successful response, or the error in another.
fn success_body(address: &str, path: &str, response: &Answer) -> Result<Value, MembersError> {
    match serde_json::from_slice(&response.body) {
        Ok(body) if response.status == StatusCode::OK => Ok(body),
        Ok(body) => Err(MembersError::Refused(parse(body)?.body)),
        Err(_) => Err(MembersError::UnexpectedResponse {
            address: address.to_owned(),
            path: path.to_owned(),
            response: format!("status {}", response.status.as_u16()),
        }),
    }
}

fn parse<T: DeserializeOwned>(json: Value) -> Result<Parsed<T>, MembersError> {
    Parsed::from_json(json).map_err(|error| MembersError::UnexpectedResponse {
        address: "the master".to_owned(),
        path: routes::MEMBERS.to_owned(),
        response: format!("unexpected data ({error})"),
    })
}
