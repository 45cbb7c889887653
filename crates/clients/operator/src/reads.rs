//! Typed reads of `/regency/*` from any master: status, problems, explanations, audit log, targets.
//!
//! A *peer* is another cluster, to which the masters of the client's own, *home* cluster can forward its requests.

use std::collections::BTreeSet;
use std::time::Duration;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::audit::{AuditLog, AuditQuery};
use regency_api::clusters::ClusterList;
use regency_api::explain::{ExplainQuery, Explanation};
use regency_api::problems::ProblemReport;
use regency_api::routes;
use regency_api::status::Status;
use regency_api::targets::Target;
use regency_http::{Denial, Http};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::client::{CONSISTENT, CallError, OperatorClient, RETRY_INTERVAL, RETRY_TIMEOUT};
use crate::denied::Denied;
use crate::request::retry_rate_limited;
use crate::search::NO_MASTER;

const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A response, both as its type and as the master sent it.
#[derive(Debug, Clone)]
pub struct Parsed<T> {
    /// The fields that this release knows.
    pub body: T,
    /// All fields, for output that passes the response through.
    pub json: Value,
}

impl<T: DeserializeOwned> Parsed<T> {
    pub(crate) fn from_json(json: Value) -> serde_json::Result<Self> {
        Ok(Self {
            body: T::deserialize(&json)?,
            json,
        })
    }

    fn from_response(master: &str, response: &[u8]) -> Result<Self, CallError> {
        let master = master.to_owned();
        match serde_json::from_slice(response) {
            Ok(json) => {
                Self::from_json(json).map_err(|error| CallError::InvalidBody { master, error })
            }
            Err(_) => Err(CallError::UnexpectedResponse(master)),
        }
    }
}

/// Requests the status of one master, once. `None` if it does not respond with one.
pub async fn master_status(http: &Http, address: &str, timeout: Duration) -> Option<Status> {
    let response = http.get(address, routes::STATUS, timeout).await.ok()?;
    if !response.status.is_success() {
        return None;
    }
    serde_json::from_slice(&response.body).ok()
}

impl OperatorClient {
    /// The status of the first master that responds, with or without a leader. Tries each master once.
    /// The status of a peer is instead forwarded and retried like any other read.
    pub async fn status(&self) -> Result<Parsed<Status>, CallError> {
        if self.is_for_peer() {
            Box::pin(self.get_parsed(routes::STATUS)).await
        } else {
            self.home_status().await
        }
    }

    /// The status of a master of this client's own cluster, even if its other requests go to a peer cluster.
    async fn home_status(&self) -> Result<Parsed<Status>, CallError> {
        let probe = self
            .cluster
            .first_response(&self.candidates(), STATUS_TIMEOUT)
            .await;
        let probe = probe.ok_or_else(|| self.no_response(NO_MASTER.to_owned()))?;
        // If no master returned a status, the probe holds the most useful failure, which may be a failure to connect.
        if probe.has_response() {
            self.prefer(&probe.address);
        }
        let master = &probe.address;
        let result = match Denial::of(&probe.result) {
            // In a client for a peer, a retry with `self.http` would be forwarded, and return the status of that peer.
            Some(Denial::RateLimited) if !self.is_for_peer() => {
                retry_rate_limited(|| self.http.get(master, routes::STATUS, STATUS_TIMEOUT)).await
            }
            _ => probe.result,
        };
        match (Denial::of(&result), result) {
            (Some(denial), result) => Err(Denied::new(master, denial)
                .with_response(result.as_ref().ok())
                .into()),
            (None, Ok(response)) => Parsed::from_response(master, &response.body),
            (None, Err(error)) => Err(self.no_response(error.to_string())),
        }
    }

    /// Waits for any response from any address, for as long as a restart of all masters may take.
    pub async fn await_any_master(&self) -> Result<(), CallError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.status().await {
                Err(error @ CallError::NoResponse { .. }) if Instant::now() >= deadline => {
                    return Err(error);
                }
                Err(CallError::NoResponse { .. }) => sleep(RETRY_INTERVAL).await,
                // After a denial, the caller's own request shows whether it is allowed.
                _ => return Ok(()),
            }
        }
    }

    /// The addresses of the members, never those of a peer cluster; none if their status cannot be read.
    ///
    /// # Errors
    /// Only when the master requires TLS and the client does not use it, or the TLS handshake fails. Other denials are
    /// ignored, because a caller that may not read the status may still be allowed other requests.
    pub async fn member_addresses(&self) -> Result<Vec<String>, Denied> {
        match self.home_status().await {
            Ok(status) => Ok(status
                .body
                .members
                .into_iter()
                .map(|member| member.http)
                .collect()),
            Err(CallError::Denied(denied)) if denied.is_about_tls() => Err(denied),
            Err(_) => Ok(Vec::new()),
        }
    }

    /// Adds the [`Self::member_addresses`] to [`Self::masters`], and moves the responding master to the front.
    pub async fn with_all_members(mut self) -> Result<Self, Denied> {
        self.masters.extend(self.member_addresses().await?);
        let mut addresses = BTreeSet::new();
        self.masters
            .retain(|master| addresses.insert(master.clone()));
        let preferred = self.preferred();
        self.masters
            .sort_by_key(|master| Some(master) != preferred.as_ref());
        Ok(self)
    }

    /// This cluster and its peers, each with its last answer.
    pub async fn clusters(&self) -> Result<Parsed<ClusterList>, CallError> {
        self.get_parsed(routes::CLUSTERS).await
    }

    /// The problems that the leader sees.
    pub async fn problems(&self) -> Result<Parsed<ProblemReport>, CallError> {
        self.get_parsed(routes::PROBLEMS).await
    }

    /// The leader's explanation for a role, a framework or a task.
    pub async fn explain(&self, query: &ExplainQuery) -> Result<Parsed<Explanation>, CallError> {
        let encode = |value: &str| utf8_percent_encode(value, NON_ALPHANUMERIC).to_string();
        self.get_parsed(&query.path(encode)).await
    }

    /// The audit log of the first master that responds.
    pub async fn audit(&self, query: &AuditQuery) -> Result<AuditLog, CallError> {
        Ok(self.get_parsed(&query.path()).await?.body)
    }

    /// All masters and agents, including unreachable ones; a linearizable read.
    pub async fn targets(&self) -> Result<Vec<Target>, CallError> {
        Ok(self
            .get_parsed(&format!("{}{CONSISTENT}", routes::TARGETS))
            .await?
            .body)
    }

    async fn get_parsed<T: DeserializeOwned>(&self, path: &str) -> Result<Parsed<T>, CallError> {
        let (master, response) = self.send_until_answered(&Method::GET, path, None).await?;
        Parsed::from_response(&master, &response)
    }
}
