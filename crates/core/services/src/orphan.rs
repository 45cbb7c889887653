//! Orphaned instances: those that run without a definition, as when their app is newer than a restored backup.
//!
//! Orphans keep running. An app that is then defined with their id *takes them over* as its own instances, if it has
//! their role, user and volumes. Versions are timestamps, so a greater version is a later one.

use crate::app::App;
use crate::instance::instance_id_of_task;
use crate::revision::Revision;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Instance, Service, Version};

impl Service {
    /// Whether a deletion of the app came after the version of an instance.
    pub(crate) fn was_deleted_after_version_of(&self, instance: &Instance) -> bool {
        let mut later = self.history.range(instance.version()..);
        later.any(|(_, it)| matches!(it, Revision::Deleted(_)))
    }

    /// Whether the document of the newest version cannot be decoded.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self.history.get_max(), Some((_, Revision::Unreadable)))
    }

    /// The active instances of an app that has no definition, and that no deletion stops.
    pub(crate) fn orphans(&self) -> impl Iterator<Item = &Instance> {
        let is_undefined = self.definition().is_none() && !self.is_unreadable();
        // For any other app, the iterator ends without visiting the instances.
        let instances = self.instances.values().take_while(move |_| is_undefined);
        instances
            .map(|it| &**it)
            .filter(|it| it.is_active() && !self.was_deleted_after_version_of(it))
    }

    /// Whether an app has the role and user of an instance, and could use its volumes.
    pub(crate) fn could_take_over(&self, app: &App, instance: &Instance) -> bool {
        instance.task.role == app.role
            && instance.run_as().user == app.run_as().user
            && self
                .mounted_volumes(instance)
                .is_none_or(|set| set.has_layout_of(app))
    }

    /// An instance of another app with this id, which this app does not take over.
    pub(crate) fn conflicting_orphan(&self) -> Option<&Instance> {
        let definition = self.definition().filter(|_| !self.has_converged())?;
        let is_taken_over = |instance: &Instance| match self.mounted_volumes(instance) {
            Some(set) => self.ownership(set, &WipedInstances::new()) != Ownership::Orphan,
            None => {
                instance.version() >= definition.created
                    || self
                        .versions()
                        .any(|it| self.could_take_over(&it.app, instance))
            }
        };
        let mut instances = self.instances.values().map(|it| &**it);
        instances.find(|it| {
            it.is_active() && !is_taken_over(it) && !self.was_deleted_after_version_of(it)
        })
    }

    /// The configuration to count an instance under, if its agent reports it only after a user has applied the same
    /// definition again. Under its own, older configuration it would be restarted needlessly.
    pub(crate) fn reapplied_config(&self, instance: &Instance) -> Option<Version> {
        let mut reapplied = self.versions().filter(|definition| {
            // The version that defined the app after the restore, or else the one that created it.
            let applied = definition
                .confirmed_after_restore
                .unwrap_or(definition.created);
            definition.config == applied && definition.config > instance.version()
        });
        let equal = reapplied.find(|it| instance.labels.digest == Some(it.config_digest()))?;
        (!self.was_deleted_after_version_of(instance)).then_some(equal.config)
    }

    fn mounted_volumes(&self, instance: &Instance) -> Option<&VolumeSet> {
        let key = (
            instance.task.role.clone(),
            instance_id_of_task(instance.id()).to_owned(),
        );
        self.volumes.get(&key).map(|it| &**it)
    }
}
