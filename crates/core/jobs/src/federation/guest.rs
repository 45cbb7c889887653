//! Guests: the runs that another cluster, their *home*, has placed in this one.
//!
//! The home sends the job's definition as a *template*. Each distinct template is stored here as a
//! job of its own, `peer.HOME.JOB.DIGEST`, which never changes and is removed when it is unused.
//!
//! A template names two principals: the *author*, who defined the job, and the *submitter*, who started the run.
//! `GuestJob::read` checks that both may run the job in this cluster. `GuestJob::start` then adds a run to the *draft*
//! of a `RequestPlanner`, which collects the writes of one request.

use std::sync::Arc;

use regency_api::jobs::Submission;
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::pattern::PatternBudget;
use regency_workload::store::StoreSize;
use regency_workload::template::Environment;
use regency_workload::{Denial, Error, Rights, RunAs, Violations};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::message::{BYTES_MAX, JobTemplate, StartOrder, json_bytes};
use super::record::PlacementId;
use crate::draft::Admission;
use crate::request::{Context, RequestPlanner};
use crate::run::Run;
use crate::view::View;
use crate::workflow::JobGraph;
use crate::{Definition, JobId, spec};

const JOB_PREFIX: &str = "peer.";
const DIGEST_DIGITS: usize = 16;
/// The part `JOB` of an id is cut to this length.
const HOME_JOB_ID_CHARS_MAX: usize = 100;
/// For how long the job of a guest stays after its last run.
const JOB_LIFETIME_SECONDS: u32 = 3600;

