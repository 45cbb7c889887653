//! The leader's in-memory history of offers and declines, which sets the order of frameworks in the allocator.
//!
//! Among frameworks of equal share, the one with fewer offers goes first, as in Mesos. A framework that declined an
//! agent's resources goes last for them until others were offered them, and gets them again after the next full round
//! at the earliest. This affects only the order, and a new leader starts without it.
//!
//! A *full round* is an allocation over all agents. A *reoffer* passes a declined agent on to other frameworks
//! without waiting for the next full round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_allocator::{ClusterView, OfferPlan, RecentDecline};
use regency_state::model::Offer;
use regency_types::{AgentId, ClusterTime, DurationMs, FrameworkId};

/// Least time for which a decline counts: the default duration of a Mesos filter. It keeps frameworks that decline
/// everything from being offered an agent each time that another one launches a task there.
const DECLINE_RETENTION_MIN: DurationMs = DurationMs::from_secs(5);
/// The smallest budget of reoffers between two full rounds; a cluster with more agents gets one reoffer for each agent.
/// There must be a budget, because otherwise frameworks that decline everything would pass the agents around without
/// pause.
const REOFFERS_MIN: usize = 100;
/// Bytes that a remembered decline may take on average.
const BYTES_PER_DECLINE: usize = 1024;

/// Offer counts and recent declines.
#[derive(Debug)]
pub struct DeclineHistory {
    /// Most declines remembered; the oldest are forgotten first.
    declines_max: usize,
    /// Full rounds so far.
    n_full_rounds: u64,
    /// The number of reoffers that are still allowed before the next full round.
    reoffers_left: usize,
    /// Offers made, by framework and role.
    n_offers: BTreeMap<FrameworkId, BTreeMap<String, u64>>,
    /// By agent, earliest first; at most one for a framework in a role.
    declines: BTreeMap<AgentId, Vec<Decline>>,
    /// The agent of each decline by its number, so that the oldest is found.
    agent_by_decline_number: BTreeMap<u64, AgentId>,
    /// The estimated size of all declines.
    bytes: usize,
    next_number: u64,
}

#[derive(Debug)]
struct Decline {
    /// Its sequence number among all declines.
    number: u64,
    at: ClusterTime,
    /// The number of full rounds that had run when it was recorded.
    n_full_rounds: u64,
    /// Whether the agent has since been offered to a framework that had not declined it.
    was_offered_to_others: bool,
    bytes: usize,
    details: RecentDecline,
}

/// Roughly how much memory the decline of an offer takes. Its resources are estimated at twice the length of their
/// text.
fn estimated_bytes(offer: &Offer) -> usize {
    const FIXED_BYTES: usize = 200;
    let name_bytes = offer.framework.as_str().len() + offer.role.len();
    FIXED_BYTES + name_bytes + 2 * offer.resources.to_string().len()
}

impl DeclineHistory {
    /// An empty history that retains at most `declines_max` declines.
    #[must_use]
    pub fn new(declines_max: usize) -> Self {
        Self {
            declines_max,
            n_full_rounds: 0,
            reoffers_left: REOFFERS_MIN,
            n_offers: BTreeMap::new(),
            declines: BTreeMap::new(),
            agent_by_decline_number: BTreeMap::new(),
            bytes: 0,
            next_number: 0,
        }
    }

    /// Returns the number of retained declines.
    #[must_use]
    pub fn n_declines(&self) -> usize {
        self.agent_by_decline_number.len()
    }

    /// Records that a framework declined these offers. Returns the agents to offer to other frameworks before the next
    /// full round.
    pub fn record_declines(&mut self, offers: &[Arc<Offer>], now: ClusterTime) -> Vec<AgentId> {
        for offer in offers {
            self.insert_decline(offer, now);
            self.keep_within_bounds();
        }
        let n_reoffers = offers.len().min(self.reoffers_left);
        self.reoffers_left -= n_reoffers;
        let reoffered = offers.iter().take(n_reoffers);
        reoffered.map(|offer| offer.agent.clone()).collect()
    }

    /// Replaces any earlier decline of the agent by the same framework in the same role.
    fn insert_decline(&mut self, offer: &Offer, now: ClusterTime) {
        self.remove_declines(&offer.agent, |details| {
            details.framework == offer.framework && details.role == offer.role
        });
        let bytes = estimated_bytes(offer);
        let decline = Decline {
            number: self.next_number,
            at: now,
            n_full_rounds: self.n_full_rounds,
            was_offered_to_others: false,
            bytes,
            details: RecentDecline {
                framework: offer.framework.clone(),
                role: offer.role.clone(),
                resources: offer.resources.clone(),
                // A placeholder: `annotate` computes this for each round.
                may_be_offered_again: false,
            },
        };
        self.agent_by_decline_number
            .insert(self.next_number, offer.agent.clone());
        self.next_number += 1;
        self.bytes += bytes;
        let declines = self.declines.entry(offer.agent.clone()).or_default();
        declines.push(decline);
    }

