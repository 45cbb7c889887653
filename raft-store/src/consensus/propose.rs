//! The write path: proposing a command and waiting for its verdict.
//!
//! The *verdict* is the state machine's result for a committed command: accepted or refused. Commands are proposed
//! within a *session*, one uninterrupted period in which this master leads and serves. A leader is *in doubt* while no
//! majority has confirmed it recently, or its Raft core or disk is stalled. Proposals then wait at its *gate*.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_runtime::run_to_completion;
use regency_state::{Command, Proposal, Verdict};
use regency_types::{ClusterTime, WallTime};
use tokio::sync::OwnedSemaphorePermit;

use super::backlog::PendingProposal;
use super::handle::Consensus;
use super::propose_error::ProposeError;
use crate::leader::{Session, WriteError, classify_write_result, write};
use crate::{compression, metrics};

/// Bytes per permit of the in-flight limit.
pub(crate) const PERMIT_BYTES: usize = 256;

/// The share of the limits that a proposal holds while its caller waits, and while its entry has no outcome.
struct ProposalGuards {
    _pending: PendingProposal,
    /// Acquired once the encoded size is known, and kept across retries.
    permits: OnceLock<OwnedSemaphorePermit>,
}

impl Consensus {
    /// Bytes that one proposal may have.
    #[must_use]
    pub fn proposal_bytes_max(&self) -> usize {
        self.inner.limits.proposal_bytes_max
    }

    /// Proposes a command and waits for its verdict. Only a serving leader accepts proposals; a newly elected master is
    /// given a moment to start serving.
    ///
    /// Dropping the future does not withdraw an appended proposal, which counts as in flight until its outcome.
    ///
    /// # Errors
    /// See [`ProposeError`]; every variant but [`ProposeError::Unknown`] means that the command was not and will not be
    /// applied.
    pub async fn propose(&self, command: Command) -> Result<Verdict, ProposeError> {
        let (result, _command) = self.propose_and_keep(command).await;
        result
    }

    /// As [`Self::propose`], and gives the command back.
    pub async fn propose_and_keep(
        &self,
        command: Command,
    ) -> (Result<Verdict, ProposeError>, Command) {
        let started_at = Instant::now();
        let mut proposal = Proposal {
            proposed_at: ClusterTime::default(),
            wall: WallTime::default(),
            command,
        };
        let result = self.propose_unmeasured(&mut proposal).await;
        let outcome = match &result {
            Ok(Ok(_)) => "accepted",
            Ok(Err(_)) => "refused",
            Err(error) => error.label(),
        };
        metrics::proposal(outcome, started_at.elapsed());
        (result, proposal.command)
    }

    /// Each attempt sets the times of the proposal.
    async fn propose_unmeasured(&self, proposal: &mut Proposal) -> Result<Verdict, ProposeError> {
        let inner = &*self.inner;
        let started_at = tokio::time::Instant::now();
        // `lease_wait` is how long a proposal may wait for a newly elected master to start serving.
        let session_deadline = started_at + inner.limits.lease_wait;
        let guards = Arc::new(ProposalGuards {
            _pending: PendingProposal::begin(&inner.proposals),
            permits: OnceLock::new(),
        });
        loop {
            let session = self.wait_for_session(session_deadline).await?;
            self.check_disk_space()?;
            self.check_no_divergence(&proposal.command)?;
            self.check_feature_level(&proposal.command)?;
            proposal.proposed_at = session.now(inner.clock.as_ref());
            proposal.wall = inner.clock.wall();
            let bytes = self.encode_within_limit(proposal)?;
            if guards.permits.get().is_none() {
                let permits = self
                    .reserve_in_flight_bytes(compression::expanded_len(&bytes))
                    .await?;
                guards.permits.get_or_init(|| permits);
            }
            if inner.gate.is_in_doubt() {
                // A leader in doubt appends nothing. The proposal gets a new timestamp after the wait.
                inner.gate.wait_while_in_doubt().await;
                continue;
            }
            // This only lets the simulator check that a leader in doubt sends nothing.
            inner.gate.note_send("a proposal");
            match self.write(bytes, &session, Arc::clone(&guards)).await {
                Ok(verdict) => return Ok(verdict),
                Err(WriteError::NoLease) if started_at.elapsed() < inner.limits.propose_timeout => {
                    // No majority has answered this leader recently, which may change in a moment. Nothing was
                    // appended, so it is safe to try again.
                    tokio::time::sleep(self.timing_in_force().lease_retry()).await;
                }
                Err(WriteError::NoLease | WriteError::NotLeader) => {
                    return Err(self.not_leader());
                }
                Err(
                    WriteError::Unknown
                    | WriteError::Stopped {
                        maybe_written: true,
                    },
                ) => {
                    return Err(ProposeError::Unknown);
                }
                Err(WriteError::Stopped {
                    maybe_written: false,
                }) => {
                    return Err(ProposeError::Halted(self.halt_reason()));
                }
            }
        }
    }

