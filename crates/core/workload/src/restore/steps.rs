//! The commands that take a restored cluster from phase to phase.
//!
//! 1. `Unprepared`: the leader commits the *holds*, which suspend the backup's apps, drains and
//!    maintenance because they may be outdated. An operator ends them with a *release*.
//! 2. `Idle`: no agent has *reported* yet, that is, sent the inventory of what it runs.
//! 3. `Reporting`: the cluster waits for the reports of all registered agents.
//! 4. `Active`: it launches and kills tasks again.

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

/// The log entries to commit in order, up to the first that fails. The next leader plans the rest again.
/// `app_writes` hold or release the apps, as `kind` requires.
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

/// The log entry after a preparation that was refused. Agents may then be admitted, and all engines wait for a release.
#[must_use]
pub fn abandon_preparation(state: &State, kind: RestoreKind) -> Command {
    write_command(vec![
        RestoreRecord::new(state, kind).write_with_phase(state, RestorePhase::Unprepared),
    ])
}

/// The log entry that is due at `now`, if any.
#[must_use]
pub fn next_step(state: &State, now: ClusterTime) -> Option<Command> {
    let record = RestoreRecord::current(state)?;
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
