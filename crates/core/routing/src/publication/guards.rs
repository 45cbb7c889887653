//! The search for a path that a change opens. A *guard* is a middleware that keeps clients out.

use super::{AcceptedRouter, Publication};
use crate::claim::Claim;
use crate::registry::NameRegistry;
use crate::traefik::key::ObjectKind;
use crate::traefik::object::TraefikObject;

/// The types of guards. A chain may contain one.
const GUARD_TYPES: [&str; 6] = [
    "basicAuth",
    "digestAuth",
    "forwardAuth",
    "ipAllowList",
    "ipWhiteList",
    "chain",
];

impl NameRegistry {
    /// The first route of `earlier` whose requests now pass fewer guards, at `later` or at another app, as a phrase.
    #[must_use]
    pub fn first_opened_route(&self, [earlier, later]: [&Publication; 2]) -> Option<String> {
        let mut guarded = earlier.routers.iter().filter(|it| it.n_guards > 0);
        let opened = guarded.find(|old| {
            self.n_guards_for(old, later)
                .is_some_and(|n| n < old.n_guards)
        })?;
        Some(format!("the {opened}"))
    }

    /// The guards of the router that gets the requests of `old`: one with its rule, or else one for the whole host.
    fn n_guards_for(&self, old: &AcceptedRouter, later: &Publication) -> Option<usize> {
        let with_rule = |routers: &[AcceptedRouter]| {
            let same = routers.iter().filter(|it| it.rule == old.rule);
            same.map(|it| it.n_guards).max()
        };
        with_rule(&later.routers).or_else(|| {
            let hosts = old.hosts();
            let is_unrestricted = true;
            let sharers = hosts
                .iter()
                .flat_map(|it| self.claimants(Claim::Host(it.clone())));
            let of_sharers = sharers.flat_map(|app| self.publish(&app, is_unrestricted).routers);
            let routers: Vec<_> = later.routers.iter().cloned().chain(of_sharers).collect();
            let is_wide = |it: &&AcceptedRouter| {
                let selects_part = it.rule.as_ref().is_some_and(|it| it.contains("Path"));
                !selects_part && !it.hosts().is_disjoint(&hosts)
            };
            with_rule(&routers).or_else(|| {
                let renamed = later.routers.iter().filter(|it| it.key == old.key);
                routers
                    .iter()
                    .filter(is_wide)
                    .chain(renamed)
                    .map(|it| it.n_guards)
                    .min()
            })
        })
    }

    /// The number of a router's middlewares that are guards, or may be, since no app defines them.
    pub(super) fn n_guards(&self, router: &TraefikObject) -> usize {
        let middlewares = router
            .references()
            .filter(|it| it.kind == ObjectKind::Middleware);
        let harmless = middlewares.filter(|key| {
            let claim = Claim::Object((*key).clone());
            let in_force = self.variants_with_settings(&claim).next();
            let settings =
                in_force.map(|it| &self.first_app_with(&claim, it).routing.objects[*key].settings);
            settings.is_some_and(|it| GUARD_TYPES.iter().all(|kind| it[kind].is_null()))
        });
        let n_all = router.settings["middlewares"]
            .as_array()
            .map_or(0, Vec::len);
        n_all.saturating_sub(harmless.count())
    }
}
