//! The index of all apps by the names that they use, which decides who gets a name that several apps want.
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
//!
//! One kind of claim is not a name: `Claim::MatchCriteria` holds the fields by which Traefik selects a router for a
//! request. It is never withheld, and only serves to find routers that compete for the same requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::app::AppRouting;
use crate::claim::Claim;

/// The owner of an app, and so of its names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameOwner {
    /// The role of the app.
    pub role: String,
    /// The user of the app.
    pub user: String,
}

/// The claims of all apps. Cloning takes constant time, and no result depends on the order of insertion.
#[derive(Debug, Clone, Default)]
pub struct NameRegistry {
    apps: OrdMap<Arc<str>, Arc<RegisteredApp>>,
    app_claims: OrdSet<Arc<AppClaim>>,
    /// For each name, the number of apps that claim it with each variant. So a name is checked without
    /// visiting every app that shares it.
    app_counts: OrdMap<Claim, Arc<BTreeMap<Arc<ClaimVariant>, usize>>>,
}

/// An app in the registry.
#[derive(Debug)]
pub(crate) struct RegisteredApp {
    pub(crate) id: Arc<str>,
    pub(crate) owner: NameOwner,
    pub(crate) routing: Arc<AppRouting>,
    /// Its claims, except those that are withheld.
    pub(crate) claims: BTreeMap<Claim, Arc<ClaimVariant>>,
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

/// The rank, owner and settings with which one or more apps claim a name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClaimVariant {
    /// The settings of the lowest rank are in force.
    pub(crate) rank: u64,
    pub(crate) owner: NameOwner,
    /// The settings of a valid router, service or middleware, as JSON. For a `Claim::MatchCriteria`, the service
    /// of its router.
    pub(crate) settings: Option<String>,
}

/// One claim of one app. The order of the fields sorts apps with the same claim and variant together.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AppClaim {
    claim: Claim,
    variant: Arc<ClaimVariant>,
    app: Arc<str>,
}

impl AppClaim {
    fn new(claim: &Claim, variant: &Arc<ClaimVariant>, app: &str) -> Self {
        Self {
            claim: claim.clone(),
            variant: Arc::clone(variant),
            app: app.into(),
        }
    }
}

impl NameRegistry {
    /// Adds or replaces an app. `stored_entries` has its withheld names and ranks, as [`Self::entries_to_withhold`]
    /// returned them when it was applied.
    pub fn insert(
        &mut self,
        app: &str,
        owner: NameOwner,
        routing: Arc<AppRouting>,
        stored_entries: BTreeSet<String>,
    ) {
        self.remove(app);
        let mut claims = BTreeMap::new();
        // Match criteria are the fields by which Traefik selects a router for a request. They are never withheld, and
        // are indexed only to find routers that compete for the same requests.
        let criteria_claims = routing
            .routers_by_match_criteria
            .keys()
            .cloned()
            .map(Claim::MatchCriteria);
        for claim in routing.claims().into_iter().chain(criteria_claims) {
            if stored_entries.contains(&claim.withheld_entry()) {
                continue;
            }
            let variant = Arc::new(ClaimVariant {
                rank: claim.rank_in(&stored_entries),
                owner: owner.clone(),
                settings: requested_settings(&routing, &claim),
            });
            let counts = Arc::make_mut(self.app_counts.entry(claim.clone()).or_default());
            *counts.entry(Arc::clone(&variant)).or_default() += 1;
            self.app_claims
                .insert(Arc::new(AppClaim::new(&claim, &variant, app)));
            claims.insert(claim, variant);
        }
        let registration = RegisteredApp {
            id: app.into(),
            owner,
            routing,
            claims,
        };
        self.apps
            .insert(Arc::clone(&registration.id), Arc::new(registration));
    }

    /// Removes an app with its claims, if it is there.
    pub fn remove(&mut self, app: &str) {
        let Some(registration) = self.apps.remove(app) else {
            return;
        };
        for (claim, variant) in &registration.claims {
            self.app_claims
                .remove(&Arc::new(AppClaim::new(claim, variant, app)));
            let counts = Arc::make_mut(
                self.app_counts
                    .get_mut(claim)
                    .expect("each claim is indexed"),
            );
            *counts.get_mut(variant).expect("each claim is counted") -= 1;
            counts.retain(|_, count| *count > 0);
            if counts.is_empty() {
                self.app_counts.remove(claim);
            }
        }
    }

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

    pub(crate) fn registered_app(&self, app: &str) -> Option<&RegisteredApp> {
        self.apps.get(app).map(Arc::as_ref)
    }

    /// Whether the name is claimed by several apps that may not share it.
    pub(crate) fn is_in_conflict(&self, claim: &Claim, owner: &NameOwner) -> bool {
        if claim.is_shareable_within_owner() {
            return self.variants(claim).any(|variant| variant.owner != *owner);
        }
        self.app_counts
            .get(claim)
            .is_some_and(|counts| counts.values().sum::<usize>() > 1)
    }

    /// Sorted by rank, the lowest first.
    pub(crate) fn variants_with_settings<'a>(
        &'a self,
        claim: &Claim,
    ) -> impl Iterator<Item = &'a Arc<ClaimVariant>> + use<'a> {
        self.variants(claim)
            .filter(|variant| variant.settings.is_some())
    }

    /// The app with the lowest id that has this variant, which must come from [`Self::variants_with_settings`].
    pub(crate) fn first_app_with(
        &self,
        claim: &Claim,
        variant: &Arc<ClaimVariant>,
    ) -> &RegisteredApp {
        // The empty id sorts before that of any app.
        let start = Arc::new(AppClaim::new(claim, variant, ""));
        let app_claim = self
            .app_claims
            .get_next(&start)
            .expect("a variant is removed with its last app");
        self.registered_app(&app_claim.app)
            .expect("claims go with their app")
    }

    fn variants<'a>(
        &'a self,
        claim: &Claim,
    ) -> impl Iterator<Item = &'a Arc<ClaimVariant>> + use<'a> {
        self.app_counts
            .get(claim)
            .into_iter()
            .flat_map(|counts| counts.keys())
    }
}

fn requested_settings(routing: &AppRouting, claim: &Claim) -> Option<String> {
    match claim {
        Claim::Object(key) => {
            let object = routing.objects.get(key)?;
            object.is_valid.then(|| object.settings.to_string())
        }
        Claim::MatchCriteria(criteria) => {
            let router = routing
                .objects
                .get(routing.routers_by_match_criteria.get(criteria)?)?;
            Some(router.settings["service"].to_string())
        }
        Claim::DnsName(_) | Claim::Vip(_) | Claim::Host(_) => None,
    }
}