    fn keep_within_bounds(&mut self) {
        let bytes_max = self.declines_max.saturating_mul(BYTES_PER_DECLINE);
        while self.agent_by_decline_number.len() > self.declines_max || self.bytes > bytes_max {
            let Some((number, agent)) = self.agent_by_decline_number.pop_first() else {
                return;
            };
            self.retain_declines(&agent, |decline| decline.number != number);
        }
    }

    /// Writes offer counts and recent declines into the view. In a full round, which covers all agents, declined
    /// resources may be offered again and obsolete declines are dropped.
    pub fn annotate(&mut self, view: &mut ClusterView, is_full_round: bool, now: ClusterTime) {
        if is_full_round {
            self.n_full_rounds += 1;
            self.reoffers_left = view.agents.len().max(REOFFERS_MIN);
            self.prune(view, now);
        }
        for framework in &mut view.frameworks {
            let n_offers = self.n_offers.get(&framework.id);
            for role in &mut framework.roles {
                let n_offers = n_offers.and_then(|by_role| by_role.get(&role.role));
                role.allocations = n_offers.copied().unwrap_or_default();
            }
        }
        if self.declines.is_empty() {
            return;
        }
        for agent in view.agents.iter_mut().filter(|agent| agent.may_be_offered) {
            let declines = self.declines.get(&agent.id).into_iter().flatten();
            let declined = declines.map(|decline| RecentDecline {
                // The framework may get these resources again once a full round has begun since its decline.
                may_be_offered_again: decline.n_full_rounds < self.n_full_rounds,
                ..decline.details.clone()
            });
            agent.declined = declined.collect();
        }
    }

    /// Records the offers that are being made.
    pub fn record_offers(&mut self, plans: &[OfferPlan]) {
        for plan in plans {
            let by_role = self.n_offers.entry(plan.framework.clone()).or_default();
            *by_role.entry(plan.role.clone()).or_default() += 1;
            let is_by_recipient = |details: &RecentDecline| {
                details.framework == plan.framework && details.role == plan.role
            };
            let had_declined = self.remove_declines(&plan.agent, is_by_recipient);
            if !had_declined {
                for decline in self.declines.get_mut(&plan.agent).into_iter().flatten() {
                    decline.was_offered_to_others = true;
                }
            }
        }
    }

    /// Removes the matching declines of an agent; returns whether there were any.
    fn remove_declines(
        &mut self,
        agent: &AgentId,
        matches: impl Fn(&RecentDecline) -> bool,
    ) -> bool {
        self.retain_declines(agent, |decline| !matches(&decline.details))
    }

    /// Keeps only the matching declines of an agent; returns whether any were removed.
    fn retain_declines(&mut self, agent: &AgentId, keep: impl Fn(&Decline) -> bool) -> bool {
        let Some(declines) = self.declines.get_mut(agent) else {
            return false;
        };
        let n_before = declines.len();
        declines.retain(|decline| {
            let kept = keep(decline);
            if !kept {
                self.agent_by_decline_number.remove(&decline.number);
                self.bytes -= decline.bytes;
            }
            kept
        });
        let any_removed = declines.len() < n_before;
        if declines.is_empty() {
            self.declines.remove(agent);
        }
        any_removed
    }

    /// Drops the entries of removed agents, frameworks and roles, and the declines that have
    /// expired.
    fn prune(&mut self, view: &ClusterView, now: ClusterTime) {
        let mut before = std::mem::take(&mut self.n_offers);
        for framework in &view.frameworks {
            if let Some(mut by_role) = before.remove(&framework.id) {
                by_role.retain(|role, _| framework.roles.iter().any(|r| r.role == *role));
                self.n_offers.insert(framework.id.clone(), by_role);
            }
        }
        if self.declines.is_empty() {
            return;
        }
        let agents: BTreeSet<&AgentId> = view.agents.iter().map(|agent| &agent.id).collect();
        let frameworks: BTreeSet<&FrameworkId> = view.frameworks.iter().map(|f| &f.id).collect();
        let declined_agents: Vec<AgentId> = self.declines.keys().cloned().collect();
        for agent in declined_agents {
            let is_registered = agents.contains(&agent);
            self.retain_declines(&agent, |decline| {
                let is_over =
                    decline.was_offered_to_others && decline.at + DECLINE_RETENTION_MIN <= now;
                is_registered && !is_over && frameworks.contains(&decline.details.framework)
            });
        }
    }
}

#[cfg(test)]
mod tests;
