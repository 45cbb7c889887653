//! Offer filters of the allocator: capabilities, GPUs, regions, minimum offer size, and decline filters.
//!
//! Each filter is a reason not to make an offer. A *minimum* is a list of alternatives, such as "0.01 cpus, or 32
//! MB of memory", of which an offer must contain one. A *decline filter* keeps resources that a framework has
//! declined from being offered to it again until the filter expires.
//!
//! A *client* is a framework in one of its roles. Clients, frameworks and agents are identified by their indexes.

use regency_resources::{Quantities, Resources};
use regency_types::{AgentId, ClusterTime};

use crate::view::{AgentView, FrameworkCapabilities, FrameworkView, Options};

/// The properties of an agent that restrict which frameworks may get offers from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AgentTraits {
    is_only_for_gpu_frameworks: bool,
    /// Whether the agent is in another region than the masters.
    remote: bool,
    /// Whether the agent supports frameworks with several roles.
    multi_role: bool,
    /// Whether the agent supports nested roles, such as `eng/web`.
    hierarchical_role: bool,
}

impl AgentTraits {
    pub(crate) fn new(agent: &AgentView, options: &Options) -> Self {
        Self {
            is_only_for_gpu_frameworks: options.filter_gpu_resources
                && agent.total.scalar("gpus").0 > 0,
            remote: agent.remote,
            multi_role: agent.capabilities.multi_role,
            hierarchical_role: agent.capabilities.hierarchical_role,
        }
    }

    /// Whether any of the frameworks could get an offer from the agent. Conditions on the role are checked later.
    pub(crate) fn suit_any(&self, frameworks: &[FrameworkCapabilities]) -> bool {
        frameworks
            .iter()
            .any(|framework| self.suit_framework(framework))
    }

    /// Whether a framework with these capabilities may get an offer from the agent in this role.
    pub(crate) fn suit(&self, framework: &FrameworkCapabilities, role: &str) -> bool {
        self.suit_framework(framework) && self.supports_role(role)
    }

    fn suit_framework(&self, framework: &FrameworkCapabilities) -> bool {
        // As in Mesos, all of an agent with GPUs is withheld. Otherwise frameworks that use no GPUs would fill it.
        let is_kept_for_gpus = self.is_only_for_gpu_frameworks && !framework.gpu_resources;
        let is_out_of_region = self.remote && !framework.region_aware;
        let lacks_multi_role = framework.multi_role && !self.multi_role;
        !is_kept_for_gpus && !is_out_of_region && !lacks_multi_role
    }

    fn supports_role(&self, role: &str) -> bool {
        self.hierarchical_role || !role.contains('/')
    }
}

/// The part of the resources that a framework with these capabilities can take.
pub(crate) fn usable_resources(
    resources: &Resources,
    framework: &FrameworkCapabilities,
) -> Resources {
    resources.filter(|entry| {
        let key = &entry.key;
        let is_refined = key.reservations.len() > 1;
        let lacks_capability = (key.revocable && !framework.revocable_resources)
            || (key.shared && !framework.shared_resources)
            || (is_refined && !framework.reservation_refinement);
        !lacks_capability
    })
}

/// Whether the capabilities of the agent and the framework allow an offer of all these resources in this role.
#[must_use]
pub fn suits(
    agent: &AgentView,
    role: &str,
    resources: &Resources,
    framework: &FrameworkCapabilities,
    options: &Options,
) -> bool {
    AgentTraits::new(agent, options).suit(framework, role)
        && usable_resources(resources, framework) == *resources
}

/// Whether the resources contain one of the alternatives of a minimum. An empty list sets no minimum.
pub(crate) fn meets_minimum(resources: &Resources, alternatives: &[Quantities]) -> bool {
    let is_met = |alternative: &Quantities| {
        alternative
            .iter()
            .all(|(name, amount)| resources.scalar(name) >= amount)
    };
    alternatives.is_empty() || alternatives.iter().any(is_met)
}

