//! The creation of the runs for one due time of a schedule, under its concurrency policy.
//!
//! A due time starts a *workflow*: one run of the job and of each job that dependencies join with
//! it. A *backfill* is a user's request to run past due times.
//!
//! The job engine adds the new runs to a *draft*, which collects the changes of one log entry. Runs are kept in the
//! *store*, a part of the replicated state with a limited size, so a due time is missed if they do not fit.

use std::collections::BTreeSet;

use regency_types::WallTime;
use regency_workload::store::StoreSize;
use xxhash_rust::xxh3::xxh3_64;

use super::Inputs;
use crate::conditions::survives_replacement;
use crate::cron::Dialect;
use crate::draft::{Admission, Draft, reserved_size};
use crate::job::MissCause;
use crate::run::{Origin, REPLACED_REASON, ScheduledTime};
use crate::run_factory::RunFactory;
use crate::spec::{ConcurrencyPolicy, Schedule};
use crate::workflow::JobGraph;
use crate::{Catalog, Definition, JobId};

/// The result of trying to start the runs of a due time.
pub(super) enum StartResult {
    Started,
    Missed(MissCause),
    /// The stops of the runs to replace did not all fit into this log entry. The due time stays pending, so the engine's
    /// next round tries again.
    NextRound,
}

/// Creates the runs of one due time, as far as the concurrency policy and the store allow.
pub(super) fn start_workflow(
    inputs: Inputs<'_>,
    definition: &Definition,
    schedule: &Schedule,
    time: WallTime,
    draft: &mut Draft<'_>,
) -> StartResult {
    let catalog = inputs.catalog;
    let job = &definition.job.id;
    let policy = schedule.concurrency_policy;
    let workflow = JobGraph::from_catalog(catalog).workflow(job);
    let all_unfinished = || workflow.iter().flat_map(|id| catalog.unfinished_runs(id));
    if policy == ConcurrencyPolicy::Forbid && would_overlap(catalog, &workflow, draft) {
        return StartResult::Missed(MissCause::Overlap);
    }
    // Runs of a backfill are neither replaced nor counted as an overlap. New runs wait for them instead.
    let follows_backfill =
        policy != ConcurrencyPolicy::Allow && all_unfinished().any(|it| it.origin.is_backfill);
    // An exclusive run waits for the end of all earlier runs of its workflow.
    let is_exclusive = match policy {
        ConcurrencyPolicy::Allow => false,
        ConcurrencyPolicy::Forbid => follows_backfill,
        ConcurrencyPolicy::Replace | ConcurrencyPolicy::Queue => true,
    };
    let due = ScheduledTime {
        job: job.clone(),
        schedule: schedule.id.clone(),
        time,
    };
    let mut run_factory = run_factory(inputs, definition, &workflow, due);
    run_factory.origin.is_exclusive = is_exclusive;
    let runs = run_factory.create_runs(draft);
    let size = reserved_size(&runs);
    if !has_store_room(draft, &run_factory, &workflow, policy, size) {
        return StartResult::Missed(MissCause::StoreFull);
    }
    if policy == ConcurrencyPolicy::Replace {
        let replaced = all_unfinished()
            .filter(|it| !it.origin.is_backfill && !survives_replacement(catalog, it));
        let stopped = draft.stop_runs(replaced, REPLACED_REASON);
        if stopped.remaining > 0 {
            return StartResult::NextRound;
        }
    }
    for mut run in runs {
        // While a run is queued behind a backfill, the time does not count towards its deadlines.
        run.is_queued_for_backfill = follows_backfill;
        let waits_for_no_run = run.parents.is_empty() && !is_exclusive;
        // A schedule's starting deadline limits how late a run is created. In Metronome it also limits how late the run
        // launches its first task, so the run gets a copy.
        if schedule.dialect == Dialect::Metronome && waits_for_no_run {
            run.starting_deadline_seconds = Some(schedule.starting_deadline_seconds);
        }
        draft.put_run(run);
    }
    StartResult::Started
}

/// The creator of one run for each job of `workflow`. The author of the scheduled job counts as their submitter.
fn run_factory<'a>(
    inputs: Inputs<'a>,
    scheduled_job: &'a Definition,
    workflow: &BTreeSet<&JobId>,
    due: ScheduledTime,
) -> RunFactory<'a> {
    let catalog = inputs.catalog;
    let id_seed = xxh3_64(format!("{}/{}", due.job, due.schedule).as_bytes());
    RunFactory {
        jobs: workflow
            .iter()
            .filter_map(|id| Some(&**catalog.definition(id)?))
            .collect(),
        origin: Origin {
            due: Some(due),
            ..Origin::default()
        },
        submitter: scheduled_job.author.as_deref(),
        id_seed,
        limits: inputs.limits,
        now: inputs.now,
        wall: inputs.wall,
    }
}

/// Whether the store accepts new runs of this `size`.
///
/// An `Admission` is a level up to which the store may be filled. Scheduled runs may normally fill it almost completely
/// (`Schedule`). A workflow whose unfinished runs have piled up to over a quarter of the store is refused at a lower
/// level (`Backlog`). Otherwise it would fill the store until other jobs lose their history.
fn has_store_room(
    draft: &Draft<'_>,
    run_factory: &RunFactory<'_>,
    workflow: &BTreeSet<&JobId>,
    policy: ConcurrencyPolicy,
    size: StoreSize,
) -> bool {
    let limits = run_factory.limits;
    let has_room_for = |admission| draft.has_room(limits, admission, run_factory.submitter, size);
    // With `Replace`, the new runs stop the earlier ones.
    let can_pile_up = policy != ConcurrencyPolicy::Replace;
    let is_store_filling_up = || !has_room_for(Admission::Backlog);
    // Only the runs that already exist count as piled up, not the new ones.
    let no_extra_size = StoreSize::default();
    let has_piled_up = || draft.has_large_backlog(limits, workflow, no_extra_size);
    if can_pile_up && is_store_filling_up() && has_piled_up() {
        return false;
    }
    has_room_for(Admission::Schedule)
}

/// Whether earlier work of a workflow is still going on, apart from backfills and the runs that `draft` ends.
fn would_overlap(catalog: &Catalog, workflow: &BTreeSet<&JobId>, draft: &Draft<'_>) -> bool {
    let has_unfinished_run = workflow
        .iter()
        .flat_map(|id| catalog.unfinished_runs(id))
        .filter(|run| !run.origin.is_backfill)
        .filter_map(|run| draft.run(&run.key))
        .any(|run| run.end.is_none());
    // After a restore, agents may run tasks that were launched after the backup, and that no run records.
    let has_unrecorded_tasks = |id: &JobId| catalog.oldest_run_with_orphans(id).is_some();
    has_unfinished_run
        || workflow
            .iter()
            .any(|id| has_unrecorded_tasks(id) || has_removed_run(catalog, id))
}

/// Whether the job was removed and defined again, and a run from before the removal is still being stopped.
fn has_removed_run(catalog: &Catalog, id: &JobId) -> bool {
    catalog.jobs.get(id).is_some_and(|job| {
        let oldest_run = job.unfinished.get_min();
        oldest_run
            .is_some_and(|(creation_sequence, _)| *creation_sequence < job.last_removal_sequence())
    })
}
