//! Status of a master: `GET /regency/status`.

use std::time::Duration;

use http::StatusCode;
use regency_api::routes::STATUS as STATUS_PATH;
use regency_api::status as api;
use serde::{Deserialize, Deserializer};

use regency_http::{Answer, Denial, Http, RequestError};

/// Raft role of a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It is leader, or is about to start serving; see [`MasterStatus::serving`].
    Leader,
    /// It follows a leader or waits for one.
    Follower,
    /// It campaigns for an election.
    Candidate,
    /// It copies the log and has no vote.
    Learner,
    /// Something newer than this crate.
    #[serde(other)]
    Other,
}

/// A leader, as another master reports it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct LeaderAddress {
    /// Its number in the cluster.
    pub id: u64,
    /// Its `host:port` for clients.
    pub http: String,
}

/// A master's own view of itself and its cluster, at the moment of the answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterStatus {
    /// Number of the master in its cluster.
    pub node_id: u64,
    /// The term it is in.
    pub term: u64,
    /// Its role in that term.
    pub role: Role,
    /// The known leader, possibly itself.
    pub leader: Option<LeaderAddress>,
    /// Whether it answers what only a leader can answer.
    pub serving: bool,
    /// Index of the last log entry it applied.
    pub applied_index: u64,
    /// Index of the last log entry known to be committed.
    pub committed_index: Option<u64>,
    /// For how many milliseconds it has served as leader, if it does.
    pub serving_ms: Option<u64>,
    /// Agents connected to it.
    pub agents_attached: u64,
    /// Agents that belong to the cluster.
    pub agents_registered: u64,
    /// Offers that frameworks hold.
    pub offers_outstanding: u64,
    /// Tasks without a terminal state.
    pub tasks_active: u64,
    /// Identity of the process, new at every start.
    pub process: String,
    /// The reason why it has halted, if it has.
    pub halted: Option<String>,
}

// The public types are a stable subset of the response, which may grow with every release.
impl<'de> Deserialize<'de> for MasterStatus {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let status: api::Status = Deserialize::deserialize(deserializer)?;
        Ok(Self {
            node_id: status.node_id,
            term: status.term,
            role: match status.role {
                api::Role::Leader => Role::Leader,
                api::Role::Follower => Role::Follower,
                api::Role::Candidate => Role::Candidate,
                api::Role::Learner => Role::Learner,
                api::Role::Other => Role::Other,
            },
            serving: status.serving,
            applied_index: status.applied_index,
            committed_index: status.committed_index,
            serving_ms: status.counts.serving_ms,
            agents_attached: status.counts.agents_attached,
            agents_registered: status.counts.agents_registered,
            offers_outstanding: status.counts.offers_outstanding,
            tasks_active: status.counts.tasks_active,
            leader: status.leader.map(|leader| LeaderAddress {
                id: leader.id,
                http: leader.http,
            }),
            process: status.process,
            halted: status.halted,
        })
    }
}

/// The reason why a master's status is unknown.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// It does not answer.
    #[error(transparent)]
    NoAnswer(#[from] RequestError),
    /// It answers something else.
    #[error("{address} returned {status} for {STATUS_PATH}")]
    NotOk {
        /// The address.
        address: String,
        /// The HTTP status of the response.
        status: StatusCode,
    },
    /// The answer is no status.
    #[error("{address} returned an invalid response for {STATUS_PATH}")]
    Unreadable {
        /// The address.
        address: String,
        /// The parse error.
        #[source]
        source: serde_json::Error,
    },
}

impl MasterStatus {
    /// Requests the status of a master.
    ///
    /// # Errors
    /// When it does not answer within `timeout`, or is not a Regency master.
    pub async fn get(http: &Http, address: &str, timeout: Duration) -> Result<Self, StatusError> {
        Self::read(address, http.get(address, STATUS_PATH, timeout).await)
    }

    /// Like [`Self::get`], but returns a denial of access as the outer error, and any other failure as the inner one.
    ///
    /// # Errors
    /// When the request fails on TLS, credentials, ACLs or a rate limit.
    pub async fn get_unless_denied(
        http: &Http,
        address: &str,
        timeout: Duration,
    ) -> Result<Result<Self, StatusError>, Denial> {
        let response = http.get(address, STATUS_PATH, timeout).await;
        match Denial::of(&response) {
            Some(denial) => Err(denial),
            None => Ok(Self::read(address, response)),
        }
    }

    fn read(address: &str, response: Result<Answer, RequestError>) -> Result<Self, StatusError> {
        let response = response?;
        if response.status != StatusCode::OK {
            return Err(StatusError::NotOk {
                address: address.to_owned(),
                status: response.status,
            });
        }
        serde_json::from_slice(&response.body).map_err(|source| StatusError::Unreadable {
            address: address.to_owned(),
            source,
        })
    }

    /// Whether it is the leader and answers as such.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == Role::Leader && self.serving
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_read_with_and_without_what_is_optional() {
        let full = r#"{"node_id":1,"term":5,"role":"leader","leader":{"id":1,"http":"h:1"},
            "serving":true,"serving_ms":40,"applied_index":123,"committed_index":124,
            "agents_attached":2,"agents_registered":3,"offers_outstanding":3,"tasks_active":4,
            "process":"uuid","halted":null,"something_newer":1}"#;
        let status: MasterStatus = serde_json::from_str(full).unwrap();
        assert!(status.leads());
        assert_eq!(status.committed_index, Some(124));
        assert_eq!(status.serving_ms, Some(40));

        let short = r#"{"node_id":2,"term":5,"role":"candidate","leader":null}"#;
        let status: MasterStatus = serde_json::from_str(short).unwrap();
        assert!(!status.leads() && status.leader.is_none());
    }
}
