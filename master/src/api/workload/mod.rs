//! The context of a request, with its parameters, writes and errors, for the handlers of `/regency`, `/v2` and
//! `/v1/jobs`.

mod parameters;
pub(super) mod reply;
mod write;

use std::sync::Arc;

use axum::http::request::Parts;
use regency_auth::Caller;
use regency_raft_store::ProposeError;
use regency_state::{Audited, Command};
use regency_workload::json::deserialize_with_path;
use regency_workload::{Error, Rights as _};
use serde::de::DeserializeOwned;

pub(super) use self::parameters::Parameters;
pub(super) use self::reply::WorkloadError;
pub(super) use self::write::{WriteOutcome, WritePlan, WriteRules};
use crate::context::{CurrentLeader, MasterContext};
use crate::leader::Leader;
use crate::workload::WorkloadRights;

/// A request, with the caller's rights and the master's context.
#[derive(Debug, Clone)]
pub(super) struct RequestContext {
    pub(super) cx: MasterContext,
    pub(super) rights: WorkloadRights,
    pub(super) head: Parts,
    pub(super) path_values: Vec<(&'static str, String)>,
    pub(super) parameters: Parameters,
    pub(super) body: axum::body::Bytes,
}

impl RequestContext {
    pub(super) fn caller(&self) -> &Caller {
        &self.rights.0
    }

    /// Requires the ACL `administer_cluster` for all operations.
    pub(super) fn authorize_cluster_administrator(&self) -> Result<(), Error> {
        let no_specific_app = None;
        self.rights.authorize(no_specific_app).map_err(Error::from)
    }

    /// The value of a parameter in the path; empty if the route has none of this name.
    pub(super) fn path_value(&self, name: &str) -> &str {
        self.path_values
            .iter()
            .find(|(parameter, _)| *parameter == name)
            .map_or("", |(_, value)| value)
    }

    /// Reads the body.
    pub(super) fn json(&self) -> Result<serde_json::Value, Error> {
        serde_json::from_slice(&self.body).map_err(|error| Error::malformed("/", error.to_string()))
    }

    /// Reads a body that is an object, with errors that name the field.
    pub(super) fn typed_body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        deserialize_with_path(&regency_workload::json::object(&self.json()?)?.into())
    }

    /// Waits until this master has every write that was answered before, and returns the index of the last.
    pub(super) async fn read_barrier(&self) -> Result<u64, WorkloadError> {
        self.cx
            .consensus
            .read_barrier()
            .await
            .map_err(WorkloadError::unavailable)
    }

    /// The `Leader` if this master leads; otherwise the error by which the request is forwarded. Waits during an
    /// election, because Marathon's Python client does not retry a 503.
    pub(super) async fn require_leader(&self) -> Result<Arc<Leader>, WorkloadError> {
        match self.cx.await_leader().await {
            CurrentLeader::Here(leader) => Ok(leader),
            CurrentLeader::There(leader) => Err(WorkloadError::NotLeader(
                leader.http,
                Box::new(self.head.uri.clone()),
            )),
            CurrentLeader::Nowhere => Err(WorkloadError::unavailable("No leader elected")),
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }
}

/// Commits the audit record of an action that does not change the state.
pub(super) async fn commit_audit_record(
    leader: &Leader,
    principal: Option<&str>,
    action: &str,
    object: String,
) -> Result<(), WorkloadError> {
    let record = Audited {
        principal: principal.map(str::to_owned),
        action: action.to_owned(),
        object,
        command: None,
    };
    match leader.propose(Command::Audited(record)).await {
        Ok(verdict) => verdict.map(drop).map_err(WorkloadError::unavailable),
        Err(ProposeError::NotLeader { .. }) => Err(WorkloadError::LeadershipLost),
        Err(error) => Err(WorkloadError::unavailable(error)),
    }
}
