//! Requests that start runs.
//!
//! A *submission* starts a job together with the jobs that depend on it; their runs share one id
//! and form a *workflow*. A request collects its writes in a *draft*, and `check_fits` refuses the request
//! if that draft is too large for one log entry or for the document store.
//!
//! A client that gets no response sends its request again. Runs store a digest of their request, so the repetition
//! is answered with the runs of the *first copy*.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::jobs::Submission;
use regency_workload::template::Environment;
use regency_workload::{Error, Violations};
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::selection::read_indexes;
use super::{RequestPlanner, ResponseSubject};
use crate::conditions::skip_if_failure_is_left_out;
use crate::run::Origin;
use crate::run_factory::RunFactory;
use crate::spec::{PRIORITY_MAX, check_gang_bytes};
use crate::workflow::JobGraph;
use crate::{Definition, JobId, RunId, RunKey};

/// Most bytes of the variables of one submission. Each of its runs stores them.
const ENV_BYTES_MAX: usize = 16 * 1024;
/// Most jobs that one request defines and starts; each takes three writes.
const STARTED_JOBS_MAX: usize = 1_000;

impl<'a> RequestPlanner<'a> {
    pub(super) fn submit(
        &mut self,
        id: &JobId,
        submission: &Submission,
    ) -> Result<ResponseSubject, Error> {
        self.runnable_job(id)?;
        if let Some(first) = self.runs_of_first_copy().next() {
            return Ok(ResponseSubject::Run(first.sibling(id)));
        }
        let ids = if submission.only {
            BTreeSet::from([id])
        } else {
            JobGraph::from_catalog(self.catalog).submitted_with(id)
        };
        let jobs: Vec<_> = ids
            .iter()
            .filter_map(|it| Some(&**self.catalog.definition(it)?))
            .collect();
        let workflow_number = 0;
        let run = self.start(jobs, |job| job == id, submission, workflow_number)?;
        self.check_fits()?;
        Ok(ResponseSubject::Run(RunKey {
            id: run,
            job: id.clone(),
        }))
    }

    /// Starts exactly the jobs of the request. Those that dependencies join share the id of their runs.
    pub(super) fn apply_and_start(&mut self, body: &Value) -> Result<ResponseSubject, Error> {
        let existing_runs: Vec<_> = self.runs_of_first_copy().cloned().collect();
        let n_jobs = body.as_array().map_or(1, Vec::len);
        if !existing_runs.is_empty() && existing_runs.len() < n_jobs {
            return Err(Error::Conflict("this request has started its jobs before, and not all of those runs are still kept".to_owned()));
        }
        if !existing_runs.is_empty() {
            return Ok(ResponseSubject::Started(existing_runs));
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
        let graph = JobGraph::with_changes(self.catalog, &specs);
        // The jobs are grouped by workflow, for which its lowest job id stands.
        let mut workflows = BTreeMap::<_, Vec<_>>::new();
        for definition in &definitions {
            let first_job = graph.workflow(&definition.job.id).pop_first();
            workflows.entry(first_job).or_default().push(&**definition);
        }
        for (workflow_number, jobs) in (0..).zip(workflows.into_values()) {
            self.start(jobs, |_| true, &Submission::default(), workflow_number)?;
        }
        self.check_fits()?;
        Ok(ResponseSubject::Started(
            self.draft
                .changed_runs()
                .map(|run| run.key.clone())
                .collect(),
        ))
    }

    /// Creates the runs of one workflow. `is_named` selects the jobs that the request itself names;
    /// only they get its choice of indexes. `workflow_number` gives each workflow of a request its own run id.
    pub(super) fn start(
        &mut self,
        jobs: Vec<&Definition>,
        is_named: impl Fn(&JobId) -> bool,
        submission: &Submission,
        workflow_number: u64,
    ) -> Result<RunId, Error> {
        let run_factory = self.run_factory(jobs, submission, workflow_number)?;
        let runs = run_factory.create_runs(&self.draft);
        // There is one run for each job, and they all have the same id.
        let id = runs[0].key.id.clone();
        for (mut run, definition) in runs.into_iter().zip(run_factory.jobs) {
            if !is_named(&run.key.job) {
                // A step that runs only if job A fails is skipped when A is not among the started jobs.
                skip_if_failure_is_left_out(&mut run, &definition.job);
            } else if let Some(text) = &submission.indexes {
                run.pending = read_indexes(text, &definition.job)
                    .map_err(|why| Error::invalid("/indexes", why))?;
                run.selection = Some(run.pending.clone());
                // The selection makes the stored run larger, so the space that it reserves in the store is computed
                // again.
                run.set_definition_and_reserve(definition, run.limits);
            }
            self.draft.put_run(run);
        }
        Ok(id)
    }

    /// Checks that the caller may start these jobs in this way, and returns the creator of their
    /// runs.
    pub(crate) fn run_factory<'j>(
        &self,
        jobs: Vec<&'j Definition>,
        submission: &Submission,
        workflow_number: u64,
    ) -> Result<RunFactory<'j>, Error>
    where
        'a: 'j,
    {
        jobs.iter().try_for_each(|it| self.authorize(it))?;
        validate(submission)?;
        jobs.iter()
            .try_for_each(|it| check_gang_bytes(&it.job, &submission.env))
            .map_err(|why| Error::invalid("/env", why))?;
        Ok(RunFactory {
            jobs,
            origin: Origin {
                request: self.digest.clone(),
                priority: submission.priority,
                env: submission.env.clone(),
                ..Origin::default()
            },
            submitter: self.cx.rights.principal(),
            id_seed: self.run_id_seed(workflow_number),
            limits: self.cx.limits,
            now: self.cx.now,
            wall: self.cx.wall,
        })
    }

    /// The seed of the suffix of a run id. It includes the epoch, which changes at each restore, because a cluster that
    /// was restored from a backup repeats sequence numbers.
    fn run_id_seed(&self, workflow_number: u64) -> u64 {
        let write_id = format!("{}/{}", self.draft.epoch(), self.draft.next_sequence());
        xxh3_64(write_id.as_bytes()).wrapping_add(workflow_number)
    }

    /// The runs that an earlier copy of this request has created.
    fn runs_of_first_copy(&self) -> impl Iterator<Item = &'a RunKey> {
        // `submissions` is a sorted set of (digest, run), so the runs of one request are adjacent.
        let submissions = self.digest.iter().flat_map(|digest| {
            let lowest_entry = (digest.clone(), RunKey::default());
            let from_digest_on = self.catalog.submissions.range(lowest_entry..);
            from_digest_on.take_while(move |(request, _)| request == digest)
        });
        submissions.map(|(_, key)| key).filter(|key| {
            let run = self.catalog.runs.get(*key);
            run.is_some_and(|run| !self.catalog.is_job_removed(run))
        })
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
