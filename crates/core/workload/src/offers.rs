//! The outstanding offers of a built-in framework, merged by agent and role, and the calls that answer them.

use std::collections::BTreeMap;

use regency_resources::Resources;
use regency_state::State;
use regency_state::model::Agent;
use regency_types::{AgentId, OfferId};

use crate::constraint::{Host, Hosts};
use crate::{Accept, Call};

/// The offers of one agent to one role, and the operations planned on them.
#[derive(Debug)]
pub struct MergedOffer<'a> {
    /// The agent.
    pub agent: &'a Agent,
    /// Its properties for constraints.
    pub host: &'a Host,
    /// The offered resources that no planned operation uses.
    pub free: Resources,
    /// The planned operations.
    pub accept: Accept,
}

impl MergedOffer<'_> {
    /// The tasks on the agent, with those that are planned here.
    #[must_use]
    pub fn n_tasks(&self) -> usize {
        self.agent.tasks.len() + self.accept.tasks.len()
    }

    /// Whether the agent belongs to a group and has no tasks, so that it is spare or could be given back.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.n_tasks() == 0 && self.host.group().is_some()
    }

    /// Whether the agent has GPUs. Tasks that need none go there only if they fit nowhere else.
    #[must_use]
    pub fn has_gpus(&self) -> bool {
        !self.agent.total.scalar("gpus").is_zero()
    }
}

/// Merges offers. Nothing is free in those of an agent that is not attached: an offer outlives its leader, and its
/// agent may have died with that.
pub fn merge<'a>(
    state: &'a State,
    hosts: &'a Hosts,
    offers: impl Iterator<Item = OfferId>,
    is_attached: &dyn Fn(&AgentId) -> bool,
) -> Vec<MergedOffer<'a>> {
    let mut merged = BTreeMap::new();
    for offer in offers.filter_map(|id| state.offer(id)) {
        let Some((agent, host)) = state.agent(&offer.agent).zip(hosts.get(&offer.agent)) else {
            continue;
        };
        let offered = merged
            .entry((&offer.agent, &offer.role))
            .or_insert_with(|| MergedOffer {
                agent,
                host,
                free: Resources::new(),
                accept: Accept {
                    role: offer.role.clone(),
                    ..Accept::default()
                },
            });
        offered.accept.offers.push(offer.id);
        if is_attached(&agent.id) {
            offered.free += &offer.resources;
        }
    }
    merged.into_values().collect()
}

/// Returns an ACCEPT for each offer with operations, and one DECLINE for the others if there are any.
#[must_use]
pub fn answer(offered: Vec<MergedOffer<'_>>) -> (Vec<Call>, Option<Call>) {
    let (mut accepts, mut unused) = (Vec::new(), Vec::new());
    for MergedOffer { accept, .. } in offered {
        match accept.tasks.is_empty() && accept.destroy.is_empty() {
            true => unused.extend(accept.offers),
            false => accepts.push(Call::Accept(accept)),
        }
    }
    (
        accepts,
        (!unused.is_empty()).then_some(Call::Decline(unused)),
    )
}
