//! The sentence and the operator's advice for each allocator rule that can prevent an offer.
//!
//! An *obstacle* is such a rule with the agents that it applies to. The *nearest* agent is the one that misses an offer
//! by least. A *pool* is a top-level role, and a *claim* keeps resources on agents for an app or run that waits.

use std::collections::BTreeMap;

use regency_allocator::explain::{Obstacle, Rule};
use regency_leader_core::allocation::{self, IdleReason, WithholdReason};
use regency_resources::{Milli, Quantities, role};
use regency_state::bounds;
use regency_state::model::{Framework, FrameworkPhase, Offer};
use regency_types::{ClusterTime, FrameworkId};

use super::ExplainInput;
use super::details::not_offered_reason_text;
use super::formatting::{amounts_text, count_text, short_duration};

/// Maximum number of roles that the sentence about guarantees names.
const LISTED_GUARANTEES_MAX: usize = 3;

/// The advice for a framework that declines its offers.
pub(super) const DECLINE_ADVICE: &str = "Its tasks may need more than what is free, or other agents; the log of its scheduler may say so.";

/// The reason why a framework gets no offers.
pub(super) struct NoOfferReason {
    /// Name of the rule, for programs.
    pub(super) rule: &'static str,
    /// The rest of a sentence that begins with "Framework … gets no offers".
    pub(super) text: String,
    /// Advice for the operator, in whole sentences.
    pub(super) advice: String,
}

impl NoOfferReason {
    fn new(rule: &'static str, text: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            rule,
            text: text.into(),
            advice: advice.into(),
        }
    }
}

/// Describes an obstacle for a framework in a role.
pub(super) fn describe_obstacle(
    input: &ExplainInput,
    framework: &Framework,
    role: &str,
    obstacle: &Obstacle,
) -> NoOfferReason {
    let nearest = obstacle.nearest.as_ref();
    let agent = nearest
        .map(|nearest| input.agent_label(&nearest.agent))
        .unwrap_or_default();
    match &obstacle.rule {
        Rule::Inactive => inactive_framework_reason(input, framework),
        Rule::Suppressed => NoOfferReason::new(
            "suppressed",
            "it has suppressed them",
            "Its scheduler sends REVIVE when it has something to launch; if it should have, look at its log.",
        ),
        Rule::HoldsOffers => holds_offers_reason(input, framework, role),
        Rule::NoAgents => no_agents_reason(input),
        Rule::TooLarge => NoOfferReason::new(
            "minimum_too_large",
            minimum_too_large_text(obstacle, &agent),
            "Add a larger agent, or lower 'min_allocatable_resources' in the offer filters of the framework.",
        ),
        // Without constraints, an agent is excluded only because the framework's offer of it has just expired.
        Rule::Excluded if framework.spec.offer_constraints.is_empty() => NoOfferReason::new(
            "held_offers_too_long",
            format!("it held offers of {agent} while others waited, who are asked first now"),
            "It is asked again within about one offer timeout. Its scheduler should answer offers faster.",
        ),
        Rule::Excluded => NoOfferReason::new(
            "offer_constraints",
            format!(
                "its offer constraints exclude the agents that could be offered, such as {agent}"
            ),
            "/allocator/offer_constraints_debug lists the agents that each framework excludes.",
        ),
        Rule::Gpus => NoOfferReason::new(
            "gpus",
            format!(
                "the agents that could be offered, such as {agent}, have GPUs, and it does not have the \
                 capability GPU_RESOURCES"
            ),
            "Add agents without GPUs. --filter-gpu-resources=false on the masters offers such agents to everybody.",
        ),
        Rule::OtherRegion => NoOfferReason::new(
            "other_region",
            format!(
                "the agents that could be offered, such as {agent}, are in another region, and it does not have \
                 the capability REGION_AWARE"
            ),
            "Add agents in the region of the masters.",
        ),
        Rule::Capabilities => NoOfferReason::new(
            "capabilities",
            "what could be offered is revocable, shared or has a refined reservation, and it does not have the \
             capability for that",
            "The capabilities are REVOCABLE_RESOURCES, SHARED_RESOURCES and RESERVATION_REFINEMENT.",
        ),
        Rule::Reserved => NoOfferReason::new(
            "reserved",
            format!("what could be offered, such as on {agent}, is reserved for other roles"),
            "Add agents, or unreserve resources (UNRESERVE_RESOURCES).",
        ),
        Rule::OutOfUse => agents_out_of_use_reason(input, obstacle),
        Rule::Declined { until } => NoOfferReason::new(
            "declined",
            declined_text(input, obstacle, &agent, *until),
            DECLINE_ADVICE,
        ),
        Rule::Limit => quota_limit_reason(input, role::top(role)),
        Rule::Guarantees => guarantees_of_others_reason(input, role),
        Rule::Claimed => claimed_reason(input, obstacle, &agent),
        Rule::HeldByOthers => offered_to_others_reason(input, framework, role),
        Rule::InUse => NoOfferReason::new(
            "in_use",
            agents_in_use_text(obstacle, &agent),
            "Add agents, or wait until tasks end ('regency ps').",
        ),
        Rule::OthersFirst { taker } => others_first_reason(input, role, taker.as_ref()),
    }
}

