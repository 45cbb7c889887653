//! The loop that commits the change of a request at the leader, with its audit record, and retries after a conflict
//! or an election.
//!
//! A handler supplies the function `make_plan`, which reads the newest state and returns a *plan*: a [`Change`] to
//! commit, and a result for the response. The function runs again for each attempt. A *receipt* is a document that
//! stores the result under the request's idempotency key. It is committed in the same log entry as the change.
//!
//! For example, a leader commits the removal of a secret and dies before it responds. The forwarding master sends the
//! request to the next leader, which finds the receipt and returns the recorded success instead of a 404.

use std::sync::Arc;
use std::time::Duration;

use regency_state::{Audited, Refusal, State};
use regency_workload::Error;
use regency_workload::store::Store;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{RequestContext, WorkloadError};
use crate::api::error::ProposalFailure;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;
use crate::documents::kind_of;
use crate::documents::receipts::{RecordedResult, RequestIdentity, idempotency_key};
use crate::write_queue::{Change, PlanBase, WriteFailure};

/// Time for which a request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The settings in which the writing routes differ.
pub(in crate::api) struct WriteRules {
    /// Selects the write queue, and so the *engine* (the loop that runs the apps or the jobs) that the write locks.
    pub(in crate::api) store: Store,
    /// The error for a change that the state machine refuses.
    pub(in crate::api) refusal_error: fn(Refusal) -> Error,
}

impl From<Store> for WriteRules {
    fn from(store: Store) -> Self {
        let refusal_error = match store {
            Store::Services | Store::Jobs => {
                |refusal: Refusal| Error::Forbidden(refusal.to_string())
            }
            _ => |refusal: Refusal| Error::Conflict(refusal.to_string()),
        };
        Self {
            store,
            refusal_error,
        }
    }
}

/// A change, planned against the newest state.
pub(in crate::api) struct WritePlan<T> {
    pub(in crate::api) change: Change,
    /// The action and the object of its audit record.
    pub(in crate::api) audit: Option<(&'static str, String)>,
    /// Whether a receipt stores the result for a retry. Otherwise the plan must detect a retry itself.
    pub(in crate::api) stores_result_for_retry: bool,
    /// What the route needs for its response.
    pub(in crate::api) result: T,
}

impl<T> WritePlan<T> {
    pub(in crate::api) fn new(
        action: &'static str,
        object: &str,
        change: impl Into<Change>,
        result: T,
    ) -> Self {
        Self {
            change: change.into(),
            audit: Some((action, object.to_owned())),
            stores_result_for_retry: true,
            result,
        }
    }
}

/// The result of a plan that was committed, or of a dry run.
pub(in crate::api) struct WriteOutcome<T> {
    pub(in crate::api) result: T,
    /// The state with the change, before any engine has acted on it.
    pub(in crate::api) after: PlanBase,
}

/// The function that the write queue runs: the handler's `make_plan`, wrapped so that the change includes the audit
/// record and the receipt. If planning fails, it returns the error together with an empty change.
type MakeChange<T> = Arc<dyn Fn(&mut PlanBase) -> (Change, Result<T, Error>) + Send + Sync>;

/// The failure of one attempt.
enum AttemptError {
    Final(WorkloadError),
    /// Worth another attempt.
    Transient,
}

impl<E: Into<WorkloadError>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        Self::Final(error.into())
    }
}

impl RequestContext {
    /// The client's key.
    pub(in crate::api) fn idempotency_key(&self) -> Option<&str> {
        idempotency_key(&self.head.headers)
    }

    /// The client's idempotency key, or else the request id, which stays the same when a master forwards the request
    /// again.
    pub(in crate::api) fn request_key(&self) -> String {
        let key = self.idempotency_key().or(self.header(REQUEST_ID.as_str()));
        key.map_or_else(|| self.cx.ids.uuid().to_string(), str::to_owned)
    }

