//! The progress report on a *guest*: a run that another cluster, its *home*, has placed in this one. This cluster sends
//! the report to the home.
//!
//! Each task of a run has an *index*, and may take several *attempts*. The `launch` of an attempt is its number among
//! all launches of the run, and so identifies it.

use regency_types::DurationMs;
use regency_workload::framework::JOBS;
use xxhash_rust::xxh3::xxh3_64;

use super::message::{GuestEnd, GuestProgress};
use super::record::{ATTEMPTS_MAX, GuestAttempt, GuestId};
use crate::Catalog;
use crate::engine::command_start_time;
use crate::run::{IndexSet, Run};
use crate::view::View;

/// A guest's lack of room is reported only after this time. Most have launched by then.
const LAUNCH_TIME: DurationMs = DurationMs::from_secs(5);
/// For how long the report of a failure waits for its stderr.
const STDERR_WAIT: DurationMs = DurationMs::from_secs(2);

/// The report on a guest. `None` for up to `STDERR_WAIT` after a failed run has ended, until the stderr of the failed
/// attempt is stored and can be sent with the end.
pub(super) fn progress(view: &View<'_>, run: &Run) -> Option<GuestProgress> {
    let catalog = view.catalog;
    let now = view.reader.now;
    let failure = run.reported_failure();
    // The stored stderr may still be that of an earlier attempt.
    let stderr = catalog
        .stderr
        .get(&run.key)
        .filter(|it| failure.is_some_and(|attempt| attempt.launch == it.launch));
    let has_just_ended = run.end.is_some_and(|end| now.since(end.at) < STDERR_WAIT);
    let lacks_stderr = failure.is_some() && stderr.is_none();
    if has_just_ended && lacks_stderr {
        return None;
    }
    let mut progress = GuestProgress {
        revision: 0,
        guest: GuestId {
            key: run.key.clone(),
            framework: JOBS.id(&catalog.state).to_string(),
        },
        // An obstacle needs an operator of this cluster, whereas a shortage is only a lack of room.
        obstacle: match run.end {
            None => view.blocked_reason(run),
            Some(_) => None,
        },
        outputs: run.outputs.clone(),
        shortage: shortage(view, run),
        started: run.started,
        launches: run.launches,
        unfinished: unfinished_indexes(run),
        failed: run.failed.clone(),
        n_running: run.active.len() as u32,
        running: running_attempts(catalog, run),
        first_failure: run.first_failure.clone(),
        recent_attempts: run.recent_attempts.clone(),
        end: run.end.map(|end| GuestEnd {
            outcome: end.outcome,
            wall: end.wall,
            stop_reason: run.stop_request.as_ref().map(|it| it.reason.clone()),
            stderr: stderr.map(|it| (**it).clone()),
        }),
    };
    // The revision is a digest of the report, so that an unchanged report is not sent again.
    progress.revision = xxh3_64(&serde_json::to_vec(&progress).expect("a report is JSON"));
    Some(progress)
}

/// The reason why a run has no room. It is taken to lack room if no attempt is active, although one is ready to start.
fn shortage(view: &View<'_>, run: &Run) -> Option<String> {
    let now = view.reader.now;
    let lacks_room = run.end.is_none()
        && run.is_idle_with_attempt_ready(now)
        && now.since(run.submitted) >= LAUNCH_TIME;
    if !lacks_room {
        return None;
    }
    view.waiting_reason(run)
}

fn running_attempts(catalog: &Catalog, run: &Run) -> Vec<GuestAttempt> {
    let running = run.active.iter().take(ATTEMPTS_MAX).map(|attempt| {
        let task = catalog.task_of(run, attempt);
        GuestAttempt {
            index: attempt.index,
            launch: attempt.launch,
            attempt: attempt.number(),
            agent: task.map(|it| it.agent.to_string()),
            started: task.and_then(|it| command_start_time(it)),
        }
    });
    running.collect()
}

/// The indexes of a run that wait or are running.
fn unfinished_indexes(run: &Run) -> IndexSet {
    let mut unfinished = run.pending.clone();
    for retry in &run.retrying {
        unfinished.insert(retry.index);
    }
    for attempt in &run.active {
        unfinished.insert(attempt.index);
    }
    unfinished
}