/// The available and the required amount of each resource that the nearest agent lacks.
fn shortfall_text(obstacle: &Obstacle) -> Option<String> {
    let short_of = &obstacle.nearest.as_ref()?.short_of;
    let short_of = short_of
        .iter()
        .map(|short| format!("{}:{} of {}", short.name, short.has, short.needs));
    let short_of: Vec<String> = short_of.collect();
    (!short_of.is_empty()).then(|| short_of.join(", "))
}

fn minimum_too_large_text(obstacle: &Obstacle, agent: &str) -> String {
    let text = "it asks for more than any agent has";
    match shortfall_text(obstacle) {
        Some(shortfall) => format!("{text}; {agent} is nearest with {shortfall}"),
        None => text.to_owned(),
    }
}

fn agents_in_use_text(obstacle: &Obstacle, agent: &str) -> String {
    match (obstacle.n_agents, shortfall_text(obstacle)) {
        (1, Some(shortfall)) => {
            format!("{agent} is in use; free there is {shortfall} that an offer must have")
        }
        (1, None) => format!("{agent} is in use"),
        (n, Some(shortfall)) => {
            format!(
                "all {n} agents that it could get are in use; {agent} is nearest with {shortfall}"
            )
        }
        (n, None) => format!("all {n} agents that it could get are in use"),
    }
}

fn inactive_framework_reason(input: &ExplainInput, framework: &Framework) -> NoOfferReason {
    let is_connected = input.local.connected_frameworks.contains(&framework.id);
    match (
        allocation::idle_reason(&input.state, framework, is_connected),
        &framework.phase,
    ) {
        (Some(IdleReason::Disconnected), FrameworkPhase::Disconnected { since, deadline }) => {
            NoOfferReason::new(
                "disconnected",
                format!(
                    "it has been disconnected for {}",
                    input.cluster_time_since(*since)
                ),
                format!(
                    "Start its scheduler again. In {} the framework is removed with its tasks.",
                    short_duration(deadline.since(input.cycle.now).to_std())
                ),
            )
        }
        (Some(IdleReason::UpdatesUnacknowledged), _) => NoOfferReason::new(
            "updates_unacknowledged",
            format!(
                "it has not acknowledged {} status updates, more than {}",
                framework.n_unacked,
                bounds::unacked_updates_max(input.state.feature_level(), framework)
            ),
            "Its scheduler has to read its events and acknowledge them; look at its log.",
        ),
        _ => NoOfferReason::new(
            "not_resubscribed",
            "it has not subscribed again since the leader changed",
            "Its scheduler has to find the new leader; look at its log.",
        ),
    }
}

fn holds_offers_reason(input: &ExplainInput, framework: &Framework, role: &str) -> NoOfferReason {
    let offers = framework
        .offers
        .iter()
        .filter_map(|id| input.state.offer(*id));
    let held: Vec<_> = offers.filter(|offer| offer.role == role).collect();
    let oldest = held
        .iter()
        .map(|offer| offer.created_at)
        .min()
        .unwrap_or_default();
    NoOfferReason::new(
        "holds_offers",
        format!(
            "it holds {} and has not answered the oldest for {}",
            count_text(held.len(), "offer"),
            input.wall_time_since(oldest)
        ),
        format!(
            "Its scheduler has to accept or decline them; look at its log. While others wait, an offer ends after {}.",
            short_duration(input.offer_timeout)
        ),
    )
}

fn no_agents_reason(input: &ExplainInput) -> NoOfferReason {
    let n = input
        .state
        .agents()
        .filter(|agent| !agent.is_registered())
        .count();
    let text = match n {
        0 => "there are no agents".to_owned(),
        n => format!("{} unreachable or down for maintenance", agents_are(n)),
    };
    NoOfferReason::new(
        "no_agents",
        text,
        "Start agents ('regency agent --help'), or look at the logs of those there are.",
    )
}

