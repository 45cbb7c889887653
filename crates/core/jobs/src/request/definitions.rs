//! Requests that store and remove definitions.
//!
//! Each change of a job is stored as a new version, whose *author* is the principal with whose
//! rights it runs. Its *upstreams* are the ports of apps that its tasks connect to. Jobs that
//! dependencies join are a *workflow*, and are checked together.
//!
//! The *draft* collects the writes of one request. A job's *home* is the cluster that stores it; it may run in others.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_api::jobs::{Applied, AppliedJob, Stopped};
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::Error;
use regency_workload::pattern::PatternBudget;
use regency_workload::stable_ports::{PortTable, role_of_missing_app};
use serde_json::Value;

use super::{RequestPlanner, Subject};
use crate::cron::Dialect;
use crate::document::Key;
use crate::job::Revision;
use crate::spec::{self, JobSpec};
use crate::workflow::Graph;
use crate::{Definition, JobId};

/// Most jobs in one request; each takes two writes.
const JOBS_MAX: usize = 2_000;

impl RequestPlanner<'_> {
    pub(super) fn apply(&mut self, body: &Value) -> Result<Subject, Error> {
        let Value::Array(list) = body else {
            return self.store(vec![spec::read(body, self.cx.defaults)?], |_, error| error);
        };
        if list.len() > JOBS_MAX {
            return Err(Error::invalid(
                "/",
                format!("has {} jobs; the limit is {JOBS_MAX}", list.len()),
            ));
        }
        let locate = |n: usize, error: Error| error.below(&format!("/({n})"));
        let read = |(n, body)| spec::read(body, self.cx.defaults).map_err(|error| locate(n, error));
        let jobs = list
            .iter()
            .enumerate()
            .map(read)
            .collect::<Result<_, _>>()?;
        self.store(jobs, locate)
    }

    /// Validates and stores jobs, all or none. `locate` prefixes an error with its job's position
    /// in the body.
    pub(super) fn store(
        &mut self,
        jobs: Vec<JobSpec>,
        locate: impl Fn(usize, Error) -> Error,
    ) -> Result<Subject, Error> {
        if let [job] = &jobs[..]
            && let Some(before) = self.catalog.definition(&job.id)
            && switches_schedules_off(&before.job, job)
        {
            // Switching schedules off works even in a full store. The job keeps its author, since
            // the caller may lack the right to its secrets.
            self.workflow_jobs(&job.id)
                .iter()
                .try_for_each(|it| self.authorize_stop(it))?;
            let jobs = vec![self.write(job, before.upstreams.clone(), before.author.as_deref())];
            return Ok(Subject::Jobs(Applied {
                jobs,
                plan: Vec::new(),
            }));
        }
        self.check_jobs(&jobs, locate)?;
        let jobs = jobs
            .iter()
            .map(|job| {
                let upstreams = self.bind_upstreams(job)?;
                Ok(self.write(job, upstreams, self.cx.rights.principal()))
            })
            .collect::<Result<_, Error>>()?;
        // Checks that the draft fits into one log entry and into the store.
        self.admit()?;
        Ok(Subject::Jobs(Applied {
            jobs,
            plan: Vec::new(),
        }))
    }

    /// Checks the jobs of one request: their patterns, then each job, then their workflows.
    fn check_jobs(
        &self,
        jobs: &[JobSpec],
        locate: impl Fn(usize, Error) -> Error,
    ) -> Result<(), Error> {
        let mut patterns = PatternBudget::default();
        for (n, job) in jobs.iter().enumerate() {
            patterns
                .charge(&job.run.placement.rules(), "/run/placement/constraints")
                .map_err(|error| locate(n, error))?;
        }
        let graph = Graph::new(self.catalog, jobs);
        let mut ids = BTreeSet::new();
        for (n, job) in jobs.iter().enumerate() {
            if !ids.insert(&job.id) {
                return Err(locate(
                    n,
                    Error::invalid("/id", format!("'{}' is defined twice", job.id)),
                ));
            }
            self.check_job(&graph, job)
                .map_err(|error| locate(n, error))?;
        }
        for (n, job) in jobs.iter().enumerate() {
            self.check_workflow(&graph, job)
                .map_err(|error| locate(n, error))?;
        }
        Ok(())
    }

    /// Checks that a job is valid here, and that the caller may run both it and its stored version.
    pub(crate) fn check_job(&self, graph: &Graph<'_>, job: &JobSpec) -> Result<(), Error> {
        let rights = self.cx.rights;
        let before = self.catalog.definition(&job.id);
        if let Some(stored) = before {
            self.authorize(stored)?;
        }
        spec::validate(job, before.map(|it| &it.job), self.cx.wall)?;
        rights.authorize(Some(&job.run.run_as()))?;
        self.cx.clusters.check(job, self.cx.state.feature_level())?;
        if self.cx.clusters.includes_home(job) {
            spec::validate_pools(job, self.cx.state)?;
        }
        self.check_feature_levels(job)?;
        self.check_dependencies(graph, job)
    }

    /// Checks that the cluster's feature level has everything that a job uses.
    fn check_feature_levels(&self, job: &JobSpec) -> Result<(), Error> {
        if !job.run.secrets.is_empty() || job.run.secret_uses().next().is_some() {
            Error::require_level(
                "a secret",
                regency_state::FEATURE_LEVEL_SECRETS,
                self.cx.state.feature_level(),
            )?;
        }
        if !job.run.files.is_empty() {
            Error::require_level(
                "'files'",
                regency_state::FEATURE_LEVEL_APPLICATIONS,
                self.cx.state.feature_level(),
            )?;
        }
        if job.run.remove_after_seconds.is_some() {
            Error::require_level(
                "'removeAfterSeconds'",
                regency_state::FEATURE_LEVEL_SHARED_STORE,
                self.cx.state.feature_level(),
            )?;
        }
        let mut command_parts = job.run.cmd.iter().chain(&job.run.args);
        if command_parts.any(|part| part.contains("REGENCY_OUTPUT")) {
            self.require_pipelines("$REGENCY_OUTPUT")?;
        }
        if job.schedules.iter().any(|it| it.dialect != Dialect::Cron) {
            self.require_pipelines("a schedule with Metronome's meaning")?;
        }
        Ok(())
    }

    /// Checks that the dependencies exist. One that the caller may not see counts as missing.
    fn check_dependencies(&self, graph: &Graph<'_>, job: &JobSpec) -> Result<(), Error> {
        let rights = self.cx.rights;
        for (n, parent) in job.dependencies.iter().enumerate() {
            let parent_job = graph.job(&parent.id);
            let is_visible = parent_job.is_some_and(|job| rights.may_view(Some(&job.run.run_as())));
            if !is_visible {
                let message = format!(
                    "job '{}' does not exist; create it first, or in the same request",
                    parent.id
                );
                return Err(Error::invalid(format!("/dependencies({n})/id"), message));
            }
        }
        Ok(())
    }

    /// A change of one job changes when the others of its workflow run, so it needs the rights for all of them.
    fn check_workflow<'g>(&self, graph: &Graph<'g>, job: &'g JobSpec) -> Result<(), Error> {
        let workflow = graph.workflow(&job.id);
        for other in workflow.iter().filter_map(|id| graph.job(id)) {
            let denied = |why| {
                Error::Forbidden(format!(
                    "'{}' is joined with a job that you may not run: {why}",
                    job.id
                ))
            };
            self.cx
                .rights
                .authorize(Some(&other.run.run_as()))
                .map_err(denied)?;
        }
        graph.validate(job, &workflow)
    }

    /// Resolves the upstreams of a job to stable ports.
    pub(crate) fn bind_upstreams(&mut self, job: &JobSpec) -> Result<BoundUpstreams, Error> {
        if job.run.upstreams.is_empty() || !self.cx.clusters.includes_home(job) {
            return Ok(BoundUpstreams::new());
        }
        let stored = self.catalog.definition(&job.id);
        // A change of schedules alone keeps the bindings. It must not connect the job to another
        // app that has taken an upstream's name since.
        if let Some(stored) =
            stored.filter(|it| it.job.run == job.run && it.job.schedules != job.schedules)
        {
            return Ok(stored.upstreams.clone());
        }
        let cx = self.cx;
        Error::require_level(
            "'upstreams'",
            regency_state::FEATURE_LEVEL_DISCOVERY,
            cx.state.feature_level(),
        )?;
        let before = stored.map(|it| &it.upstreams);
        let own_role = job.run.roles().first().filter(|_| cx.rights.has_acls());
        let ports = self.ports.get_or_insert_with(|| PortTable::read(cx.state));
        ports.bind(
            &job.run.upstreams,
            cx.stable_ports,
            cx.rights.principal(),
            |app| {
                (cx.role_of_app)(app).unwrap_or_else(|| {
                    role_of_missing_app(cx.state, app, before, own_role.map(String::as_str))
                })
            },
        )
    }

    /// Adds a new version of a job to the draft, unless nothing has changed.
    pub(crate) fn write(
        &mut self,
        job: &JobSpec,
        upstreams: BoundUpstreams,
        author: Option<&str>,
    ) -> AppliedJob {
        let before = self.catalog.definition(&job.id);
        let is_unchanged = before.is_some_and(|old| {
            old.job == *job && old.upstreams == upstreams && old.author.as_deref() == author
        });
        let change = match before {
            None => "created",
            Some(_) if is_unchanged => "unchanged",
            Some(_) => "changed",
        };
        if is_unchanged {
            self.definitions.extend(before.cloned());
        } else {
            let definition = Arc::new(Definition {
                author: author.map(str::to_owned),
                version: self.draft.head(),
                job: job.clone(),
                upstreams,
                home: self
                    .cx
                    .clusters
                    .home
                    .filter(|_| !job.run.clusters.is_empty())
                    .map(str::to_owned),
                request: self.digest.clone(),
                ..Definition::default()
            });
            self.definitions.push(Arc::clone(&definition));
            let key = Key::Job(job.id.clone(), self.draft.head());
            self.draft.put(key, &Revision::Defined(definition), author);
            self.start_schedules(job, before.map_or(&[], |it| &it.job.schedules));
        }
        self.applied(job, change)
    }

    pub(super) fn remove(&mut self, id: &JobId, stop_runs: bool) -> Result<Subject, Error> {
        let newest = self
            .catalog
            .jobs
            .get(id)
            .and_then(|it| it.versions.get_max());
        // A retry of the request that removed the job succeeds again.
        if let Some((_, Revision::Removed { request, .. })) = newest
            && self.is_repeated(request.as_ref())
        {
            return Ok(Subject::Stopped(Stopped::default()));
        }
        // Checks that the job exists, and that the caller may remove it.
        self.stoppable_job(id)?;
        let children: Vec<&str> = self.catalog.children_of(id).map(JobId::as_str).collect();
        if !children.is_empty() {
            let children = children.join(", ");
            return Err(Error::Conflict(format!(
                "Job '{id}' is a dependency of {children}; change or remove those first"
            )));
        }
        let stopped = self.catalog.unfinished_runs(id).count();
        if stopped > 0 && !stop_runs {
            // The words of Metronome's `JobSpecController`.
            return Err(Error::Conflict(
                "There are active job runs. Override with stopCurrentJobRuns=true".to_owned(),
            ));
        }
        let removal = Revision::Removed {
            at: self.cx.now,
            request: self.digest.clone(),
        };
        self.draft
            .remove_job(id, &removal, self.cx.rights.principal());
        Ok(Subject::Stopped(Stopped {
            stopped,
            remaining: 0,
        }))
    }
}

/// Whether a change does nothing but disable or remove schedules.
fn switches_schedules_off(before: &JobSpec, after: &JobSpec) -> bool {
    let mut reduced = before.clone();
    reduced.schedules.retain_mut(|schedule| {
        let successor = after.schedules.iter().find(|it| it.id == schedule.id);
        schedule.enabled &= successor.is_some_and(|it| it.enabled);
        successor.is_some()
    });
    before != after && reduced == *after
}
