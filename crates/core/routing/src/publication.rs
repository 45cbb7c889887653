//! The decision which of an app's names, VIPs and routes are published.
//!
//! A *claim* is an app's use of a name, such as a DNS name, a virtual address (VIP) or the host of a route. The
//! `NameRegistry` holds the claims of all apps. An app gets a name if the name was available when the app was applied,
//! and all apps that claim it may share it. Only apps with the same owner (role and user) may share names.
//!
//! Routes consist of *objects*: the routers, services and middlewares of Traefik. An object also needs the hosts and
//! privileges that its labels require, and all objects that it refers to. Several apps may define the same object, and
//! each distinct definition is a *variant*. The variant with the lowest `rank` is in force: an app that is applied with
//! different settings ranks after the others.
//!
//! A router that is left out may be replaced by a *stand-in*, which answers its requests with 503.

use std::sync::Arc;

use regency_api::endpoints::RouteObject;
use thiserror::Error;

use crate::app::name_in_traefik;
use crate::claim::Claim;
use crate::label::limit_messages;
use crate::registry::{NameRegistry, RegisteredApp};
use crate::traefik::key::{ObjectKey, ObjectKind};
use crate::traefik::object::{Privilege, Requirements};
use crate::vip::VipLabel;

/// Most references that are followed from one object. Traefik builds a middleware again for each use, so a
/// few nested chains could stall it. The limit also ends cycles.
const MAX_REFERENCES: usize = 64;

/// The published part of an app's routing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Publication {
    /// Such as `db.shop` and `db-shop`.
    pub dns_names: Vec<String>,
    /// Its part of Traefik's configuration.
    pub routes: Vec<RouteObject>,
    /// Its virtual addresses.
    pub vips: Vec<VipLabel>,
    /// What is left out, why, and what to do. No app of another owner is named.
    pub problems: Vec<String>,
}

#[derive(Debug, Error)]
enum Refusal {
    #[error("{0} belonged to {rival} when this app was applied; choose another name, or apply again once it is free", rival = rival(.0))]
    Withheld(Claim),
    #[error("{0} is also claimed by {rival}, so neither gets it; rename or remove one", rival = rival(.0))]
    Conflict(Claim),
    #[error("the apps {0} and {1} define it differently; give them equal labels, or rename one")]
    Disagreement(Arc<str>, Arc<str>),
    #[error("{0} needs the operation `routes` of the ACL `administer_cluster`")]
    Restricted(Privilege),
    #[error("no app of this role and user has a valid {0}; define it")]
    Undefined(ObjectKey),
    #[error("it needs {0}, which is left out")]
    Dependency(ObjectKey),
    #[error("its references form a cycle, or are more than {MAX_REFERENCES}")]
    TooManyReferences,
}

fn rival(claim: &Claim) -> &'static str {
    if claim.is_shareable_within_owner() {
        "another role or user"
    } else {
        "another app"
    }
}

/// A refusal with the label that caused it.
#[derive(Debug, Error)]
#[error("{label}: {refusal}")]
struct LabelRefusal<'a> {
    label: &'a str,
    refusal: Refusal,
}

impl NameRegistry {
    /// What is published of an app; nothing if it is unknown. A change to any app may change the result.
    ///
    /// `is_unrestricted` allows routes that can reach beyond the hosts and instances of the app's owner.
    #[must_use]
    pub fn publish(&self, app: &str, is_unrestricted: bool) -> Publication {
        let mut publication = Publication::default();
        let Some(app) = self.registered_app(app) else {
            return publication;
        };
        let mut problems = Vec::new();
        for name in &app.routing.dns_names {
            match self.check_claim(app, Claim::DnsName(name.clone())) {
                Ok(()) => publication.dns_names.push(name.clone()),
                Err(refusal) => problems.push(format!("a name is left out: {refusal}")),
            }
        }
        for (vip, label) in &app.routing.vips {
            match self.check_claim(app, Claim::Vip(vip.host.clone())) {
                Ok(()) => publication.vips.push(vip.clone()),
                Err(refusal) => problems.push(format!("a VIP is left out: {label}: {refusal}")),
            }
        }
        publication.routes = self.published_routes(app, is_unrestricted, &mut problems);
        problems.extend(self.competing_router_problems(app));
        limit_messages(&mut problems);
        publication.problems = [&app.routing.diagnostics.errors[..], &problems].concat();
        publication
    }

