//! The division of a run's offers into the resources of its tasks.
//!
//! A *gang* is a run whose tasks, its *members*, start together. They find each other at a port of
//! the first member.

use regency_resources::{Resources, Value};
use regency_workload::offers::{MergedOffer, ip_address};

use super::Inputs;
use crate::Definition;
use crate::task_info::Rendezvous;

/// The resources of one task.
pub(super) struct TaskAllocation {
    /// The position of their offer among the offers of the run.
    pub(super) offer_index: usize,
    pub(super) resources: Resources,
}

/// Divides the offers into as many allocations as they hold. `None` if a constraint of the job is invalid.
pub(super) fn divide_offers(
    inputs: Inputs<'_>,
    definition: &Definition,
    role: &str,
    offered: &mut [MergedOffer<'_>],
) -> Option<Vec<TaskAllocation>> {
    let needs = definition
        .requirements(role, inputs.default_roles, inputs.region)
        .ok()?;
    let mut allocations = Vec::new();
    for (offer_index, offer) in offered.iter_mut().enumerate() {
        while needs.admits(offer.agent, offer.host).is_ok()
            && let Ok(resources) = needs.take_scalars(offer.agent, &offer.free)
        {
            offer.free = offer.free.saturating_sub(&resources);
            allocations.push(TaskAllocation {
                offer_index,
                resources,
            });
        }
    }
    Some(allocations)
}

/// Chooses where the members of a gang meet: at the one port that the planner has put into their
/// offers. The allocations on that port's agent move to the front, and the first of them gets the port.
/// `None` if no port is offered.
pub(super) fn assign_rendezvous<'a>(
    allocations: &mut [TaskAllocation],
    offered: &[MergedOffer<'a>],
) -> Option<Rendezvous<'a>> {
    let port_of = |offer_index: usize| offered[offer_index].free.named("ports");
    allocations.sort_by_key(|allocation| port_of(allocation.offer_index).is_empty());
    let first_member = allocations.first_mut()?;
    let ports = port_of(first_member.offer_index);
    let Value::Ranges(ranges) = &ports.entries().first()?.value else {
        return None;
    };
    let port = ranges.iter().next()?.begin.try_into().ok()?;
    first_member.resources += &ports;
    let agents = || {
        allocations
            .iter()
            .map(|allocation| offered[allocation.offer_index].agent)
    };
    Some(Rendezvous {
        addresses: agents().map(ip_address).collect(),
        agents: agents().map(|it| it.id.as_str()).collect(),
        port,
    })
}
