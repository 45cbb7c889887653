//! Handlers for inverse offers, which request that frameworks vacate agents with scheduled maintenance.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::{AgentId, ClusterTime, FrameworkId, OfferId};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AnswerInverseOffers, IssueInverseOffers};
use crate::effect::Effect;
use crate::model::{Agent, InverseAnswer, InverseOffer};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

impl State {
    /// The frameworks that are due an inverse offer for this agent at `now`: they use or are offered some of it, and
    /// have neither an outstanding inverse offer nor an unexpired answer.
    #[must_use]
    pub fn inverse_offer_recipients(
        &self,
        agent: &Agent,
        now: ClusterTime,
    ) -> BTreeSet<FrameworkId> {
        if !agent.is_active() || self.unavailability_of(&agent.spec).is_none() {
            return BTreeSet::new();
        }
        let tasks = agent.tasks.iter().filter(|key| {
            let task = self.tasks.get(*key);
            task.is_some_and(|task| !task.is_terminal())
        });
        let offers = agent.offers.iter().filter_map(|id| self.offers.get(id));
        let mut frameworks: BTreeSet<&FrameworkId> = tasks.map(|key| &key.framework).collect();
        frameworks.extend(agent.executors.keys().map(|key| &key.framework));
        frameworks.extend(offers.map(|offer| &offer.framework));
        let outstanding = agent.inverse_offers.iter();
        for offer in outstanding.filter_map(|id| self.inverse_offers.get(id)) {
            frameworks.remove(&offer.framework);
        }
        let is_due = |id: &&FrameworkId| {
            let subscribed = self.frameworks.get(*id).is_some_and(|f| f.is_subscribed());
            let has_valid_answer = agent
                .inverse_offer_answers
                .get(*id)
                .is_some_and(|a| a.until > now);
            subscribed && !has_valid_answer
        };
        frameworks.into_iter().filter(is_due).cloned().collect()
    }
}

/// Makes the planned inverse offers that are still due. The others are skipped: they were planned on an older state.
pub(crate) fn issue(state: &mut State, command: &IssueInverseOffers) -> ApplyResult {
    let mut by_framework: BTreeMap<FrameworkId, Vec<OfferId>> = BTreeMap::new();
    let mut issued = Vec::new();
    for (framework, agent) in &command.plans {
        let Some(record) = state.agents.get(agent) else {
            continue;
        };
        let Some(unavailability) = state.unavailability_of(&record.spec) else {
            continue;
        };
        if !state
            .inverse_offer_recipients(record, state.now)
            .contains(framework)
        {
            continue;
        }
        let id = OfferId(state.counters.offer);
        state.counters.offer += 1;
        state.insert_inverse_offer(InverseOffer {
            id,
            framework: framework.clone(),
            agent: agent.clone(),
            unavailability,
            deadline: command.timeout.map(|t| state.now + t),
            created_at: state.wall,
        });
        issued.push(id);
        by_framework.entry(framework.clone()).or_default().push(id);
    }
    let n_skipped = (command.plans.len() - issued.len()) as u64;
    let effects = by_framework
        .into_iter()
        .map(|(framework, offers)| Effect::SendInverseOffers { framework, offers })
        .collect();
    ApplyResult::ok(
        Outcome::OffersIssued {
            offers: issued,
            n_skipped,
        },
        effects,
    )
}

/// Replaces inverse offers by the framework's answer, which holds back new ones until it expires. Whether it accepted
/// is only shown to operators. Unknown offers and those of other frameworks are ignored.
pub(crate) fn answer(state: &mut State, command: &AnswerInverseOffers) -> ApplyResult {
    if !state.frameworks.contains_key(&command.framework) {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    }
    let answer = InverseAnswer {
        accepted: command.accepted,
        wall: state.wall,
        until: state.now + command.refuse_for.min(bounds::REFUSE_MAX),
    };
    let mut n = 0;
    for id in &command.offers {
        let own = state.inverse_offers.get(id);
        if own.is_none_or(|offer| offer.framework != command.framework) {
            continue;
        }
        if let Some(offer) = state.remove_inverse_offer(*id)
            && let Some(agent) = state.agent_mut(&offer.agent)
        {
            agent
                .inverse_offer_answers
                .insert(command.framework.clone(), answer);
            n += 1;
        }
    }
    ApplyResult::ok(Outcome::Affected { n }, Vec::new())
}

/// Rescinds an unanswered inverse offer and notifies its framework.
pub(crate) fn rescind(state: &mut State, id: OfferId, effects: &mut Vec<Effect>) {
    if let Some(offer) = state.remove_inverse_offer(id) {
        effects.push(Effect::SendRescindInverse {
            framework: offer.framework.clone(),
            offer: id,
        });
    }
}

/// Handles a framework's disconnection: it gets new inverse offers when it returns.
pub(crate) fn reset_for_disconnected_framework(state: &mut State, framework: &FrameworkId) {
    remove_all_of(state, framework);
    expire_answers(state, framework);
}

/// Removes the inverse offers and answers of a removed framework.
pub(crate) fn forget_framework(state: &mut State, framework: &FrameworkId) {
    remove_all_of(state, framework);
    for agent in agents_with_answers(state, framework) {
        if let Some(agent) = state.agent_mut(&agent) {
            agent.inverse_offer_answers.remove(framework);
        }
    }
}

/// Lets a framework get inverse offers again, regardless of its earlier answers. Those answers remain until it gives
/// new ones.
pub(crate) fn expire_answers(state: &mut State, framework: &FrameworkId) {
    let now = state.now;
    for agent in agents_with_answers(state, framework) {
        if let Some(agent) = state.agent_mut(&agent)
            && let Some(answer) = agent.inverse_offer_answers.get_mut(framework)
        {
            answer.until = answer.until.min(now);
        }
    }
}

/// Removes a framework's inverse offers without notifying it.
fn remove_all_of(state: &mut State, framework: &FrameworkId) {
    let Some(record) = state.frameworks.get(framework).cloned() else {
        return;
    };
    for offer in &record.inverse_offers {
        state.remove_inverse_offer(*offer);
    }
}

fn agents_with_answers(state: &State, framework: &FrameworkId) -> Vec<AgentId> {
    if state.scheduled_machines.is_empty() {
        // No machine is scheduled for maintenance, so no agent has answers.
        return Vec::new();
    }
    let agents = state.agents.values();
    agents
        .filter(|agent| agent.inverse_offer_answers.contains_key(framework))
        .map(|agent| agent.id.clone())
        .collect()
}

#[cfg(test)]
mod tests;
