//! The leader's maintenance duties: inverse offers and evacuations for scheduled unavailability, and completion of
//! draining. All are derived from the state each time, so a new leader continues where the last one stopped.
//!
//! An *inverse offer* asks a framework to vacate an agent. A *drain* kills an agent's tasks. An *evacuation*
//! empties it without kills: services move their instances away, and other tasks are awaited.

use std::collections::BTreeSet;

use regency_state::model::{Agent, Evacuation, Task, Unavailability};
use regency_state::{AgentDrained, Command, IssueInverseOffers, SetEvacuation, State};
use regency_types::{AgentId, ClusterTime, DurationMs, FrameworkId, WallTime};
use regency_workload::template::longest_stop;

/// Most inverse offers in one log entry.
const INVERSE_OFFERS_PER_ENTRY_MAX: usize = 1000;

/// Added to the grace of a task whose end its agent does not report: for signals, and for a longer default grace.
const UNREPORTED_END_MARGIN: DurationMs = DurationMs(30_000);

/// The commands that mark draining agents as drained once nothing runs on them, and take down those that are going
/// down once their tasks have ended.
#[must_use]
pub fn drained_commands(state: &State, now: ClusterTime) -> Vec<Command> {
    let is_done = |agent: &Agent| {
        if agent.is_going_down {
            let mut tasks = agent.tasks.iter().filter_map(|key| state.task(key));
            return !agent.awaits_inventory
                && tasks.all(|task| task.is_terminal() || has_certainly_ended(agent, task, now));
        }
        let is_draining = agent.is_draining() || agent.evacuation == Some(Evacuation::Decommission);
        is_draining && agent.is_registered() && state.is_empty_of_work(agent)
    };
    let done = state.agents().filter(|agent| is_done(agent));
    done.map(|agent| {
        Command::AgentDrained(AgentDrained {
            agent: agent.id.clone(),
        })
    })
    .collect()
}

/// Whether the agent confirmed the kill of the task, and has been silent for longer than the kill can take. The
/// confirmation came before the silence.
fn has_certainly_ended(agent: &Agent, task: &Task, now: ClusterTime) -> bool {
    let is_confirmed = task
        .kill
        .as_ref()
        .is_some_and(|kill| (1..=agent.confirmed_seq).contains(&kill.command_seq));
    let Some(silent_since) = agent.suspect_since.filter(|_| is_confirmed) else {
        return false;
    };
    longest_stop(&task.info.to_bytes())
        .is_some_and(|stop| silent_since + stop + UNREPORTED_END_MARGIN <= now)
}

/// The commands that begin an agent's evacuation `lead` before its maintenance window, and end it with the window.
/// Without a `lead` there are no such evacuations.
#[must_use]
pub fn evacuation_commands(
    state: &State,
    wall: WallTime,
    lead: Option<DurationMs>,
) -> Vec<Command> {
    // Only services and jobs act on an evacuation, and both are stored as documents.
    if state.n_documents() == 0 {
        return Vec::new();
    }
    let is_near =
        |window: Unavailability| lead.is_some_and(|lead| is_near_or_open(window, wall, lead));
    let mut commands = Vec::new();
    for agent in state.agents().filter(|it| it.is_registered()) {
        let has_near_window = state.unavailability_of(&agent.spec).is_some_and(is_near);
        let evacuation = match agent.evacuation {
            None if has_near_window && agent.drain.is_none() => Some(Evacuation::Maintenance),
            Some(Evacuation::Maintenance) if !has_near_window => None,
            _ => continue,
        };
        commands.push(Command::SetEvacuation(SetEvacuation {
            agent: agent.id.clone(),
            evacuation,
        }));
    }
    commands
}

/// Whether `wall` lies in the window, or at most `lead` before it.
fn is_near_or_open(window: Unavailability, wall: WallTime, lead: DurationMs) -> bool {
    let to_ns = |ms: u64| i128::from(ms) * 1_000_000;
    let since_start_ns = to_ns(wall.0) - i128::from(window.start_ns);
    let has_ended = window
        .duration_ns
        .is_some_and(|duration_ns| since_start_ns >= i128::from(duration_ns));
    since_start_ns >= -to_ns(lead.0) && !has_ended
}

/// The commands that issue the inverse offers due at `now`. Skips frameworks without a stream here, which could not
/// receive them, and agents that are not attached, which may be gone before an answer comes.
#[must_use]
pub fn inverse_offer_commands(
    state: &State,
    now: ClusterTime,
    attached: &BTreeSet<AgentId>,
    connected: &BTreeSet<FrameworkId>,
    timeout: Option<DurationMs>,
) -> Vec<Command> {
    if state.machines().next().is_none() {
        return Vec::new();
    }
    // Each plan is one inverse offer to issue: a framework, and the agent that it should vacate.
    let mut plans = Vec::new();
    for agent in state.agents().filter(|agent| attached.contains(&agent.id)) {
        let recipients = state.inverse_offer_recipients(agent, now).into_iter();
        let recipients = recipients.filter(|framework| connected.contains(framework));
        plans.extend(recipients.map(|framework| (framework, agent.id.clone())));
    }
    let entries = plans.chunks(INVERSE_OFFERS_PER_ENTRY_MAX).map(|plans| {
        Command::IssueInverseOffers(IssueInverseOffers {
            plans: plans.to_vec(),
            timeout,
        })
    });
    entries.collect()
}
