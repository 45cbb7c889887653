//! The checks of a peer cluster's progress report on a run. Reports come from outside this cluster,
//! so they are checked before they are stored.

use regency_types::WallTime;

use super::message::GuestProgress;
use super::record::ATTEMPTS_MAX;
use crate::run::{IndexSet, Outcome, Run};

/// The maximum length of a reported id of a run, an agent or a framework.
const ID_BYTES_MAX: usize = 80;
/// The latest accepted time, in the year 2286. Much later times cannot be printed as dates.
const WALL_TIME_MAX: WallTime = WallTime(10_000_000_000_000);

/// Whether a report is consistent with its run, and its ids and times are within bounds.
pub(super) fn is_plausible(run: &Run, progress: &GuestProgress) -> bool {
    has_consistent_counts(run, progress)
        && has_valid_times(progress)
        && has_valid_ids(progress)
        && has_possible_end(progress)
}

fn has_consistent_counts(run: &Run, progress: &GuestProgress) -> bool {
    let is_in_array = |indexes: &IndexSet| indexes.last().is_none_or(|last| last < run.count);
    if !is_in_array(&progress.unfinished) || !is_in_array(&progress.failed) {
        return false;
    }
    let n_unfinished = progress.unfinished.len();
    let n_listed_max = ATTEMPTS_MAX.min(progress.n_running as usize);
    n_unfinished + progress.failed.len() <= run.n_selected()
        && progress.n_running <= n_unfinished
        && progress.running.len() <= n_listed_max
        && u32::try_from(progress.launches).is_ok()
}

fn has_valid_times(progress: &GuestProgress) -> bool {
    let ended = progress
        .first_failure
        .iter()
        .chain(&progress.recent_attempts);
    let times = ended
        .flat_map(|it| [it.started, Some(it.finished)])
        .chain(progress.running.iter().map(|attempt| attempt.started))
        .chain([progress.started, progress.end.as_ref().map(|it| it.wall)]);
    times.flatten().all(|time| time <= WALL_TIME_MAX)
}

fn has_valid_ids(progress: &GuestProgress) -> bool {
    let ended = progress
        .first_failure
        .iter()
        .chain(&progress.recent_attempts);
    let agents = ended
        .map(|it| &it.agent)
        .chain(progress.running.iter().map(|attempt| &attempt.agent));
    let mut ids = agents
        .flatten()
        .map(String::as_str)
        .chain([progress.guest.key.id.as_str(), &progress.guest.framework]);
    let is_id = |text: &str| {
        text.len() <= ID_BYTES_MAX
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    ids.all(is_id)
}

fn has_possible_end(progress: &GuestProgress) -> bool {
    let Some(end) = &progress.end else {
        return true;
    };
    match end.outcome {
        Outcome::Succeeded => progress.unfinished.is_empty() && progress.failed.is_empty(),
        Outcome::Failed | Outcome::TimedOut | Outcome::Stopped => true,
        Outcome::Skipped | Outcome::Lost | Outcome::Preempted => false,
    }
}
