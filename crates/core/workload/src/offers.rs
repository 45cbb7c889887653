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

/// Merges offers by agent and role. The offers of an agent that is not attached have nothing free:
/// offers survive a failover, and the agent may have failed together with the old leader.
pub fn merge<'a>(
    state: &'a State,
    hosts: &'a Hosts,
    offers: impl Iterator<Item = OfferId>,
    is_attached: &dyn Fn(&AgentId) -> bool,
) -> Vec<MergedOffer<'a>> {
    let mut merged = BTreeMap::new();
    for offer in offers.filter_map(|id| state.offer(id)) {
        let (Some(agent), Some(host)) = (state.agent(&offer.agent), hosts.get(&offer.agent)) else {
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

/// Returns an ACCEPT for each offer with operations, and the other offers.
#[must_use]
pub fn into_accepts_and_unused(offered: Vec<MergedOffer<'_>>) -> (Vec<Call>, Vec<OfferId>) {
    let mut accepts = Vec::new();
    let mut unused = Vec::new();
    for MergedOffer { accept, .. } in offered {
        // `create` needs no check: volumes are created only together with the task that uses them.
        if accept.tasks.is_empty() && accept.destroy.is_empty() {
            unused.extend(accept.offers);
        } else {
            accepts.push(Call::Accept(accept));
        }
    }
    (accepts, unused)
}

/// The address that an agent advertises. Unlike its host name, it needs no name service.
#[must_use]
pub fn ip_address(agent: &Agent) -> &str {
    let address = &agent.spec.address;
    address
        .rsplit_once(':')
        .map_or(&**address, |(host, _)| host.trim_matches(['[', ']']))
}
