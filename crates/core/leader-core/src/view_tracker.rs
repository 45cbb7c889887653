//! The running totals from which the leader builds the allocator's view of the cluster for each allocation round.
//!
//! The tracker *follows* the replicated state: it compares each state with the previous one, and adjusts its totals by
//! the records that differ. Otherwise every round would have to count all tasks again. [`allocation::view`] builds the
//! same view from scratch, and a property test compares the two.
//!
//! A *partial round* allocates the resources of only some agents. Shares and quotas still depend on the whole cluster,
//! so its view has one artificial agent that holds the sums of all other agents.
//!
//! An agent is *attached* while it has a stream to this leader. A *claim* keeps resources of an agent for a waiting app
//! or job run, so that no other offer may take them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_allocator::{AgentView, ClusterView, FrameworkRole, FrameworkView};
use regency_resources::{Reservation, Resource, ResourceKey, Resources, Sign, Tally, Value, role};
use regency_state::model::{Agent, Framework, Task};
use regency_state::{Difference, State, differences, is_charged};
use regency_types::{AgentId, FrameworkId};

use crate::allocation;

/// Running totals over the most recently followed state.
#[derive(Debug, Default)]
pub struct ViewTracker {
    state: State,
    attached: BTreeSet<AgentId>,
    /// By framework and role.
    role_allocations: BTreeMap<FrameworkId, BTreeMap<String, RoleAllocation>>,
    totals: AgentTotals,
}

/// The resources that a framework uses or is offered in a role; see [`FrameworkRole`].
#[derive(Debug, Default)]
struct RoleAllocation {
    /// All its scalars, which make up its share.
    allocated: Tally,
    /// The unreserved, non-revocable part, which counts against a quota.
    charged: Tally,
    /// The number of its tasks, executors and offers.
    allocations: u64,
}

/// Scalars of registered agents, as far as shares and quotas depend on them.
#[derive(Debug, Clone, Default)]
struct AgentTotals {
    unreserved: Tally,
    /// By top-level role.
    reserved: BTreeMap<String, Tally>,
    /// The free scalars, on agents that may be offered, that would count against the quota of a role if it got them.
    /// `is_charged` selects these: they are not reserved, revocable or shared.
    headroom: Tally,
}

impl ViewTracker {
    /// Follows a later state, and agents that attached (`true`) or detached.
    pub fn follow(
        &mut self,
        after: &State,
        attachments: impl IntoIterator<Item = (AgentId, bool)>,
    ) {
        let before = std::mem::replace(&mut self.state, after.clone());
        for agent in after.agents_since(&before) {
            self.follow_executors(agent);
            if agent.before.map(counted_of_agent) == agent.after.map(counted_of_agent) {
                continue;
            }
            for (sign, agent) in added_then_subtracted(agent) {
                let is_attached = self.attached.contains(&agent.id);
                self.totals.adjust_by_agent(sign, agent, is_attached);
            }
        }
        let tasks = after
            .tasks_since(&before)
            .filter(|it| it.before.map(counted_of_task) != it.after.map(counted_of_task));
        for (sign, task) in tasks.flat_map(added_then_subtracted) {
            // A task stops counting for its role when it ends, or when its agent becomes unreachable.
            let is_live_and_reachable = task.is_charged();
            if is_live_and_reachable {
                self.adjust_allocation(sign, &task.key.framework, &task.role, &task.resources);
            }
        }
        for (sign, offer) in after.offers_since(&before).flat_map(added_then_subtracted) {
            self.adjust_allocation(sign, &offer.framework, &offer.role, &offer.resources);
        }
        for (id, is_attached) in attachments {
            self.follow_attachment(id, is_attached);
        }
    }

    /// The agents that have changed between the followed state and a later one.
    pub fn changed_agents<'s>(&'s self, after: &'s State) -> impl Iterator<Item = &'s AgentId> {
        let changes = after.agents_since(&self.state);
        changes.filter_map(|it| Some(&it.after?.id))
    }

    fn follow_attachment(&mut self, id: AgentId, is_attached: bool) {
        let changed = if is_attached {
            self.attached.insert(id.clone())
        } else {
            self.attached.remove(&id)
        };
        // Only an attached agent adds to the headroom.
        if changed && let Some(agent) = self.state.agent(&id) {
            let was_attached = !is_attached;
            self.totals
                .adjust_by_agent(Sign::Minus, agent, was_attached);
            self.totals.adjust_by_agent(Sign::Plus, agent, is_attached);
        }
    }

