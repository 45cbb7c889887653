//! The index of all apps by the names that they use.
//!
//! A *claim* is such a name: a DNS name, a VIP, a host, or a router, service or middleware of Traefik. If three apps of
//! one owner define the router `web`, two of them alike, that claim has two *variants*, with the app counts 2 and 1.

mod old_versions;
mod references;
mod withholding;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};

use crate::app::AppRouting;
use crate::claim::Claim;
use crate::vip::VipHost;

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
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RegisteredApp {
    pub(crate) id: Arc<str>,
    pub(crate) owner: NameOwner,
    pub(crate) routing: Arc<AppRouting>,
    /// Its claims, except those that are withheld.
    pub(crate) claims: BTreeMap<Claim, Arc<ClaimVariant>>,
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

    /// Whether it has no app.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.apps.is_empty()
    }

    pub(crate) fn registered_app(&self, app: &str) -> Option<&RegisteredApp> {
        self.apps.get(app).map(Arc::as_ref)
    }

    /// The ids of the apps that have a name.
    pub(crate) fn claimants(&self, claim: Claim) -> impl Iterator<Item = Arc<str>> {
        let first = self.variants(&claim).next();
        let start = first.map(|variant| Arc::new(AppClaim::new(&claim, variant, "")));
        let following = start
            .into_iter()
            .flat_map(|start| self.app_claims.range(start..));
        following
            .take_while(move |it| it.claim == claim)
            .map(|it| Arc::clone(&it.app))
    }

    /// The apps for which [`Self::publish`] may give another result than in `before`. `None` stands for all: routes have
    /// changed, which can refer to those of any app.
    #[must_use]
    pub fn apps_affected_since(&self, before: &Self) -> Option<BTreeSet<Arc<str>>> {
        let mut affected = BTreeSet::new();
        for change in before.apps.diff(&self.apps) {
            let versions = match change {
                DiffItem::Add(_, app) | DiffItem::Remove(_, app) => [app, app],
                DiffItem::Update { old, new } => [old.1, new.1],
            };
            for app in versions {
                if !app.routing.objects.is_empty() {
                    return None;
                }
                affected.insert(Arc::clone(&app.id));
                affected.extend(app.claims.keys().flat_map(|it| self.claimants(it.clone())));
            }
        }
        Some(affected)
    }

    /// The ids of the apps that have a VIP, once for each of its hosts.
    pub fn vip_claimants(&self) -> impl Iterator<Item = Arc<str>> {
        let first = Claim::Vip(VipHost::Name(String::new()));
        let claims = self.app_counts.range(first..).map(|(claim, _)| claim);
        claims
            .take_while(|it| matches!(it, Claim::Vip(_)))
            .flat_map(|it| self.claimants(it.clone()))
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
