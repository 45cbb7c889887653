//! Planning of requests to the APIs of jobs. Each becomes one atomic write of documents.
//!
//! *Documents* are the records in which the replicated state stores jobs and runs. The *catalog* is their parsed form,
//! and the *draft* collects the changes of one request.

mod backfill;
mod before_deploy;
mod budgets;
mod definitions;
mod job_checks;
mod metronome;
pub mod pools;
mod retry;
mod rights;
mod runs;
mod schedules;
mod selection;
mod stop;

use std::sync::Arc;

use regency_api::jobs::{Applied, AppliedJob, Backfill, Backfilled, Stopped, Submission};
use regency_api::pools::BudgetSettings;
use regency_state::{DocumentWrite, State};
use regency_types::{ClusterTime, WallTime};
use regency_workload::stable_ports::{PortRange, PortTable};
use regency_workload::{Error, Rights};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_128;

pub use self::before_deploy::AppJobs;
use self::metronome::MissingSchedules;
use crate::draft::Draft;
use crate::federation::ClusterNames;
use crate::spec::Defaults;
use crate::{Catalog, Definition, JobId, Limits, RunId, RunKey};

/// A change, with the body of its HTTP request.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Creates or replaces one job, or each job of a list.
    Apply(Value),
    /// Like `Apply`, also for jobs of another application.
    TakeOver(Value),
    /// Like `Apply`, and starts a run of each job.
    ApplyAndStart(Value),
    /// Creates a job that must not exist.
    Create(Value),
    /// Replaces the fields of an existing job that exist in Metronome, the job scheduler of DC/OS.
    Update(JobId, Value),
    /// Like `Update`, and also replaces its schedules.
    UpdateScheduled(JobId, Value),
    /// Adds a schedule to a job.
    CreateSchedule(JobId, Value),
    /// Replaces the schedule with the second id.
    UpdateSchedule(JobId, JobId, Value),
    /// Removes the schedule with the second id.
    RemoveSchedule(JobId, JobId),
    /// Removes a job with its history.
    Remove {
        /// The job.
        job: JobId,
        /// Whether unfinished runs are stopped; otherwise they prevent the removal.
        stop_runs: bool,
    },
    /// Removes a job of this application, or only its schedules while runs are unfinished.
    Prune(JobId, String),
    /// Pauses the schedules of a job.
    Pause(JobId),
    /// Resumes the schedules of a job from now.
    Resume(JobId),
    /// Starts the workflow of a job for past due times.
    Backfill(JobId, Backfill),
    /// Starts a job, and those that depend on it.
    Submit(JobId, Submission),
    /// Stops all unfinished runs of a job.
    StopAll(JobId),
    /// Stops one run.
    Stop(JobId, RunId),
    /// Repeats what did not succeed in the workflow of a run.
    Retry(JobId, RunId),
    /// Lets the runs of a workflow go on that were held for an operator after a restore from a backup.
    Release(JobId, RunId),
    /// Takes back a run that was sent to another cluster, and whose state there is unknown; `None` for all such runs.
    GiveUp(JobId, Option<RunId>),
    /// Creates or changes the budget of a principal.
    SetBudget(String, BudgetSettings),
    /// Removes the budget of a principal.
    RemoveBudget(String),
}

/// The context of a request: the caller's rights, the time, and the masters' settings.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The newest state, from which pools are read. Until the first job is written the catalog holds no state, so
    /// documents are read from here too.
    pub state: &'a State,
    /// The caller's permissions.
    pub rights: &'a dyn Rights,
    /// A request with the same key, caller and content is a repetition, and changes nothing.
    pub idempotency_key: Option<&'a str>,
    /// The values of fields that a job leaves out.
    pub defaults: Defaults<'a>,
    /// The role of an app that exists.
    pub role_of_app: &'a dyn Fn(&str) -> Option<String>,
    /// The range of new stable ports.
    pub stable_ports: PortRange,
    /// The clusters that a job may name.
    pub clusters: ClusterNames<'a>,
    /// The limits of the store.
    pub limits: Limits,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock.
    pub wall: WallTime,
    /// Whether a majority of the masters agrees with `wall`.
    pub is_wall_agreed: bool,
}

/// The subject of the response to a request. It is stored, so that a repeated request gets the same response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ResponseSubject {
    /// These jobs were stored.
    Jobs(Applied),
    /// This job was paused or resumed.
    Job(AppliedJob),
    /// Runs were created for these due times.
    Backfilled(Backfilled),
    /// These runs were created, with their jobs.
    Started(Vec<RunKey>),
    /// This run and its workflow were created or changed.
    Run(RunKey),
    /// Runs were stopped.
    Stopped(Stopped),
    /// The budget of this principal was changed.
    Budget(String),
}

