//! Service discovery for apps: how clients find an app, and how an app finds the apps that it calls.
//!
//! Through its id and labels, an app requests DNS names, virtual IPs (VIPs) and the *routes* of a reverse proxy. Its
//! *publication* lists those that are published, and explains in its field `problems` why the others are not. An
//! *upstream* is a port of another app that the app calls.
//!
//! This file reports *faults*, which are messages about an unpublished name or an upstream that leads nowhere. The
//! author of an app gets them as *warnings*, together with advice. Operators get a summary of them as a `Problem`, an
//! entry in the cluster's status that names a runbook.

mod kept_guards;
mod losses;
mod names;
mod old_version;
mod reported;
mod upstreams;

use regency_api::problems::Problem;

pub(crate) use self::names::NameGrant;
use crate::problems::problem;
use crate::{Catalog, Definition, Rights, Service};

/// The runbook of an upstream that leads nowhere.
pub const UPSTREAM_RUNBOOK: &str = "upstream-unknown";
/// The runbook of a name, VIP or route that is not published.
pub const ROUTE_RUNBOOK: &str = "route-unpublished";

impl Catalog {
    /// What the author of an app should know of its upstreams and labels, and of the traffic that it had in `before`.
    pub(crate) fn discovery_warnings(
        &self,
        before: &Self,
        definition: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let publication = self.publication(definition, rights.has_acls());
        let mut warnings = self.upstream_warnings(definition, rights);
        if let Some(service) = self.service(&definition.app.id) {
            warnings.extend(self.newest_route_faults(service, &publication, rights.has_acls()));
        }
        warnings.extend_from_slice(definition.app.routing().warnings());
        let is_held = self.service(&definition.app.id).is_some_and(|it| {
            it.version_under_review().is_some() && it.reported_instance().is_some()
        });
        let condition = if is_held { "if it is released, " } else { "" };
        let losses = self.losses(before, &definition.app.id, rights);
        warnings.extend(losses.iter().map(|it| format!("{condition}{}", it.text)));
        warnings.extend(self.postponed_change_warnings(definition, rights));
        if !publication.routes.is_empty() && definition.app.shutdown_delay_seconds.is_none() {
            warnings.push("it has routes but no shutdownDelaySeconds, so requests may fail when an instance stops; set more than the proxy takes to notice, such as 10".to_owned());
        }
        if !publication.vips.is_empty() && !self.has_discovery() {
            warnings.push("its VIP labels work only where 'regency discovery' runs with --vip-range, and no agent reports a discovery".to_owned());
        }
        warnings
    }

    /// Up to two problems for each app: one for its upstreams that lead nowhere, and one for its unpublished names.
    /// Each covers the newest version, and an old one that is still in use.
    pub(crate) fn discovery_problems(&self, rights: &dyn Rights) -> Vec<Problem> {
        let has_discovery = self.has_discovery();
        let mut problems = Vec::new();
        for (service, definition) in self.apps(rights) {
            let id = service.id.as_str();
            let upstream_faults = self.app_upstream_faults(definition, rights);
            let old_fault = self.old_upstream_fault(service, rights);
            let upstream_message = summarize_faults(service, old_fault, &upstream_faults);
            problems.extend(upstream_message.map(|text| problem(UPSTREAM_RUNBOOK, id, text)));
            // `names` records which host names and routes the app was granted. A definition from an earlier release
            // lacks it, and its labels may be meant for another tool. The faults of such a definition are therefore
            // reported only if the cluster runs discovery.
            let published = service.published_version();
            let has_grant =
                definition.names.is_some() || published.is_some_and(|it| it.names.is_some());
            if has_grant || has_discovery {
                let publication = self.publication(definition, rights.has_acls());
                let route_faults =
                    self.newest_route_faults(service, &publication, rights.has_acls());
                let old_fault = self.old_route_fault(service, rights);
                let route_message = summarize_faults(service, old_fault, &route_faults);
                problems.extend(route_message.map(|text| problem(ROUTE_RUNBOOK, id, text)));
            }
        }
        problems
    }

    /// Whether any agent reports that `regency discovery` runs on its machine.
    fn has_discovery(&self) -> bool {
        self.state.agents().any(|agent| agent.spec.has_discovery())
    }
}

/// A message that quotes the fault of an app's old version and the first of the `faults` of its newest, and counts the
/// others; `None` without any fault.
fn summarize_faults(
    service: &Service,
    old_fault: Option<String>,
    faults: &[String],
) -> Option<String> {
    let id = &service.id;
    let Some((first, others)) = faults.split_first() else {
        let old_fault = old_fault?;
        let next_step = service
            .gate_message()
            .unwrap_or_else(|| format!("see 'regency service status {id}'"));
        return Some(format!(
            "app {id}: in its old version, {old_fault}. The new version corrects that: {next_step}"
        ));
    };
    let rest = match others.len() {
        0 => String::new(),
        n_others => format!("; 'regency service status {id}' lists {n_others} more"),
    };
    let is_at_gate = service.definition_behind_gate().is_some();
    let description = match old_fault {
        Some(shared) if faults.contains(&shared) => {
            format!("in its old and its new version, {shared}")
        }
        Some(old_fault) => format!("in its old version, {old_fault}. In its new version, {first}"),
        None if is_at_gate => format!("in its new version, {first}"),
        None => first.clone(),
    };
    Some(format!("app {id}: {description}{rest}"))
}
