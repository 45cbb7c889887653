//! Submission of a proposal to the Raft core, and classification of its result.

use bytes::Bytes;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use regency_state::Verdict;
use regency_types::Term;
use tokio::sync::oneshot;

use crate::state::Raft;
use crate::types::{EncodedProposal, TypeConfig};

/// The reason that a proposal was not written, or that its outcome is unknown.
#[derive(Debug)]
pub(crate) enum WriteError {
    /// Not appended here: this master has no valid lease, which may change in a moment.
    NoLease,
    /// Not appended here: another term, another leader, or leadership is being handed over.
    NotLeader,
    /// Appended here, but it may or may not be committed.
    Unknown,
    /// The core stopped, before or after it took the proposal.
    Stopped { maybe_written: bool },
}

pub(crate) type WriteReceiver = oneshot::Receiver<ClientWriteResult<TypeConfig>>;

/// Hands an encoded proposal to the core, for this term only.
pub(crate) async fn write(
    raft: &Raft,
    bytes: Bytes,
    term: Term,
) -> Result<WriteReceiver, WriteError> {
    let (responder, receiver) = ProgressResponder::complete_only();
    raft.write(EncodedProposal { bytes })
        .with_leader(term.0)
        .responder(responder)
        .await
        .map_err(|_: Fatal<TypeConfig>| WriteError::Stopped {
            maybe_written: false,
        })?;
    Ok(receiver)
}

/// Classifies the result of a written proposal.
pub(crate) fn classify_write_result(
    result: Result<ClientWriteResult<TypeConfig>, oneshot::error::RecvError>,
) -> Result<Verdict, WriteError> {
    match result {
        Ok(Ok(response)) => response.data.verdict.ok_or(WriteError::Unknown),
        Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(match forward.reason {
            ForwardReason::LeaseExpired => WriteError::NoLease,
            ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => WriteError::NotLeader,
        }),
        Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => Err(WriteError::Unknown),
        // These errors occur only for membership changes.
        Ok(Err(
            ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
        )) => Err(WriteError::NotLeader),
        // The core has dropped the sender of the result.
        Err(_) => Err(WriteError::Stopped {
            maybe_written: true,
        }),
    }
}
