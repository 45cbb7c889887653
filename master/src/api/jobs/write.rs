//! Writes of jobs, which the leader plans and commits one at a time.

use std::sync::Arc;

use regency_api::jobs::Applied;
use regency_jobs::request::{Context, Plan, Request, Subject};
use regency_jobs::spec::Defaults;
use regency_runtime::spawn_blocking;
use regency_state::{Command, DocumentWrite, FEATURE_LEVEL_TRANSACTIONS, State, Transaction};
use regency_types::ClusterTime;
use regency_workload::Error;

use super::JobRequest;
use crate::access::audit;
use crate::api::forward::REQUEST_ID;
use crate::api::spawn_on_read_pool;
use crate::api::workload::{RequestContext, WorkloadError, WritePlan, WriteRules};

impl JobRequest {
    /// Carries out a change; with the parameter `dryRun`, a change of definitions is only checked.
    pub(super) async fn write(&self, request: Request) -> Result<Subject, WorkloadError> {
        let context = &self.asked;
        let rules = WriteRules {
            engine: Some(&*context.cx.jobs.engine),
            feature_level: Some(("jobs", FEATURE_LEVEL_TRANSACTIONS)),
            has_preview: matches!(request, Request::Apply(_)),
            is_idempotent: true,
            refusal_error: |refusal| Error::Forbidden(refusal.to_string()),
        };
        let key = context
            .header("idempotency-key")
            .filter(|it| !it.is_empty())
            .or(context.header(REQUEST_ID.as_str()));
        let write = Arc::new(PendingWrite {
            context: Arc::clone(context),
            request,
            key: key.map_or_else(|| context.cx.ids.uuid().to_string(), str::to_owned),
        });
        let plan = |now| {
            let write = Arc::clone(&write);
            async move { Ok(spawn_blocking(move || write.plan(now)).await??) }
        };
        let result = context.write(rules, plan).await?.result;
        context.cx.jobs.changed.notify_one();
        match result {
            (Subject::Jobs(applied), Some(state)) => write.with_changes(applied, state).await,
            (subject, _) => Ok(subject),
        }
    }
}

struct PendingWrite {
    context: Arc<RequestContext>,
    request: Request,
    /// The same in all attempts, so that one that follows an unknown outcome is recognized as a repetition.
    key: String,
}

impl PendingWrite {
    fn plan(&self, now: ClusterTime) -> Result<WritePlan<(Subject, Option<State>)>, Error> {
        let RequestContext { cx, rights, .. } = &*self.context;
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
        let Plan { subject, writes } = self.request.plan(&catalog, context)?;
        let preview_state = self.context.preview_state(&writes)?;
        Ok(WritePlan {
            command: (!writes.is_empty()).then(|| self.command(&subject, writes)),
            result: (subject, preview_state),
        })
    }

    /// Adds the changed fields and a trial placement to the result of a dry run.
    async fn with_changes(
        &self,
        mut result: Applied,
        after: State,
    ) -> Result<Subject, WorkloadError> {
        let request = Arc::clone(&self.context);
        let leader = request.leader().await?;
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
        let object = match subject {
            Subject::Jobs(applied) => audit::list(applied.jobs.iter().map(|it| &it.id)),
            Subject::Run(key) => format!("{} {}", key.job, key.id),
            Subject::Budget(principal) => principal.clone(),
            Subject::Stopped(_) => audit::list(self.request.job()),
        };
        self.context.audited(action, object, command)
    }
}
