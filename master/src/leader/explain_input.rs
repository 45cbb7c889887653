//! The leader's input for explanations of why a framework or task waits: the allocator's view and local state.

use std::time::Duration;

use regency_allocator::Cycle;
use regency_types::ClusterTime;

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
        ExclusionCache::default().apply_to(&state, &mut view);
        self.held_offers().exclude(&mut view, now);
        // A full round would change the history of declines, which an explanation must not do.
        let is_full_round = false;
        self.decline_history()
            .annotate(&mut view, is_full_round, now);
        // The next full round offers again what was declined since the last one.
        for decline in view.agents.iter_mut().flat_map(|agent| &mut agent.declined) {
            decline.may_be_offered_again = true;
        }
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
        ExplainInput {
            silences: silences.collect(),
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
}
