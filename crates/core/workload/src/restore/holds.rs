//! The release of *holds*. A backup may have agent drains and machine maintenance that have since been called off. A
//! restore therefore suspends each and stores it as a hold, until an operator resumes or discards it.

use regency_state::{DocumentWrite, State};
use serde::de::DeserializeOwned;

use super::drains::{DRAIN_PREFIX, DrainRelease, HeldDrain};
use super::maintenance::{HeldMaintenance, MAINTENANCE_PREFIX, scheduling_commands};
use super::{HOLDS_PER_ENTRY_MAX, HoldRelease};
use crate::document;

/// Resumes or discards as many holds as fit in one log entry. Drains come first, because the state refuses to
/// drain a machine that is scheduled for maintenance.
pub(super) fn release_next_batch(state: &State, mode: DrainRelease) -> HoldRelease {
    let drains = read_holds::<HeldDrain>(state, DRAIN_PREFIX);
    let machines = read_holds::<HeldMaintenance>(state, MAINTENANCE_PREFIX);
    let mut release = HoldRelease {
        n_remaining: (drains.len() + machines.len()).saturating_sub(HOLDS_PER_ENTRY_MAX),
        ..HoldRelease::default()
    };
    release_drains(state, drains, mode, &mut release);
    release_machines(state, machines, mode, &mut release);
    release
}

fn release_drains(
    state: &State,
    drains: Vec<(String, HeldDrain)>,
    mode: DrainRelease,
    release: &mut HoldRelease,
) {
    for (key, hold) in drains.into_iter().take(HOLDS_PER_ENTRY_MAX) {
        let command = hold.release_command(state, mode);
        let outcome = if command.is_some() {
            outcome_word(mode)
        } else {
            "no longer applicable"
        };
        release.writes.push(document::remove(state, key));
        release.changes.push(format!("{hold} is {outcome}"));
        release.commands.extend(command);
    }
}

fn release_machines(
    state: &State,
    machines: Vec<(String, HeldMaintenance)>,
    mode: DrainRelease,
    release: &mut HoldRelease,
) {
    let mut resumed = Vec::new();
    let room_in_entry = HOLDS_PER_ENTRY_MAX - release.writes.len();
    for (key, hold) in machines.into_iter().take(room_in_entry) {
        release.writes.push(document::remove(state, key));
        if !hold.is_superseded(state) {
            release
                .changes
                .push(format!("{hold} is {}", outcome_word(mode)));
            if mode == DrainRelease::Resume {
                resumed.push(hold);
            }
        }
    }
    if !resumed.is_empty() {
        release.commands.extend(scheduling_commands(state, resumed));
    }
}

fn outcome_word(mode: DrainRelease) -> &'static str {
    match mode {
        DrainRelease::Resume => "resumed",
        DrainRelease::Discard => "discarded",
    }
}

/// The holds of one kind, with their keys. Unreadable ones are skipped; the masters report them as problems.
pub(super) fn read_holds<T: DeserializeOwned>(state: &State, prefix: &str) -> Vec<(String, T)> {
    state
        .documents(prefix)
        .filter_map(|stored| Some((stored.key.clone(), document::decode(stored).ok()?)))
        .collect()
}

/// The removals of obsolete holds: an operator has since reactivated, drained or removed the agent, or scheduled the
/// machine for maintenance again.
pub(super) fn removals_of_superseded_holds(state: &State) -> Vec<DocumentWrite> {
    let drains = read_holds::<HeldDrain>(state, DRAIN_PREFIX)
        .into_iter()
        .filter(|(_, hold)| hold.agent_if_still_held(state).is_none())
        .map(|(key, _)| key);
    let machines = read_holds::<HeldMaintenance>(state, MAINTENANCE_PREFIX)
        .into_iter()
        .filter(|(_, hold)| hold.is_superseded(state))
        .map(|(key, _)| key);
    drains
        .chain(machines)
        .take(HOLDS_PER_ENTRY_MAX)
        .map(|key| document::remove(state, key))
        .collect()
}
