//! The holds of apps after a restore, and their release by a user.
//!
//! After the cluster is restored from a backup, each app gets a *review*: a stored comparison of the backup with what
//! the agents report. While an app is *held*, the services engine leaves it as it is until a user decides. An app is
//! held for one of two reasons:
//!
//! - The agents contradict the backup. A user can *release* the app, which removes its review.
//! - An agent runs a *conflicting orphan*, an incompatible instance of another app that had the same id. A release does
//!   not end this hold.

use std::collections::BTreeSet;

use regency_api::short_id;
use regency_state::DocumentWrite;

use super::Contradiction;
use crate::document::DocumentKey;
use crate::{Catalog, Definition, Error, PathId, Service, Version};

/// The apps that are held because the agents contradict the backup. Holds for conflicting orphans are not included.
#[must_use]
pub fn held_apps(catalog: &Catalog) -> Vec<PathId> {
    let held = catalog
        .services
        .values()
        .filter(|it| it.backup_contradiction().is_some());
    held.map(|it| it.id.clone()).collect()
}

/// The writes that end the reviews and holds of these apps, or of all apps if none is given.
///
/// # Errors
/// If one of them is unknown.
pub fn release_writes(catalog: &Catalog, apps: &[PathId]) -> Result<Vec<DocumentWrite>, Error> {
    if let Some(unknown) = apps.iter().find(|id| !catalog.services.contains_key(*id)) {
        return Err(Error::unknown("App", unknown));
    }
    let reviewed = catalog.services.values().filter(|it| it.review.is_some());
    let released = reviewed.filter(|it| apps.is_empty() || apps.contains(&it.id));
    Ok(released
        .map(|it| DocumentKey::Review(it.id.clone()).remove(&catalog.state))
        .collect())
}

/// The held apps whose holds end with `writes`, which are some of the [`release_writes`].
#[must_use]
pub fn released_apps(catalog: &Catalog, writes: &[DocumentWrite]) -> Vec<PathId> {
    let keys: BTreeSet<&str> = writes.iter().map(|it| it.key.as_str()).collect();
    let mut apps = held_apps(catalog);
    apps.retain(|id| {
        let key = DocumentKey::Review(id.clone()).to_string();
        keys.contains(key.as_str())
    });
    apps
}

impl Service {
    /// How the agents contradict the backup of this app. Defining the app again or removing it supersedes the review,
    /// and so ends the contradiction.
    pub(crate) fn backup_contradiction(&self) -> Option<Contradiction> {
        let review = self.review.as_ref()?;
        review.contradiction.filter(|_| !review.is_superseded(self))
    }

    /// Whether the app has an unfinished review: one that still waits for a running instance, has found a
    /// contradiction, or is superseded but has not been removed yet.
    pub(crate) fn is_under_restore_review(&self) -> bool {
        let review = self.review.as_ref();
        review.is_some_and(|review| {
            // A review keeps the boot ids of the app's agents until an instance is found running. Until then, it is
            // possible that the app was stopped after the backup was taken.
            let awaits_running_instance = !review.agent_boot_ids.is_empty();
            awaits_running_instance || review.contradiction.is_some() || review.is_superseded(self)
        })
    }

    /// The app's newest version in the backup, until a user has defined the app again or released it.
    pub(crate) fn version_under_review(&self) -> Option<Version> {
        let review = self.review.as_ref().filter(|it| !it.is_superseded(self))?;
        Some(review.version)
    }

    /// Whether the configuration of a version is that of a restored backup, or was running when it was restored.
    pub(crate) fn is_older_than_restore(&self, version: &Definition) -> bool {
        self.review
            .as_ref()
            .is_some_and(|it| version.config <= it.version)
            || version
                .confirmed_after_restore
                .is_some_and(|it| version.config < it)
    }

    /// Why the engine leaves the app as it is, and what ends that.
    pub(crate) fn hold_reason(&self) -> Option<String> {
        if let Some(review) = &self.review
            && let Some(contradiction) = self.backup_contradiction()
        {
            return Some(format!(
                "held after a restore: {}; apply its current file, remove it, or return to the backup with 'regency snapshot release {}'",
                review.describe(contradiction),
                self.id
            ));
        }
        let task = short_id::task(self.conflicting_orphan()?.id().as_str());
        Some(format!(
            "held: {task} is of another app with this id, and has another user, role or volume; to keep it and its data, 'regency service wipe' an instance of this app, else run 'regency kill {task}'"
        ))
    }
}
