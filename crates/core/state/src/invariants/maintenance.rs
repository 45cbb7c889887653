//! The invariants of maintenance: inverse offers, the schedule, and agents that are out of use.
//!
//! In the messages, an agent *counts* while it is registered. A drain kills an agent's tasks; an evacuation waits for
//! them to move or end.

use std::collections::BTreeSet;

use super::{Violation, check};
use crate::bounds;
use crate::model::{AgentPhase, DrainProgress, Evacuation};
use crate::state::State;

impl State {
    /// An inverse offer asks a framework to leave an agent before maintenance. Both list it, and it carries that
    /// agent's unavailability.
    pub(super) fn check_inverse_offers(&self) -> Result<(), Violation> {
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
    pub(super) fn check_maintenance(&self) -> Result<(), Violation> {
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
    pub(super) fn check_agents_out_of_use(&self) -> Result<(), Violation> {
        for agent in self.agents.values() {
            let subject = || agent.id.to_string();
            let machine = self.scheduled_machine_of(&agent.spec);
            let is_machine_up = machine.is_none_or(|(_, machine)| !machine.down);
            check(
                if is_machine_up {
                    !agent.is_going_down
                } else {
                    !agent.is_registered() || agent.is_going_down
                },
                "I14 no agent counts on a machine that is down",
                subject,
            )?;
            check(
                agent.drain.is_none() || agent.deactivated,
                "I14 an agent that is drained is out of use",
                subject,
            )?;
            let is_evacuation_valid = agent.evacuation.is_none_or(|evacuation| {
                let may_stay_active = evacuation == Evacuation::Maintenance;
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
}
