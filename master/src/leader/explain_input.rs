//! The leader's input for explanations of why a framework or task waits: the allocator's view and local state.

use std::time::Duration;

use regency_allocator::Cycle;
use regency_types::ClusterTime;

use super::exclusions::ExclusionCache;
use super::{Leader, OFFER_TIMEOUT, allocation};
use crate::query::LocalState;
use crate::query::explain::ExplainInput;

impl Leader {
    /// The cluster as the next allocation sees it. `live` is what this process knows of it.
    pub(crate) fn explain_input(&self, live: LocalState, now: ClusterTime) -> ExplainInput {
        let state = self.state().state.clone();
        let domain = self.config.domain.as_ref();
        let mut view = allocation::view(&state, &live.attached, &live.connected, domain);
        ExclusionCache::default().apply_to(&state, &mut view);
        self.held_offers().exclude(&mut view, now);
        self.decline_history().annotate(&mut view, false, now);
        // The next full round offers again what was declined since the last one.
        let declined = view.agents.iter_mut().flat_map(|agent| &mut agent.declined);
        declined.for_each(|declined| declined.again = true);
        let now_ms = self.clock.monotonic_ms();
        let away = state.agents().filter(|agent| agent.is_registered());
        let away = away.filter(|agent| !live.attached.contains(&agent.id));
        let silent = away.map(|agent| {
            let here = self.presence(&agent.id, now_ms).silent;
            // Earlier leaders may have noticed it before.
            let before = agent.suspect_since.map(|since| now.since(since).to_std());
            (agent.id.clone(), here.max(before.unwrap_or(Duration::ZERO)))
        });
        ExplainInput {
            silent: silent.collect(),
            view,
            options: self.config.options.clone(),
            cycle: Cycle { now, seed: now.0 },
            live,
            agent_timeout: self.config.agent_timeout,
            unreachable_max: self.config.registry_limits.max_age,
            offer_timeout: self.config.offer_timeout.unwrap_or(OFFER_TIMEOUT),
            state,
            status_frameworks: None,
        }
    }
}