    /// The objects and stand-ins that an app gets. The reasons for refusals are added to `problems`.
    fn published_routes(
        &self,
        app: &RegisteredApp,
        is_unrestricted: bool,
        problems: &mut Vec<String>,
    ) -> Vec<RouteObject> {
        let mut routes = Vec::new();
        for (object_index, (key, object)) in app.routing.objects.iter().enumerate() {
            let mut checker = ObjectChecker {
                registry: self,
                is_unrestricted,
                n_references_followed: 0,
            };
            // The errors of an invalid object were reported when its labels were read.
            if object.is_valid {
                match checker.check_object(app, key) {
                    Ok(settings_app) => {
                        routes.extend(accepted_route(app, key, settings_app, problems));
                        continue;
                    }
                    Err(refusal) => problems.push(format!("{key} is left out: {refusal}")),
                }
            }
            if let Some(stand_in) = &object.stand_in
                && checker
                    .check_requirements(app, &stand_in.requirements)
                    .is_ok()
            {
                // The index gives each stand-in of the app a different name.
                routes.extend(stand_in.routes(&name_in_traefik(&app.id), object_index));
            }
        }
        routes
    }

    /// A problem for each router whose requests also match a router of another app of the same owner, with another name
    /// and service. Traefik 3.7.1 was seen to choose between such routers again at each reload.
    fn competing_router_problems(&self, app: &RegisteredApp) -> impl Iterator<Item = String> {
        app.routing.routers_by_match_criteria.iter().filter_map(|(criteria, key)| {
            let claim = Claim::MatchCriteria(criteria.clone());
            // To find competing routers, the registry records each router as a claim on the criteria by which it
            // matches requests. The `settings` of such a claim hold the name of the service that gets those requests.
            let service_name = &app.claims.get(&claim)?.settings;
            let has_other_router_name =
                |rival: &RegisteredApp| rival.routing.routers_by_match_criteria.get(criteria) != Some(key);
            let rival = self
                .variants_with_settings(&claim)
                .filter(|variant| variant.owner == app.owner && variant.settings != *service_name)
                .map(|variant| self.first_app_with(&claim, variant))
                .find(|rival| has_other_router_name(rival))?;
            Some(format!(
                "{key} has the same rule as a router of the app {}, so either may get all requests; \
                 give both the same service or HAPROXY_DEPLOYMENT_GROUP, or one a priority",
                rival.id
            ))
        })
    }

    /// Checks that an app may use a name. `app.claims` lacks the names that were taken when it was applied.
    fn check_claim(&self, app: &RegisteredApp, claim: Claim) -> Result<(), Refusal> {
        if !app.claims.contains_key(&claim) {
            Err(Refusal::Withheld(claim))
        } else if self.is_in_conflict(&claim, &app.owner) {
            Err(Refusal::Conflict(claim))
        } else {
            Ok(())
        }
    }
}

/// What `app` publishes for an object that has passed its checks, and for which the settings of `settings_app` are in
/// force.
fn accepted_route(
    app: &RegisteredApp,
    key: &ObjectKey,
    settings_app: &RegisteredApp,
    problems: &mut Vec<String>,
) -> Option<RouteObject> {
    let object = &app.routing.objects[key];
    if settings_app.id == app.id {
        return Some(object.route(key));
    }
    problems.push(format!(
        "{key} keeps the different settings of the app {}: {}; give both apps equal labels, or rename one",
        settings_app.id, object.label
    ));
    // The other app publishes the settings, but this app's instances still join the service.
    (key.kind == ObjectKind::Service).then(|| object.route_without_settings(key))
}

