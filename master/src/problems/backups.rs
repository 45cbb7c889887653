//! The problem of a cluster whose last backup is too old.

use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea};
use regency_state::State;

use super::{problem, short_duration};
use crate::backups::{self, LastBackup};

/// An `age_max` of zero turns the check off. Without any backup, the age of the cluster counts.
pub(super) fn problems(state: &State, age_max: Duration) -> Option<Problem> {
    let age = backups::age(state, state.wall());
    if age_max.is_zero() || age <= age_max {
        return None;
    }
    let message = match LastBackup::from_state(state) {
        Some(_) => format!(
            "the last backup is {} old; see 'journalctl -u regency-backup'",
            short_duration(age)
        ),
        None => {
            "no backup is recorded; enable regency-backup.timer, or run 'regency snapshot save'"
                .to_owned()
        }
    };
    Some(problem(
        ProblemArea::Masters,
        "backup-old",
        "cluster",
        message,
    ))
}
