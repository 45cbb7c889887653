//! The offer timeout policy: an offer expires only while another framework waits for resources.
//!
//! An offer that no other framework needs may be held indefinitely. Otherwise it expires at its deadline, and the agent
//! is not immediately offered to the same framework again.

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::ClusterView;
use regency_state::State;
use regency_state::model::{Framework, Offer};
use regency_types::{AgentId, ClusterTime, DurationMs, FrameworkId, OfferId};
use regency_workload::framework::is_builtin_id;

/// How long the agent is withheld from the framework whose offer expired: the default duration of a decline filter.
const EXCLUSION_DURATION: DurationMs = DurationMs::from_secs(5);
/// Least time between two expiries of an agent's offers for the same waiting framework, which may be unable to use that
/// agent.
const EXPIRY_COOLDOWN: DurationMs = DurationMs::from_secs(120);

type Deadlines = BTreeMap<(FrameworkId, AgentId), ClusterTime>;

/// The time in which an agent is withheld from a framework whose offer of it expired.
#[derive(Debug)]
struct Exclusion {
    /// The first offer that is made after the expiry.
    next_offer: OfferId,
    until: ClusterTime,
}

/// Recent offer expiries: the frameworks that held the offers, and those that were waiting.
#[derive(Debug, Default)]
pub struct HeldOffers {
    exclusions: BTreeMap<(FrameworkId, AgentId), Exclusion>,
    /// Until when a waiting framework causes no further expiry on an agent.
    cooldowns: Deadlines,
}

impl HeldOffers {
    /// Returns the offers to expire now: their deadline has passed, and another framework is waiting for resources.
    /// Records the exclusions and cooldowns that follow from their expiry.
    ///
    /// The built-in frameworks (services and jobs) count as waiting only for the agents in `wanted_by_built_ins`.
    pub fn overdue<'s>(
        &mut self,
        state: &'s State,
        now: ClusterTime,
        wanted_by_built_ins: &BTreeSet<AgentId>,
    ) -> Vec<&'s Offer> {
        self.update_exclusions(state, now, wanted_by_built_ins);
        self.cooldowns.retain(|_, until| *until > now);
        let is_due = |offer: &&Offer| offer.deadline.is_some_and(|deadline| deadline <= now);
        let mut due = state.offers().map(AsRef::as_ref).filter(is_due).peekable();
        if due.peek().is_none() {
            return Vec::new();
        }
        let frameworks = state.frameworks().map(AsRef::as_ref);
        let waiting_frameworks: Vec<&Framework> = frameworks
            .filter(|framework| {
                !is_builtin_id(framework.id.as_str()) && is_waiting_for_offers(framework)
            })
            .collect();
        // These take effect after the loop, so that all due offers of an agent can expire together.
        let mut new_cooldowns = Deadlines::new();
        let mut overdue = Vec::new();
        for offer in due {
            let rivals: Vec<_> = waiting_frameworks
                .iter()
                .filter(|waiting| self.causes_expiry(waiting, offer, now))
                .collect();
            if rivals.is_empty() && !wanted_by_built_ins.contains(&offer.agent) {
                continue;
            }
            for rival in rivals {
                new_cooldowns.insert(
                    (rival.id.clone(), offer.agent.clone()),
                    now + EXPIRY_COOLDOWN,
                );
            }
            let key = (offer.framework.clone(), offer.agent.clone());
            let exclusion = Exclusion {
                next_offer: OfferId(state.counters().offer),
                until: now + EXCLUSION_DURATION,
            };
            self.exclusions.insert(key, exclusion);
            overdue.push(offer);
        }
        self.cooldowns.append(&mut new_cooldowns);
        overdue
    }

    /// Drops the exclusions that have ended. That of a wanted agent lasts until the older offers of all wanted agents
    /// have ended too, which takes one offer timeout at most. A gang needs several agents at once, and would never get
    /// them if each were offered again before the offer of the next expires.
    fn update_exclusions(
        &mut self,
        state: &State,
        now: ClusterTime,
        wanted_by_built_ins: &BTreeSet<AgentId>,
    ) {
        let oldest_wanted_offer = wanted_by_built_ins
            .iter()
            .filter_map(|agent| state.agent(agent))
            .flat_map(|agent| &agent.offers)
            .filter_map(|offer| state.offer(*offer))
            .filter(|offer| offer.deadline.is_some())
            .map(|offer| offer.id)
            .min();
        self.exclusions.retain(|(_, agent), exclusion| {
            let awaits_older_offer =
                oldest_wanted_offer.is_some_and(|offer| offer < exclusion.next_offer);
            if awaits_older_offer && wanted_by_built_ins.contains(agent) {
                exclusion.until = now + EXCLUSION_DURATION;
            }
            exclusion.until > now
        });
    }

    /// Whether a due offer expires for the sake of this waiting framework.
    fn causes_expiry(&self, waiting: &Framework, offer: &Offer, now: ClusterTime) -> bool {
        let key = (waiting.id.clone(), offer.agent.clone());
        waiting.id != offer.framework
            && !self.cooldowns.contains_key(&key)
            && !has_declined(waiting, &offer.agent, now)
    }

    /// Excludes each agent from the framework whose offer of it has just expired.
    pub fn exclude(&self, view: &mut ClusterView, now: ClusterTime) {
        let exclusions = self.exclusions.iter();
        for ((framework, agent), _) in exclusions.filter(|(_, exclusion)| exclusion.until > now) {
            let Some(holder) = view
                .frameworks
                .iter_mut()
                .find(|other| other.id == *framework)
            else {
                continue;
            };
            for role in &mut holder.roles {
                role.excluded_agents.insert(agent.clone());
            }
        }
    }
}

/// Whether a framework wants offers and has none.
fn is_waiting_for_offers(framework: &Framework) -> bool {
    let mut roles = framework.spec.roles.iter();
    framework.is_subscribed()
        && framework.offers.is_empty()
        && roles.any(|role| !framework.suppressed.contains(role))
}

fn has_declined(framework: &Framework, agent: &AgentId, now: ClusterTime) -> bool {
    let mut filters = framework.filters.get(agent).into_iter().flatten();
    filters.any(|filter| filter.until > now)
}
