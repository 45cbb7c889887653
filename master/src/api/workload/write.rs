//! The one loop that commits a request's change: leader, read barrier, feature level, plan, dry run, proposal, retry.

use std::time::Duration;

use regency_state::{Audited, Command, DocumentWrite, Refusal, State};
use regency_types::ClusterTime;
use regency_workload::Error;
use regency_workload::preview::state_after;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::{RequestContext, WorkloadError, dry_run};
use crate::api::error::ProposalFailure;

/// Time for which a request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// What differs between the routes that write.
pub(in crate::api) struct WriteRules<'a> {
    /// The engine that writes the same documents. It is locked from the plan on.
    pub(in crate::api) engine: Option<&'a Mutex<dyn Send>>,
    /// A feature, in the plural, and its level. A new cluster takes a moment to reach it.
    pub(in crate::api) feature_level: Option<(&'static str, u32)>,
    /// The route can respond to a dry run.
    pub(in crate::api) has_preview: bool,
    /// The plan recognizes a repetition, so it is retried after an unknown outcome.
    pub(in crate::api) is_idempotent: bool,
    /// The error for a command that the state machine refuses.
    pub(in crate::api) refusal_error: fn(Refusal) -> Error,
}

impl Default for WriteRules<'_> {
    fn default() -> Self {
        Self {
            engine: None,
            feature_level: None,
            has_preview: false,
            is_idempotent: false,
            refusal_error: |refusal| Error::Conflict(refusal.to_string()),
        }
    }
}

/// A change, planned against the newest state.
pub(in crate::api) struct WritePlan<T> {
    /// Absent if nothing is left to do.
    pub(in crate::api) command: Option<Command>,
    /// What the route needs for its response.
    pub(in crate::api) result: T,
}

impl From<Command> for WritePlan<()> {
    fn from(command: Command) -> Self {
        Self {
            command: Some(command),
            result: (),
        }
    }
}

/// The result of a plan that was committed, or of a dry run.
pub(in crate::api) struct WriteOutcome<'a, T> {
    pub(in crate::api) result: T,
    /// Until this is dropped, the engine does not act on the change.
    pub(in crate::api) engine_lock: Option<MutexGuard<'a, dyn Send>>,
}

/// Why an attempt has no outcome.
enum AttemptError {
    Final(WorkloadError),
    /// With the error to return if no time is left.
    Transient(WorkloadError),
}

impl<E: Into<WorkloadError>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        Self::Final(error.into())
    }
}

impl RequestContext {
    /// Commits what `plan` returns, and plans again if another write or an election came between.
    pub(in crate::api) async fn write<'a, T, F>(
        &self,
        rules: WriteRules<'a>,
        plan: impl Fn(ClusterTime) -> F,
    ) -> Result<WriteOutcome<'a, T>, WorkloadError>
    where
        F: Future<Output = Result<WritePlan<T>, WorkloadError>>,
    {
        let is_dry_run = self.parameters.is_dry_run()?;
        if is_dry_run && !rules.has_preview {
            return Err(dry_run::unsupported().into());
        }
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let attempt = async {
                self.leader().await?;
                self.read_barrier().await?;
                rules.check_level(self.cx.consensus.feature_level())?;
                let engine_lock = match rules.engine {
                    Some(engine) => Some(engine.lock().await),
                    None => None,
                };
                let now = self.cx.consensus.cluster_time();
                let now = now
                    .ok_or_else(|| rules.retry(WorkloadError::unavailable("No leader elected")))?;
                let WritePlan { command, result } = plan(now).await?;
                if let Some(command) = command.filter(|_| !is_dry_run) {
                    self.propose(&rules, command).await?;
                }
                Ok(WriteOutcome {
                    result,
                    engine_lock,
                })
            };
            match attempt.await {
                Ok(outcome) => return Ok(outcome),
                Err(AttemptError::Transient(_)) if Instant::now() < deadline => {}
                Err(AttemptError::Transient(error) | AttemptError::Final(error)) => {
                    return Err(error);
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// [`Self::write`] for a change that involves no engine, with an audit record.
    pub(in crate::api) async fn commit(
        &self,
        action: &str,
        object: &str,
        plan: impl Fn(&State) -> Result<Command, Error>,
    ) -> Result<(), WorkloadError> {
        let audited_plan = |_| async {
            let command = plan(&self.cx.consensus.state().get().state)?;
            Ok(self.audited(action, object.to_owned(), command).into())
        };
        self.write(WriteRules::default(), audited_plan)
            .await
            .map(drop)
    }

    /// The state after these writes, if the request asks for the details of a dry run.
    pub(in crate::api) fn preview_state(
        &self,
        writes: &[DocumentWrite],
    ) -> Result<Option<State>, Error> {
        let preview = || state_after(&self.cx.consensus.state().get().state, writes.to_vec());
        self.parameters
            .flag("plan", false)?
            .then(preview)
            .transpose()
    }

    /// Wraps a command in an audit record in the caller's name.
    pub(in crate::api) fn audited(
        &self,
        action: &str,
        object: String,
        command: Command,
    ) -> Command {
        Command::Audited(Audited {
            principal: self.rights.0.principal().map(str::to_owned),
            action: action.to_owned(),
            object,
            command: Some(Box::new(command)),
        })
    }

    async fn propose(&self, rules: &WriteRules<'_>, command: Command) -> Result<(), AttemptError> {
        match self.cx.consensus.propose(command).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal @ (Refusal::DocumentChanged(_) | Refusal::PoolChanged(_)))) => {
                Err(rules.retry(Error::Conflict(format!("{refusal}; try again")).into()))
            }
            Ok(Err(refusal)) => Err((rules.refusal_error)(refusal).into()),
            Err(error) => Err(match ProposalFailure::from(&error) {
                ProposalFailure::TooLarge => Error::invalid("/", error.to_string()).into(),
                ProposalFailure::Unavailable => WorkloadError::unavailable(error).into(),
                ProposalFailure::Unknown if !rules.is_idempotent => {
                    WorkloadError::unavailable(error).into()
                }
                ProposalFailure::Unknown | ProposalFailure::NotLeader(_) => {
                    rules.retry(WorkloadError::unavailable(error))
                }
            }),
        }
    }
}

impl WriteRules<'_> {
    fn check_level(&self, level: u32) -> Result<(), AttemptError> {
        let Some((feature, needed)) = self.feature_level.filter(|(_, needed)| level < *needed)
        else {
            return Ok(());
        };
        let message = format!(
            "{feature} need feature level {needed}, and the cluster has {level}; upgrade all masters, and remove --feature-level-max"
        );
        Err(AttemptError::Transient(Error::Conflict(message).into()))
    }

    /// Whatever stops this attempt of an idempotent write, an earlier one may have been committed.
    fn retry(&self, error: WorkloadError) -> AttemptError {
        AttemptError::Transient(match self.is_idempotent {
            true => WorkloadError::unavailable(
                "the change may or may not be committed; with an Idempotency-Key it is safe to send it again",
            ),
            false => error,
        })
    }
}