    fn follow_executors(&mut self, agent: Difference<'_, Agent>) {
        let executors_if_registered = |version: Option<&Arc<Agent>>| {
            let registered = version.filter(|agent| agent.is_registered());
            registered
                .map(|agent| agent.executors.clone())
                .unwrap_or_default()
        };
        let old = executors_if_registered(agent.before);
        let new = executors_if_registered(agent.after);
        for (sign, executor) in differences(&old, &new).flat_map(added_then_subtracted) {
            let framework = &executor.key.framework;
            self.adjust_allocation(sign, framework, &executor.role, &executor.resources);
        }
    }

    /// Adds a task, executor or offer to what a framework holds in a role, or subtracts it.
    fn adjust_allocation(
        &mut self,
        sign: Sign,
        framework: &FrameworkId,
        role: &str,
        resources: &Resources,
    ) {
        let roles = self.role_allocations.entry(framework.clone()).or_default();
        let role_allocation = roles.entry(role.to_owned()).or_default();
        role_allocation
            .allocated
            .count(sign, resources.scalar_sums());
        let entries = resources.entries().iter();
        let unreserved_non_revocable =
            entries.filter(|e| e.key.reservations.is_empty() && !e.key.revocable);
        let charged = unreserved_non_revocable.filter_map(Resource::scalar_sum);
        role_allocation.charged.count(sign, charged);
        match sign {
            Sign::Plus => role_allocation.allocations += 1,
            Sign::Minus => role_allocation.allocations -= 1,
        }
        if role_allocation.allocations == 0 {
            roles.remove(role);
        }
        if roles.is_empty() {
            self.role_allocations.remove(framework);
        }
    }

    /// Builds the view for a round over all agents, or for a partial round over the agents in `only`.
    ///
    /// `is_remote` returns whether an agent is in another region than the masters.
    pub fn view(
        &self,
        only: Option<&BTreeSet<AgentId>>,
        connected: &BTreeSet<FrameworkId>,
        is_remote: impl Fn(&Agent) -> bool,
    ) -> ClusterView {
        let state = &self.state;
        let mut selection: Vec<&Agent> = match only {
            Some(only) => only
                .iter()
                .filter_map(|id| Some(&**state.agent(id)?))
                .collect(),
            None => state.agents().map(|agent| &**agent).collect(),
        };
        selection.retain(|agent| agent.is_registered());
        let is_attached = |agent: &Agent| self.attached.contains(&agent.id);
        let mut agents: Vec<AgentView> = selection
            .iter()
            .map(|agent| allocation::agent_view(agent, is_attached(agent), &is_remote))
            .collect();
        let claimed = state.unoffered_claims_by_agent();
        if let Some(only) = only {
            let others = self.totals_without(only, &selection, &claimed);
            agents.push(others.to_artificial_agent());
        }
        let frameworks = state.frameworks().map(|framework| {
            let is_connected = connected.contains(&framework.id);
            self.framework_view(framework, is_connected, only)
        });
        let mut view = ClusterView {
            agents,
            frameworks: frameworks.collect(),
            roles: allocation::role_views(state),
        };
        allocation::withhold_claims(state, &claimed, &mut view);
        view
    }

    fn framework_view(
        &self,
        framework: &Framework,
        is_connected: bool,
        only: Option<&BTreeSet<AgentId>>,
    ) -> FrameworkView {
        let state = &self.state;
        let roles = self.roles(framework);
        if let Some(only) = only {
            // Filters are kept by agent, and a partial round needs only those of its agents.
            let filters = only
                .iter()
                .filter_map(|id| framework.filters.get_key_value(id));
            allocation::framework_view(state, framework, is_connected, roles, filters)
        } else {
            let filters = framework.filters.iter();
            allocation::framework_view(state, framework, is_connected, roles, filters)
        }
    }

    /// The totals of the agents that a partial round leaves out. The resources that are `claimed` on these agents are
    /// subtracted from the headroom.
    fn totals_without(
        &self,
        selected_ids: &BTreeSet<AgentId>,
        selection: &[&Agent],
        claimed: &BTreeMap<AgentId, Resources>,
    ) -> AgentTotals {
        let mut others = self.totals.clone();
        for agent in selection {
            others.adjust_by_agent(Sign::Minus, agent, self.attached.contains(&agent.id));
        }
        for (id, claimed) in claimed.iter().filter(|(id, _)| !selected_ids.contains(*id)) {
            let withheld = self.claimed_headroom(id, claimed);
            others.headroom.count(Sign::Minus, withheld.scalar_sums());
        }
        others
    }