/// Joins the alternatives of the cluster's minimum and of those that frameworks set for their roles. Resources that
/// do not meet the result are too little for every framework, so none needs to be tried.
pub(crate) fn loosest_minimum(options: &Options, frameworks: &[FrameworkView]) -> Vec<Quantities> {
    let mut loosest = options.min_allocatable.clone();
    let roles = frameworks.iter().flat_map(|framework| &framework.roles);
    for role_minimum in roles.filter_map(|role| role.min_allocatable.as_ref()) {
        // An empty list allows any size, and nothing is looser than that.
        if role_minimum.is_empty() || loosest.is_empty() {
            return Vec::new();
        }
        for alternative in role_minimum {
            if !loosest.contains(alternative) {
                loosest.push(alternative.clone());
            }
        }
    }
    loosest
}

/// The unexpired decline filters, in one sorted list for quick look-up: an agent can have a hundred of them.
#[derive(Debug, Default)]
pub(crate) struct DeclineFilterIndex<'a> {
    /// The client and the declined resources of each filter, sorted by agent and then by client.
    filters: Vec<(usize, &'a Resources)>,
    /// The filters of agent `n` are `filters[starts[n]..starts[n + 1]]`. If three agents have 2, 0 and 1 filters,
    /// this is `[0, 2, 2, 3]`. It is empty if there are no filters at all.
    starts: Vec<usize>,
}

/// A decline filter with the indexes of its agent and client.
struct IndexedFilter<'a> {
    agent: usize,
    client: usize,
    refused: &'a Resources,
}

impl<'a> DeclineFilterIndex<'a> {
    /// Builds the index. `client_of` maps a framework (by position) and a role to the client.
    pub(crate) fn new(
        frameworks: &'a [FrameworkView],
        agents: &[AgentView],
        now: ClusterTime,
        client_of: impl Fn(usize, &str) -> Option<usize>,
    ) -> Self {
        // The agents are sorted only when the first filter is found.
        let mut by_id: Vec<(&AgentId, usize)> = Vec::new();
        let mut entries: Vec<IndexedFilter<'a>> = Vec::new();
        for (position, framework) in frameworks.iter().enumerate() {
            // A framework's filters are usually ordered by agent id, so each search starts where the last one
            // ended.
            let mut cursor = 0;
            let is_unexpired = |expires_at| expires_at > now;
            for filter in framework
                .filters
                .iter()
                .filter(|f| is_unexpired(f.expires_at))
            {
                if by_id.is_empty() {
                    by_id = agent_indexes_by_id(agents);
                }
                cursor = seek(&by_id, cursor, &filter.agent);
                let agent = by_id.get(cursor).filter(|(id, _)| **id == filter.agent);
                let client = client_of(position, &filter.role);
                if let (Some((_, agent)), Some(client)) = (agent, client) {
                    entries.push(IndexedFilter {
                        agent: *agent,
                        client,
                        refused: &filter.refused,
                    });
                }
            }
        }
        entries.sort_by_key(|entry| (entry.agent, entry.client));
        let starts = start_positions(&entries, agents.len());
        Self {
            filters: entries
                .into_iter()
                .map(|entry| (entry.client, entry.refused))
                .collect(),
            starts,
        }
    }

    /// Whether the client has a filter on this agent that contains the whole offer.
    pub(crate) fn is_declined(&self, agent: usize, client: usize, offer: &Resources) -> bool {
        if self.starts.is_empty() {
            return false;
        }
        let filters = &self.filters[self.starts[agent]..self.starts[agent + 1]];
        let from = filters.partition_point(|(other, _)| *other < client);
        filters[from..]
            .iter()
            .take_while(|(other, _)| *other == client)
            .any(|(_, refused)| refused.contains(offer))
    }
}

/// The id and the index of each agent, sorted by id.
fn agent_indexes_by_id(agents: &[AgentView]) -> Vec<(&AgentId, usize)> {
    let ids = agents.iter().map(|agent| &agent.id);
    let mut by_id: Vec<(&AgentId, usize)> = ids.zip(0..).collect();
    by_id.sort_unstable();
    by_id
}

