//! The commands that the leader commits to take a restored cluster from phase to phase.
//!
//! A backup may be outdated, so its apps, drains and maintenance schedule are suspended at first. Each such
//! suspension is a *hold*, and an operator ends the holds with a *release*. An agent has *reported* once it has sent
//! the inventory of what it runs. The phases are:
//!
//! 1. `Unprepared`: the leader commits the holds before it serves (`preparation`).
//! 2. `Idle`: no agent has reported yet.
//! 3. `Reporting`: the cluster waits for the reports of all registered agents.
//! 4. `Active`: the cluster launches and kills tasks again.
//!
//! After the preparation, the leader calls `next_step` periodically to advance the phase. There are two shortcuts to
//! `Reporting`: a restore with `--no-hold` skips `Idle`, and a release that resumes the drains ends either of the
//! first two phases.

use regency_state::model::RestoreKind;
use regency_state::{AtomicBatch, Command, DocumentWrite, State, WriteDocuments};
use regency_types::{BatchLimit, ClusterTime, DurationMs, split_into_batches};

use super::drains::{self, DrainRelease};
use super::record::{RestorePhase, RestoreRecord, has_any_agent_reported, phase};
use super::{holds, maintenance};
use crate::document::{self, WRITE_OVERHEAD_BYTES};

/// The least wait after the first report, so that agents which the backup lacks can attach too.
const REPORTING_MIN: DurationMs = DurationMs::from_secs(3);
const ENTRY_WRITES_MAX: usize = 1_000;
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Splits writes so that each part takes at most half of a log entry of `proposal_bytes_max`.
#[must_use]
pub fn write_batches(
    writes: Vec<DocumentWrite>,
    proposal_bytes_max: usize,
) -> Vec<Vec<DocumentWrite>> {
    let limit = BatchLimit {
        items: ENTRY_WRITES_MAX,
        bytes: ENTRY_BYTES_MAX.min(proposal_bytes_max / 2),
    };
    split_into_batches(writes, limit, |write| {
        document::size(write) + WRITE_OVERHEAD_BYTES
    })
}

fn write_command(writes: Vec<DocumentWrite>) -> Command {
    Command::WriteDocuments(WriteDocuments { writes })
}

/// Whether a leader must commit the [`preparation`] before it serves. Holds can be committed only
/// before the first agent reports.
#[must_use]
pub fn needs_preparation(state: &State) -> bool {
    phase(state) == RestorePhase::Unprepared && !has_any_agent_reported(state)
}

/// The log entries that prepare a restored cluster. The leader commits them in order, and stops at the first that
/// fails. If it loses leadership, the next leader plans the rest again.
///
/// `kind` is the operator's command that restored the cluster. The caller computes `app_writes` from it: they hold
/// the apps after an ordinary restore, release them with `--no-hold`, and are empty after `regency recover`.
#[must_use]
pub fn preparation(
    state: &State,
    kind: RestoreKind,
    app_writes: Vec<DocumentWrite>,
    proposal_bytes_max: usize,
) -> Vec<Command> {
    let batched_commands = |writes| {
        write_batches(writes, proposal_bytes_max)
            .into_iter()
            .map(write_command)
    };
    let mut commands = Vec::new();
    let phase = if kind == RestoreKind::RestoreWithoutHold {
        RestorePhase::Reporting(state.now())
    } else {
        // Save the drains and the maintenance schedule as holds, and then remove them from the state.
        let mut hold_writes = drains::hold_writes(state);
        hold_writes.extend(maintenance::hold_writes(state));
        commands.extend(batched_commands(hold_writes));
        commands.extend(drains::clearing_commands(state));
        commands.extend(maintenance::clearing_commands(state));
        RestorePhase::Idle
    };
    commands.extend(batched_commands(app_writes));
    commands.push(write_command(vec![
        RestoreRecord::new(state, kind).write_with_phase(state, phase),
    ]));
    commands
}

/// The log entry to commit after a preparation was refused. It stores the phase `Unprepared`, so that agents can be
/// admitted while apps and jobs wait for a release. Otherwise the phase would be derived from the agents, and their
/// reports would make the cluster active although holds are missing.
#[must_use]
pub fn abandon_preparation(state: &State, kind: RestoreKind) -> Command {
    write_command(vec![
        RestoreRecord::new(state, kind).write_with_phase(state, RestorePhase::Unprepared),
    ])
}

/// The log entry that is due at `now`, if any: a change of phase, or else the end of holds that are no longer wanted.
#[must_use]
pub fn next_step(state: &State, now: ClusterTime) -> Option<Command> {
    let record = RestoreRecord::current(state)?;
    // `HoldRelease` collects the content of the entry, even if the entry only changes the phase.
    let mut step = HoldRelease::default();
    if let Some(next) = next_phase(state, record.phase, now) {
        step.writes.push(record.write_with_phase(state, next));
    } else if record.kind == RestoreKind::RestoreWithoutHold {
        // This restore wants no holds, but its backup may contain the holds of an earlier restore.
        step = holds::release_next_batch(state, DrainRelease::Resume);
    } else {
        step.writes = holds::removals_of_superseded_holds(state);
    }
    step.into_command()
}

/// The phase that follows `current`, if its condition is met at `now`.
fn next_phase(state: &State, current: RestorePhase, now: ClusterTime) -> Option<RestorePhase> {
    match current {
        RestorePhase::Idle if has_any_agent_reported(state) => Some(RestorePhase::Reporting(now)),
        RestorePhase::Reporting(since)
            if now.since(since) >= REPORTING_MIN && have_all_agents_reported(state) =>
        {
            Some(RestorePhase::Active)
        }
        _ => None,
    }
}

/// Agents that the backup lacks count too, since they may be in the middle of sending their inventory.
fn have_all_agents_reported(state: &State) -> bool {
    !state
        .agents()
        .any(|agent| agent.awaits_inventory && agent.is_registered())
}

/// One log entry that ends holds, changes the phase, or does both.
#[derive(Debug, Default)]
pub struct HoldRelease {
    /// The removals of the holds that end, and any change of phase.
    pub writes: Vec<DocumentWrite>,
    /// The commands to commit atomically with `writes`.
    pub commands: Vec<Command>,
    /// What happens, for people.
    pub changes: Vec<String>,
    /// The number of holds that need a further entry.
    pub n_remaining: usize,
}

impl HoldRelease {
    /// The log entry, unless it would change nothing.
    #[must_use]
    pub fn into_command(self) -> Option<Command> {
        if self.writes.is_empty() {
            return None;
        }
        let mut commands = self.commands;
        commands.push(write_command(self.writes));
        Some(Command::AtomicBatch(AtomicBatch { commands }))
    }
}

/// Ends the holds of drains and maintenance. Resuming them also ends the wait for a first agent.
#[must_use]
pub fn release(state: &State, mode: DrainRelease, now: ClusterTime) -> HoldRelease {
    let mut release = holds::release_next_batch(state, mode);
    if mode == DrainRelease::Resume
        && matches!(phase(state), RestorePhase::Unprepared | RestorePhase::Idle)
    {
        let record = RestoreRecord::current(state)
            .unwrap_or_else(|| RestoreRecord::new(state, RestoreKind::Restore));
        release
            .writes
            .push(record.write_with_phase(state, RestorePhase::Reporting(now)));
        release
            .changes
            .push("the cluster acts once its agents have reported or are unreachable".to_owned());
    }
    release
}
