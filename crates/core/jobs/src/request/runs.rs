//! Requests that submit, stop and release runs.
//!
//! A *submission* starts a job together with the jobs that depend on it; their runs share one id
//! and form a *workflow*. The *followers* of a run are those that depend on it, directly or not.
//! After a restore from a backup, unfinished runs are *held* until they are released.
//!
//! The tasks of a run are numbered by *indexes*. A *backfill* runs a schedule for past times. A request collects its
//! writes in a *draft*, and `admit` checks that they fit into one log entry and into the store.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::jobs::Submission;
use regency_workload::template::Environment;
use regency_workload::{Error, RunAs, Violations};
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::{RequestPlanner, Subject};
use crate::conditions::{skip_if_failure_is_left_out, survives_replacement, survives_stop};
use crate::run::{IndexSet, InvalidRange, Origin, Outcome, Run, short_message};
use crate::spec::{JobSpec, PRIORITY_MAX, check_gang_bytes};
use crate::workflow::{Graph, Trigger, in_dependency_order};
use crate::{Definition, JobId, RunId, RunKey};

/// Most bytes of the variables of one submission. Each of its runs stores them.
const ENV_BYTES_MAX: usize = 16 * 1024;
/// Most bytes of the list of indexes of one submission.
const INDEXES_BYTES_MAX: usize = 64 * 1024;
/// Most jobs that one request defines and starts; each takes three writes.
const STARTED_JOBS_MAX: usize = 1_000;

impl<'a> RequestPlanner<'a> {
    pub(super) fn submit(&mut self, id: &JobId, submission: &Submission) -> Result<Subject, Error> {
        self.runnable_job(id)?;
        if let Some(first) = self.earlier_runs().next() {
            return Ok(Subject::Run(first.sibling(id)));
        }
        let ids = match submission.only {
            true => BTreeSet::from([id]),
            false => Graph::new(self.catalog, &[]).submitted_with(id),
        };
        let jobs: Vec<_> = ids
            .iter()
            .filter_map(|it| Some(&**self.catalog.definition(it)?))
            .collect();
        let workflow_number = 0;
        let run = self.start(jobs, |job| job == id, submission, workflow_number)?;
        self.admit()?;
        Ok(Subject::Run(RunKey {
            id: run,
            job: id.clone(),
        }))
    }

    /// Starts exactly the jobs of the request. Those that dependencies join share the id of their runs.
    pub(super) fn apply_and_start(&mut self, body: &Value) -> Result<Subject, Error> {
        // A repeated request starts nothing, and is answered with the runs of its first copy.
        let existing_runs: Vec<_> = self.earlier_runs().cloned().collect();
        let n_jobs = body.as_array().map_or(1, Vec::len);
        if !existing_runs.is_empty() && existing_runs.len() < n_jobs {
            return Err(Error::Conflict("this request has started its jobs before, and not all of those runs are still kept".to_owned()));
        }
        if !existing_runs.is_empty() {
            return Ok(Subject::Started(existing_runs));
        }
        if let Some(list) = body.as_array().filter(|it| it.len() > STARTED_JOBS_MAX) {
            return Err(Error::invalid(
                "/",
                format!("has {} jobs; the limit is {STARTED_JOBS_MAX}", list.len()),
            ));
        }
        self.apply(body)?;
        let definitions = self.definitions.clone();
        let specs: Vec<_> = definitions.iter().map(|it| it.job.clone()).collect();
        let graph = Graph::new(self.catalog, &specs);
        // The jobs are grouped by workflow, for which its lowest job id stands.
        let mut workflows = BTreeMap::<_, Vec<_>>::new();
        for definition in &definitions {
            let first_job = graph.workflow(&definition.job.id).pop_first();
            workflows.entry(first_job).or_default().push(&**definition);
        }
        for (number, jobs) in (0..).zip(workflows.into_values()) {
            self.start(jobs, |_| true, &Submission::default(), number)?;
        }
        self.admit()?;
        Ok(Subject::Started(
            self.draft
                .changed_runs()
                .map(|run| run.key.clone())
                .collect(),
        ))
    }

    /// Creates the runs of one workflow. `is_named` selects the jobs that the request itself names;
    /// only they get its choice of indexes. `number` distinguishes the workflows of a request.
    pub(super) fn start(
        &mut self,
        jobs: Vec<&Definition>,
        is_named: impl Fn(&JobId) -> bool,
        submission: &Submission,
        number: u64,
    ) -> Result<RunId, Error> {
        let trigger = self.trigger(jobs, submission, number)?;
        let runs = trigger.runs(&self.draft);
        let id = runs[0].key.id.clone();
        for (mut run, definition) in runs.into_iter().zip(trigger.jobs) {
            if !is_named(&run.key.job) {
                skip_if_failure_is_left_out(&mut run, &definition.job);
            } else if let Some(text) = &submission.indexes {
                // Fails below the feature level that introduced this.
                self.require_pipelines("a choice of indexes")?;
                run.pending = read_indexes(text, &definition.job)
                    .map_err(|why| Error::invalid("/indexes", why))?;
                run.selection = Some(run.pending.clone());
                run.use_definition(definition, run.limits);
            }
            self.draft.put_run(run);
        }
        Ok(id)
    }