    fn encode_within_limit(&self, proposal: &Proposal) -> Result<Bytes, ProposeError> {
        let bytes = regency_stored::encode_proposal(proposal);
        let bytes_max = self.proposal_bytes_max();
        if bytes.len() > bytes_max {
            return Err(ProposeError::TooLarge {
                bytes: bytes.len(),
                bytes_max,
            });
        }
        Ok(compression::compress(bytes, &proposal.command).into())
    }

    /// Reserves `bytes` of the limit on proposals in flight. The wait for room has the same time limit as the wait for
    /// a session.
    async fn reserve_in_flight_bytes(
        &self,
        bytes: usize,
    ) -> Result<OwnedSemaphorePermit, ProposeError> {
        let permits_max = self.inner.limits.in_flight_bytes_max / PERMIT_BYTES;
        let permits = (bytes / PERMIT_BYTES + 1).min(permits_max.max(1));
        let permits = u32::try_from(permits).unwrap_or(u32::MAX);
        let acquisition = Arc::clone(&self.inner.in_flight).acquire_many_owned(permits);
        match tokio::time::timeout(self.inner.limits.lease_wait, acquisition).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(ProposeError::Busy),
        }
    }

    /// Returns the leader session. If this master is elected but not yet serving, waits for it until `deadline`.
    async fn wait_for_session(
        &self,
        deadline: tokio::time::Instant,
    ) -> Result<Session, ProposeError> {
        let inner = &*self.inner;
        let session = *inner.session.borrow();
        if let Some(session) = session {
            // When a leader steps down, its gate knows that before `inner.session` is cleared.
            if !inner.gate.has_session() {
                return Err(self.not_leader());
            }
            return Ok(session);
        }
        self.wait_for_session_start(deadline).await
    }

    /// Waits until this master serves, and checks in each heartbeat interval that it is still elected.
    async fn wait_for_session_start(
        &self,
        deadline: tokio::time::Instant,
    ) -> Result<Session, ProposeError> {
        let inner = &*self.inner;
        let mut sessions = inner.session.clone();
        loop {
            if inner.halted.borrow().is_some() {
                return Err(ProposeError::Halted(self.halt_reason()));
            }
            if !self.is_elected_by_raft() || tokio::time::Instant::now() >= deadline {
                return Err(self.not_leader());
            }
            let recheck_at = (tokio::time::Instant::now() + self.timing().heartbeat).min(deadline);
            match tokio::time::timeout_at(recheck_at, sessions.wait_for(Option::is_some)).await {
                Ok(Ok(session)) => {
                    if let Some(session) = *session {
                        return Ok(session);
                    }
                }
                Ok(Err(_closed)) => return Err(ProposeError::Halted(self.halt_reason())),
                Err(_elapsed) => {}
            }
        }
    }

    /// Whether Raft has made this master the leader, even if it does not serve yet.
    fn is_elected_by_raft(&self) -> bool {
        let own = self.inner.identity.member().node.0;
        let server = self.inner.raft.server_metrics();
        let server = server.borrow_watched();
        server.vote.leader_id.voted_for == own && server.current_leader == Some(own)
    }

    /// Appends an encoded proposal and waits for its verdict. The wait keeps `guards` even if the caller gives up.
    async fn write(
        &self,
        bytes: Bytes,
        session: &Session,
        guards: Arc<ProposalGuards>,
    ) -> Result<Verdict, WriteError> {
        let inner = &*self.inner;
        let mut written = write(&inner.raft, bytes, session.term).await?;
        let mut sessions = inner.session.clone();
        let number = session.number;
        // `wait_for` returns the channel's read lock, which is dropped so that it is not held across an await.
        let session_end = async move {
            sessions
                .wait_for(|current| current.is_none_or(|current| current.number != number))
                .await
                .map(drop)
        };
        let timing = Arc::clone(&inner.timing);
        let verdict = run_to_completion(async move {
            let _guards = guards;
            tokio::select! {
                biased;
                result = &mut written => classify_write_result(result),
                _ = session_end => {
                    // The session ended, but the next leader soon commits or discards the entry. Wait for one election
                    // timeout, using the timing that allows for slow syncs of the log.
                    let outcome_timeout = timing.for_log_syncs().outcome_timeout();
                    let last_chance = tokio::time::timeout(outcome_timeout, written);
                    last_chance.await.map_or(Err(WriteError::Unknown), classify_write_result)
                }
            }
        });
        let in_time = tokio::time::timeout(inner.limits.propose_timeout, verdict).await;
        in_time.unwrap_or(Err(WriteError::Unknown))
    }

    fn not_leader(&self) -> ProposeError {
        let leadership = self.inner.leadership.borrow();
        let own = self.inner.identity.member().node;
        ProposeError::NotLeader {
            leader: leadership
                .leader
                .clone()
                .filter(|leader| leader.node != own),
        }
    }
}