/// Computes `DeclineFilterIndex::starts`: counts the filters of each agent, and then forms the running total.
fn start_positions(filters: &[IndexedFilter<'_>], n_agents: usize) -> Vec<usize> {
    if filters.is_empty() {
        return Vec::new();
    }
    let mut starts = vec![0_usize; n_agents + 1];
    for filter in filters {
        starts[filter.agent + 1] += 1;
    }
    for agent in 0..n_agents {
        starts[agent + 1] += starts[agent];
    }
    starts
}

/// Returns the position of `id` among the sorted ids, or its insertion point.
///
/// This is an exponential search: it moves forward from `near` in steps of 1, 2, 4 and so on, and bisects the step
/// that would pass `id`. If `id` lies before `near`, it bisects the whole list.
fn seek(by_id: &[(&AgentId, usize)], near: usize, id: &AgentId) -> usize {
    let is_at_or_before_id =
        |position: usize| by_id.get(position).is_some_and(|(other, _)| *other <= id);
    if !is_at_or_before_id(near) {
        return by_id.partition_point(|(other, _)| *other < id);
    }
    let mut low = near;
    let mut step = 1;
    while is_at_or_before_id(low + step) {
        low += step;
        step *= 2;
    }
    let high = (low + step).min(by_id.len());
    low + by_id[low..high].partition_point(|(other, _)| *other < id)
}

#[cfg(test)]
mod tests {
    use regency_resources::{Reservation, ResourceKey, Value, parse};

    use super::*;

    #[test]
    fn what_a_framework_cannot_take_is_stripped() {
        let plain = parse::resources("cpus:1;mem(a):2", "*").unwrap();
        let refined = parse::resources("cpus(a):4", "*")
            .unwrap()
            .push_reservation(&Reservation::dynamic("a/b", None));
        let revocable: Resources = [(
            ResourceKey {
                revocable: true,
                ..ResourceKey::new("cpus")
            },
            Value::units(8),
        )]
        .into_iter()
        .collect();
        let shared: Resources = [(
            ResourceKey {
                shared: true,
                ..ResourceKey::statically_reserved("disk", "a")
            },
            Value::units(16),
        )]
        .into_iter()
        .collect();
        let all = &(&plain + &refined) + &(&revocable + &shared);
        let none = FrameworkCapabilities::default();
        assert_eq!(usable_resources(&all, &none), plain);
        for (capabilities, more) in [
            (
                FrameworkCapabilities {
                    reservation_refinement: true,
                    ..none
                },
                &refined,
            ),
            (
                FrameworkCapabilities {
                    revocable_resources: true,
                    ..none
                },
                &revocable,
            ),
            (
                FrameworkCapabilities {
                    shared_resources: true,
                    ..none
                },
                &shared,
            ),
        ] {
            assert_eq!(usable_resources(&all, &capabilities), &plain + more);
        }
    }

    #[test]
    fn seeking_finds_what_a_plain_search_finds() {
        let ids: Vec<AgentId> = (0..50)
            .map(|n| AgentId::new(format!("{n:03}")).unwrap())
            .collect();
        let by_id: Vec<(&AgentId, usize)> = ids.iter().step_by(2).zip(0..).collect();
        for id in &ids {
            let expected = by_id.partition_point(|(other, _)| *other < id);
            for near in 0..=by_id.len() {
                assert_eq!(seek(&by_id, near, id), expected, "{id} from {near}");
            }
        }
        assert_eq!(seek(&[], 0, &ids[0]), 0);
    }

    #[test]
    fn one_of_the_minimums_is_enough() {
        let sets = parse::quantity_sets("cpus:1;mem:10|mem:100").unwrap();
        for (text, enough) in [
            ("cpus:1;mem:10", true),
            ("mem:100", true),
            ("cpus(a):0.5;cpus:0.5;mem:10", true),
            ("cpus:9;mem:9", false),
            ("disk:1000", false),
        ] {
            assert_eq!(
                meets_minimum(&parse::resources(text, "*").unwrap(), &sets),
                enough,
                "{text}"
            );
        }
        assert!(meets_minimum(&Resources::empty(), &[]));
    }
}
