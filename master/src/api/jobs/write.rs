//! The path that the jobs API takes for each request that changes something: it plans the request, commits the plan,
//! and adds warnings or the details of a dry run to the response.
//!
//! A *plan* has the document writes of a request, and its *subject*: the jobs, runs or budget that the response
//! describes. The query parameter and the response field named `plan` are something else, and are called the *details
//! of a dry run* here.
//!
//! A retry of a request is recognized by its *request key*. That is the client's `Idempotency-Key` header if it sent
//! one, and otherwise the request id, which stays the same when a master forwards the request again. A *receipt* stores
//! the subject, so that a retry gets the same response and changes nothing.

use std::cell::LazyCell;

use regency_api::jobs::Applied;
use regency_jobs::federation::ClusterNames;
use regency_jobs::request::{Context, Plan, Request, ResponseSubject};
use regency_jobs::spec::Defaults;
use regency_state::State;
use regency_workload::store::Store;
use regency_workload::{Error, stable_ports};

use crate::access::audit;
use crate::api::spawn_on_read_pool;
use crate::api::workload::{RequestContext, WorkloadError, WritePlan};
use crate::write_queue::PlanBase;

impl RequestContext {
    /// Calls `use_context` with all that a request is planned from: the state, the caller's rights, the flags and the
    /// time.
    pub(in crate::api) fn with_job_context<T>(
        &self,
        base: &PlanBase,
        idempotency_key: Option<&str>,
        use_context: impl FnOnce(Context<'_>) -> T,
    ) -> T {
        let jobs = &self.cx.jobs;
        // `services` brings the catalog of apps up to date, which is put off until a request needs the role of an app.
        // It takes a mutable base, hence the clone, which is cheap.
        let mut snapshot = base.clone();
        let apps = LazyCell::new(move || snapshot.services());
        let (wall, is_wall_agreed) = jobs.wall_and_agreement();
        use_context(Context {
            state: &base.state,
            rights: &self.rights,
            idempotency_key,
            defaults: Defaults {
                role: &jobs.flags.job_role,
                network: jobs.default_network.as_deref(),
            },
            role_of_app: &|app| apps.role_of(app),
            stable_ports: self.cx.services.flags.stable_ports,
            clusters: ClusterNames {
                home: self.cx.clusters.home.as_deref(),
                known: &self.cx.clusters.names(),
            },
            limits: jobs.limits,
            now: base.now,
            wall,
            is_wall_agreed,
        })
    }

    /// Commits a request, unless it is a dry run, and wakes the job engine.
    pub(super) async fn write_jobs(
        &self,
        request: Request,
    ) -> Result<ResponseSubject, WorkloadError> {
        let request_key = self.request_key();
        let mut outcome = self
            .write(Store::Jobs, move |context, base| {
                plan_request(&request, &request_key, context, base)
            })
            .await?;
        self.cx.jobs.changed.notify_one();
        if let ResponseSubject::Jobs(applied) = &mut outcome.result {
            add_upstream_warnings(self, applied, &mut outcome.after);
        }
        match outcome.result {
            // `plan=true` requests the details of a dry run, and is accepted only with `dryRun=true`.
            ResponseSubject::Jobs(applied) if self.parameters.bool_or("plan", false)? => {
                let context = self.clone();
                Ok(spawn_on_read_pool(move || {
                    with_dry_run_details(&context, applied, &outcome.after.state)
                })
                .await?)
            }
            subject => Ok(subject),
        }
    }
}

/// Plans a request, and decides on its audit record and its receipt.
fn plan_request(
    request: &Request,
    request_key: &str,
    context: &RequestContext,
    base: &mut PlanBase,
) -> Result<WritePlan<ResponseSubject>, Error> {
    let catalog = base.jobs();
    let Plan { subject, writes } =
        context.with_job_context(base, Some(request_key), |cx| request.plan(&catalog, cx))?;
    if let Some(expected) = context.parameters.text("ifLastApply")
        && !writes.is_empty()
    {
        base.services()
            .check_last_apply(&expected, &context.rights)?;
    }
    let object = audit_object(request, &subject);
    // The audit object lists what the request concerns, so it is empty for an empty list of jobs. Such a request was
    // checked against no ACL, and gets no receipt. Otherwise a caller without any rights could make the cluster write.
    let concerns_any_object = !object.is_empty();
    let stores_result_for_retry = needs_receipt(request, &subject, context) && concerns_any_object;
    Ok(WritePlan {
        change: writes.into(),
        audit: request.audit_action().map(|action| (action, object)),
        stores_result_for_retry,
        result: subject,
    })
}

/// The names of the changed jobs, run or budget, for the audit record.
fn audit_object(request: &Request, subject: &ResponseSubject) -> String {
    match subject {
        ResponseSubject::Jobs(applied) => {
            audit::abbreviated_list(applied.jobs.iter().map(|job| &job.id))
        }
        ResponseSubject::Started(runs) => audit::abbreviated_list(runs.iter().map(|run| &run.job)),
        ResponseSubject::Run(key) => format!("{} {}", key.job, key.id),
        ResponseSubject::Job(job) => job.id.clone(),
        ResponseSubject::Backfilled(range) => format!(
            "{} from {} to {}",
            audit::abbreviated_list(request.job()),
            range.first.local,
            range.last.local
        ),
        ResponseSubject::Budget(principal) => principal.clone(),
        ResponseSubject::Stopped(_) => audit::abbreviated_list(request.job()),
    }
}

/// Runs and definitions store the digest of their request, which detects most retries. A receipt also detects a retry
/// that arrives after another client's change.
fn needs_receipt(request: &Request, subject: &ResponseSubject, context: &RequestContext) -> bool {
    match subject {
        ResponseSubject::Jobs(_) | ResponseSubject::Started(_) => {
            context.idempotency_key().is_some()
        }
        // A repeated submission finds the run that it created by that run's digest. The other requests with this
        // subject change an existing run.
        ResponseSubject::Run(_) => !matches!(request, Request::Submit(..)),
        ResponseSubject::Job(_) | ResponseSubject::Backfilled(_) | ResponseSubject::Budget(_) => {
            true
        }
        // No receipt while runs remain: `regency job stop` of 0.4.0 sends the same key again for them.
        ResponseSubject::Stopped(stopped) => stopped.remaining == 0,
    }
}

/// Warns of faults in the jobs' upstreams, the apps that they connect to.
fn add_upstream_warnings(context: &RequestContext, applied: &mut Applied, after: &mut PlanBase) {
    let has_stable_ports = after
        .state
        .documents(stable_ports::KIND.prefix)
        .next()
        .is_some();
    // Upstreams are reached through stable ports, so without any there is nothing to check.
    if !has_stable_ports {
        return;
    }
    let jobs = after.jobs();
    for job in &mut applied.jobs {
        if let Some(upstreams) = jobs
            .upstreams_of(&job.id)
            .filter(|upstreams| !upstreams.is_empty())
        {
            job.warnings = after
                .services()
                .job_upstream_faults(upstreams, &context.rights);
        }
    }
}

/// Adds the changed fields and a trial placement to the result of a dry run.
fn with_dry_run_details(
    context: &RequestContext,
    mut result: Applied,
    after: &State,
) -> ResponseSubject {
    let RequestContext { cx, rights, .. } = context;
    // A view needs the caller only to show the stderr of failed runs, which these details do not include.
    let stderr_reader = None;
    result.plan = cx.jobs.view(rights, stderr_reader, |view| {
        // The callback checks the caller's rights and the job's secrets. A denial is listed in the details.
        view.changes(&result, after, &|run_as| {
            rights.check_launch(run_as, after, &cx.secret_keys)
        })
    });
    ResponseSubject::Jobs(result)
}
