//! The status of the agent groups and their machines after a round of the scaler, for operators.
//!
//! An *agent group* is a set of machines that the scaler grows when work waits, and shrinks when they are idle. It
//! creates, destroys and lists machines by calling the *program* that the operator supplies (`--machine-program`).

use regency_api::scaling::{GroupList, GroupStatus, MachineStatus};

use crate::document::Group;
use crate::listing::ListedMachines;
use crate::name::GroupName;
use crate::sizing::{GroupSizer, SizingPlan};
use crate::snapshot::GroupMember;

/// Builds the status of all groups. `sizer` has the inputs of the round, `plan` has its decisions, and `listings` has
/// the machines that exist according to the program.
pub(crate) fn group_list(
    sizer: &GroupSizer<'_, '_>,
    plan: &SizingPlan,
    listings: &ListedMachines,
) -> GroupList {
    let snapshot = sizer.snapshot;
    GroupList {
        groups: snapshot
            .groups
            .iter()
            .map(|(name, group)| group_status(sizer, plan, name, group))
            .collect(),
        has_program: sizer.inputs.program.is_some(),
        program_failures: sizer
            .calls
            .failures()
            .map(|(operation, failure)| format!("{operation}: {failure}"))
            .collect(),
        // `strays` is the API's name for orphans: machines that the program lists, but that belong to no group.
        strays: listings
            .orphans(snapshot)
            .map(ToString::to_string)
            .collect(),
        // The waiting work for which no machine is added, with the reason.
        unserved: plan.unserved.clone(),
    }
}

fn group_status(
    sizer: &GroupSizer<'_, '_>,
    plan: &SizingPlan,
    name: &GroupName,
    group: &Group,
) -> GroupStatus {
    let machines: Vec<_> = sizer
        .snapshot
        .members_in(name)
        .map(|member| machine_status(sizer, plan, group, member))
        .collect();
    let n_kept = machines.iter().filter(|machine| !machine.removable).count();
    let n_added = plan.machines_to_request.get(name).copied().unwrap_or(0);
    let boot_failure = group
        .boot_failure
        .as_ref()
        .map(|(_, failure)| failure.clone());
    GroupStatus {
        name: name.to_string(),
        resources: group.template.resources.clone(),
        attributes: group.template.attributes.clone(),
        min: group.min,
        max: group.max,
        spare: group.spare,
        idle_seconds: group.idle_seconds,
        wanted: group.min.max((n_kept + n_added) as u32),
        at_maximum: plan.at_maximum.contains(name),
        failure: boot_failure.or_else(|| group.template.describe_shortfall()),
        machines,
    }
}

fn machine_status(
    sizer: &GroupSizer<'_, '_>,
    plan: &SizingPlan,
    group: &Group,
    member: &GroupMember<'_>,
) -> MachineStatus {
    let agent_id = member.agent.map(|agent| &agent.id);
    let begins_to_leave = agent_id.is_some_and(|id| plan.agents_to_evacuate.contains(id));
    let is_needed_again = agent_id.is_some_and(|id| plan.leaving_agents_to_keep.contains(id));
    let stays_after_round = (member.is_staying() || is_needed_again) && !begins_to_leave;
    let reason_not_yet_removed = if member.is_leaving() {
        let pause_reason = sizer.why_scale_in_is_paused(&member.record.group);
        let reason = pause_reason.unwrap_or("its instances move, and its other tasks are awaited");
        Some(reason.to_owned())
    } else {
        agent_id
            .and_then(|id| plan.reasons_to_stay.get(id))
            .cloned()
    };
    MachineStatus {
        name: member.name.to_string(),
        state: member.state_name().to_owned(),
        agent: agent_id.map(ToString::to_string),
        tasks: member.agent.map_or(0, |agent| agent.tasks.len()),
        removable: !stays_after_round,
        outdated: member
            .record
            .revision
            .is_some_and(|revision| revision != group.template.revision),
        reason: reason_not_yet_removed,
    }
}
