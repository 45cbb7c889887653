//! The conditions that a run must meet before it launches a task, apart from resources. The engine
//! acts on them and the status shows them, so the reported reason is the real one.
//!
//! A run's *parents* are the runs that it depends on. *Orphans* are live tasks that a restored
//! backup does not know.

use crate::conditions::unfinished_ancestor;
use crate::overlap::{earlier_run, overlapping_orphan, rival_with_tasks};
use crate::run::{Outcome, Run};
use crate::spec::Condition;
use crate::{Catalog, JobId, RunKey};

/// The first condition that a run does not meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Blocker {
    /// A dependency has ended otherwise than required, so the run is skipped for this reason.
    Unsatisfiable(String),
    /// The cluster was restored from a backup. The run may have started after that was taken, and
    /// must not start twice.
    Held,
    /// The cluster was restored, and does not know yet what its agents run.
    AgentsAwaited,
    /// It must not overlap with the orphan tasks of this run.
    Orphan(RunKey),
    /// The run of this job has not ended.
    Dependency(JobId),
    /// This earlier run of the workflow has not ended.
    EarlierRun(RunKey),
    /// Only after a restore: this run of the workflow, earlier or later, has tasks, and the two must not overlap.
    ActiveRun(RunKey),
    /// The run was handed to a peer cluster, or a peer is to be tried before this cluster.
    Peer,
    /// Its home cluster holds it, because its author has lost the rights there.
    Home,
}

/// The first condition that keeps a run from launching in this cluster, if any does.
pub(crate) fn blocker(catalog: &Catalog, run: &Run) -> Option<Blocker> {
    let blocker = blocker_in_any_cluster(catalog, run);
    if blocker.is_none() && run.is_left_to_peers() {
        return Some(Blocker::Peer);
    }
    blocker.or(run.is_held_by_home.then_some(Blocker::Home))
}

/// The conditions that apply wherever the run executes: here, or in a peer, which is another cluster that its job names.
fn blocker_in_any_cluster(catalog: &Catalog, run: &Run) -> Option<Blocker> {
    let restore_blocker = blocker_after_restore(catalog, run);
    // A run that has started has met its dependencies. They are checked again only after a restore,
    // since the backup may lack the end of a parent.
    if run.started.is_some() && !catalog.is_restored() {
        return restore_blocker;
    }
    let parent_blocker = blocker_among_parents(catalog, run);
    // A run that can never start is skipped even while a restore blocks it.
    if matches!(parent_blocker, Some(Blocker::Unsatisfiable(_))) {
        return parent_blocker;
    }
    if let Some(blocker) = restore_blocker.or(parent_blocker) {
        return Some(blocker);
    }
    if run.started.is_none()
        && let Some(blocker) = blocker_of_first_launch(catalog, run)
    {
        return Some(blocker);
    }
    rival_with_tasks(catalog, run).map(Blocker::ActiveRun)
}

fn blocker_of_first_launch(catalog: &Catalog, run: &Run) -> Option<Blocker> {
    // In a chain A, B, C, the parent B may have been stopped while A still runs. C then waits for A.
    if let Some(ancestor) = unfinished_ancestor(catalog, run) {
        return Some(Blocker::Dependency(ancestor.key.job.clone()));
    }
    earlier_run(catalog, run).map(Blocker::EarlierRun)
}

/// The first parent whose end rules the run out, or else the first parent that it waits for.
fn blocker_among_parents(catalog: &Catalog, run: &Run) -> Option<Blocker> {
    let mut pending_dependency = None;
    for dependency in &run.parents {
        let id = &dependency.id;
        let parent = catalog.runs.get(&run.key.sibling(&dependency.id));
        let Some(end) = parent.and_then(|it| it.end) else {
            pending_dependency.get_or_insert_with(|| Blocker::Dependency(id.clone()));
            continue;
        };
        let is_met = match dependency.condition {
            Condition::Succeeded => end.outcome == Outcome::Succeeded,
            Condition::Failed => end.outcome.is_failure(),
            Condition::Done => true,
        };
        if is_met {
            continue;
        }
        if !run.may_have_tasks() {
            return Some(Blocker::Unsatisfiable(describe_unmet(id, end.outcome)));
        }
        // The run is under way although its dependency is not met. This can happen after a restore, when the
        // dependencies of started runs are checked again. Skipping the run would kill its tasks, so it is only kept
        // from launching more.
        pending_dependency.get_or_insert_with(|| Blocker::Dependency(id.clone()));
    }
    pending_dependency
}

/// The reason why a run is skipped whose parent `id` has ended otherwise than required.
fn describe_unmet(id: &JobId, outcome: Outcome) -> String {
    match outcome {
        Outcome::Succeeded => format!("{id} did not fail"),
        Outcome::Failed | Outcome::Lost | Outcome::Preempted => format!("{id} failed"),
        Outcome::TimedOut => format!("{id} timed out"),
        Outcome::Stopped => format!("{id} was stopped"),
        Outcome::Skipped => format!("{id} was skipped"),
    }
}

fn blocker_after_restore(catalog: &Catalog, run: &Run) -> Option<Blocker> {
    if catalog.is_held_after_restore(run) {
        Some(Blocker::Held)
    } else if catalog.awaits_agents_after_restore {
        Some(Blocker::AgentsAwaited)
    } else {
        overlapping_orphan(catalog, run).map(Blocker::Orphan)
    }
}
