//! The leader's input for explanations of why a framework or task waits: the allocator's view and local state.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_allocator::Cycle;
use regency_state::State;
use regency_types::{AgentId, ClusterTime};

use super::exclusions::ExclusionCache;
use super::{Leader, OFFER_TIMEOUT, allocation};
use crate::query::LocalState;
use crate::query::explain::ExplainInput;

impl Leader {
    /// The cluster as the next allocation will see it.
    pub(crate) fn explain_input(&self, local_state: LocalState, now: ClusterTime) -> ExplainInput {
        let state = self.state().state.clone();
        let domain = self.config.domain.as_ref();
        let mut view = allocation::view(
            &state,
            &local_state.attached_agents,
            &local_state.connected_frameworks,
            domain,
        );
        // A framework is not offered the agents that its offer constraints rule out, nor an agent whose offer it has
        // just let expire. These two calls record both kinds of exclusion in the view.
        ExclusionCache::default().apply_to(&state, &mut view);
        self.held_offers().exclude(&mut view, now);
        // The explanation predicts the next full round: an allocation over all agents, in which declined resources
        // are offered again. But it must not start that round, which would change the history of declines. So the
        // declines are only copied into the view, and the loop below marks the copies as a full round would.
        let starts_full_round = false;
        self.decline_history()
            .annotate(&mut view, starts_full_round, now);
        for decline in view.agents.iter_mut().flat_map(|agent| &mut agent.declined) {
            decline.may_be_offered_again = true;
        }
        ExplainInput {
            silences: self.silences_of_detached_agents(&state, &local_state, now),
            view,
            options: self.config.options.clone(),
            cycle: Cycle { now, seed: now.0 },
            local: local_state,
            agent_timeout: self.config.agent_timeout,
            unreachable_max: self.config.registry_limits.max_age,
            offer_timeout: self.config.offer_timeout.unwrap_or(OFFER_TIMEOUT),
            state,
            frameworks_with_visible_statuses: None,
        }
    }

    /// The time since the last contact with each registered agent that is not connected to this leader.
    fn silences_of_detached_agents(
        &self,
        state: &State,
        local_state: &LocalState,
        now: ClusterTime,
    ) -> BTreeMap<AgentId, Duration> {
        let now_ms = self.clock.monotonic_ms();
        let detached_agents = state.agents().filter(|agent| agent.is_registered());
        let detached_agents =
            detached_agents.filter(|agent| !local_state.attached_agents.contains(&agent.id));
        let silences = detached_agents.map(|agent| {
            let silence_in_term = self.presence(&agent.id, now_ms).silent;
            // The silence may have begun under an earlier leader.
            let suspected_for = agent.suspect_since.map(|since| now.since(since).to_std());
            (
                agent.id.clone(),
                silence_in_term.max(suspected_for.unwrap_or(Duration::ZERO)),
            )
        });
        silences.collect()
    }
}