    /// Commits what `make_plan` returns, and plans again if another write or an election came between.
    pub(in crate::api) fn write<T: Serialize + DeserializeOwned + Send + 'static>(
        &self,
        rules: impl Into<WriteRules>,
        make_plan: impl Fn(&Self, &mut PlanBase) -> Result<WritePlan<T>, Error> + Send + Sync + 'static,
    ) -> impl Future<Output = Result<WriteOutcome<T>, WorkloadError>> {
        let identity = RequestIdentity::from_request(
            self.caller().principal(),
            &self.request_key(),
            &self.head,
            &self.body,
        );
        let request = self.clone();
        let plan_once =
            move |base: &mut PlanBase| request.plan_with_receipt(base, &identity, &make_plan);
        self.write_with_retries(
            rules.into(),
            Arc::new(move |base| match plan_once(base) {
                Ok((change, result)) => (change, Ok(result)),
                Err(error) => (Change::default(), Err(error)),
            }),
        )
    }

    /// Runs `make_plan`, and adds the audit record and the receipt to its change. If a receipt already has the result
    /// of this request, returns that with an empty change.
    fn plan_with_receipt<T: Serialize + DeserializeOwned>(
        &self,
        base: &mut PlanBase,
        identity: &RequestIdentity,
        make_plan: &impl Fn(&Self, &mut PlanBase) -> Result<WritePlan<T>, Error>,
    ) -> Result<(Change, T), Error> {
        let recorded_result = identity.earlier_result(&base.state, base.now);
        let is_retry = recorded_result.is_some();
        if let Some(RecordedResult::Whole(result)) = recorded_result {
            let result = serde_json::from_value(result).map_err(|error| {
                Error::Conflict(format!(
                    "the change was made before, and its result cannot be read: {error}"
                ))
            })?;
            return Ok((Change::default(), result));
        }
        // A retry gets here if its result was too large for the receipt. It must not make a second change.
        let mut plan = make_plan(self, base)?;
        let is_change = !plan.change.is_empty();
        let updates_receipt = match (is_retry, is_change) {
            (true, true) => {
                return Err(Error::Conflict("this request was carried out before, and its result is no longer known; to make it again, use a new Idempotency-Key".to_owned()));
            }
            (true, false) => false,
            (false, true) => true,
            // A request with an idempotency key gets a receipt even if it only sets a value to what it already is.
            // Otherwise its late retry could undo another client's change of that value.
            (false, false) => plan.stores_result_for_retry && self.idempotency_key().is_some(),
        };
        if !updates_receipt {
            return Ok((plan.change, plan.result));
        }
        let audit = plan.audit.filter(|_| is_change);
        plan.change.audit = audit.map(|(action, object)| Audited {
            principal: self.caller().principal().map(str::to_owned),
            action: action.to_owned(),
            object,
            command: None,
        });
        let result_to_record = plan.stores_result_for_retry.then(|| json!(plan.result));
        check_masters_can_read(&plan.change, &base.state)?;
        // The client may have used this key for a different request before. These writes replace that request's
        // receipt, or only remove it if there is no result to record.
        let receipt_writes = identity.record(&base.state, base.now, result_to_record);
        plan.change.writes.extend(receipt_writes);
        Ok((plan.change, plan.result))
    }

    async fn write_with_retries<T: Send + 'static>(
        &self,
        rules: WriteRules,
        make_change: MakeChange<T>,
    ) -> Result<WriteOutcome<T>, WorkloadError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.attempt_write(&rules, Arc::clone(&make_change)).await {
                Ok(outcome) => return Ok(outcome),
                Err(AttemptError::Final(error)) => return Err(error),
                Err(AttemptError::Transient) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await
                }
                // Whatever the last failure was, an earlier attempt may have been committed.
                Err(AttemptError::Transient) => {
                    return Err(WorkloadError::unavailable(
                        "the change may or may not be committed; with an Idempotency-Key it is safe to send it again",
                    ));
                }
            }
        }
    }

    async fn attempt_write<T: Send + 'static>(
        &self,
        rules: &WriteRules,
        make_change: MakeChange<T>,
    ) -> Result<WriteOutcome<T>, AttemptError> {
        let is_dry_run = self.parameters.is_dry_run()?;
        self.require_leader().await?;
        // A commit proves that this master leads, as a read barrier does. Any other result is planned again after one.
        if !is_dry_run {
            let make_change = Arc::clone(&make_change);
            let plan = move |base: &mut PlanBase| {
                let (change, result) = make_change(base);
                let changed = (!change.is_empty()).then_some(result);
                (change, changed)
            };
            match self.cx.writes.commit(rules.store, plan).await {
                Ok((Some(result), after)) => {
                    return Ok(WriteOutcome {
                        result: result?,
                        after,
                    });
                }
                Ok((None, _)) | Err(WriteFailure::Refused(_)) => {}
                Err(failure) => return Err(rules.classify_failure(failure)),
            }
        }
        self.read_barrier().await?;
        let verdict = if is_dry_run {
            let cx = self.cx.clone();
            spawn_on_read_pool(move || cx.writes.preview(&*make_change)).await?
        } else {
            self.cx
                .writes
                .commit(rules.store, move |base| make_change(base))
                .await
        };
        let (result, after) = verdict.map_err(|failure| rules.classify_failure(failure))?;
        Ok(WriteOutcome {
            result: result?,
            after,
        })
    }
}

/// Checks that the feature level of the cluster allows each document of a change.
fn check_masters_can_read(change: &Change, state: &State) -> Result<(), Error> {
    for write in &change.writes {
        let kind = kind_of(&write.key).expect("every kind of document is listed");
        Error::require_level(&write.key, kind.feature_level, state.feature_level())?;
    }
    Ok(())
}

impl WriteRules {
    /// Decides whether a failed write is tried again. A receipt makes that safe even after an unknown outcome.
    fn classify_failure(&self, failure: WriteFailure) -> AttemptError {
        match failure {
            WriteFailure::Panicked => AttemptError::Final(WorkloadError::internal()),
            WriteFailure::Refused(refusal) => {
                AttemptError::Final((self.refusal_error)(refusal).into())
            }
            WriteFailure::Outdated => AttemptError::Transient,
            WriteFailure::Proposal(error) => match ProposalFailure::from(&error) {
                ProposalFailure::TooLarge => {
                    AttemptError::Final(Error::invalid("/", error.to_string()).into())
                }
                ProposalFailure::NotLeader(_) | ProposalFailure::Unknown => AttemptError::Transient,
                ProposalFailure::Unavailable => {
                    AttemptError::Final(WorkloadError::unavailable(error))
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_state::{Command, RaiseFeatureLevel};
    use regency_workload::document;

    use super::*;
    use crate::backups;
    use crate::query::fixture::Cluster;

    #[test]
    fn a_document_is_refused_below_the_feature_level_of_its_kind() {
        let level = backups::KIND.feature_level;
        let mut cluster = Cluster::at_level(level - 1);
        let write = document::put(&cluster.state, backups::KEY.to_owned(), &0, None);
        let change = Change::from(vec![write]);
        let refusal = check_masters_can_read(&change, &cluster.state).expect_err("it is too low");
        let expected = format!("{} needs feature level {level},", backups::KEY);
        assert!(refusal.to_string().contains(&expected), "{refusal}");
        cluster.ok(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }));
        assert!(check_masters_can_read(&change, &cluster.state).is_ok());
    }
}
