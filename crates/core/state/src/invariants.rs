//! The invariants of the replicated state, which must hold after every log entry. Tests, the simulation and the
//! verification of snapshots check them with `State::check_invariants`.
//!
//! Each call of `check` has a condition, the name of its rule, and a description of the record that would violate it.
//! Numbers such as I3 refer to `docs/contributing/invariants.md`.
//!
//! In the messages, an agent *counts* while it is registered, and a *kept* value is the stored one, as opposed to the
//! one recomputed here.

mod agents;
mod maintenance;

use std::collections::BTreeMap;

use regency_types::FrameworkId;

use crate::bounds;
use crate::model::{LeaderChange, OwnedId, check_weight_range, is_valid_at_any_level};
use crate::state::State;
use crate::state::indexes::Indexes;

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {what}")]
pub struct Violation {
    /// The rule, with its number (I2, I3, …) if `docs/contributing/invariants.md` lists it.
    pub rule: &'static str,
    /// The record that violates it.
    pub what: String,
}

fn check(
    holds: bool,
    rule: &'static str,
    subject: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation {
            rule,
            what: subject(),
        })
    }
}

impl State {
    /// Whether everything that must hold at every log index does. Costs O(size of the state);
    /// meant for tests, the simulation and audits.
    ///
    /// # Errors
    /// The first rule found broken.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        self.check_resource_sums()?;
        self.check_agents()?;
        self.check_frameworks()?;
        self.check_tasks()?;
        self.check_offers()?;
        self.check_inverse_offers()?;
        self.check_maintenance()?;
        self.check_agents_out_of_use()?;
        self.check_operations()?;
        self.check_roles()?;
        self.check_claims()?;
        self.check_leader_changes()?;
        self.check_bounds()?;
        let counted = Indexes::from_state(self);
        check(self.indexes == counted, "indexes are true", || {
            format!("{:?} kept, {counted:?} counted", self.indexes)
        })
    }

    fn check_frameworks(&self) -> Result<(), Violation> {
        for framework in self.frameworks.values() {
            check(
                framework.is_subscribed() || framework.offers.is_empty(),
                "a disconnected framework has no offers",
                || framework.id.to_string(),
            )?;
            check(
                framework.is_subscribed() || framework.filters.is_empty(),
                "a disconnected framework has no filters",
                || framework.id.to_string(),
            )?;
            check(
                framework.suppressed.is_subset(&framework.spec.roles),
                "suppressed roles are the framework's",
                || framework.id.to_string(),
            )?;
            let unacked = self
                .tasks_of(framework)
                .filter(|t| t.unacked.is_some())
                .count() as u64;
            check(
                unacked == framework.n_unacked,
                "unacknowledged updates are counted",
                || {
                    format!(
                        "{}: {} kept, {unacked} found",
                        framework.id, framework.n_unacked
                    )
                },
            )?;
            if let Some(n) = self.own_framework_number(&framework.id) {
                check(
                    n < self.counters.framework,
                    "I6 ids are below their counter",
                    || framework.id.to_string(),
                )?;
            }
            let is_also_completed = self
                .completed_frameworks
                .iter()
                .any(|c| c.framework.id == framework.id);
            check(
                !is_also_completed,
                "I6 a removed framework does not come back",
                || framework.id.to_string(),
            )?;
        }
        Ok(())
    }

    fn check_tasks(&self) -> Result<(), Violation> {
        let mut per_framework: BTreeMap<&FrameworkId, usize> = BTreeMap::new();
        for task in self.tasks.values() {
            *per_framework.entry(&task.key.framework).or_default() += 1;
            check(
                task.generation.0 <= self.counters.generation,
                "generations are below their counter",
                || task.key.to_string(),
            )?;
            let placed = self
                .agents
                .get(&task.agent)
                .is_some_and(|a| a.tasks.contains(&task.key));
            check(
                placed || task.is_terminal(),
                "a living task is on its agent",
                || task.key.to_string(),
            )?;
            let is_unreachable = task.state == regency_types::TaskState::Unreachable;
            check(
                is_unreachable == task.state_before_unreachable.is_some(),
                "an unreachable task knows what it was",
                || task.key.to_string(),
            )?;
            let is_agent_registered = self
                .agents
                .get(&task.agent)
                .is_some_and(|a| a.is_registered());
            check(
                !is_unreachable || !is_agent_registered,
                "a task of an agent that counts is not unreachable",
                || task.key.to_string(),
            )?;
        }
        for framework in self.frameworks.values() {
            let n = per_framework.remove(&framework.id).unwrap_or_default();
            check(
                n == framework.tasks.len(),
                "a framework lists its tasks",
                || {
                    format!(
                        "{}: {} kept, {n} found",
                        framework.id,
                        framework.tasks.len()
                    )
                },
            )?;
        }
        check(
            per_framework.is_empty(),
            "every task has its framework",
            || format!("{per_framework:?}"),
        )
    }

    /// I2: an offer is outstanding or consumed, never both, and its owner may have it.
    fn check_offers(&self) -> Result<(), Violation> {
        for offer in self.offers.values() {
            check(
                !self.consumed_offers.contains_key(&offer.id),
                "I2 an offer is used at most once",
                || format!("offer {}", offer.id.0),
            )?;
            check(
                offer.id.0 < self.counters.offer,
                "I6 ids are below their counter",
                || format!("offer {}", offer.id.0),
            )?;
            let owned = self.frameworks.get(&offer.framework).is_some_and(|f| {
                f.offers.contains(&offer.id) && f.spec.roles.contains(&offer.role)
            });
            check(owned, "an offer is its framework's", || {
                format!("offer {}", offer.id.0)
            })?;
        }
        Ok(())
    }

    /// Each operation that waits for its acknowledgement has its framework.
    fn check_operations(&self) -> Result<(), Violation> {
        let mut per_framework: BTreeMap<&FrameworkId, usize> = BTreeMap::new();
        for (key, operation) in &self.operations {
            check(
                *key == operation.key && self.frameworks.contains_key(&key.framework),
                "every operation has its framework",
                || key.to_string(),
            )?;
            *per_framework.entry(&key.framework).or_default() += 1;
        }
        let most = per_framework.values().max().copied().unwrap_or(0);
        check(
            most <= bounds::OPERATIONS_UNACKED_MAX,
            "I18 memory is bounded",
            || format!("{most} operations"),
        )
    }

    /// I14: role configurations are valid, and no empty one is kept.
    fn check_roles(&self) -> Result<(), Violation> {
        for (name, config) in &self.role_configs {
            let is_weight_valid = config
                .weight
                .is_none_or(|weight| check_weight_range(name, weight).is_ok());
            let is_quota_valid =
                config.quota.is_empty() || config.quota.check_amounts(name).is_ok();
            let is_top_level = !name.contains('/');
            let is_name_valid = config.role == *name && is_valid_at_any_level(name);
            let is_policy_valid = config
                .pool
                .is_none_or(|policy| policy.check().is_ok() && is_top_level);
            let is_config_valid = is_name_valid
                && !config.is_empty()
                && is_weight_valid
                && is_quota_valid
                && is_policy_valid;
            check(is_config_valid, "I14 quotas and weights can be", || {
                format!("{config:?}")
            })?;
        }
        Ok(())
    }

    /// A claim keeps resources for waiting work, with one part for each agent. Claims are bounded, and the outstanding
    /// offer of a part has exactly that part's agent and resources.
    fn check_claims(&self) -> Result<(), Violation> {
        for (owner, claim) in &self.claims {
            let offers_match = claim.parts.iter().all(|(agent, part)| {
                part.offer
                    .and_then(|id| self.offer(id))
                    .is_none_or(|offer| {
                        offer.agent == *agent
                            && offer.framework == claim.framework
                            && offer.resources == part.resources
                    })
            });
            let is_bounded = self.claims.len() <= bounds::CLAIMS_MAX
                && claim.parts.len() <= bounds::CLAIM_AGENTS_MAX;
            let is_claim_valid = claim.owner == *owner && is_bounded && offers_match;
            check(is_claim_valid, "claims can be", || format!("{claim:?}"))?;
        }
        Ok(())
    }

    /// Changes of leader are in the order of their terms, at most one for each, and not beyond the newest term.
    fn check_leader_changes(&self) -> Result<(), Violation> {
        let terms = self.leader_changes.iter().map(|change| change.term);
        let newest_term = self.term.as_ref().map(|record| record.term);
        check(
            terms.clone().is_sorted_by(|a, b| a < b) && terms.last() <= newest_term,
            "each change of leader is that of a term",
            || format!("{:?}, newest term {newest_term:?}", self.leader_changes),
        )?;
        let is_count_valid =
            |change: &LeaderChange| change.agents_returned <= change.agents_expected;
        check(
            self.leader_changes.iter().all(is_count_valid),
            "no more agents return than are expected",
            || format!("{:?}", self.leader_changes),
        )
    }

    /// I18: what grows has a bound.
    fn check_bounds(&self) -> Result<(), Violation> {
        let document_limits = bounds::DocumentLimits::at(self.feature_level());
        let are_histories_bounded = self.consumed_offers.len() <= bounds::CONSUMED_OFFERS_MAX
            && self.state_hashes.len() <= bounds::STATE_HASHES_MAX
            && self.ancestors.len() <= bounds::ANCESTORS_MAX
            && self.leader_changes.len() <= bounds::LEADER_CHANGES_MAX
            && self.audit_trail.len() <= bounds::AUDIT_RECORDS_MAX
            && self.gone_agents.len() <= bounds::GONE_AGENTS_MAX
            && self.completed_frameworks.len() <= bounds::COMPLETED_FRAMEWORKS_MAX;
        let are_documents_bounded = self.documents.len() <= document_limits.total_documents
            && self.documents_bytes <= document_limits.total_bytes;
        // `owners` has no limit of its own: it is bounded if it names only existing agents and frameworks.
        let do_owned_ids_exist = self.owners.keys().all(|owned| match owned {
            OwnedId::Agent(id) => self.agents.contains_key(id),
            OwnedId::Framework(id) => self.frameworks.contains_key(id),
        });
        let are_frameworks_bounded = self.frameworks.values().all(|framework| {
            let mut filters_by_agent = framework.filters.values();
            framework.completed_tasks.len() <= bounds::COMPLETED_TASKS_PER_FRAMEWORK_MAX
                && framework.statuses_to_resend.len() <= bounds::RETAINED_STATUSES_MAX
                && framework.refused_operations.len() <= bounds::RETAINED_STATUSES_MAX
                && filters_by_agent.all(|filters| filters.len() <= bounds::FILTERS_PER_AGENT_MAX)
        });
        let within = are_histories_bounded
            && are_documents_bounded
            && do_owned_ids_exist
            && are_frameworks_bounded
            && self.role_configs.len() <= bounds::ROLES_CONFIGURED_MAX;
        check(within, "I18 memory is bounded", String::new)
    }
}
