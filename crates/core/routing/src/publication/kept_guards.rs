//! The guarded routers of a version that is not the published one, but whose paths must not open yet.
//!
//! Each is published as a copy under a new name, with copies of its middlewares, so that it clashes with nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::endpoints::{ConfigBackend, RouteObject};
use serde_json::Value;

use super::{AcceptedRouter, Publication};
use crate::app::{AppRouting, name_in_traefik};
use crate::claim::Claim;
use crate::registry::{NameOwner, NameRegistry};
use crate::traefik::key::{ObjectKey, ObjectKind};
use crate::traefik::stand_in::stand_in_name;

/// The fields in which objects name others, as in `schema`.
const REFERENCE_FIELDS: [(&str, ObjectKind); 4] = [
    ("/middlewares", ObjectKind::Middleware),
    ("/chain/middlewares", ObjectKind::Middleware),
    ("/service", ObjectKind::Service),
    ("/errors/service", ObjectKind::Service),
];

/// A version of an app whose guards are kept.
#[derive(Debug)]
pub struct GuardingVersion<'a> {
    /// The id of the app.
    pub app: &'a str,
    /// It counts only if the app has no published version.
    pub owner: NameOwner,
    /// What its labels request.
    pub routing: Arc<AppRouting>,
    /// The names that it never had.
    pub withheld: BTreeSet<String>,
    /// As for [`NameRegistry::publish`]; `None` if its grant is lost.
    pub is_unrestricted: Option<bool>,
    /// The rules of the routers to keep; `None` for all.
    pub rules: Option<&'a BTreeSet<String>>,
    /// The other configurations of the app. They are no servers of a service that only this version has.
    pub other_configs: Vec<String>,
}

impl NameRegistry {
    /// The rules that `routing` guards and the registered version of `app` does not, but another app, or a kept router of
    /// the `present` publication.
    #[must_use]
    pub fn rules_guarded_elsewhere(
        &self,
        app: &str,
        routing: &AppRouting,
        present: &Publication,
    ) -> BTreeSet<String> {
        let guards = |app: &str, rule: &str| {
            self.registered_app(app).is_some_and(|app| {
                let mut routers = app.routing.guarded_routers();
                routers.any(|(key, it)| it == rule && self.n_guards(&app.routing.objects[key]) > 0)
            })
        };
        let inherited = routing.guarded_routers().filter(|(key, rule)| {
            let hosts = self.router_summary(key, &routing.objects[key]).hosts();
            let mut sharers = hosts
                .into_iter()
                .flat_map(|it| self.claimants(Claim::Host(it)));
            let is_kept = |it: &AcceptedRouter| it.n_guards > 0 && it.rule.as_deref() == Some(rule);
            !guards(app, rule)
                && (present.routers.iter().any(is_kept) || sharers.any(|it| guards(&it, rule)))
        });
        inherited.map(|(_, rule)| rule.to_owned()).collect()
    }

    /// Adds to an app's publication the guarded routers of `version` that it lacks, unless another app has them.
    pub fn keep_guards(&self, publication: &mut Publication, version: &GuardingVersion<'_>) {
        let GuardingVersion { app, routing, .. } = version;
        let is_wanted = |(_, rule): &(_, &str)| version.rules.is_none_or(|it| it.contains(*rule));
        let routers = Vec::from_iter(routing.guarded_routers().filter(is_wanted));
        if routers.is_empty() {
            return;
        }
        // The version gets only what its own grant allows, and no name that another owner has taken since.
        let owner = self
            .registered_app(app)
            .map_or(&version.owner, |it| &it.owner);
        let mut withheld = self.entries_to_withhold(app, owner, routing);
        withheld.extend(version.withheld.iter().cloned());
        let mut trial = self.clone();
        trial.insert(app, owner.clone(), Arc::clone(routing), withheld);
        let granted = match version.is_unrestricted {
            Some(is_unrestricted) => trial.publish(app, is_unrestricted),
            None => trial.publish_without_grant(app),
        };
        let present = publication.clone();
        for (key, _) in routers {
            let mut router = trial.router_summary(key, &routing.objects[key]);
            // A shared middleware that was removed may have been harmless. That doubt closes no path of a routed app.
            if !present.routers.is_empty() {
                router.n_guards -= trial.n_undefined_middlewares(&routing.objects[key]);
            }
            let rivals = self.routers_that_open(&router, &present);
            let Some(rivals) = rivals.filter(|_| router.n_guards > 0) else {
                continue;
            };
            let suffix = format!(
                "~{}~{}~kept",
                name_in_traefik(app),
                publication.routes.len()
            );
            let mut copies = Copies {
                version,
                present: &present,
                suffix,
                routes: BTreeMap::new(),
            };
            if granted.routers.iter().any(|it| it.key == *key) {
                copies.add(key);
            } else {
                copies.add_stand_in(key, &granted);
            }
            let Some(copy) = copies.routes.get_mut(key) else {
                continue;
            };
            let above_rivals = rivals.iter().map(|it| it.priority.saturating_add(1));
            copy.settings["priority"] = above_rivals.fold(router.priority, i64::max).into();
            publication.routes.extend(copies.routes.into_values());
            publication.routers.push(router);
        }
    }

