//! The decision which of an app's names, VIPs and routes are published.
//!
//! Each name that the app *claims* is checked on its own, and so is each *object*: a router, service or middleware of
//! Traefik. Whatever is refused is left out, and reported as a problem.
//!
//! A router that is left out may be replaced by a *stand-in*, which answers its requests with 503.

mod addresses;
mod checks;
mod configurations;
mod guards;
mod kept_guards;

use std::collections::BTreeMap;

use regency_api::endpoints::RouteObject;

use self::checks::ObjectChecker;
pub use self::kept_guards::GuardingVersion;
use crate::app::name_in_traefik;
use crate::claim::Claim;
use crate::label::limit_messages;
use crate::registry::{NameRegistry, RegisteredApp};
use crate::traefik::key::{ObjectKey, ObjectKind};
use crate::vip::VipLabel;

/// The published part of an app's routing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Publication {
    /// Such as `db.shop` and `db-shop`.
    pub dns_names: Vec<String>,
    /// Its part of Traefik's configuration.
    pub routes: Vec<RouteObject>,
    /// Its virtual addresses.
    pub vips: Vec<VipLabel>,
    /// For a VIP, the port at which the instances of other configurations have it, if that differs; by configuration.
    pub other_vip_ports: BTreeMap<VipLabel, BTreeMap<String, String>>,
    /// What is left out, why, and what to do. No app of another owner is named.
    pub problems: Vec<String>,
    /// Those of the problems that leave out a VIP, an object or a setting.
    pub rejections: Vec<String>,
    /// Its accepted routers, including shared ones that another app publishes.
    routers: Vec<AcceptedRouter>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct AcceptedRouter {
    key: ObjectKey,
    /// A UDP router has none.
    rule: Option<String>,
    priority: i64,
    n_middlewares: usize,
    /// Those of its middlewares that keep clients out, or may, since Traefik's files define them.
    n_guards: usize,
}

impl Publication {
    fn reject(&mut self, message: String, problems: &mut Vec<String>) {
        self.rejections.push(message.clone());
        problems.push(message);
    }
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
                Err(refusal) => publication.reject(
                    format!("a VIP is left out: {label}: {refusal}"),
                    &mut problems,
                ),
            }
        }
        self.add_routes(&mut publication, app, is_unrestricted, &mut problems);
        problems.extend(self.competing_router_problems(app));
        limit_messages(&mut problems);
        publication.problems = [&app.routing.diagnostics.errors[..], &problems].concat();
        publication
            .rejections
            .splice(..0, app.routing.diagnostics.errors.iter().cloned());
        publication
    }

    /// As [`Self::publish`], for an app whose rights are unknown. A router that may have been permitted before is closed
    /// on the app's own hosts, so that its requests do not reach a wider one.
    #[must_use]
    pub fn publish_without_grant(&self, app: &str) -> Publication {
        let is_unrestricted = false;
        let mut publication = self.publish(app, is_unrestricted);
        let hosts = publication.routed_hosts();
        let Some(app) = self.registered_app(app).filter(|_| !hosts.is_empty()) else {
            return publication;
        };
        for (object_index, object) in app.routing.objects.values().enumerate() {
            if let Some(stand_in) = &object.stand_in
                && ObjectChecker::new(self, is_unrestricted)
                    .check_requirements(app, &stand_in.requirements)
                    .is_err()
            {
                let narrowed = stand_in.on_hosts(&hosts);
                publication
                    .routes
                    .extend(narrowed.routes(&name_in_traefik(&app.id), object_index));
            }
        }
        publication
    }

    /// Adds the objects and stand-ins that an app gets. The reasons for refusals are added to `problems`.
    fn add_routes(
        &self,
        publication: &mut Publication,
        app: &RegisteredApp,
        is_unrestricted: bool,
        problems: &mut Vec<String>,
    ) {
        let mut is_router_served = Vec::new();
        for (object_index, (key, object)) in app.routing.objects.iter().enumerate() {
            let mut checker = ObjectChecker::new(self, is_unrestricted);
            // The errors of an invalid object were reported when its labels were read.
            if object.is_valid {
                match checker.check_object(app, key) {
                    Ok(settings_app) => {
                        publication
                            .routes
                            .extend(accepted_route(app, key, settings_app, problems));
                        if key.kind == ObjectKind::Router {
                            publication.routers.push(self.router_summary(key, object));
                            is_router_served.push(
                                object.shares_requests_with(&settings_app.routing.objects[key]),
                            );
                        }
                        continue;
                    }
                    Err(refusal) => {
                        publication.reject(format!("{key} is left out: {refusal}"), problems)
                    }
                }
            }
            if let Some(stand_in) = &object.stand_in
                && checker
                    .check_requirements(app, &stand_in.requirements)
                    .is_ok()
            {
                // The index gives each stand-in of the app a different name.
                publication
                    .routes
                    .extend(stand_in.routes(&name_in_traefik(&app.id), object_index));
            }
        }
        // Such as a copy for staging, with another host but the same names in its labels.
        if !is_router_served.is_empty() && !is_router_served.contains(&true) {
            publication
                .routes
                .iter_mut()
                .for_each(|route| route.backend = None);
            problems.push("it gets no requests, because each of its routers is set aside for one with other hosts".to_owned());
        }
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