    /// The part of an agent's headroom that is `claimed`.
    fn claimed_headroom(&self, id: &AgentId, claimed: &Resources) -> Resources {
        let is_attached = self.attached.contains(id);
        let may_be_offered =
            |agent: &&Arc<Agent>| allocation::withhold_reason(agent, is_attached).is_none();
        let agent = self.state.agent(id).filter(may_be_offered);
        let available = agent.map(|agent| agent.available()).unwrap_or_default();
        let unclaimed = available.saturating_sub(claimed);
        let available_and_claimed = available.saturating_sub(&unclaimed);
        available_and_claimed.filter(is_charged)
    }

    fn roles(&self, framework: &Framework) -> Vec<FrameworkRole> {
        let mut roles = allocation::subscribed_roles(framework);
        for (name, role_allocation) in self
            .role_allocations
            .get(&framework.id)
            .into_iter()
            .flatten()
        {
            let role = allocation::find_or_add_role(&mut roles, name);
            role.allocated = role_allocation.allocated.quantities();
            role.charged = role_allocation.charged.quantities();
            role.allocations = role_allocation.allocations;
        }
        roles
    }
}

/// All that the totals take from an agent. Reports and acknowledgements change none of it.
fn counted_of_agent(agent: &Arc<Agent>) -> impl PartialEq {
    let is_attached = true;
    (
        agent.is_registered(),
        allocation::withhold_reason(agent, is_attached).is_none(),
        [&agent.total, &agent.allocated, &agent.offered],
    )
}

fn counted_of_task(task: &Arc<Task>) -> impl PartialEq {
    (task.is_charged(), &task.role, &task.resources)
}

/// Turns the change of a record into adjustments of a total: its new form is added, and its old form is subtracted. A
/// record that was created or removed has only one of these forms.
fn added_then_subtracted<T>(difference: Difference<'_, T>) -> impl Iterator<Item = (Sign, &T)> {
    let after = difference.after.map(|record| (Sign::Plus, &**record));
    let before = difference.before.map(|record| (Sign::Minus, &**record));
    after.into_iter().chain(before)
}

impl AgentTotals {
    fn adjust_by_agent(&mut self, sign: Sign, agent: &Agent, is_attached: bool) {
        if !agent.is_registered() {
            return;
        }
        for entry in agent.total.entries() {
            let Some(top) = entry.key.reserved_role().map(role::top) else {
                self.unreserved.count(sign, entry.scalar_sum());
                continue;
            };
            let reserved = self.reserved.entry(top.to_owned()).or_default();
            reserved.count(sign, entry.scalar_sum());
            if reserved.is_empty() {
                self.reserved.remove(top);
            }
        }
        if allocation::withhold_reason(agent, is_attached).is_none() {
            let available = agent.available();
            let charged = available.entries().iter().filter(|entry| is_charged(entry));
            let charged = charged.filter_map(Resource::scalar_sum);
            self.headroom.count(sign, charged);
        }
    }

    /// An artificial agent that has these totals, and is never offered.
    fn to_artificial_agent(&self) -> AgentView {
        let resources = |tally: &Tally, key: &dyn Fn(&str) -> ResourceKey| -> Resources {
            let quantities = tally.quantities();
            let amounts = quantities.iter();
            amounts
                .map(|(name, amount)| (key(name), Value::Scalar(amount)))
                .collect()
        };
        let unreserved = |name: &str| ResourceKey::new(name);
        let mut total = resources(&self.unreserved, &unreserved);
        for (role, tally) in &self.reserved {
            // Not `ResourceKey::statically_reserved`, which takes the role `*` for no reservation.
            let reserved = |name: &str| ResourceKey {
                reservations: vec![Reservation::fixed(role)],
                ..ResourceKey::new(name)
            };
            total += &resources(tally, &reserved);
        }
        let id = AgentId::new("all others").expect("a valid id");
        AgentView {
            may_be_offered: false,
            available: resources(&self.headroom, &unreserved),
            ..AgentView::new(id, total)
        }
    }
}