    /// The routers with fewer guards that would get the requests of `router`; `None` if one with its rule has as many.
    fn routers_that_open(
        &self,
        router: &AcceptedRouter,
        present: &Publication,
    ) -> Option<Vec<AcceptedRouter>> {
        let mut successors = self.successors_of(router, present);
        let is_equal =
            |it: &AcceptedRouter| it.rule == router.rule && it.n_guards >= router.n_guards;
        if successors.iter().any(is_equal) {
            return None;
        }
        successors.retain(|it| it.n_guards < router.n_guards);
        Some(successors)
    }
}

/// One kept router, with the objects that it needs.
struct Copies<'a> {
    version: &'a GuardingVersion<'a>,
    present: &'a Publication,
    suffix: String,
    /// By the key of the original.
    routes: BTreeMap<ObjectKey, RouteObject>,
}

impl Copies<'_> {
    /// Returns the name that stands for an object: its own if it is another app's, or a service that is published.
    fn add(&mut self, key: &ObjectKey) -> String {
        let is_published = |it: &RouteObject| it.name == key.name && it.section == key.section();
        let is_shared =
            key.kind == ObjectKind::Service && self.present.routes.iter().any(is_published);
        let object = self.version.routing.objects.get(key);
        let Some(object) = object.filter(|_| !is_shared) else {
            return key.name.clone();
        };
        let mut copy = object.route(key);
        copy.name += &self.suffix;
        if let Some(backend) = &mut copy.backend {
            let others = self.version.other_configs.iter().cloned();
            backend.configs = others.map(|it| (it, ConfigBackend::default())).collect();
        }
        // The checks of an accepted router have followed the same references, so they end.
        for (field, kind) in REFERENCE_FIELDS {
            let names = match copy.settings.pointer_mut(field) {
                Some(Value::Array(names)) => &mut names[..],
                Some(name) => std::slice::from_mut(name),
                None => continue,
            };
            for name in names {
                let referred = ObjectKey {
                    kind,
                    name: name.as_str().unwrap_or_default().to_owned(),
                    ..*key
                };
                *name = self.add(&referred).into();
            }
        }
        let name = copy.name.clone();
        self.routes.insert(key.clone(), copy);
        name
    }

    /// A router that is refused by now, such as for a lost grant, closes its path.
    fn add_stand_in(&mut self, key: &ObjectKey, granted: &Publication) {
        let index = self.version.routing.objects.range(..key).count();
        let name = stand_in_name(&name_in_traefik(self.version.app), index);
        for original in granted.routes.iter().filter(|it| it.name == name) {
            let mut copy = original.clone();
            copy.name += &self.suffix;
            let kind = match copy.settings.get_mut("service") {
                Some(service) => {
                    *service = copy.name.as_str().into();
                    ObjectKind::Router
                }
                None => ObjectKind::Service,
            };
            self.routes.insert(
                ObjectKey {
                    kind,
                    ..key.clone()
                },
                copy,
            );
        }
    }
}
