//! The explanation (`Cause`) of why an app or run still waits although the cluster has unused resources (*room*) for
//! its tasks. That room may be offered to a framework that is not built in (an *outside* framework), or reserved by the
//! *claim* of another app or run.
//!
//! A request fits *soon* if it fits once outstanding offers have returned and pending kills have taken effect.

use std::collections::BTreeSet;

use regency_state::model::Offer;

use crate::cause::Cause;
use crate::cluster::{Cluster, Horizon, NodeIndex, PoolName, RoomByNode};
use crate::owner::Owner;
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::{AvoidedOffers, EnforcedQuotas, RoomRules};

/// A claim of either kind: assured, whose room is free or being freed, or waiting for tasks to end.
struct AnyClaim<'c> {
    owner: &'c str,
    pool: PoolName<'c>,
    parts: &'c RoomByNode,
}

impl<'a> Cluster<'a> {
    /// The cause for a request that fits soon. It is `Offered` if the request needs resources that are offered to
    /// outside frameworks. Otherwise it is `Room`, which means that nothing blocks the request except perhaps pending
    /// kills.
    pub(super) fn room_or_offers_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        placement: &Placement,
        rules: RoomRules<'_>,
    ) -> Cause {
        let rules_now = RoomRules {
            horizon: Horizon::Now,
            ..rules
        };
        let fits_now = self.place(request, rules_now).is_ok();
        let offers = if fits_now {
            Vec::new()
        } else {
            self.blocking_offers(request, placement, rules)
        };
        let frameworks = offers
            .iter()
            .filter_map(|offer| self.state.framework(&offer.framework));
        let names: BTreeSet<String> = frameworks
            .map(|framework| framework.spec.name.clone())
            .collect();
        if !names.is_empty() {
            return Cause::Offered(names.into_iter().collect());
        }
        let nodes = self.candidate_nodes(0..self.nodes.len(), request.shape, rules);
        let has_room = |node_index: &NodeIndex| {
            let room = self.usable_room(*node_index, request.pool(), rules);
            self.task_fits(*node_index, request.shape, &room)
        };
        let has_pending_kills = self
            .accounts
            .values()
            .any(|account| !account.ending.is_empty());
        Cause::Room {
            n_agents: nodes.filter(has_room).count(),
            awaits_kills: !fits_now && has_pending_kills,
        }
    }

    /// The outside offers in the way of a request that gets `placement` soon, but does not fit now.
    fn blocking_offers(
        &self,
        request: PlacementRequest<'_, 'a>,
        placement: &Placement,
        rules: RoomRules<'_>,
    ) -> Vec<&'a Offer> {
        let beside_offers = RoomRules {
            offers: AvoidedOffers::NotRescindable,
            ..rules
        };
        let now_ignoring_quotas = RoomRules {
            horizon: Horizon::Now,
            quota: EnforcedQuotas::None,
            ..rules
        };
        let mut offers = Vec::new();
        if self.place(request, beside_offers).is_err() {
            // The request needs offered resources themselves, so the offers on its agents are in the way.
            for (node_index, _) in placement {
                offers.extend(self.outside_offers(*node_index));
            }
        } else if self.place(request, now_ignoring_quotas).is_ok() {
            // Only quota is lacking, and an offer on any agent may be using that up.
            for node_index in 0..self.nodes.len() {
                offers.extend(self.outside_offers(node_index));
            }
        }
        offers
    }

    /// The cause for a request that gets `placement` only if claims are ignored. It names the claims of
    /// other owners on those agents or, if there are none, their claims in `pool`, which use up its quota.
    pub(super) fn claims_cause(
        &self,
        placement: &Placement,
        own: &Owner,
        pool: PoolName<'_>,
    ) -> Cause {
        let assured = self
            .assured_claims
            .iter()
            .map(|(&owner, (consumer, parts))| AnyClaim {
                owner,
                pool: consumer.pool,
                parts,
            });
        let waiting = self.waiting_claims.iter().map(|(pool, claim)| AnyClaim {
            owner: claim.owner.as_str(),
            pool: *pool,
            parts: &claim.parts,
        });
        let others = assured
            .chain(waiting)
            .filter(|claim| claim.owner != own.as_str());
        let is_on_agents = |parts: &RoomByNode| {
            placement
                .iter()
                .any(|(node_index, _)| parts.contains_key(node_index))
        };
        let (on_agents, elsewhere): (Vec<_>, Vec<_>) =
            others.partition(|claim| is_on_agents(claim.parts));
        let mut claims = on_agents;
        if claims.is_empty() {
            claims.extend(elsewhere.into_iter().filter(|claim| claim.pool == pool));
        }
        Cause::Claims(
            claims
                .into_iter()
                .map(|claim| (Owner::from_text(claim.owner), claim.pool.to_string()))
                .collect(),
        )
    }
}
