//! The ties between apps whose routes use each other's services, middlewares or hosts.

use std::collections::BTreeSet;

use super::NameRegistry;
use crate::app::AppRouting;
use crate::claim::Claim;
use crate::traefik::key::{ObjectKey, ObjectKind};

impl NameRegistry {
    /// The apps whose routes need an object that `app` defines.
    pub fn dependents(&self, app: &str) -> impl Iterator<Item = &str> {
        let provider = self.registered_app(app).filter(|it| it.routing.is_routed());
        provider.into_iter().flat_map(|provider| {
            let all = self.apps.values().filter(|it| it.owner == provider.owner);
            all.filter(|it| {
                it.routing
                    .foreign_references()
                    .any(|key| provider.routing.objects.contains_key(key))
            })
            .map(|it| &*it.id)
        })
    }

    /// Whether a change of an app's routes is one half of a change that spans apps: it takes over requests of another app,
    /// refers to other foreign objects, or adds or removes an object for others. Both halves must take effect together.
    #[must_use]
    pub fn spans_apps(&self, app: &str, [old, new]: [&AppRouting; 2]) -> bool {
        let foreign = |it: &AppRouting| BTreeSet::from_iter(it.foreign_references().cloned());
        let is_for_others = |key: &ObjectKey| {
            let is_used_here = old.references().chain(new.references()).any(|it| it == key);
            let mut others = self.apps.values().filter(|it| &*it.id != app);
            (key.kind == ObjectKind::Middleware && !is_used_here)
                || others.any(|it| it.routing.foreign_references().any(|it| it == key))
        };
        let keys = |it: &AppRouting| BTreeSet::from_iter(it.objects.keys().cloned());
        let requests = |it: &AppRouting| {
            let hosts = it
                .claims()
                .into_iter()
                .filter(|it| matches!(it, Claim::Host(_) | Claim::Vip(_)));
            let criteria = it.routers_by_match_criteria.keys().cloned();
            BTreeSet::from_iter(hosts.chain(criteria.map(Claim::MatchCriteria)))
        };
        foreign(old) != foreign(new)
            || (&keys(old) ^ &keys(new))
                .iter()
                .filter(|it| it.kind != ObjectKind::Router)
                .any(is_for_others)
            || (&requests(new) - &requests(old))
                .into_iter()
                .any(|it| self.claimants(it).any(|id| &*id != app))
    }
}
