//! The search for a path that a change opens. A *guard* is a middleware that keeps clients out.

use serde_json::Value;

use super::{AcceptedRouter, Publication};
use crate::app::AppRouting;
use crate::claim::Claim;
use crate::registry::NameRegistry;
use crate::traefik::key::{ObjectKey, ObjectKind};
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

fn is_harmless(middleware: &Value) -> bool {
    GUARD_TYPES.iter().all(|kind| middleware[kind].is_null())
}

impl AppRouting {
    /// Whether a router of it has a guard, or a middleware that is defined elsewhere.
    #[must_use]
    pub fn may_have_guards(&self) -> bool {
        self.guarded_routers().next().is_some()
    }

    /// The valid routers that may have guards, with their rules.
    pub(super) fn guarded_routers(&self) -> impl Iterator<Item = (&ObjectKey, &str)> {
        let routers = self.objects.iter().filter(|(key, router)| {
            let own = router.references().filter_map(|it| {
                self.objects
                    .get(it)
                    .filter(|_| it.kind == ObjectKind::Middleware)
            });
            key.kind == ObjectKind::Router
                && router.is_valid
                && own.filter(|it| is_harmless(&it.settings)).count() < router.n_middlewares()
        });
        routers.filter_map(|(key, router)| Some((key, router.settings["rule"].as_str()?)))
    }
}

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

    /// The guards of the router that gets the requests of `old`.
    fn n_guards_for(&self, old: &AcceptedRouter, later: &Publication) -> Option<usize> {
        let successors = self.successors_of(old, later);
        let has_same_rule = successors.iter().any(|it| it.rule == old.rule);
        let counts = successors.iter().map(|it| it.n_guards);
        // Of two routers with one rule, one may only redirect to HTTPS.
        if has_same_rule {
            counts.max()
        } else {
            counts.min()
        }
    }

    /// The routers that get the requests of `old`: those with its rule, or else those with its name or for the whole host.
    pub(super) fn successors_of(
        &self,
        old: &AcceptedRouter,
        later: &Publication,
    ) -> Vec<AcceptedRouter> {
        let mut routers = later.routers.clone();
        let has_same_rule = |it: &AcceptedRouter| it.rule == old.rule;
        let hosts = old.hosts();
        if !routers.iter().any(has_same_rule) {
            let is_unrestricted = true;
            let sharers = hosts
                .iter()
                .flat_map(|it| self.claimants(Claim::Host(it.clone())));
            routers.extend(sharers.flat_map(|app| self.publish(&app, is_unrestricted).routers));
        }
        if routers.iter().any(has_same_rule) {
            routers.retain(has_same_rule);
            return routers;
        }
        routers.retain(|it| {
            let rule = it.rule.as_deref().unwrap_or_default();
            let selects_part = rule.replace("PathPrefix(`/`)", "").contains("Path");
            !selects_part && !it.hosts().is_disjoint(&hosts)
        });
        routers.extend(later.routers.iter().filter(|it| it.key == old.key).cloned());
        routers
    }

    pub(super) fn router_summary(&self, key: &ObjectKey, router: &TraefikObject) -> AcceptedRouter {
        let rule = router.settings["rule"].as_str();
        // Traefik's default, also for 0, is the length of the rule ("Priority Calculation" in its manual).
        let priority = router.settings["priority"].as_i64().filter(|it| *it != 0);
        AcceptedRouter {
            key: key.clone(),
            rule: rule.map(str::to_owned),
            priority: priority.unwrap_or(rule.map_or(0, str::len) as i64),
            n_middlewares: router.n_middlewares(),
            n_guards: self.n_guards(router),
        }
    }

    pub(super) fn n_undefined_middlewares(&self, router: &TraefikObject) -> usize {
        let undefined = router.references().filter(|key| {
            let claim = Claim::Object((*key).clone());
            key.kind == ObjectKind::Middleware
                && self.variants_with_settings(&claim).next().is_none()
        });
        undefined.count()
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
            settings.is_some_and(is_harmless)
        });
        router.n_middlewares().saturating_sub(harmless.count())
    }
}