/// Whether an id has the form `peer.HOME.JOB.DIGEST`, which clients cannot define or start.
#[must_use]
pub fn is_guest_job(id: &str) -> bool {
    let Some(rest) = id.strip_prefix(JOB_PREFIX) else {
        return false;
    };
    let Some((home_and_job, digest)) = rest.rsplit_once('.') else {
        return false;
    };
    home_and_job.contains('.')
        && digest.len() == DIGEST_DIGITS
        && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A template that may run here.
pub(super) struct GuestJob {
    pub(super) definition: Definition,
    submitter: Option<String>,
    has_acls: bool,
}

/// Lets a `RequestPlanner` act in the name of the job's author. It is refused nothing, because [`GuestJob::read`] checks
/// the ACLs itself, and returns no job that they forbid.
impl Rights for GuestJob {
    fn principal(&self) -> Option<&str> {
        self.definition.author.as_deref()
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        true
    }

    fn has_acls(&self) -> bool {
        self.has_acls
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}

impl GuestJob {
    /// Parses a template, and checks it as if its author and its submitter had each sent it to this cluster. The caller
    /// has already translated both into principals of this cluster. Nothing is stored.
    pub(super) fn read(
        template: JobTemplate,
        home: &str,
        view: &View<'_>,
        cx: Context<'_>,
        patterns: &mut PatternBudget,
    ) -> Result<Self, Error> {
        let job = parse_job(&template, home, cx, patterns)?;

        // `authorize` checks the author of a definition. To check the submitter, that principal is named as the author.
        let mut definition = Definition {
            job,
            author: template.submitter.clone(),
            ..Definition::default()
        };
        (view.reader.authorize)(&definition)?;
        definition.author = template.author;

        let mut guest = Self {
            definition,
            submitter: template.submitter,
            has_acls: cx.rights.has_acls(),
        };
        guest.definition.upstreams = guest.check_and_bind_upstreams(view, cx)?;
        guest.check_launch(view)?;
        Ok(guest)
    }

    /// Applies the checks for a job that is defined in this cluster, and resolves the ports of the apps that it connects
    /// to. Those are needed before the job is stored, since only agents that forward them can run it.
    fn check_and_bind_upstreams(
        &self,
        view: &View<'_>,
        cx: Context<'_>,
    ) -> Result<BoundUpstreams, Error> {
        let job = &self.definition.job;
        let as_author = Context { rights: self, ..cx };
        let mut dry_run = RequestPlanner::new(view.catalog, as_author, None);
        dry_run.check_job(&JobGraph::from_catalog(view.catalog), job)?;
        dry_run.bind_upstreams(job)
    }

    /// Checks that the author has the rights and secrets that the job needs here. Some pools of resources charge
    /// credits for their CPUs; in such a pool, the run also needs a budget to pay from.
    fn check_launch(&self, view: &View<'_>) -> Result<(), Error> {
        let run = Run {
            submitter: self.submitter.clone(),
            ..Run::default()
        };
        match view.launch_obstacle(&run, &self.definition) {
            Some(obstacle) => Err(Error::Forbidden(obstacle)),
            None => Ok(()),
        }
    }

    /// Adds a run to the planner's draft, and the job if it is new. After an error the draft is as before.
    pub(super) fn start<'a>(
        &'a self,
        planner: &mut RequestPlanner<'a>,
        id: PlacementId,
        start: &StartOrder,
    ) -> Result<(), Error> {
        self.check_order(start)?;
        // One planner serves all jobs in the home's request, so it has to be switched to this job's author.
        planner.cx.rights = self;
        let mut run = self.create_run(planner, id, start)?;
        self.check_store_room(planner, &run)?;
        run.version = self.store(planner)?.version;
        planner.draft.put_run(run);
        Ok(())
    }

    /// Creates the run as if it had been submitted here, and adjusts it to the home's order.
    fn create_run(
        &self,
        planner: &RequestPlanner<'_>,
        id: PlacementId,
        start: &StartOrder,
    ) -> Result<Run, Error> {
        let submission = Submission {
            priority: Some(start.priority),
            ..Submission::default()
        };
        let mut run_factory =
            planner.run_factory(vec![&self.definition], &submission, id.number)?;
        // The factory would otherwise record the planner's principal, the author, as the submitter.
        run_factory.submitter = self.submitter.as_deref();
        run_factory.origin.env.clone_from(&start.env);
        // The factory creates one run for each job, and was given one job.
        let mut run = run_factory.create_runs(&planner.draft).remove(0);

        // A new run has the indexes of all its tasks pending, but the home may request only some.
        let omits_indexes = start.indexes != run.pending;
        run.selection = omits_indexes.then(|| start.indexes.clone());
        run.pending = start.indexes.clone();
        run.has_children = start.has_children;
        run.guest_placement = Some(id);
        // This updates `reserved_bytes`, the space in the job store to which the adjusted run may grow before it ends.
        run.set_definition_and_reserve(&self.definition, run.limits);
        Ok(run)
    }

    fn check_store_room(&self, planner: &RequestPlanner<'_>, run: &Run) -> Result<(), Error> {
        // Up to three documents are written: the run, its job and the job's record. As an estimate, each counts as large
        // as the job's JSON.
        let n_documents = 3;
        let size = StoreSize::new(
            n_documents,
            run.reserved_bytes + n_documents * json_bytes(&self.definition.job),
        );
        if !planner.draft.has_room(
            planner.cx.limits,
            Admission::Request,
            self.submitter.as_deref(),
            size,
        ) {
            return Err(Error::Forbidden("its job store is full".to_owned()));
        }
        Ok(())
    }

    /// Checks the variables and indexes that the home has sent for one run.
    fn check_order(&self, start: &StartOrder) -> Result<(), Error> {
        let job = &self.definition.job;
        let mut violations = Violations::default();
        Environment::from(start.env.clone()).validate(&mut violations);
        if json_bytes(&start.env) > BYTES_MAX {
            violations.add("/env", format!("has more than {BYTES_MAX} bytes"));
        }
        if let Err(error) = spec::check_gang_bytes(job, &start.env) {
            violations.add("/env", error);
        }
        let last_index = start.indexes.last();
        let is_in_range = last_index.is_some_and(|last| last < job.run.n_indexes());
        let splits_gang = job.run.gang.is_some_and(|size| size != start.indexes.len());
        if !is_in_range || splits_gang {
            violations.add("/indexes", "are not those of the job");
        }
        violations.into_result()
    }

    /// Adds the job to the planner's draft unless it is there or stored already, and returns its
    /// definition.
    fn store(&self, planner: &mut RequestPlanner<'_>) -> Result<Arc<Definition>, Error> {
        let job = &self.definition.job;
        if let Some(stored) = planner.definitions.iter().find(|it| it.job.id == job.id) {
            // The digest in the id is not cryptographic, so equal ids need not mean equal jobs.
            return if stored.job == *job && stored.author == self.definition.author {
                Ok(Arc::clone(stored))
            } else {
                Err(Error::Conflict(
                    "another definition has the same digest".to_owned(),
                ))
            };
        }
        let upstreams = planner.bind_upstreams(job)?;
        planner.write_version(job, upstreams, self.principal());
        Ok(Arc::clone(
            planner.definitions.last().expect("it was just written"),
        ))
    }
}

/// Parses the job of a template, and gives it the id and the lifetime of a guest's job.
fn parse_job(
    template: &JobTemplate,
    home: &str,
    cx: Context<'_>,
    patterns: &mut PatternBudget,
) -> Result<spec::JobSpec, Error> {
    let mut job = spec::read(&template.job, cx.defaults)?;
    let has_fields_of_home =
        !job.schedules.is_empty() || !job.dependencies.is_empty() || !job.run.clusters.is_empty();
    if has_fields_of_home {
        return Err(Error::invalid(
            "/",
            "schedules, dependencies and clusters stay at home",
        ));
    }
    patterns.charge(&job.run.placement.rules(), "/run/placement/constraints")?;
    job.id = guest_job_id(&job, home, template.author.as_deref())?;
    job.run.remove_after_seconds = Some(JOB_LIFETIME_SECONDS);
    Ok(job)
}

/// The id `peer.HOME.JOB.DIGEST` under which a job of `home` is stored here.
fn guest_job_id(job: &spec::JobSpec, home: &str, author: Option<&str>) -> Result<JobId, Error> {
    let digest = xxh3_64(json!([job, author]).to_string().as_bytes());
    let stem = format!("{:.HOME_JOB_ID_CHARS_MAX$}", job.id.as_str());
    let id = format!(
        "{JOB_PREFIX}{home}.{}.{digest:0DIGEST_DIGITS$x}",
        stem.trim_end_matches(['.', '-'])
    );
    JobId::new(&id).map_err(|error| Error::invalid("/id", error))
}