/// The result of planning a request.
#[derive(Debug, Clone)]
pub struct Plan {
    /// What to respond with.
    pub subject: ResponseSubject,
    /// The writes to commit; empty if the request changes nothing.
    pub writes: Vec<DocumentWrite>,
}

/// A request while it is planned.
pub(crate) struct RequestPlanner<'a> {
    pub(crate) cx: Context<'a>,
    pub(crate) catalog: &'a Catalog,
    pub(crate) draft: Draft<'a>,
    /// The digest by which a repetition is recognized; `None` without an idempotency key.
    digest: Option<String>,
    /// Whether it may replace the jobs of another application.
    takes_over: bool,
    /// The jobs of the request, as they will be stored.
    pub(crate) definitions: Vec<Arc<Definition>>,
    /// The stable ports. Read only once a job of the request has upstreams, the apps that it calls through such ports.
    ports: Option<PortTable<'a>>,
}

impl Request {
    /// Decides the request. The writes are refused if any other write of jobs is committed after `catalog`.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn plan(&self, catalog: &Catalog, cx: Context<'_>) -> Result<Plan, Error> {
        let digest = cx.idempotency_key.map(|key| {
            let identity = json!([key, cx.rights.principal(), self.content()]).to_string();
            format!("{:032x}", xxh3_128(identity.as_bytes()))
        });
        let mut planner = RequestPlanner::new(catalog, cx, digest);
        if let Self::Submit(job, _) | Self::Retry(job, _) = self {
            refuse_reserved(job)?;
        }
        planner.takes_over = matches!(self, Self::TakeOver(_));
        let subject = match self {
            Self::Apply(body) | Self::TakeOver(body) => planner.apply(body),
            Self::ApplyAndStart(body) => planner.apply_and_start(body),
            Self::Create(body) => planner.create(body),
            Self::Update(job, body) => planner.update(job, body, MissingSchedules::Keep),
            Self::UpdateScheduled(job, body) => planner.update(job, body, MissingSchedules::Remove),
            Self::CreateSchedule(job, body) => planner.create_schedule(job, body),
            Self::UpdateSchedule(job, id, body) => planner.update_schedule(job, id, Some(body)),
            Self::RemoveSchedule(job, id) => planner.update_schedule(job, id, None),
            Self::Remove { job, stop_runs } => planner.remove(job, *stop_runs),
            Self::Prune(job, application) => planner.prune(job, application),
            Self::Pause(job) => planner.pause(job),
            Self::Resume(job) => planner.resume(job),
            Self::Backfill(job, backfill) => planner.backfill(job, backfill),
            Self::Submit(job, submission) => planner.submit(job, submission),
            Self::StopAll(job) => planner.stop_all(job),
            Self::Stop(job, run) => planner.stop(job, run),
            Self::Retry(job, run) => planner.retry(job, run),
            Self::Release(job, run) => planner.release(job, run),
            Self::GiveUp(job, run) => planner.give_up(job, run.as_ref()),
            Self::SetBudget(principal, settings) => planner.set_budget(principal, settings),
            Self::RemoveBudget(principal) => planner.remove_budget(principal),
        }?;
        planner.refuse_reserved_ids_in_definitions()?;
        Ok(Plan {
            subject,
            writes: planner.into_writes(),
        })
    }

    /// Its name in the audit trail. Submissions are not audited: they would crowd out all other
    /// entries, and a run records its submitter anyway.
    #[must_use]
    pub fn audit_action(&self) -> Option<&'static str> {
        Some(match self {
            Self::Apply(_) | Self::TakeOver(_) => "apply_job",
            Self::ApplyAndStart(_) => "start_jobs",
            Self::Create(_) => "create_job",
            Self::Update(..) | Self::UpdateScheduled(..) => "update_job",
            Self::CreateSchedule(..) => "create_schedule",
            Self::UpdateSchedule(..) => "update_schedule",
            Self::RemoveSchedule(..) => "remove_schedule",
            Self::Remove { .. } => "remove_job",
            Self::Prune(..) => "prune_job",
            Self::Pause(_) => "pause_job",
            Self::Resume(_) => "resume_job",
            Self::Backfill(..) => "backfill_job",
            Self::Submit(..) => return None,
            Self::StopAll(_) | Self::Stop(..) => "stop_run",
            Self::Retry(..) => "retry_run",
            Self::Release(..) => "release_run",
            Self::GiveUp(..) => "give_up_runs",
            Self::SetBudget(..) => "set_budget",
            Self::RemoveBudget(_) => "remove_budget",
        })
    }

    /// The job that its route names.
    #[must_use]
    pub fn job(&self) -> Option<&JobId> {
        match self {
            Self::Apply(_)
            | Self::TakeOver(_)
            | Self::ApplyAndStart(_)
            | Self::Create(_)
            | Self::SetBudget(..)
            | Self::RemoveBudget(_) => None,
            Self::Update(job, _)
            | Self::UpdateScheduled(job, _)
            | Self::CreateSchedule(job, _)
            | Self::UpdateSchedule(job, ..)
            | Self::RemoveSchedule(job, _)
            | Self::Remove { job, .. }
            | Self::Prune(job, _)
            | Self::Pause(job)
            | Self::Resume(job)
            | Self::Backfill(job, _)
            | Self::Submit(job, _)
            | Self::StopAll(job)
            | Self::Stop(job, _)
            | Self::Retry(job, _)
            | Self::GiveUp(job, _)
            | Self::Release(job, _) => Some(job),
        }
    }

    /// The input of its digest. Digests are stored, so this form must not change between releases.
    fn content(&self) -> Value {
        let rest = match self {
            Self::Apply(body)
            | Self::TakeOver(body)
            | Self::ApplyAndStart(body)
            | Self::Create(body)
            | Self::Update(_, body)
            | Self::UpdateScheduled(_, body)
            | Self::CreateSchedule(_, body) => body.clone(),
            Self::UpdateSchedule(_, id, body) => json!([id, body]),
            Self::RemoveSchedule(_, id) => json!(id),
            Self::Prune(_, application) => json!(application),
            Self::Remove { .. } | Self::StopAll(_) | Self::Pause(_) | Self::Resume(_) => {
                Value::Null
            }
            Self::Backfill(_, backfill) => json!(backfill),
            // `indexes` is left out unless it is set, so that digests stored without that field still match.
            Self::Submit(_, it) if it.indexes.is_some() => {
                json!([it.only, it.priority, it.env, it.indexes])
            }
            Self::Submit(_, it) => json!([it.only, it.priority, it.env]),
            Self::Stop(_, run) | Self::Retry(_, run) | Self::Release(_, run) => json!(run),
            Self::GiveUp(_, run) => json!(run),
            Self::SetBudget(principal, settings) => json!([principal, settings]),
            Self::RemoveBudget(principal) => json!(principal),
        };
        json!([self.audit_action(), self.job(), rest])
    }
}

