//! The commands by which agent groups shrink.
//!
//! In each *round*, the scaler plans the size of every group, and this module turns the reductions into commands. A
//! *member* of a group is a machine, together with its agent if it has one. A group shrinks when an agent leaves, or
//! when a failing request for a machine is cancelled because nothing needs that machine any more.
//!
//! An agent leaves in two steps. Its *evacuation* moves its app instances to other agents. Once the agent is empty,
//! `AgentDrained` marks it gone, and a later round destroys its machine.

use regency_state::model::{Agent, Evacuation};
use regency_state::{AgentDrained, Command, SetEvacuation, WriteDocuments};

use crate::document::ScalingDocument as _;
use crate::sizing::{GroupSizer, SizingPlan};
use crate::snapshot::GroupMember;

/// The commands that start, cancel and finish evacuations, and then those that cancel requests for machines.
pub(crate) fn commands(sizer: &GroupSizer<'_, '_>, plan: &SizingPlan) -> Vec<Command> {
    let members = &sizer.snapshot.members;
    let mut commands = Vec::new();
    for member in members {
        commands.extend(evacuation_step(sizer, plan, member));
    }
    for member in members {
        // Cancelling a request destroys its machine, so it is not done for a machine that may hold data. Such a machine
        // must be kept as an orphan: it then belongs to no group, and is left to the operator.
        if plan.requests_to_cancel.contains(&member.name)
            && !sizer.snapshot.must_become_orphan(&member.record)
        {
            commands.push(cancel_request(sizer, member));
        }
    }
    commands
}

fn evacuation_step(
    sizer: &GroupSizer<'_, '_>,
    plan: &SizingPlan,
    member: &GroupMember<'_>,
) -> Option<Command> {
    let agent = member.agent?;
    if plan.leaving_agents_to_keep.contains(&agent.id) {
        return Some(cancel_evacuation(agent));
    }
    if plan.agents_to_evacuate.contains(&agent.id) {
        return Some(start_evacuation(agent));
    }
    if agent.evacuation != Some(Evacuation::ScaleIn) {
        return None;
    }
    // The agent is already leaving. Volumes and reservations would be lost with its machine, so they make it stay.
    let may_have_volumes_or_reservations =
        !agent.checkpointed.is_empty() || member.record.may_have_unreported_volumes;
    if may_have_volumes_or_reservations {
        return Some(cancel_evacuation(agent));
    }
    let may_finish = sizer.inputs.state.is_empty_of_work(agent)
        && (sizer.inputs.is_attached)(&agent.id)
        && sizer.why_scale_in_is_paused(&member.record.group).is_none();
    if !may_finish {
        return None;
    }
    // The state checks again that the agent is empty when it applies this command.
    Some(Command::AgentDrained(AgentDrained {
        agent: agent.id.clone(),
    }))
}

fn start_evacuation(agent: &Agent) -> Command {
    Command::SetEvacuation(SetEvacuation {
        agent: agent.id.clone(),
        evacuation: Some(Evacuation::ScaleIn),
    })
}

fn cancel_evacuation(agent: &Agent) -> Command {
    Command::SetEvacuation(SetEvacuation {
        agent: agent.id.clone(),
        evacuation: None,
    })
}

/// A failed `create` may have left something behind, so the machine is destroyed and not just forgotten.
fn cancel_request(sizer: &GroupSizer<'_, '_>, member: &GroupMember<'_>) -> Command {
    let record = member.record.to_destroying(sizer.inputs.now);
    Command::WriteDocuments(WriteDocuments {
        writes: vec![record.put(sizer.inputs.state, &member.name)],
    })
}