    /// Checks that the caller may start these jobs in this way, and returns the creator of their
    /// runs.
    pub(crate) fn trigger<'j>(
        &self,
        jobs: Vec<&'j Definition>,
        submission: &Submission,
        number: u64,
    ) -> Result<Trigger<'j>, Error>
    where
        'a: 'j,
    {
        jobs.iter().try_for_each(|it| self.authorize(it))?;
        validate(submission)?;
        jobs.iter()
            .try_for_each(|it| check_gang_bytes(&it.job, &submission.env))
            .map_err(|why| Error::invalid("/env", why))?;
        Ok(Trigger {
            jobs,
            origin: Origin {
                request: self.digest.clone(),
                priority: submission.priority,
                env: submission.env.clone(),
                ..Origin::default()
            },
            submitter: self.cx.rights.principal(),
            // The seed of the run id. The epoch changes with each restore, and the head with each write.
            digest: xxh3_64(format!("{}/{}", self.draft.epoch(), self.draft.head()).as_bytes())
                .wrapping_add(number),
            limits: self.cx.limits,
            now: self.cx.now,
            wall: self.cx.wall,
        })
    }

    /// The runs that an earlier copy of this request has created.
    fn earlier_runs(&self) -> impl Iterator<Item = &'a RunKey> {
        let submissions = self.digest.iter().flat_map(|digest| {
            let tail = self
                .catalog
                .submissions
                .range((digest.clone(), RunKey::default())..);
            tail.take_while(move |(request, _)| request == digest)
        });
        submissions.map(|(_, key)| key).filter(|key| {
            self.catalog
                .runs
                .get(*key)
                .is_some_and(|run| !self.catalog.is_removed(run))
        })
    }

    /// Stops the runs of a job, and the other steps of its backfills.
    pub(super) fn stop_all(&mut self, id: &JobId) -> Result<Subject, Error> {
        self.stoppable_job(id)?;
        let workflow = Graph::new(self.catalog, &[]).workflow(id);
        let is_in_backfill = |run: &Run| {
            run.origin.is_backfill && run.origin.due.as_ref().is_some_and(|it| it.job == *id)
        };
        let mut runs: Vec<_> = workflow
            .iter()
            .flat_map(|job| self.catalog.unfinished_runs(job))
            .filter(|run| {
                run.key.job == *id
                    || (is_in_backfill(run) && !survives_replacement(self.catalog, run))
            })
            .collect();
        // The newest first, so that none of them starts in the room of one that was stopped.
        runs.sort_by_key(|run| Reverse(run.position()));
        let users: BTreeSet<RunAs> = runs
            .iter()
            .filter_map(|run| Some(self.catalog.definition_of(run)?.run_as().for_stopping()))
            .collect();
        users
            .iter()
            .try_for_each(|it| self.cx.rights.authorize(Some(it)))?;
        Ok(Subject::Stopped(
            self.draft.stop_runs(runs.into_iter(), &self.stop_reason()),
        ))
    }

    /// Stops a run; if that has ended, the runs that follow it.
    pub(super) fn stop(&mut self, job: &JobId, id: &RunId) -> Result<Subject, Error> {
        let run = self.stoppable_run(job, id)?;
        let runs = match run.end {
            None => vec![Arc::clone(&run)],
            Some(_) => self.stoppable_followers(&run)?,
        };
        let stopped = self.draft.stop_runs(runs.iter(), &self.stop_reason());
        if stopped.remaining > 0 {
            return Err(Error::Conflict(format!(
                "Too many runs follow {job} to stop them at once; stop their jobs one by one"
            )));
        }
        Ok(Subject::Run(run.key.clone()))
    }

    /// The unfinished runs that depend on `run`, without the clean-ups: those have the condition
    /// `done`, and survive a stop. It is an error if only such runs are left and the workflow was
    /// not stopped before.
    fn stoppable_followers(&self, run: &Run) -> Result<Vec<Arc<Run>>, Error> {
        let workflow: Vec<_> = self.catalog.workflow_runs(&run.key.id).collect();
        let unfinished = followers(&workflow, [&run.key.job].into())
            .into_iter()
            .filter(|it| it.end.is_none() && !self.catalog.is_removed(it))
            .map(|it| self.stoppable_run(&it.key.job, &it.key.id))
            .collect::<Result<Vec<_>, _>>()?;
        let (survivors, others): (Vec<_>, Vec<_>) = unfinished
            .into_iter()
            .partition(|it| survives_stop(self.catalog, it));
        let is_stopped = workflow
            .iter()
            .filter_map(|run| run.stop.as_ref())
            .any(|stop| stop.outcome == Outcome::Stopped);
        match survivors.iter().find(|it| it.stop.is_none()) {
            Some(survivor) if others.is_empty() && !is_stopped => Err(Error::Conflict(format!(
                "Only steps that outlast a stop by the condition 'done' are left; stop one by name: 'regency job stop {} {}'",
                survivor.key.job, survivor.key.id
            ))),
            _ => Ok(others),
        }
    }

    fn stop_reason(&self) -> String {
        match self.cx.rights.principal() {
            Some(principal) => format!("{principal} requested it"),
            None => "it was requested".to_owned(),
        }
    }

    /// A run that the caller may stop. That needs the right for both the newest version of its job
    /// and the version that it runs.
    fn stoppable_run(&self, job: &JobId, id: &RunId) -> Result<Arc<Run>, Error> {
        self.stoppable_job(job)?;
        let run = self.catalog.visible_run(job, id, self.cx.rights)?;
        if let Some(definition) = self.catalog.definition_of(run) {
            self.authorize_stop(definition)?;
        }
        Ok(Arc::clone(run))
    }

    /// Like `stoppable_run`, for the right to run the job.
    pub(crate) fn runnable_run(&self, job: &JobId, id: &RunId) -> Result<Arc<Run>, Error> {
        self.runnable_job(job)?;
        let run = self.catalog.visible_run(job, id, self.cx.rights)?;
        if let Some(definition) = self.catalog.definition_of(run) {
            self.authorize(definition)?;
        }
        Ok(Arc::clone(run))
    }

    /// Lets the runs of a workflow continue that are held after a restore.
    pub(super) fn release(&mut self, job: &JobId, id: &RunId) -> Result<Subject, Error> {
        let catalog = self.catalog;
        let key = self.runnable_run(job, id)?.key.clone();
        for run in catalog
            .workflow_runs(&key.id)
            .filter(|it| catalog.is_held(it))
        {
            if let Some(definition) = catalog.definition_of(run) {
                self.authorize(definition)?;
            }
            // A run is held as long as it has the epoch from before the restore.
            let mut released = Run {
                epoch: self.draft.epoch(),
                ..Run::clone(run)
            };
            released.restart_as(self.cx.rights.principal());
            self.draft.put_run(released);
        }
        Ok(Subject::Run(key))
    }
}

