//! The write path: proposing a command and waiting for its verdict.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_runtime::run_to_completion;
use regency_state::{Command, Proposal, Verdict};
use tokio::sync::OwnedSemaphorePermit;

use super::backlog::PendingProposal;
use super::handle::Consensus;
use super::propose_error::ProposeError;
use crate::leader::{Session, WriteError, outcome, write};
use crate::metrics;

/// Bytes per permit of the in-flight limit.
pub(crate) const PERMIT_BYTES: usize = 256;

/// The share of the limits that a proposal holds while its caller waits, and while its entry has no outcome.
struct ProposalGuards {
    _pending: PendingProposal,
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
        let begun = Instant::now();
        let result = self.propose_unmeasured(command).await;
        let outcome = match &result {
            Ok(Ok(_)) => "accepted",
            Ok(Err(_)) => "refused",
            Err(error) => error.label(),
        };
        metrics::proposal(outcome, begun.elapsed());
        result
    }

    async fn propose_unmeasured(&self, command: Command) -> Result<Verdict, ProposeError> {
        let inner = &*self.inner;
        let begun = tokio::time::Instant::now();
        let patience = begun + inner.limits.lease_wait;
        let guards = Arc::new(ProposalGuards {
            _pending: PendingProposal::begin(&inner.proposals),
            permits: OnceLock::new(),
        });
        let mut command = command;
        loop {
            let session = self.serving(patience).await?;
            self.check_room()?;
            self.check_states(&command)?;
            self.check_level(&command)?;
            let proposal = Proposal {
                proposed_at: session.now(inner.clock.as_ref()),
                wall: inner.clock.wall(),
                command,
            };
            let bytes = Bytes::from(regency_stored::encode_proposal(&proposal));
            command = proposal.command;
            let bytes_max = inner.limits.proposal_bytes_max;
            if bytes.len() > bytes_max {
                return Err(ProposeError::TooLarge {
                    bytes: bytes.len(),
                    bytes_max,
                });
            }
            if guards.permits.get().is_none() {
                let permits = self.acquire(bytes.len()).await?;
                guards.permits.get_or_init(|| permits);
            }
            if inner.gate.is_in_doubt() {
                // It appends nothing, and stamps the proposal again afterwards.
                inner.gate.confirmed().await;
                continue;
            }
            inner.gate.note_send("a proposal");
            match self.write(bytes, &session, Arc::clone(&guards)).await {
                Ok(verdict) => return Ok(verdict),
                Err(WriteError::NoLease) if begun.elapsed() < inner.limits.propose_timeout => {
                    // Not appended: it is safe to try again, for as long as the session lasts.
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

    async fn acquire(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ProposeError> {
        let all = self.inner.limits.in_flight_bytes_max / PERMIT_BYTES;
        let permits = (bytes / PERMIT_BYTES + 1).min(all.max(1));
        let permits = u32::try_from(permits).unwrap_or(u32::MAX);
        let waiting = Arc::clone(&self.inner.in_flight).acquire_many_owned(permits);
        match tokio::time::timeout(self.inner.limits.lease_wait, waiting).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(ProposeError::Busy),
        }
    }

    /// The present session, or that of a master that is about to begin one.
    async fn serving(&self, patience: tokio::time::Instant) -> Result<Session, ProposeError> {
        let inner = &*self.inner;
        let session = *inner.session.borrow();
        if let Some(session) = session {
            // The watchdog ends a session before the task that publishes them does.
            let lasts = inner.gate.has_session();
            return lasts.then_some(session).ok_or_else(|| self.not_leader());
        }
        let mut sessions = inner.session.clone();
        loop {
            if inner.halted.borrow().is_some() {
                return Err(ProposeError::Halted(self.halt_reason()));
            }
            let own = inner.identity.member().node.0;
            let elected = {
                let server = inner.raft.server_metrics();
                let server = server.borrow_watched();
                server.vote.leader_id.voted_for == own && server.current_leader == Some(own)
            };
            if !elected || tokio::time::Instant::now() >= patience {
                return Err(self.not_leader());
            }
            // Elected and not yet serving: look again soon, or when the session begins.
            let look_again = (tokio::time::Instant::now() + self.timing().heartbeat).min(patience);
            match tokio::time::timeout_at(look_again, sessions.wait_for(Option::is_some)).await {
                Ok(Ok(session)) => {
                    if let Some(session) = *session {
                        return Ok(session);
                    }
                }
                Ok(Err(_)) => return Err(ProposeError::Halted(self.halt_reason())),
                Err(_) => {}
            }
        }
    }

    /// Rejects a command that would be decided by a state not known to be correct.
    fn check_states(&self, command: &Command) -> Result<(), ProposeError> {
        // What masters say of their states may end it.
        let says = matches!(command, Command::ReportStateHash(_));
        match self.inner.audit.settled_divergence().filter(|_| !says) {
            None => Ok(()),
            Some(dispute) => Err(ProposeError::StatesDiffer(dispute)),
        }
    }

    /// Whether a serving leader would take the write of a client now.
    pub(crate) fn takes_writes(&self) -> Result<(), ProposeError> {
        self.check_room()?;
        match self.inner.audit.settled_divergence() {
            None => Ok(()),
            Some(dispute) => Err(ProposeError::StatesDiffer(dispute)),
        }
    }

    /// Rejects a proposal immediately if no majority could write it.
    fn check_room(&self) -> Result<(), ProposeError> {
        let inner = &*self.inner;
        if inner.conditions.all_have_room() {
            return Ok(());
        }
        let voters: Vec<std::collections::BTreeSet<u64>> = {
            let server = inner.raft.server_metrics();
            let server = server.borrow_watched();
            server
                .membership_config
                .membership()
                .get_joint_config()
                .clone()
        };
        match inner.conditions.quorum_disk_full(&voters) {
            None => Ok(()),
            Some(no_room) => Err(ProposeError::NoRoom(no_room)),
        }
    }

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
        // The result is dropped immediately: a guard must not be held across an await.
        let over = async move {
            sessions
                .wait_for(|now| now.is_none_or(|now| now.number != number))
                .await
                .map(drop)
        };
        let timing = Arc::clone(&inner.timing);
        let decided = run_to_completion(async move {
            let _guards = guards;
            tokio::select! {
                biased;
                result = &mut written => outcome(result),
                _ = over => {
                    // The entry may still be committed, or be discarded for all to see: both soon.
                    let last_chance = tokio::time::timeout(timing.for_votes().outcome_timeout(), written);
                    last_chance.await.map_or(Err(WriteError::Unknown), outcome)
                }
            }
        });
        let in_time = tokio::time::timeout(inner.limits.propose_timeout, decided).await;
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
