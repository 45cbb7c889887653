//! The requests that store and remove the definitions of jobs.
//!
//! Each change of a job is stored as a new version, whose *author* is the principal with whose
//! rights it runs. Its *upstreams* are the ports of apps that its tasks connect to. The *draft*
//! collects the writes of one request.

use std::sync::Arc;

use regency_api::jobs::{Applied, AppliedJob, Stopped};
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::Error;
use regency_workload::application::check_member;
use regency_workload::stable_ports::{PortTable, role_of_missing_app};
use serde_json::Value;

use super::{RequestPlanner, ResponseSubject};
use crate::document::DocumentKey;
use crate::job::JobVersion;
use crate::spec::{self, JobSpec};
use crate::{Definition, JobId};

/// Most jobs in one request; each takes two writes.
const JOBS_MAX: usize = 2_000;

impl RequestPlanner<'_> {
    pub(super) fn apply(&mut self, body: &Value) -> Result<ResponseSubject, Error> {
        let Value::Array(list) = body else {
            return self.store(vec![spec::read(body, self.cx.defaults)?], |_, error| error);
        };
        if list.len() > JOBS_MAX {
            return Err(Error::invalid(
                "/",
                format!("has {} jobs; the limit is {JOBS_MAX}", list.len()),
            ));
        }
        let locate = |n: usize, error: Error| error.with_path_prefix(&format!("/({n})"));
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
    ) -> Result<ResponseSubject, Error> {
        if let [job] = &jobs[..]
            && let Some(before) = self.catalog.definition(&job.id)
            && only_switches_schedules_off(&before.job, job)
        {
            return self.switch_schedules_off(job, before);
        }
        self.check_jobs(&jobs, locate)?;
        let applied_jobs = jobs
            .iter()
            .map(|job| {
                let upstreams = self.bind_upstreams(job)?;
                Ok(self.write_version(job, upstreams, self.cx.rights.principal()))
            })
            .collect::<Result<_, Error>>()?;
        self.check_fits()?;
        Ok(ResponseSubject::Jobs(Applied {
            jobs: applied_jobs,
            plan: Vec::new(),
        }))
    }

    /// Stores a change that only switches schedules off, which is treated like stopping the job. It skips the usual
    /// checks, so that it works even if the store is full.
    fn switch_schedules_off(
        &mut self,
        job: &JobSpec,
        before: &Definition,
    ) -> Result<ResponseSubject, Error> {
        // A schedule starts the job's whole workflow, that is, all jobs that are joined with it by dependencies.
        // The caller therefore needs the right to stop each of them.
        self.workflow_jobs(&job.id)
            .iter()
            .try_for_each(|definition| self.authorize_stop(definition))?;
        // The job keeps its author, since the caller may lack the right to its secrets.
        let applied_jobs =
            vec![self.write_version(job, before.upstreams.clone(), before.author.as_deref())];
        Ok(ResponseSubject::Jobs(Applied {
            jobs: applied_jobs,
            plan: Vec::new(),
        }))
    }

    /// Resolves the upstreams of a job to stable ports, which stay the same when the instances of an app move.
    pub(crate) fn bind_upstreams(&mut self, job: &JobSpec) -> Result<BoundUpstreams, Error> {
        let may_run_in_this_cluster = || self.cx.clusters.includes_home(job);
        if job.run.upstreams.is_empty() || !may_run_in_this_cluster() {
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
        // An upstream records the role of its app. Otherwise another team could receive the traffic by creating an app
        // with that id. The role is the first of these that exists:
        // 1. the role that the app has now;
        // 2. the role from the job's earlier binding to that app;
        // 3. the job's own role, if the cluster has ACLs.
        // Without any of them, the role is recorded as undecided.
        let earlier_bindings = stored.map(|it| &it.upstreams);
        let own_role = job.run.roles().first().filter(|_| cx.rights.has_acls());
        let ports = self.ports.get_or_insert_with(|| PortTable::read(cx.state));
        ports.bind(
            &job.run.upstreams,
            cx.stable_ports,
            cx.rights.principal(),
            |app| {
                let role_of_existing_app = (cx.role_of_app)(app);
                role_of_existing_app.unwrap_or_else(|| {
                    role_of_missing_app(
                        cx.state,
                        app,
                        earlier_bindings,
                        own_role.map(String::as_str),
                    )
                })
            },
        )
    }

    /// Adds a new version of a job to the draft, unless nothing has changed. In both cases the current
    /// definition is appended to `self.definitions`, where later steps of the request find it to check it or to start a
    /// run.
    pub(crate) fn write_version(
        &mut self,
        job: &JobSpec,
        upstreams: BoundUpstreams,
        author: Option<&str>,
    ) -> AppliedJob {
        let before = self.catalog.definition(&job.id);
        let is_unchanged = before.is_some_and(|old| {
            old.job == *job && old.upstreams == upstreams && old.author.as_deref() == author
        });
        if is_unchanged {
            self.definitions.extend(before.cloned());
            return self.applied_job(job, "unchanged");
        }
        let version = self.draft.next_sequence();
        let definition = Arc::new(Definition {
            author: author.map(str::to_owned),
            version,
            job: job.clone(),
            upstreams,
            // A job that lists its clusters records the name that this cluster has now.
            home: if job.run.clusters.is_empty() {
                None
            } else {
                self.cx.clusters.home.map(str::to_owned)
            },
            // The digest identifies this request, so that a retry with the same idempotency key is recognized.
            request: self.digest.clone(),
            ..Definition::default()
        });
        self.definitions.push(Arc::clone(&definition));
        let key = DocumentKey::Job(job.id.clone(), version);
        self.draft
            .put(key, &JobVersion::Defined(definition), author);
        self.reset_schedule_cursors(job, before.map_or(&[], |it| &it.job.schedules));
        let change = if before.is_some() {
            "changed"
        } else {
            "created"
        };
        self.applied_job(job, change)
    }

    /// Removes a job that has left its application. While runs are unfinished it only loses its schedules, so that a
    /// renamed job is not due under both names. Applying it again brings them back.
    pub(super) fn prune(
        &mut self,
        id: &JobId,
        application: &str,
    ) -> Result<ResponseSubject, Error> {
        let stop_runs = false;
        if self.catalog.definition(id).is_none() {
            return self.remove(id, stop_runs);
        }
        let before = self.stoppable_job(id)?;
        check_member(id, before.job.application.as_deref(), application)?;
        // It has to outlast the jobs that depend on it.
        let awaited = match self.catalog.children_of(id).next() {
            Some(_) => self.workflow_jobs(id),
            None => vec![before],
        };
        let remaining = awaited
            .iter()
            .map(|it| self.catalog.unfinished_runs(&it.job.id).count())
            .sum();
        if remaining == 0 {
            return self.remove(id, stop_runs);
        }
        let unscheduled = JobSpec {
            schedules: Vec::new(),
            ..before.job.clone()
        };
        self.switch_schedules_off(&unscheduled, before)?;
        Ok(ResponseSubject::Stopped(Stopped {
            stopped: 0,
            remaining,
        }))
    }

    pub(super) fn remove(&mut self, id: &JobId, stop_runs: bool) -> Result<ResponseSubject, Error> {
        let newest = self
            .catalog
            .jobs
            .get(id)
            .and_then(|it| it.versions.get_max());
        // A retry of the request that removed the job succeeds again.
        if let Some((_, JobVersion::Removed { request, .. })) = newest
            && self.is_repetition_of(request.as_ref())
        {
            return Ok(ResponseSubject::Stopped(Stopped::default()));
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
        let removal = JobVersion::Removed {
            at: self.cx.now,
            request: self.digest.clone(),
        };
        self.draft
            .remove_job(id, &removal, self.cx.rights.principal());
        Ok(ResponseSubject::Stopped(Stopped {
            stopped,
            remaining: 0,
        }))
    }
}

/// Whether a change does nothing but disable or remove schedules.
fn only_switches_schedules_off(before: &JobSpec, after: &JobSpec) -> bool {
    // Repeat only the removals and disablings on a copy. Any other change leaves it different from `after`.
    let mut reduced = before.clone();
    reduced.schedules.retain_mut(|schedule| {
        let Some(kept) = after.schedules.iter().find(|it| it.id == schedule.id) else {
            return false;
        };
        if !kept.enabled {
            schedule.enabled = false;
        }
        true
    });
    before != after && reduced == *after
}
