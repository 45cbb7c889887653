//! The invariants of the replicated state, which must hold after every log entry. Tests, the simulation and the
//! verification of snapshots check them with `State::check_invariants`.
//!
//! Each call of `check` has a condition, the name of its rule, and a description of the record that would violate it.
//! Numbers such as I3 refer to `docs/contributing/invariants.md`.
//!
//! In the messages, resources are *promised* if they are used or offered, an agent *counts* while it is registered,
//! and a *kept* value is the stored one, as opposed to the one recomputed here. An agent's *epoch* identifies its
//! checkpoint directory.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::Resources;
use regency_types::{AgentId, FrameworkId};

use crate::bounds;
use crate::model::{
    Agent, AgentCommand, AgentPhase, DrainProgress, LeaderChange, OwnedId, check_weight_range,
    is_valid_at_any_level,
};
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

    /// I3: on each agent used + offered never exceeds the total, and the stored sums equal the recomputed ones.
    fn check_resource_sums(&self) -> Result<(), Violation> {
        let mut used: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        let mut offered: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        for task in self.tasks.values().filter(|t| !t.is_terminal()) {
            *used.entry(&task.agent).or_default() += &task.resources;
        }
        for agent in self.agents.values() {
            for executor in agent.executors.values() {
                *used.entry(&agent.id).or_default() += &executor.resources;
            }
        }
        for offer in self.offers.values() {
            *offered.entry(&offer.agent).or_default() += &offer.resources;
        }
        for agent in self.agents.values() {
            let used = used.remove(&agent.id).unwrap_or_default();
            let offered = offered.remove(&agent.id).unwrap_or_default();
            check(
                used == agent.allocated,
                "allocated is the sum of tasks and executors",
                || format!("{}: {} kept, {used} in use", agent.id, agent.allocated),
            )?;
            check(
                offered == agent.offered,
                "offered is the sum of the offers",
                || format!("{}: {} kept, {offered} in offers", agent.id, agent.offered),
            )?;
            let fits = agent
                .total
                .without_used(&used)
                .and_then(|rest| rest.without_used(&offered))
                .is_ok();
            check(fits, "I3 no double promise", || {
                format!(
                    "{}: {used} used and {offered} offered of {}",
                    agent.id, agent.total
                )
            })?;
            check_volumes(agent)?;
        }
        check(
            used.is_empty() && offered.is_empty(),
            "I3 promises are on known agents",
            || format!("{used:?} {offered:?}"),
        )
    }

    fn check_agents(&self) -> Result<(), Violation> {
        check(
            self.agents_by_epoch.len() == self.agents.len(),
            "I6 one agent per epoch",
            || {
                format!(
                    "{} epochs, {} agents",
                    self.agents_by_epoch.len(),
                    self.agents.len()
                )
            },
        )?;
        for agent in self.agents.values() {
            // Looking up an agent's epoch must find that same agent.
            check(
                self.agents_by_epoch.get(&agent.epoch) == Some(&agent.id),
                "I6 epochs lead back",
                || agent.id.to_string(),
            )?;
            check(
                agent.is_active() || (agent.offers.is_empty() && agent.inverse_offers.is_empty()),
                "no offers on an agent that was given up or is out of use",
                || agent.id.to_string(),
            )?;
            self.check_outbox(agent)?;
            self.check_executors(agent)?;
        }
        Ok(())
    }

    /// Each executor has its framework, and its launch was or will be sent.
    fn check_executors(&self, agent: &Agent) -> Result<(), Violation> {
        for (key, executor) in &agent.executors {
            let is_launch_confirmed = executor.launch_seq <= agent.confirmed_seq;
            let is_launch_queued = matches!(
                agent.outbox.get(&executor.launch_seq),
                Some(AgentCommand::LaunchExecutor { executor: waiting, instance })
                    if waiting == key && *instance == executor.instance
            );
            let has_framework = self.frameworks.contains_key(&key.framework);
            let was_instance_issued = executor.instance.0 <= self.counters.generation;
            let is_record_valid = executor.key == *key && has_framework && was_instance_issued;
            check(
                is_record_valid && (is_launch_confirmed || is_launch_queued),
                "an executor is its framework's and on its way",
                || format!("{}: {key}#{}", agent.id, executor.instance),
            )?;
        }
        Ok(())
    }

    /// An agent's outbox holds exactly the commands that it has not confirmed, and each launch there has its task.
    fn check_outbox(&self, agent: &Agent) -> Result<(), Violation> {
        let waiting = agent.command_seq - agent.confirmed_seq;
        check(
            agent.outbox.len() as u64 == waiting,
            "the command stream has no gaps",
            || {
                format!(
                    "{}: {} kept, {waiting} waiting",
                    agent.id,
                    agent.outbox.len()
                )
            },
        )?;
        for (seq, command) in &agent.outbox {
            check(
                *seq > agent.confirmed_seq,
                "confirmed commands are forgotten",
                || format!("{}: {seq}", agent.id),
            )?;
            for (task, generation) in command.launches() {
                let has_task = self.tasks.get(task).is_some_and(|t| {
                    t.generation == generation && t.agent == agent.id && t.launch_seq == *seq
                });
                check(has_task, "I1 a launch on its way has its task", || {
                    task.to_string()
                })?;
            }
        }
        Ok(())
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

    /// An inverse offer asks a framework to leave an agent before maintenance. Both list it, and it carries that
    /// agent's unavailability.
    fn check_inverse_offers(&self) -> Result<(), Violation> {
        let mut recipients = BTreeSet::new();
        for offer in self.inverse_offers.values() {
            let subject = || format!("inverse offer {}", offer.id.0);
            // Offers and inverse offers take their ids from the same counter.
            let is_id_of_offer =
                self.offers.contains_key(&offer.id) || self.consumed_offers.contains_key(&offer.id);
            check(
                offer.id.0 < self.counters.offer && !is_id_of_offer,
                "I6 ids are below their counter",
                subject,
            )?;
            let matches_agent = self.agents.get(&offer.agent).is_some_and(|a| {
                a.inverse_offers.contains(&offer.id)
                    && self.unavailability_of(&a.spec) == Some(offer.unavailability)
            });
            let matches_framework = self
                .frameworks
                .get(&offer.framework)
                .is_some_and(|f| f.inverse_offers.contains(&offer.id) && f.is_subscribed());
            check(
                matches_agent,
                "an inverse offer tells what is planned",
                subject,
            )?;
            check(
                matches_framework,
                "an inverse offer is its framework's",
                subject,
            )?;
            let is_only_offer = recipients.insert((&offer.framework, &offer.agent));
            check(
                is_only_offer,
                "a framework is asked once to leave an agent",
                subject,
            )?;
        }
        let n_listed_by_agents: usize = self.agents.values().map(|a| a.inverse_offers.len()).sum();
        let frameworks = self.frameworks.values();
        let n_listed_by_frameworks: usize = frameworks.map(|f| f.inverse_offers.len()).sum();
        check(
            n_listed_by_agents == recipients.len() && n_listed_by_frameworks == recipients.len(),
            "agents and frameworks list their inverse offers",
            || {
                format!(
                    "{n_listed_by_agents}, {n_listed_by_frameworks}, {}",
                    recipients.len()
                )
            },
        )
    }

    /// I14: the scheduled machines are those of the windows.
    fn check_maintenance(&self) -> Result<(), Violation> {
        let mut named = BTreeSet::new();
        for window in &self.maintenance_windows {
            for name in &window.machines {
                let machine = self.scheduled_machines.get(name);
                let is_first_mention = named.insert(name);
                check(
                    machine.is_some_and(|m| m.unavailability == window.unavailability)
                        && is_first_mention,
                    "I14 each machine is in one window",
                    || name.to_string(),
                )?;
            }
        }
        check(
            named.len() == self.scheduled_machines.len()
                && named.len() <= bounds::machines_max(self.feature_level()),
            "I14 machines are those of the windows",
            || format!("{} of {}", named.len(), self.scheduled_machines.len()),
        )?;
        Ok(())
    }

    /// I14: maintenance, drains, evacuations and gone marks have taken effect on each agent.
    fn check_agents_out_of_use(&self) -> Result<(), Violation> {
        for agent in self.agents.values() {
            let subject = || agent.id.to_string();
            let machine = self.scheduled_machine_of(&agent.spec);
            let is_machine_up = machine.is_none_or(|(_, machine)| !machine.down);
            check(
                !agent.is_registered() || is_machine_up,
                "I14 no agent counts on a machine that is down",
                subject,
            )?;
            check(
                agent.drain.is_none() || agent.deactivated,
                "I14 an agent that is drained is out of use",
                subject,
            )?;
            let is_evacuation_valid = agent.evacuation.is_none_or(|evacuation| {
                let may_stay_active = evacuation == crate::model::Evacuation::Maintenance;
                agent.drain.is_none() && (agent.deactivated || may_stay_active)
            });
            check(
                is_evacuation_valid,
                "I14 an agent that is evacuated is not drained, and in use only before maintenance",
                subject,
            )?;
            let drained = agent
                .drain
                .is_some_and(|drain| drain.progress == DrainProgress::Drained);
            check(
                !drained || agent.tasks.is_empty(),
                "I14 an agent that was drained is empty",
                subject,
            )?;
            // Answers to inverse offers are stored only while the agent's machine is scheduled for maintenance, and
            // only for frameworks that still exist.
            let are_answerers_known = agent
                .inverse_offer_answers
                .keys()
                .all(|framework| self.frameworks.contains_key(framework));
            check(
                agent.inverse_offer_answers.is_empty()
                    || (machine.is_some() && are_answerers_known),
                "answers are of frameworks, about the schedule",
                subject,
            )?;
            let down = matches!(agent.phase, AgentPhase::Down { .. });
            let mut tasks = agent.tasks.iter().filter_map(|key| self.tasks.get(key));
            check(
                !down || (agent.executors.is_empty() && tasks.all(|t| t.is_terminal())),
                "nothing lives on a machine that was taken down",
                subject,
            )?;
            check(
                !self.gone_agents.contains_key(&agent.id),
                "I8 an agent that was marked gone does not come back",
                subject,
            )?;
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

/// I14: an agent's total equals the resources that it declares, with its *checkpointed* resources applied. Those are
/// the dynamic reservations and persistent volumes that operations have created. Also, no two of its volumes in one
/// role have the same persistence id.
fn check_volumes(agent: &Agent) -> Result<(), Violation> {
    let expected_total = agent.spec.total.with_checkpointed(&agent.checkpointed);
    // The method `checkpointed` filters out all other kinds of resources.
    let reservations_and_volumes = agent.checkpointed.checkpointed();
    let has_only_reservations_and_volumes = reservations_and_volumes == agent.checkpointed;
    check(
        expected_total == Ok(agent.total.clone()) && has_only_reservations_and_volumes,
        "I14 an agent's total is what it says with what operations made of it",
        || format!("{}: {} in all", agent.id, agent.total),
    )?;
    let mut seen = BTreeSet::new();
    for entry in agent.checkpointed.entries() {
        let persistence = entry.key.disk.as_ref().and_then(|d| d.persistence.as_ref());
        if let Some(persistence) = persistence {
            check(
                entry.copies == 1 && seen.insert((entry.key.reserved_role(), &persistence.id)),
                "persistence ids are unique",
                || format!("{}: {entry}", agent.id),
            )?;
        }
    }
    Ok(())
}
