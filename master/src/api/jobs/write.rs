//! Writes of jobs, which the leader plans and commits one at a time.

use std::sync::Arc;
use std::time::Duration;

use regency_api::jobs::Applied;
use regency_jobs::request::{Context, Plan, Request, Subject};
use regency_jobs::spec::Defaults;
use regency_runtime::spawn_blocking;
use regency_state::{
    Audited, Command, DocumentWrite, FEATURE_LEVEL_TRANSACTIONS, Refusal, State, Transaction,
};
use regency_types::ClusterTime;
use regency_workload::preview::state_after;
use regency_workload::{Error, Rights as _};
use tokio::time::{Instant, sleep};

use super::JobRequest;
use crate::access::audit;
use crate::api::error::ProposalFailure;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;
use crate::api::workload::{RequestContext, WorkloadError};

/// Time for which a request is retried during a leader change.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(20);

impl JobRequest {
    /// Carries out a change; with the parameter `dryRun`, a change of definitions is only checked.
    pub(super) async fn write(&self, request: Request) -> Result<Subject, WorkloadError> {
        let asked = Arc::clone(&self.asked);
        let is_dry_run = asked.parameters.is_dry_run()?;
        if is_dry_run && !matches!(request, Request::Apply(_)) {
            return Err(
                Error::Parameter("'dryRun' is only for PUT /regency/jobs".to_owned()).into(),
            );
        }
        let key = asked
            .header("idempotency-key")
            .filter(|it| !it.is_empty())
            .or(asked.header(REQUEST_ID.as_str()));
        let key = key.map_or_else(|| asked.cx.ids.uuid().to_string(), str::to_owned);
        let write = Arc::new(PendingWrite {
            asked,
            request,
            key,
            is_dry_run,
        });
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            if let Some(subject) = write.attempt().await? {
                return Ok(subject);
            }
            if Instant::now() >= deadline {
                return Err(write.give_up());
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

struct PendingWrite {
    asked: Arc<RequestContext>,
    request: Request,
    /// The same in all attempts, so that one that follows an unknown outcome is recognized as a repetition.
    key: String,
    is_dry_run: bool,
}

impl PendingWrite {
    /// `None` if it is to be tried again.
    async fn attempt(self: &Arc<Self>) -> Result<Option<Subject>, WorkloadError> {
        let (asked, cx) = (&self.asked, &self.asked.cx);
        asked.leader().await?;
        asked.read_barrier().await?;
        let locked = cx.jobs.engine.lock().await;
        let Some(now) = cx
            .consensus
            .cluster_time()
            .filter(|_| self.has_feature_level())
        else {
            return Ok(None);
        };
        let write = Arc::clone(self);
        let Plan { subject, writes } = spawn_blocking(move || write.plan(now)).await??;
        if self.is_dry_run
            && asked.parameters.flag("plan", false)?
            && let Subject::Jobs(result) = subject
        {
            let after = state_after(&cx.consensus.state().get().state, writes)?;
            drop(locked);
            return self.with_changes(result, after).await.map(Some);
        }
        if writes.is_empty() || self.is_dry_run {
            return Ok(Some(subject));
        }
        let verdict = cx.consensus.propose(self.command(&subject, writes)).await;
        cx.jobs.changed.notify_one();
        match verdict {
            Ok(Ok(_)) => Ok(Some(subject)),
            Ok(Err(Refusal::DocumentChanged(_))) => Ok(None),
            Ok(Err(refusal)) => Err(Error::Forbidden(refusal.to_string()).into()),
            Err(error) => match ProposalFailure::from(&error) {
                ProposalFailure::NotLeader(_) | ProposalFailure::Unknown => Ok(None),
                ProposalFailure::TooLarge => Err(Error::invalid("/", error.to_string()).into()),
                ProposalFailure::Unavailable => Err(WorkloadError::unavailable(error)),
            },
        }
    }

    fn has_feature_level(&self) -> bool {
        self.asked.cx.consensus.feature_level() >= FEATURE_LEVEL_TRANSACTIONS
    }

    fn give_up(&self) -> WorkloadError {
        if self.has_feature_level() {
            return WorkloadError::unavailable(
                "the change may or may not be committed; with an Idempotency-Key it is safe to send it again",
            );
        }
        let level = self.asked.cx.consensus.feature_level();
        Error::Conflict(format!(
            "jobs need feature level {FEATURE_LEVEL_TRANSACTIONS}, and the cluster has {level}; upgrade all masters, and remove --feature-level-max"
        ))
        .into()
    }

    fn plan(&self, now: ClusterTime) -> Result<Plan, Error> {
        let RequestContext { cx, rights, .. } = &*self.asked;
        let (catalog, (wall, is_wall_agreed)) = (cx.jobs.catalog(), cx.jobs.wall());
        let applied = cx.consensus.state().get();
        let context = Context {
            state: &applied.state,
            rights,
            idempotency_key: Some(&self.key),
            defaults: Defaults {
                role: &cx.jobs.flags.job_role,
                network: cx.jobs.default_network.as_deref(),
            },
            limits: cx.jobs.limits,
            now,
            wall,
            is_wall_agreed,
        };
        self.request.plan(&catalog, context)
    }

    /// Adds the changed fields and a trial placement to the result of a dry run.
    async fn with_changes(
        &self,
        mut result: Applied,
        after: State,
    ) -> Result<Subject, WorkloadError> {
        let (request, leader) = (Arc::clone(&self.asked), self.asked.leader().await?);
        Ok(spawn_on_read_pool(move || {
            result.plan = request.cx.jobs.view(&request.rights, None, |view| {
                view.changes(&result, &after, &|job| {
                    request
                        .rights
                        .check_launch(job, &after, &leader.config.secret_keys)
                })
            });
            Subject::Jobs(result)
        })
        .await?)
    }

    fn command(&self, subject: &Subject, writes: Vec<DocumentWrite>) -> Command {
        let command = Command::Transaction(Transaction {
            writes,
            ..Transaction::default()
        });
        let Some(action) = self.request.audit_action() else {
            return command;
        };
        Command::Audited(Audited {
            principal: self.asked.rights.principal().map(str::to_owned),
            action: action.to_owned(),
            object: match subject {
                Subject::Jobs(applied) => audit::list(applied.jobs.iter().map(|it| &it.id)),
                Subject::Run(key) => format!("{} {}", key.job, key.id),
                Subject::Budget(principal) => principal.clone(),
                Subject::Stopped(_) => audit::list(self.request.job()),
            },
            command: Some(Box::new(command)),
        })
    }
}