fn agents_are(n: usize) -> String {
    match n {
        1 => "the only agent is".to_owned(),
        n => format!("all {n} agents are"),
    }
}

fn agents_out_of_use_reason(input: &ExplainInput, obstacle: &Obstacle) -> NoOfferReason {
    let nearest = obstacle.nearest.as_ref().map(|nearest| &nearest.agent);
    let agent = nearest.and_then(|id| input.state.agent(id));
    let withheld = agent.and_then(|agent| {
        allocation::withhold_reason(agent, input.local.attached_agents.contains(&agent.id))
    });
    let (Some(agent), Some(withheld)) = (agent, withheld) else {
        return NoOfferReason::new(
            "agents_out_of_use",
            "the agents are out of use",
            "See 'regency agents list'.",
        );
    };
    let mut text = format!(
        "{} is {}",
        input.agent_label(&agent.id),
        not_offered_reason_text(withheld)
    );
    if let Some(silence) = input.silences.get(&agent.id) {
        text.push_str(&format!(" and silent for {}", short_duration(*silence)));
    }
    match obstacle.n_agents {
        0 | 1 => {}
        2 => text.push_str("; another one is out of use, too"),
        n => text.push_str(&format!("; {} others are out of use, too", n - 1)),
    }
    let advice = match withheld {
        WithholdReason::Draining => {
            "It can be used again when it is drained and reactivated.".to_owned()
        }
        WithholdReason::Drained | WithholdReason::Deactivated => {
            format!(
                "If it may be used again: 'regency agents reactivate {}'.",
                agent.id
            )
        }
        WithholdReason::NotAttached | WithholdReason::Silent => {
            "Start the agent again, or look at its log and its machine.".to_owned()
        }
        // `text` says that the agent has yet to report its tasks after a restore.
        WithholdReason::InventoryDue => "Wait until it has reported them.".to_owned(),
        WithholdReason::Faulty => format!(
            "Mend what it reports ({}); its log has the details.",
            agent.spec.faults().collect::<Vec<_>>().join(", ")
        ),
    };
    NoOfferReason::new("agents_out_of_use", text, advice)
}

fn declined_text(
    input: &ExplainInput,
    obstacle: &Obstacle,
    agent: &str,
    until: ClusterTime,
) -> String {
    let delay_text = match until.since(input.cycle.now).to_std() {
        soon if soon.as_secs() == 0 => "in a moment".to_owned(),
        later => format!("in {}", short_duration(later)),
    };
    let declined = match obstacle.n_agents {
        1 => format!("it declined {agent}"),
        n => format!("it declined {n} agents, {agent} among them"),
    };
    let nearest = obstacle.nearest.as_ref();
    let agent_view = nearest.and_then(|nearest| {
        let mut agents = input.view.agents.iter();
        agents.find(|agent| agent.id == nearest.agent)
    });
    let free = agent_view
        .map(|agent| Quantities::from(&agent.available))
        .unwrap_or_default();
    format!(
        "{declined}; what is free there ({}) is offered to it again {delay_text}",
        amounts_text(&free)
    )
}

fn quota_limit_reason(input: &ExplainInput, top_role: &str) -> NoOfferReason {
    let consumption = input.state.quota_usage_with_offers_and_claims(top_role);
    let limits = input.state.quota_of(top_role).limits;
    let is_reached = |(name, limit): &(&String, &Milli)| consumption.get(name) >= **limit;
    // The text names the limits that are reached. If no limit is reached, the remainder is too small for an offer, and
    // the text names all limits.
    let any_reached = limits.iter().any(|entry| is_reached(&entry));
    let limit_texts = limits
        .iter()
        .filter(|entry| !any_reached || is_reached(entry));
    let limit_texts =
        limit_texts.map(|(name, limit)| format!("{name}:{} of {limit}", consumption.get(name)));
    NoOfferReason::new(
        "quota_limit",
        format!(
            "role '{top_role}' is at its quota limit with {}",
            limit_texts.collect::<Vec<_>>().join(", ")
        ),
        "Raise the limit ('regency quota set'), or wait until tasks of the role end.",
    )
}

