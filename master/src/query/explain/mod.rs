//! Explanations for `regency explain`: why a role or a framework gets no offers, and where a task is.
//!
//! The allocator decides which rule blocks a framework ([`regency_allocator::explain`]). This module is the only one
//! that turns that and the state into sentences; commands, pages and logs print them.
//!
//! | file | holds |
//! |---|---|
//! | `lookup` | frameworks and roles by name, and suggestions of similar names |
//! | `offers`, `reason` | the explanation for a framework in a role, and the sentence for each rule |
//! | `details` | the agents, resources and quota below that explanation |
//! | `task`, `task_stage` | the explanation for a task, and the sentence for each stage |
//! | `formatting` | names, amounts and durations as text |

mod details;
mod formatting;
mod lookup;
mod offers;
mod reason;
mod task;
mod task_stage;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regency_allocator::{ClusterView, Cycle, Options};
use regency_api::explain::{AgentName, ExplainQuery, Explanation};
use regency_state::State;
use regency_types::{AgentId, DurationMs, FrameworkId};

use super::LocalState;
pub(crate) use lookup::NotFound;

/// The inputs of an explanation: the replicated state, and what only the leader knows.
#[derive(Debug, Clone)]
pub(crate) struct ExplainInput {
    pub(crate) state: State,
    /// The frameworks whose retained statuses the reader may see; `None` for all.
    pub(crate) frameworks_with_visible_statuses: Option<BTreeSet<FrameworkId>>,
    /// The cluster as the next allocation sees it.
    pub(crate) view: ClusterView,
    pub(crate) options: Options,
    pub(crate) cycle: Cycle,
    pub(crate) local: LocalState,
    /// Time since the last contact with each registered agent that is not attached.
    pub(crate) silences: BTreeMap<AgentId, Duration>,
    /// Silence after which an agent is marked unreachable.
    pub(crate) agent_timeout: Duration,
    /// Time after which an unreachable agent is removed.
    pub(crate) unreachable_max: DurationMs,
    /// Maximum time that an offer may be held while other frameworks wait.
    pub(crate) offer_timeout: Duration,
}

impl ExplainInput {
    /// The explanation for a query.
    ///
    /// # Errors
    /// When no role, framework or task has that name, or a task's prefix is ambiguous.
    pub(crate) fn explain(&self, query: &ExplainQuery) -> Result<Explanation, NotFound> {
        match query {
            ExplainQuery::Role(role) => offers::explain_role(self, role),
            ExplainQuery::Framework(framework) => offers::explain_framework(self, framework),
            ExplainQuery::Task { id, framework } => task::explain(self, id, framework.as_deref()),
        }
    }

    /// The sentence for one framework in one role.
    pub(crate) fn offer_summary(&self, framework: &str, role: &str) -> Option<String> {
        let framework = self.state.framework(&FrameworkId::new(framework).ok()?)?;
        let explanation =
            offers::explain_frameworks_in_roles(self, vec![(framework, role)], Some(role));
        Some(explanation.summary)
    }

    fn agent_name(&self, id: &AgentId) -> AgentName {
        let agent = self.state.agent(id);
        AgentName {
            id: id.to_string(),
            hostname: agent.map_or_else(String::new, |agent| agent.spec.hostname.clone()),
        }
    }
}