/// The check of one object with all that it refers to.
struct ObjectChecker<'a> {
    registry: &'a NameRegistry,
    is_unrestricted: bool,
    n_references_followed: usize,
}

impl<'a> ObjectChecker<'a> {
    /// Checks a valid object of `app`, and returns the app whose settings it has.
    fn check_object(
        &mut self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, LabelRefusal<'a>> {
        let object = &app.routing.objects[key];
        let settings_app = self
            .app_with_effective_settings(app, key)
            .map_err(|refusal| LabelRefusal {
                label: &object.label,
                refusal,
            })?;
        for requirements in &object.requirements {
            self.check_requirements(app, requirements)
                .map_err(|refusal| LabelRefusal {
                    label: &requirements.label,
                    refusal,
                })?;
        }
        Ok(settings_app)
    }

    /// The app whose settings for an object are in force; `app` itself if it has equal ones. Two different
    /// definitions of the lowest rank are refused.
    fn app_with_effective_settings(
        &self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, Refusal> {
        let claim = Claim::Object(key.clone());
        self.registry.check_claim(app, claim.clone())?;
        let mut definitions = self.registry.variants_with_settings(&claim);
        let first = definitions.next().expect("the app has a valid definition");
        if let Some(second) = definitions
            .next()
            .filter(|second| second.rank == first.rank)
        {
            let id = |variant| Arc::clone(&self.registry.first_app_with(&claim, variant).id);
            return Err(Refusal::Disagreement(id(first), id(second)));
        }
        if first.settings == app.claims[&claim].settings {
            return Ok(app);
        }
        Ok(self.registry.first_app_with(&claim, first))
    }

    fn check_requirements(
        &mut self,
        app: &'a RegisteredApp,
        requirements: &Requirements,
    ) -> Result<(), Refusal> {
        if let Some(privilege) = requirements.privilege
            && !self.is_unrestricted
        {
            return Err(Refusal::Restricted(privilege));
        }
        for host in &requirements.hosts {
            self.registry.check_claim(app, Claim::Host(host.clone()))?;
        }
        requirements
            .references
            .iter()
            .try_for_each(|key| self.check_reference(app, key))
    }

    fn check_reference(&mut self, app: &'a RegisteredApp, key: &ObjectKey) -> Result<(), Refusal> {
        self.n_references_followed += 1;
        if self.n_references_followed > MAX_REFERENCES {
            return Err(Refusal::TooManyReferences);
        }
        let definer = self.defining_app(app, key)?;
        let as_dependency = |cause: LabelRefusal<'_>| match cause.refusal {
            Refusal::TooManyReferences | Refusal::Restricted(_) => cause.refusal,
            _ => Refusal::Dependency(key.clone()),
        };
        let settings_app = self.check_object(definer, key).map_err(as_dependency)?;
        // If another app's variant is in force, Traefik will use that one, so its requirements must hold too.
        if settings_app.id != definer.id {
            self.check_object(settings_app, key)
                .map_err(as_dependency)?;
        }
        Ok(())
    }

    /// The app that defines an object: `app` itself if it has labels for it, or else another app of its
    /// owner.
    fn defining_app(
        &self,
        app: &'a RegisteredApp,
        key: &ObjectKey,
    ) -> Result<&'a RegisteredApp, Refusal> {
        match app.routing.objects.get(key) {
            Some(object) if object.is_valid => Ok(app),
            Some(_) => Err(Refusal::Dependency(key.clone())),
            None => {
                let claim = Claim::Object(key.clone());
                self.registry
                    .variants_with_settings(&claim)
                    .find(|variant| variant.owner == app.owner)
                    .map(|variant| self.registry.first_app_with(&claim, variant))
                    .ok_or_else(|| Refusal::Undefined(key.clone()))
            }
        }
    }
}