impl<'a> RequestPlanner<'a> {
    pub(crate) fn new(catalog: &'a Catalog, cx: Context<'a>, digest: Option<String>) -> Self {
        let state = if catalog.has_job_documents() {
            &catalog.state
        } else {
            cx.state
        };
        Self {
            cx,
            catalog,
            definitions: Vec::new(),
            ports: None,
            takes_over: false,
            draft: Draft::new(catalog, state),
            digest,
        }
    }

    pub(crate) fn into_writes(self) -> Vec<DocumentWrite> {
        let mut writes = self.draft.into_writes();
        if !writes.is_empty()
            && let Some(ports) = self.ports
        {
            writes.extend(ports.into_writes());
        }
        writes
    }

    /// Checks the ids in the body of the request, which are known only once it is planned.
    fn refuse_reserved_ids_in_definitions(&self) -> Result<(), Error> {
        for job in self.definitions.iter().map(|it| &it.job) {
            let parents = job.dependencies.iter().map(|dependency| &dependency.id);
            parents.chain([&job.id]).try_for_each(refuse_reserved)?;
        }
        Ok(())
    }

    /// Checks that the writes so far fit into one log entry and into the store.
    fn check_fits(&self) -> Result<(), Error> {
        self.draft
            .check_fits(self.cx.limits, self.cx.rights.principal())
    }

    /// Whether this request is a repetition of the one that stored `digest`.
    fn is_repetition_of(&self, digest: Option<&String>) -> bool {
        digest.is_some() && digest == self.digest.as_ref()
    }
}

/// Refuses the id of a job that the masters define themselves: for an app's `beforeDeploy` command, or for runs that
/// another cluster has sent here. Clients may not define it, start it, or depend on it.
fn refuse_reserved(id: &JobId) -> Result<(), Error> {
    let (owner, remedy) = if regency_workload::before_deploy::is_job(id.as_str()) {
        ("an app's beforeDeploy", "apply that app")
    } else if crate::federation::is_guest_job(id.as_str()) {
        ("a peer cluster's job", "use that cluster")
    } else {
        return Ok(());
    };
    Err(Error::Conflict(format!(
        "'{id}' is the id of {owner}; {remedy} to change it or to run it again"
    )))
}
