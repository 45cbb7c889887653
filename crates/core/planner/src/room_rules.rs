//! The rules that say which unused resources (*room*) a placement may count on.
//!
//! A *placement* is the planner's choice of agents (*nodes*) for the tasks of an app or a run. The planner selects
//! `RoomRules` according to whether the tasks are to launch now or to wait, and `Cluster::usable_room` applies them to
//! one node.
//!
//! Each placement is made in a *pool*, a top-level role. Pools are served in order of *precedence*: first those that
//! use less than their guaranteed quota, and then by priority. A pool's *rank* is its precedence, with ties broken by
//! fair share.
//!
//! Claims keep room for other apps and runs. An *assured* claim has its room once pending kills and
//! offers have ended, and a *waiting* claim only when tasks of jobs have ended. A waiting claim is
//! *released* when the current *pass*, one run of the planner, moves or drops it.

use regency_resources::Resources;

use crate::cluster::{Cluster, Horizon, NodeIndex, PoolName, WaitingClaim};

/// The room that a placement may use. By default, that is what will be free on connected agents once offers have
/// returned and pending kills have taken effect.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoomRules<'r> {
    /// When the room must be free: now, after pending kills and offers, or after all tasks of jobs have ended.
    pub(crate) horizon: Horizon,
    pub(crate) claims: AvoidedClaims,
    pub(crate) offers: AvoidedOffers,
    pub(crate) quota: EnforcedQuotas,
    /// Whether it may use the guarantees that others lend.
    pub(crate) may_borrow_guarantees: bool,
    /// Whether agents count that have yet to connect to the leader.
    pub(crate) includes_detached_agents: bool,
    /// Whether room counts that the waiting claims of other pools have given up in this pass.
    pub(crate) includes_released_claims: bool,
    /// Set if the pool preempts to get its guarantee back: the names of the resources that it lacks, such as `cpus`. It
    /// may take no more of them than its guarantee.
    pub(crate) within_own_guarantee_of: Option<&'r [String]>,
}

/// The claims whose room a placement leaves alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum AvoidedClaims {
    None,
    Assured,
    /// Also the waiting claims that go first: in the placement's own pool, or in another pool of at
    /// least the same precedence.
    #[default]
    AssuredOrAhead,
    /// Every claim. Only the rules for a launch use this.
    All,
}

/// The offers to frameworks that are not built in, whose room a placement leaves alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum AvoidedOffers {
    #[default]
    None,
    /// Those that the placement may not rescind. It may rescind an offer only if that is *overdue*, which means that
    /// work has waited `OFFER_WAIT_MAX` for its return, and if the offer's pool does not rank above the placement's.
    NotRescindable,
}

/// The quotas that a placement respects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum EnforcedQuotas {
    None,
    Limits,
    /// The limits of its own pool, and the guarantees of other pools.
    #[default]
    All,
}

impl RoomRules<'_> {
    /// The rules for a launch: only room that can be offered now, outside all claims.
    pub(crate) fn for_launch(self) -> Self {
        Self {
            horizon: Horizon::Now,
            claims: AvoidedClaims::All,
            ..self
        }
    }

    /// Adds the room that cannot be given out in this pass, but is worth waiting for.
    pub(crate) fn for_waiting(self) -> Self {
        Self {
            includes_detached_agents: true,
            includes_released_claims: true,
            ..self
        }
    }

    /// The most room that waiting could ever give.
    pub(crate) fn after_jobs(self) -> Self {
        Self {
            horizon: Horizon::AfterJobs,
            claims: AvoidedClaims::Assured,
            ..self.for_waiting()
        }
    }

    /// The room that jobs will give back, outside the claims that go first.
    pub(crate) fn for_waiting_claim(self) -> Self {
        Self {
            claims: AvoidedClaims::AssuredOrAhead,
            ..self.after_jobs()
        }
    }

    /// Whether these rules come from `for_launch`. No other rules avoid all claims.
    fn is_for_launch(self) -> bool {
        self.claims == AvoidedClaims::All
    }

    /// Whether a placement in `pool` may count on the room that the waiting claim of `claim_pool` has just released.
    fn may_use_released_claim(self, pool: PoolName<'_>, claim_pool: PoolName<'_>) -> bool {
        // A launch needs an offer now. But the released claim may still be stored, and the state then refuses offers
        // of its room, even to its own pool.
        !self.is_for_launch() && (claim_pool == pool || self.includes_released_claims)
    }

    /// Whether a placement in `pool` leaves the waiting claim of the pool `claim_pool` alone.
    pub(crate) fn avoids_waiting_claim(
        self,
        cluster: &Cluster<'_>,
        pool: PoolName<'_>,
        claim_pool: PoolName<'_>,
        claim: &WaitingClaim,
    ) -> bool {
        match self.claims {
            AvoidedClaims::None | AvoidedClaims::Assured => false,
            AvoidedClaims::All => true,
            AvoidedClaims::AssuredOrAhead if claim_pool == pool => claim.is_first_in_pool,
            AvoidedClaims::AssuredOrAhead => {
                cluster.precedence_of_claim(claim_pool, claim) >= cluster.account(pool).precedence()
            }
        }
    }
}

impl Cluster<'_> {
    /// The room of a node that a pool may use.
    pub(crate) fn usable_room(
        &self,
        node_index: NodeIndex,
        pool: PoolName<'_>,
        rules: RoomRules<'_>,
    ) -> Resources {
        let node = &self.nodes[node_index];
        let mut room = match rules.claims {
            AvoidedClaims::None => node.room_with_claims(rules.horizon),
            _ => node.unclaimed_room(rules.horizon),
        };
        // A released claim still keeps its room for the rest of the pass, unless `may_use_released_claim` makes an
        // exception. Otherwise later work would overtake the work that was denied this room earlier in the pass.
        let released_claims_to_respect = self
            .released_claims
            .iter()
            // Turns `&(A, B)` into `(&A, &B)`, to match the items of `waiting_claims`.
            .map(|(claim_pool, claim)| (claim_pool, claim))
            .filter(|(claim_pool, _)| !rules.may_use_released_claim(pool, **claim_pool));
        for (claim_pool, claim) in self.waiting_claims.iter().chain(released_claims_to_respect) {
            if let Some(part) = claim.parts.get(&node_index)
                && rules.avoids_waiting_claim(self, pool, *claim_pool, claim)
            {
                room = room.saturating_sub(part);
            }
        }
        if rules.offers == AvoidedOffers::NotRescindable {
            // Offers that were made in this pass cannot be overdue yet.
            room = room.saturating_sub(&node.availability().newly_offered);
            for offer in self.outside_offers(node_index) {
                let may_rescind = self.overdue_offers.contains(&offer.id)
                    && self.pool_rank(PoolName::from_role(&offer.role)) <= self.pool_rank(pool);
                if !may_rescind {
                    room = room.saturating_sub(&offer.resources);
                }
            }
        }
        room
    }
}
