//! Decline filters: resources that a framework refused are not offered to it again until the filter expires.

use regency_resources::Resources;
use regency_types::{AgentId, DurationMs, FrameworkId};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::model::Filter;
use crate::outcome::Outcome;
use crate::state::State;

/// Adds a filter for the resources of an agent that a framework refused.
pub(crate) fn add(
    state: &mut State,
    framework: &FrameworkId,
    agent: &AgentId,
    role: &str,
    refused: Resources,
    duration: DurationMs,
) {
    if refused.is_empty() || duration.0 == 0 {
        return;
    }
    let now = state.now;
    let until = now + duration.min(bounds::REFUSE_MAX);
    let Some(framework) = state.framework_mut(framework) else {
        return;
    };
    let mut filters = framework.filters.get(agent).cloned().unwrap_or_default();
    filters.retain(|f| f.until > now);
    if filters.len() == bounds::FILTERS_PER_AGENT_MAX {
        // The oldest filter makes room for the new one.
        filters.remove(0);
    }
    filters.push(Filter {
        role: role.to_owned(),
        refused,
        until,
    });
    framework.filters.insert(agent.clone(), filters);
}

/// Removes the expired filters, and returns their number. The same command also expires claims, which keep resources
/// for waiting apps and runs.
pub(crate) fn expire(state: &mut State) -> ApplyResult {
    let now = state.now;
    let mut n_removed = 0;
    // A framework has one list of filters for each agent, so their two ids identify a list.
    let mut lists_to_prune = Vec::new();
    for framework in state.frameworks.values() {
        for (agent, filters) in &framework.filters {
            if filters.iter().any(|filter| filter.until <= now) {
                lists_to_prune.push((framework.id.clone(), agent.clone()));
            }
        }
    }
    for (id, agent) in lists_to_prune {
        let Some(framework) = state.framework_mut(&id) else {
            continue;
        };
        let mut filters = framework.filters.remove(&agent).unwrap_or_default();
        let n_before = filters.len();
        filters.retain(|filter| filter.until > now);
        n_removed += (n_before - filters.len()) as u64;
        if !filters.is_empty() {
            framework.filters.insert(agent, filters);
        }
    }
    let effects = super::claim::expire(state);
    ApplyResult::ok(Outcome::Affected { n: n_removed }, effects)
}

#[cfg(test)]
mod tests;