fn guarantees_of_others_reason(input: &ExplainInput, own_role: &str) -> NoOfferReason {
    let own_role = role::top(own_role);
    let configs = input.state.role_configs();
    let others: Vec<_> = configs
        .filter(|config| config.role != own_role && !config.quota.guarantees.is_empty())
        .collect();
    let roles = others.iter().map(|config| config.role.as_str()).collect();
    let consumption = input.state.consumed_quotas(&roles);
    let unmet_guarantees = others.iter().filter_map(|config| {
        let consumption = consumption.get(config.role.as_str())?.including_offers();
        let shortfall = config.quota.guarantees.less(&consumption);
        (!shortfall.is_empty()).then(|| format!("'{}' ({shortfall})", config.role))
    });
    let mut unmet_guarantees: Vec<String> = unmet_guarantees.collect();
    if unmet_guarantees.len() > LISTED_GUARANTEES_MAX {
        let more = unmet_guarantees.len() - LISTED_GUARANTEES_MAX;
        unmet_guarantees.truncate(LISTED_GUARANTEES_MAX);
        unmet_guarantees.push(format!("{more} more"));
    }
    NoOfferReason::new(
        "guarantees_of_others",
        format!(
            "what is free is kept for the guarantees of other roles: {}",
            unmet_guarantees.join(", ")
        ),
        "Add agents, or lower these guarantees ('regency quota list').",
    )
}

fn offered_to_others_reason(
    input: &ExplainInput,
    framework: &Framework,
    role: &str,
) -> NoOfferReason {
    let mut holders: BTreeMap<&FrameworkId, Vec<&Offer>> = BTreeMap::new();
    let offers = input.state.offers().map(AsRef::as_ref);
    for offer in
        offers.filter(|offer: &&Offer| offer.framework != framework.id || offer.role != role)
    {
        holders.entry(&offer.framework).or_default().push(offer);
    }
    let n_offers: usize = holders.values().map(Vec::len).sum();
    let largest_holder = holders.iter().max_by_key(|(_, held)| held.len());
    let holder_text = largest_holder.map_or_else(String::new, |(holder, held)| {
        let who_holds = if **holder == framework.id {
            "in its other roles it holds".to_owned()
        } else {
            format!("framework {} holds", input.framework_label(holder))
        };
        let oldest = held
            .iter()
            .map(|offer| offer.created_at)
            .min()
            .unwrap_or_default();
        let share = if held.len() == n_offers {
            count_text(n_offers, "offer")
        } else {
            format!("{} of {n_offers} offers", held.len())
        };
        format!(
            "; {who_holds} {share}, the oldest for {}",
            input.wall_time_since(oldest)
        )
    });
    NoOfferReason::new(
        "offered_to_others",
        format!("what is free is offered already{holder_text}"),
        format!(
            "While others wait, an offer ends after {}. Frameworks that only decline should suppress offers; \
             'regency weights' changes who is asked first.",
            short_duration(input.offer_timeout)
        ),
    )
}

fn claimed_reason(input: &ExplainInput, obstacle: &Obstacle, agent: &str) -> NoOfferReason {
    let nearest = obstacle.nearest.as_ref().map(|nearest| &nearest.agent);
    let claim = input
        .state
        .claims()
        .find(|claim| nearest.is_some_and(|agent_id| claim.parts.contains_key(agent_id)));
    let owner = claim.map_or_else(String::new, |claim| {
        format!(" of {} in pool '{}'", claim.owner, role::top(&claim.role))
    });
    NoOfferReason::new(
        "claimed",
        format!("what is free, such as on {agent}, is kept by the claim{owner}"),
        "A claim ends when its run or app starts or is stopped; 'regency pool list' shows them.",
    )
}

/// `taker` is the framework that is served first, with its role.
fn others_first_reason(
    input: &ExplainInput,
    own_role: &str,
    taker: Option<&(FrameworkId, String)>,
) -> NoOfferReason {
    let priority = |role: &str| input.state.policy_of(role).priority;
    if let Some((_, taker_role)) = taker
        && priority(taker_role) > priority(own_role)
    {
        let pool = role::top(taker_role);
        let own_priority = priority(own_role);
        return NoOfferReason::new(
            "others_first",
            format!(
                "pool '{pool}' comes first by its priority, {} against {own_priority}",
                priority(pool)
            ),
            "It is asked for what that pool declines. A guarantee ('regency pool set') comes before all priorities.",
        );
    }
    let next = taker.map_or_else(String::new, |(framework, role)| {
        format!(
            ", next {} for role '{role}'",
            input.framework_label(framework)
        )
    });
    NoOfferReason::new(
        "others_first",
        format!("others come first by fair share{next}"),
        "It is asked when its share is the smallest, and for what others decline. 'regency weights' changes shares.",
    )
}