/// The runs of a workflow that depend on those of these jobs, directly or not.
pub(super) fn followers<'r>(
    workflow: &[&'r Arc<Run>],
    mut jobs: BTreeSet<&'r JobId>,
) -> Vec<&'r Arc<Run>> {
    let depends_on = |child: &&Arc<Run>, parent: &&Arc<Run>| {
        child.parents.iter().any(|it| it.id == parent.key.job)
    };
    let mut runs = in_dependency_order(workflow.to_vec(), depends_on);
    runs.retain(|run| {
        let follows = run.parents.iter().any(|it| jobs.contains(&it.id));
        if follows {
            jobs.insert(&run.key.job);
        }
        follows
    });
    runs
}

/// The reason why a run cannot be limited to the requested indexes.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectionError {
    #[error("has {0} bytes; the limit is {INDEXES_BYTES_MAX}")]
    TooLong(usize),
    #[error("{}; write them as in 3,7-9", short_message(&.0.to_string()))]
    Syntax(#[from] InvalidRange),
    #[error("'{0}' is a gang, whose members run only together")]
    Gang(JobId),
    #[error("is empty; write them as in 3,7-9")]
    Empty,
    #[error("'{job}' has the indexes 0 to {max}, and not {index}")]
    OutOfRange { job: JobId, max: u32, index: u32 },
}

fn read_indexes(text: &str, job: &JobSpec) -> Result<IndexSet, SelectionError> {
    if text.len() > INDEXES_BYTES_MAX {
        return Err(SelectionError::TooLong(text.len()));
    }
    let indexes = IndexSet::try_from(text.trim().to_owned())?;
    check_selection(&indexes, job)?;
    Ok(indexes)
}

pub(super) fn check_selection(indexes: &IndexSet, job: &JobSpec) -> Result<(), SelectionError> {
    match indexes.last() {
        _ if job.run.gang.is_some() => Err(SelectionError::Gang(job.id.clone())),
        None => Err(SelectionError::Empty),
        Some(index) if index >= job.run.count => Err(SelectionError::OutOfRange {
            job: job.id.clone(),
            max: job.run.count - 1,
            index,
        }),
        Some(_) => Ok(()),
    }
}

fn validate(submission: &Submission) -> Result<(), Error> {
    let mut violations = Violations::default();
    Environment::from(submission.env.clone()).validate(&mut violations);
    let bytes = serde_json::json!(submission.env).to_string().len();
    if bytes > ENV_BYTES_MAX {
        violations.add(
            "/env",
            format!("has {bytes} bytes; the limit is {ENV_BYTES_MAX}"),
        );
    }
    if let Some(priority) = submission.priority.filter(|it| *it > PRIORITY_MAX) {
        violations.add(
            "/priority",
            format!("got {priority}, expected {PRIORITY_MAX} or less"),
        );
    }
    violations.into_result()
}
