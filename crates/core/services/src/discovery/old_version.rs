//! The warnings and problems about the old version of an app, which a correction does not replace immediately.
//!
//! Old instances keep their upstreams until they are replaced. The old routes stay in force while the new version waits
//! at a *gate*: for its dependencies, its `beforeDeploy` command, or the promotion of its canary.

use regency_routing::{Publication, has_same_route_labels};

use crate::rollout::Phase;
use crate::{Catalog, Definition, Rights, Service};

impl Catalog {
    /// The warnings of a new version that changes routes or corrects an upstream, but waits at a gate.
    pub(super) fn postponed_change_warnings(
        &self,
        newest: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let service = self.service(&newest.app.id);
        let Some(old) = service.and_then(|it| visible_version_behind_gate(it, rights)) else {
            return Vec::new();
        };
        let last_gate = match service.and_then(|it| it.rollout.gates().last()) {
            Some(Phase::Canary(_)) => "its canary is promoted",
            Some(Phase::Migrating(_) | Phase::Failed { .. }) => "its beforeDeploy has succeeded",
            _ => "its dependencies are deployed",
        };
        let mut warnings = Vec::new();
        let has_same_routes = has_same_route_labels(&newest.app.labels, &old.app.labels)
            && newest.app.routing().has_same_vips(&old.app.routing());
        if !has_same_routes {
            warnings.push(format!(
                "the change of its routes or VIPs takes effect only when {last_gate}"
            ));
        }
        let has_upstream_fault = |version| !self.app_upstream_faults(version, rights).is_empty();
        if has_upstream_fault(old) && !has_upstream_fault(newest) {
            warnings.push(format!(
                "its old instances, with an upstream that leads nowhere, are replaced only when {last_gate}"
            ));
        }
        warnings
    }

    /// The first upstream of serving old instances that leads nowhere.
    pub(super) fn old_upstream_fault(
        &self,
        service: &Service,
        rights: &dyn Rights,
    ) -> Option<String> {
        let newest = service.definition()?;
        service
            .versions()
            .filter(|it| it.config != newest.config && service.has_serving_instance_of(it.config))
            .filter(|old| is_visible(old, rights))
            .find_map(|old| self.app_upstream_faults(old, rights).into_iter().next())
    }

    /// The first name or route that is left out of the old version, while that is in force.
    pub(super) fn old_route_fault(&self, service: &Service, rights: &dyn Rights) -> Option<String> {
        service
            .published_old_version()
            .filter(|it| is_visible(it, rights))?;
        let publication = self.publication_in_force(service, rights.has_acls());
        publication.problems.into_iter().next()
    }

    /// The faults of the names and routes of an app's newest version, given its `publication` once all gates are
    /// passed. Until then it may lack a middleware of another app's new version, or live on one of the old version.
    pub(super) fn newest_route_faults(
        &self,
        service: &Service,
        publication: &Publication,
        has_acls: bool,
    ) -> Vec<String> {
        let future = &publication.problems;
        if service.published_old_version().is_some() || self.names_of_old_versions.is_empty() {
            return future.clone();
        }
        let present = self.publication_in_force(service, has_acls).problems;
        let coming = future
            .iter()
            .filter(|fault| !present.contains(fault))
            .map(|fault| format!("once the waiting upgrade of another app goes on, {fault}"));
        let in_force = present.iter().map(|fault| {
            if future.contains(fault) {
                fault.clone()
            } else {
                format!("until the waiting upgrade of another app goes on, {fault}")
            }
        });
        in_force.chain(coming).collect()
    }
}

fn visible_version_behind_gate<'a>(
    service: &'a Service,
    rights: &dyn Rights,
) -> Option<&'a Definition> {
    let old = service.definition_behind_gate()?;
    is_visible(old, rights).then_some(old)
}

/// An old version may have another user than the newest, whose apps the reader may not see.
pub(super) fn is_visible(old: &Definition, rights: &dyn Rights) -> bool {
    rights.may_view(Some(&old.app.run_as()))
}
