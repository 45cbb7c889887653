//! The index of decline filters, which keep declined resources from being offered to a framework again for a while.
//!
//! A *client* is a framework in one of its roles. Clients, frameworks and agents are identified by their indexes.

use std::cell::LazyCell;

use regency_resources::Resources;
use regency_types::{AgentId, ClusterTime};

use crate::view::{AgentView, FrameworkView};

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
        let mut entries = unexpired_filters(frameworks, agents, now, client_of);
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

/// Looks up the agent and the client of each unexpired filter, and leaves out those for which either is unknown.
fn unexpired_filters<'a>(
    frameworks: &'a [FrameworkView],
    agents: &[AgentView],
    now: ClusterTime,
    client_of: impl Fn(usize, &str) -> Option<usize>,
) -> Vec<IndexedFilter<'a>> {
    let is_unexpired = |expires_at| expires_at > now;
    let by_id = LazyCell::new(|| agent_indexes_by_id(agents));
    let mut entries = Vec::new();
    for (position, framework) in frameworks.iter().enumerate() {
        // A framework's filters are usually ordered by agent id, so each search starts where the last one ended.
        let mut cursor = 0;
        let filters = framework.filters.iter();
        for filter in filters.filter(|filter| is_unexpired(filter.expires_at)) {
            cursor = seek(&by_id, cursor, &filter.agent);
            if let Some(&(id, agent)) = by_id.get(cursor)
                && *id == filter.agent
                && let Some(client) = client_of(position, &filter.role)
            {
                entries.push(IndexedFilter {
                    agent,
                    client,
                    refused: &filter.refused,
                });
            }
        }
    }
    entries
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
    use super::*;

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
}
