//! The reservations and volumes of an adopted agent: rebuilt from its report and from the resources of its tasks.
//!
//! An agent is *adopted* when it comes from another cluster, as after a restore from a backup. The state's record of
//! its *checkpointed* resources (dynamic reservations and persistent volumes) may then be outdated. A task that runs
//! on reserved resources proves that the reservation exists, so it is made again here.

use std::collections::BTreeSet;

use regency_resources::{Conversion, Resources};
use regency_types::AgentId;

use crate::commands::operation::conversion::{self, volume_identity};
use crate::level::FEATURE_LEVEL_ORPHANS;
use crate::model::Agent;
use crate::state::State;

/// Replaces the agent's reservations and volumes by the reported ones. Those in use stay.
pub(super) fn replace(state: &mut State, id: &AgentId, reported: &Resources) {
    let plan = state.agent(id).and_then(|agent| {
        ReservationPlan::closest(agent, &agent.allocated, &reported.checkpointed())
    });
    if let Some(plan) = plan {
        plan.apply(state, id);
    }
}

/// Makes room for a task or executor that the agent already runs, and returns whether it fits. Idle
/// reservations that conflict with it must have been released after the backup, and are dropped.
/// Volumes are never dropped.
pub(crate) fn try_make_room(state: &mut State, id: &AgentId, needs: &Resources) -> bool {
    let fits = try_recreate_reservations(state, id, needs);
    if fits {
        return true;
    }
    // Below this feature level, conflicting reservations are not dropped, so the task or executor does not fit.
    if state.feature_level() < FEATURE_LEVEL_ORPHANS {
        return false;
    }
    let Some(agent) = state.agent(id) else {
        return false;
    };
    let used = &agent.allocated + needs;
    let plan = ReservationPlan::closest(agent, &used, &agent.checkpointed);
    let Some(plan) = plan.filter(|plan| plan.keeps_volumes_of(agent)) else {
        return false;
    };
    plan.apply(state, id);
    true
}

/// Makes the missing reservations and volumes among `needs` again from unreserved resources, and returns whether
/// `needs` are free then. If they would not be, nothing changes.
fn try_recreate_reservations(state: &mut State, id: &AgentId, needs: &Resources) -> bool {
    let Some(agent) = state.agents.get(id) else {
        return false;
    };
    let Ok(free) = agent.total.without_used(&agent.allocated) else {
        return false;
    };
    if free.contains(needs) {
        return true;
    }
    let missing = needs
        .checkpointed()
        .filter(|entry| !free.contains(&Resources::from(vec![entry.clone()])));
    let before_reservation = missing.origin();
    let conversion = Conversion {
        consumed: before_reservation,
        converted: missing.clone(),
    };
    let fits = conversion
        .apply_to(&free)
        .is_ok_and(|free| free.contains(needs));
    let checkpointed = &agent.checkpointed + &missing;
    if !fits || !conversion::are_volume_ids_unique(&checkpointed) {
        return false;
    }
    let Ok(total) = agent.spec.total.with_checkpointed(&checkpointed) else {
        return false;
    };
    ReservationPlan {
        checkpointed,
        total,
    }
    .apply(state, id);
    true
}

/// Checkpointed resources that an agent can have, with its resulting total.
struct ReservationPlan {
    checkpointed: Resources,
    total: Resources,
}

impl ReservationPlan {
    /// `None` if `checkpointed` is not valid for the agent, or leaves no room for `used`.
    fn new(agent: &Agent, used: &Resources, checkpointed: Resources) -> Option<Self> {
        let total = agent.spec.total.with_checkpointed(&checkpointed).ok()?;
        let is_valid =
            conversion::are_volume_ids_unique(&checkpointed) && total.without_used(used).is_ok();
        if !is_valid {
            return None;
        }
        Some(Self {
            checkpointed,
            total,
        })
    }

    /// A plan with the reservations that `used` needs, and as much of `target` as fits beside them,
    /// volumes first.
    fn closest(agent: &Agent, used: &Resources, target: &Resources) -> Option<Self> {
        if let Some(whole) = Self::new(agent, used, target.clone()) {
            return Some(whole);
        }
        let mut needed = used.checkpointed().entries().to_vec();
        for entry in &mut needed {
            // `used` has a copy of a shared volume for each user, but the agent has the volume only once.
            entry.copies = 1;
        }
        let mut plan = Self::new(agent, used, Resources::from(needed))?;
        let mut entries = target.entries().to_vec();
        entries.sort_by_key(|entry| !entry.key.is_persistent_volume());
        // Each entry replaces the plan's entry of the same key, and is skipped if the result does not fit.
        for entry in entries {
            let others = plan.checkpointed.filter(|other| other.key != entry.key);
            let with_entry = others + Resources::from(vec![entry]);
            plan = Self::new(agent, used, with_entry).unwrap_or(plan);
        }
        Some(plan)
    }

    fn keeps_volumes_of(&self, agent: &Agent) -> bool {
        let kept: BTreeSet<_> = self
            .checkpointed
            .entries()
            .iter()
            .filter_map(volume_identity)
            .collect();
        let mut known = agent
            .checkpointed
            .entries()
            .iter()
            .filter_map(volume_identity);
        known.all(|volume| kept.contains(&volume))
    }

    fn apply(self, state: &mut State, id: &AgentId) {
        state.update_agent(id, |agent| {
            agent.checkpointed = self.checkpointed;
            agent.total = self.total;
        });
    }
}
