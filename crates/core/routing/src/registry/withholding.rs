//! The decision who gets a name that several apps want, made when an app is applied.
//!
//! A *claim* is such a name: a DNS name, a VIP, a host, or a router, service or middleware of Traefik. Suppose that
//! one app has the router `web`, and a second app wants it too:
//!
//! * If the second app has another owner (role and user), the name is *withheld* from it.
//! * If it has the same owner, both share the name. Only DNS names are never shared.
//! * If it shares the name but wants other settings, it gets a higher *rank*. The lowest rank's settings are in force.
//!
//! The outcome is stored with the app's definition as text entries: `host:shop.example` for a withheld name,
//! `rank:http.routers:web=2` for a rank.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ClaimVariant, NameOwner, NameRegistry, RegisteredApp, requested_settings};
use crate::app::AppRouting;
use crate::claim::Claim;

impl NameRegistry {
    /// The entries to store with this version of an app, so that it takes nothing from other apps: one for each name
    /// that is withheld, and one for each shared name on which its rank is not 0. Such a rank withholds the app's
    /// settings for that name while another app has a lower rank.
    ///
    /// The entries are not for users; [`Self::publish`] explains them.
    #[must_use]
    pub fn entries_to_withhold(
        &self,
        app: &str,
        owner: &NameOwner,
        routing: &AppRouting,
    ) -> BTreeSet<String> {
        let previous = self.registered_app(app);
        let mut other_apps = self.clone();
        other_apps.remove(app);
        let mut entries = BTreeSet::new();
        for claim in routing.claims() {
            let kept_variant = previous.and_then(|previous| previous.kept_variant(&claim, owner));
            if other_apps.is_taken(&claim, owner) && kept_variant.is_none() {
                entries.insert(claim.withheld_entry());
                continue;
            }
            let rank = other_apps.rank_for(
                &claim,
                kept_variant.map(|variant| variant.rank),
                requested_settings(routing, &claim),
            );
            // Rank 0 is the default, and needs no entry.
            if rank > 0 {
                entries.insert(claim.stored_rank_entry(rank));
            }
        }
        entries
    }

    /// Returns an entry for each name that `app` wants but that another app holds in `reservations`. A name that `app`
    /// already holds in `self` is not withheld.
    ///
    /// `reservations` is the registry of older versions that still serve. If the new version of another app drops a
    /// host and its rollout is held up, that host is free in `self`, but must not be given away yet.
    #[must_use]
    pub fn entries_reserved_in(
        &self,
        reservations: &Self,
        app: &str,
        owner: &NameOwner,
        routing: &AppRouting,
    ) -> BTreeSet<String> {
        let to_withhold = reservations.entries_to_withhold(app, owner, routing);
        let already_has = |claim: &Claim| {
            self.registered_app(app)
                .is_some_and(|registration| registration.claims.contains_key(claim))
        };
        let claims = routing
            .claims()
            .into_iter()
            .filter(|claim| !already_has(claim));
        claims
            .map(|claim| claim.withheld_entry())
            .filter(|entry| to_withhold.contains(entry))
            .collect()
    }

    /// Whether some app has the name and may not share it with an app of `owner`.
    fn is_taken(&self, claim: &Claim, owner: &NameOwner) -> bool {
        self.variants(claim)
            .any(|variant| variant.owner != *owner || !claim.is_shareable_within_owner())
    }

    /// The rank for an app that wants `settings`. It keeps the rank that it holds, or else joins the lowest.
    /// But if another app of that rank has different settings, it is ranked after all others.
    fn rank_for(&self, claim: &Claim, previous_rank: Option<u64>, settings: Option<String>) -> u64 {
        let variants: Vec<_> = self.variants_with_settings(claim).collect();
        let (Some(first), Some(last)) = (variants.first(), variants.last()) else {
            return 0;
        };
        let rank = previous_rank.unwrap_or(first.rank);
        let differs = variants
            .iter()
            .any(|variant| variant.rank == rank && variant.settings != settings);
        if differs {
            last.rank.saturating_add(1)
        } else {
            rank
        }
    }
}

impl RegisteredApp {
    /// The app's present hold on a name, if its next version, which belongs to `next_owner`, keeps that.
    fn kept_variant(&self, claim: &Claim, next_owner: &NameOwner) -> Option<&Arc<ClaimVariant>> {
        let variant = self.claims.get(claim)?;
        // The former owner's other apps may still use the name.
        let stays_with_former_owner =
            variant.owner != *next_owner && claim.is_shareable_within_owner();
        (!stays_with_former_owner).then_some(variant)
    }
}
