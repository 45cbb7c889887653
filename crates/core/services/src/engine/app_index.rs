//! An index of the apps that need work, which lets the service engine skip all other apps.
//!
//! The engine updates the index in each *round*, which is one pass over its work. A `Service` is all that it knows
//! about one app. Each change of an app is stored as a *version* in the document *store*, which keeps up to
//! `versions_max` versions of each app, and fewer when it is nearly full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::version_expiry::{has_only_versions, versions_beyond_limits};
use crate::{Catalog, PathId, Service, Version};

/// Sets of apps, kept up to date from the changes of the catalog, which is the engine's view of the replicated state.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AppIndex {
    /// Apps with missing, surplus or outdated instances, an unfinished upgrade, idle volumes, or stored documents that
    /// may need an update.
    pub(super) unsettled: BTreeSet<PathId>,
    /// Apps with more versions than are kept.
    pub(super) expiring: BTreeSet<PathId>,
    /// Apps with versions that a nearly full store could do without.
    pub(super) with_spare_versions: BTreeSet<PathId>,
    /// Deleted apps of which only versions are left, by the version of their deletion.
    pub(super) deleted: BTreeSet<(Version, PathId)>,
    /// Apps whose last failures differ from the stored ones.
    pub(super) with_outdated_failure_history: BTreeSet<PathId>,
    /// The number of apps in each role.
    pub(super) roles: BTreeMap<String, usize>,
}

/// An [`AppIndex`] with the catalog that it describes.
#[derive(Debug, Default)]
pub(super) struct AppTracker {
    index: AppIndex,
    indexed_catalog: Catalog,
    versions_max: usize,
}

impl AppTracker {
    /// Updates the index for the apps that have changed since the last call, and returns it.
    pub(super) fn update(&mut self, catalog: &Catalog, versions_max: usize) -> &AppIndex {
        // The limit affects every app. Against an empty catalog, all of them count as changed.
        if versions_max != self.versions_max {
            *self = Self {
                versions_max,
                ..Self::default()
            };
        }
        let before = std::mem::replace(&mut self.indexed_catalog, catalog.clone());
        for id in catalog.apps_changed_since(&before) {
            if let Some(service) = before.services.get(id) {
                self.index.remove(service);
            }
            if let Some(service) = catalog.services.get(id) {
                self.index.insert(service, versions_max);
            }
        }
        debug_assert_eq!(
            self.index,
            AppIndex::from_services(catalog.services.values(), versions_max)
        );
        &self.index
    }
}

impl AppIndex {
    fn from_services<'a>(
        services: impl Iterator<Item = &'a Arc<Service>>,
        versions_max: usize,
    ) -> Self {
        let mut index = Self::default();
        services.for_each(|service| index.insert(service, versions_max));
        index
    }

    fn insert(&mut self, service: &Service, versions_max: usize) {
        let id = || service.id.clone();
        let exceeds = |limit: usize| versions_beyond_limits(service, limit).next().is_some();
        if is_unsettled(service) {
            self.unsettled.insert(id());
        }
        if let Some(version) = service.deletion_version()
            && has_only_versions(service)
        {
            self.deleted.insert((version, id()));
        } else if exceeds(versions_max) {
            self.expiring.insert(id());
        }
        if service.has_outdated_failure_history() {
            self.with_outdated_failure_history.insert(id());
        }
        // A nearly full store may keep as little as one version.
        if exceeds(1) {
            self.with_spare_versions.insert(id());
        }
        if let Some(definition) = service.definition() {
            *self.roles.entry(definition.app.role.clone()).or_default() += 1;
        }
    }

    fn remove(&mut self, service: &Service) {
        self.unsettled.remove(&service.id);
        self.expiring.remove(&service.id);
        self.with_outdated_failure_history.remove(&service.id);
        self.with_spare_versions.remove(&service.id);
        if let Some(version) = service.deletion_version() {
            self.deleted.remove(&(version, service.id.clone()));
        }
        if let Some(role) = service.definition().map(|it| &it.app.role)
            && let Some(n_apps) = self.roles.get_mut(role)
        {
            *n_apps -= 1;
            if *n_apps == 0 {
                self.roles.remove(role);
            }
        }
    }
}

/// Whether a round may have work with an app: with its instances, its volumes, or the review of whether a restored
/// backup matches what the app runs.
fn is_unsettled(service: &Service) -> bool {
    !service.has_converged()
        || service.idle_volumes().next().is_some()
        || service.is_under_restore_review()
        || has_outdated_volume_ledger(service)
}

/// Whether the stored list of an app's persistent volumes, its ledger, no longer matches its volumes and instances.
fn has_outdated_volume_ledger(service: &Service) -> bool {
    // A deployment may also change the ledger, by wiping an instance's volumes. This index does not follow deployments.
    let no_wiped_instances = BTreeSet::new();
    service.changed_volume_ledger(&no_wiped_instances).is_some()
}
