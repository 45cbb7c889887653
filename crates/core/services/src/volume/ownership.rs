//! The owner of each volume. The engine, plans, lists and problems all ask here what becomes of one.
//!
//! A `VolumeSet` is all persistent volumes of one instance, and its *layout* is their role, paths and sizes. Ownership
//! is always decided for a whole set, so "a volume" in this file means one set.
//!
//! An id can be used by several apps in turn, so a volume is labelled with the version that `created` its app. An app
//! owns the volumes of its role that have its own `created`, and those that it has *adopted* from another app of its
//! id.
//!
//! A *wipe* is a request that kills instances and destroys their volumes. An app's *ledger* records its adoptions.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::VolumeSet;
use crate::app::App;
use crate::instance::instance_id_of_task;
use crate::revision::Revision;
use crate::{Catalog, RunAs, Service, Version};

/// What becomes of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// Its app keeps it.
    Owned,
    /// An app of its id is about to take it over.
    Adoptable,
    /// No app owns it, and no request destroys it. It is left alone, and listed.
    Orphan,
    /// A deletion or a wipe names it, or only its reservation is left. It is destroyed.
    ToBeDestroyed,
}

/// The instances whose volumes are destroyed by the wipes in progress.
pub(crate) type WipedInstances<'a> = BTreeSet<&'a str>;

impl Catalog {
    pub(crate) fn wiped_instances(&self) -> WipedInstances<'_> {
        let wipes = self.running_deployments().filter(|it| it.wipes_volumes);
        wipes
            .flat_map(|it| it.kills.values().flatten())
            .map(instance_id_of_task)
            .collect()
    }
}

impl Service {
    /// Each of its volumes, with what becomes of it.
    pub(crate) fn volume_ownership(
        &self,
        wiped: &WipedInstances<'_>,
    ) -> Vec<(&VolumeSet, Ownership)> {
        let sets = self.volumes.values().map(|it| &**it);
        let mut all: Vec<_> = sets.map(|set| (set, self.ownership(set, wiped))).collect();
        let n_owned = all.iter().filter(|(_, it)| *it == Ownership::Owned).count();
        let Some(definition) = self.definition() else {
            return all;
        };
        // An app that has all its volumes adopts no orphan, since its own data may be newer. One that is scaled to
        // zero adopts only if it has no volume at all.
        let lacks_volumes = n_owned < definition.app.instances.max(1) as usize;
        for (set, ownership) in &mut all {
            if *ownership == Ownership::Orphan
                && (lacks_volumes || self.is_used_since(set, definition.created))
                && self.could_adopt(&definition.app, set)
            {
                *ownership = Ownership::Adoptable;
            }
        }
        all
    }

    /// Whether a volume has an active instance that was launched after `created`, the version that created the current app.
    ///
    /// Suppose `/db` is backed up, deleted and created again, and then the backup is restored. The first `/db` is back,
    /// and takes over the volumes on which the instances of the second still run, even if it has enough of its own.
    /// So does an app whose backup is older than a takeover that it had made.
    fn is_used_since(&self, set: &VolumeSet, created: Version) -> bool {
        let mut active = self.instances.values().filter(|it| it.is_active());
        active.any(|it| instance_id_of_task(it.id()) == set.instance && it.version() >= created)
    }

    /// The ownership of one volume. Unlike `volume_ownership`, it reports an adoptable volume as an orphan.
    pub(crate) fn ownership(&self, set: &VolumeSet, wiped: &WipedInstances<'_>) -> Ownership {
        if wiped.contains(set.instance.as_str())
            || self.deletion_of(set).is_some()
            || !set.has_data()
        {
            return Ownership::ToBeDestroyed;
        }
        let is_owned = self.definition().is_some_and(|definition| {
            let is_adopted = self.ledger.has_adopted(definition, set);
            set.role == definition.app.role && (set.created == definition.created || is_adopted)
        });
        if is_owned {
            Ownership::Owned
        } else {
            Ownership::Orphan
        }
    }

    /// Whether a volume is the app's, also while it is being wiped.
    pub(crate) fn owns_volumes(&self, set: &VolumeSet) -> bool {
        let no_wipes = WipedInstances::new();
        self.ownership(set, &no_wipes) == Ownership::Owned
    }

    /// The version of the deletion that destroys a volume, unless a rollback has undone it.
    pub(crate) fn deletion_of(&self, set: &VolumeSet) -> Option<Version> {
        self.history.iter().find_map(|(version, revision)| {
            let is_named = match revision {
                Revision::Deleted(Some(deletion)) => deletion.destroys.contains(&set.instance),
                // The old format of a deletion has no list, and destroys all earlier volumes.
                Revision::Deleted(None) => set.created < *version,
                Revision::Defined(_) | Revision::Unreadable => false,
            };
            (is_named && !self.may_be_rolled_back(*version)).then_some(*version)
        })
    }

    /// Whether a later version may have undone the deletion with the version `deleted`.
    fn may_be_rolled_back(&self, deleted: Version) -> bool {
        let mut later = self
            .history
            .range((Bound::Excluded(deleted), Bound::Unbounded));
        later.any(|(_, revision)| match revision {
            // A later version continues an app from before the deletion, so it is a rollback.
            Revision::Defined(definition) => definition.created < deleted,
            Revision::Deleted(_) => false,
            // This version may be a rollback, so the data is kept.
            Revision::Unreadable => true,
        })
    }

    /// Whether an app has the role, user and layout of a volume. If the volume's user is unknown, any matches.
    pub(crate) fn could_adopt(&self, app: &App, set: &VolumeSet) -> bool {
        set.has_layout_of(app)
            && self
                .volume_run_as(set)
                .is_none_or(|it| it.user == app.run_as().user)
    }

    /// The user and role that last had a volume; `None` if the user is unknown.
    pub(crate) fn volume_run_as(&self, set: &VolumeSet) -> Option<RunAs> {
        let user_of_owning_app = self
            .definition()
            .filter(|_| self.owns_volumes(set))
            .map(|it| it.app.run_as().user);
        let user_of_instance = || {
            let mut instances = self.instances.values();
            let instance = instances.find(|it| instance_id_of_task(it.id()) == set.instance)?;
            Some(instance.run_as().user)
        };
        let user_of_former_app = || {
            let mut versions = self.history.values().rev().filter_map(Revision::definition);
            let former = versions.find(|it| it.created == set.created)?;
            Some(former.app.run_as().user)
        };
        let user = user_of_owning_app
            .or_else(user_of_instance)
            .or_else(user_of_former_app)
            .or_else(|| set.user.clone())?;
        Some(RunAs {
            user,
            roles: vec![set.role.clone()],
            has_volumes: true,
            secrets: Vec::new(),
        })
    }
}
