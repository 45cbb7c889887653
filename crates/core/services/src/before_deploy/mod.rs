//! The runs of `beforeDeploy`, a command that must succeed before a new version of an app starts.
//!
//! The command runs as a job. The version stores its phase: `Due`, then `Started`, and then `Failed`, or none after a
//! success. One Raft log entry both creates the run and stores `Started`, so a new leader neither repeats nor loses
//! it.

mod job;

use regency_state::DocumentWrite;
use regency_types::ClusterTime;
use regency_workload::before_deploy::{JobOrder, JobRunner, RunStatus};
use regency_workload::restore;

pub use self::job::job_id;
pub(crate) use self::job::task_demand;
use crate::document::DocumentKey;
use crate::rollout::{self, Event, Migration};
use crate::{Catalog, Definition, Error, PathId, Service};

/// The length at which the cause of a failure is cut. The cause is stored in the app's document, where the request that
/// defines the app leaves enough space for it.
const CAUSE_BYTES_MAX: usize = 300;

/// The writes that advance the phase of one app, or else clean up one job. `jobs` must not be older than `catalog`.
#[must_use]
pub fn next_writes(
    catalog: &Catalog,
    jobs: &dyn JobRunner,
    now: ClusterTime,
) -> Option<Vec<DocumentWrite>> {
    // Nothing advances while a restored cluster does not know yet what its agents run.
    if restore::awaits_agents(&catalog.state) {
        return None;
    }
    let mut blocked = catalog
        .blocked_apps
        .iter()
        .filter_map(|id| catalog.service(id));
    blocked
        .find_map(|service| advance(catalog, service, jobs, now))
        .or_else(|| next_clean_up(catalog, jobs))
}

/// The writes for the first app whose `beforeDeploy` job must be stopped or removed.
fn next_clean_up(catalog: &Catalog, jobs: &dyn JobRunner) -> Option<Vec<DocumentWrite>> {
    jobs.apps()
        .into_iter()
        .filter_map(|id| catalog.service(&PathId::new(id).ok()?))
        .map(|service| clean_up(service, jobs))
        .find(|writes| !writes.is_empty())
}

/// The writes that move an app to its next phase, or `None` if it stays in its current phase. If the command starts
/// now, they include the writes that create its run.
fn advance(
    catalog: &Catalog,
    service: &Service,
    jobs: &dyn JobRunner,
    now: ClusterTime,
) -> Option<Vec<DocumentWrite>> {
    let state = &catalog.state;
    let definition = service.definition()?;
    let job = job_id(&service.id);
    let must_wait = || {
        service.awaits_dependencies(catalog)
            || service.hold_reason().is_some()
            || jobs.is_busy(&job)
    };
    let is_before_restore = |time: ClusterTime| {
        restore::restored_at(state).is_some_and(|restored_at| time <= restored_at)
    };
    let change = match service.rollout.migration()? {
        Migration::Failed { .. } => return None,
        Migration::Started {
            run, awaits_room, ..
        } => match jobs.status(&job, run) {
            RunStatus::Running if *awaits_room => PhaseChange {
                phase: Some(Migration::Started {
                    run: run.clone(),
                    since: now,
                    awaits_room: false,
                }),
                job_writes: Vec::new(),
            },
            RunStatus::Waiting | RunStatus::Running => return None,
            RunStatus::Succeeded => PhaseChange::success(),
            RunStatus::Failed(cause) => PhaseChange::failure(Some(run), &cause),
        },
        Migration::Due { since } if is_before_restore(*since) => PhaseChange::failure(
            None,
            "it was due in the restored backup, and may have run since",
        ),
        Migration::Due { .. } if must_wait() => return None,
        Migration::Due { .. } => start_run(definition, jobs, now)?,
    };
    let mut writes = change.job_writes;
    let after = rollout::next(catalog, service, Event::Migrated(change.phase), now);
    writes.extend(service.rollout_write(state, &after));
    // A request that was planned before this entry would copy the earlier phase into its version. Rewriting the head
    // document, which every request expects to find unchanged, makes such a request fail.
    writes.push(DocumentKey::Head.put(
        state,
        &catalog.last_written_version,
        definition.author.as_deref(),
    ));
    Some(writes)
}

/// The next phase of an app, and the writes that must be in the same log entry.
struct PhaseChange {
    phase: Option<Migration>,
    job_writes: Vec<DocumentWrite>,
}

impl PhaseChange {
    /// A success has no phase of its own: it is stored by clearing the phase.
    fn success() -> Self {
        Self {
            phase: None,
            job_writes: Vec::new(),
        }
    }

    /// The phase `Failed`, with the start of `cause` on one line. `run` is `None` if no run was started.
    fn failure(run: Option<&String>, cause: &str) -> Self {
        let cause = cause
            .char_indices()
            .take_while(|(offset, _)| *offset < CAUSE_BYTES_MAX)
            .map(|(_, it)| if it.is_control() { ' ' } else { it })
            .collect();
        Self {
            phase: Some(Migration::Failed {
                run: run.cloned(),
                cause,
            }),
            job_writes: Vec::new(),
        }
    }
}

/// The change to `Started`, or to `Failed` if the job is refused. `None` if the app has no `beforeDeploy`.
fn start_run(
    definition: &Definition,
    jobs: &dyn JobRunner,
    now: ClusterTime,
) -> Option<PhaseChange> {
    let order = JobOrder {
        body: job::body(definition)?,
        upstreams: &definition.upstreams,
        author: definition.author.as_deref(),
    };
    Some(match jobs.start(&order) {
        Ok((run, job_writes)) => PhaseChange {
            phase: Some(Migration::Started {
                run,
                since: now,
                awaits_room: true,
            }),
            job_writes,
        },
        Err(error) => PhaseChange::failure(None, &describe_refusal(&error)),
    })
}

fn describe_refusal(error: &Error) -> String {
    let Error::Invalid(fields) = error else {
        return format!("its job was refused: {error}");
    };
    let messages: Vec<_> = fields
        .iter()
        .map(|field| format!("{} {}", field.path, field.message))
        .collect();
    format!("its job is invalid: {}", messages.join("; "))
}

/// Removes the job of a deleted app, or stops a run that no version waits for. A command that has begun is left to
/// finish: half a migration is worse than a needless one.
fn clean_up(service: &Service, jobs: &dyn JobRunner) -> Vec<DocumentWrite> {
    let job = job_id(&service.id);
    if matches!(service.rollout.migration(), Some(Migration::Started { .. })) {
        Vec::new()
    } else if service.deletion_version().is_some() && !jobs.is_busy(&job) {
        jobs.remove(&job)
    } else {
        jobs.stop_unstarted(&job)
    }
}
