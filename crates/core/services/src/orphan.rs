//! Orphaned instances: those that run without a definition, as when their app is newer than a restored backup.
//!
//! Orphans keep running. An app that is then defined with their id *takes them over* as its own instances, if it has
//! their role, user and volumes. An orphan that does not match the app remains an orphan, and *conflicts* with the app.
//!
//! This file also decides whether an instance of a version that the backup lacks can stay without a restart. That
//! depends on its *configuration*: the settings that only a restart can change. A configuration is identified by the
//! version that introduced it. Versions are timestamps, so a greater version is a later one.

use crate::app::App;
use crate::instance::instance_id_of_task;
use crate::revision::Revision;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Definition, Instance, Service, Version};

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

    /// Returns the orphans of an app that has no definition, and nothing for any other app. Instances from before a
    /// deletion of the app are left out, because that deletion kills them.
    pub(crate) fn orphans(&self) -> impl Iterator<Item = &Instance> {
        // Only an adopted instance can be newer than the last revision.
        let is_deleted = matches!(self.history.get_max(), Some((_, Revision::Deleted(_))));
        let may_have_any = self.is_undefined() && (!is_deleted || self.instances.n_adopted > 0);
        may_have_any
            .then(|| self.instances.values())
            .into_iter()
            .flatten()
            .map(|it| &**it)
            .filter(|it| self.is_orphan(it))
    }

    /// An unreadable definition still exists.
    fn is_undefined(&self) -> bool {
        self.definition().is_none() && !self.is_unreadable()
    }

    /// Whether an instance is one of [`Self::orphans`].
    pub(crate) fn is_orphan(&self, instance: &Instance) -> bool {
        self.is_undefined() && instance.is_active() && !self.was_deleted_after_version_of(instance)
    }

    /// Whether an app has the role and user of an instance, and could use its volumes.
    pub(crate) fn could_take_over(&self, app: &App, instance: &Instance) -> bool {
        instance.task.role == app.role
            && instance.run_as().user == app.run_as().user
            && self
                .mounted_volumes(instance)
                .is_none_or(|set| set.has_layout_of(app))
    }

    /// An orphan that still runs under the id of this app, because the app could not take it over.
    pub(crate) fn conflicting_orphan(&self) -> Option<&Instance> {
        let definition = self.definition()?;
        // A converged app has only up-to-date instances, so the search is skipped.
        if self.has_converged() || self.has_launched_all_instances(definition) {
            return None;
        }
        let mut instances = self.instances.values().map(|it| &**it);
        instances.find(|it| {
            it.is_active()
                && !self.is_own_instance(definition, it)
                && !self.was_deleted_after_version_of(it)
        })
    }

    /// True only if [`Self::is_own_instance`] holds for all. No instance is older than its configuration, unless a
    /// restored backup lacks it.
    fn has_launched_all_instances(&self, definition: &Definition) -> bool {
        let oldest_config = self.instances.by_config.keys().next();
        self.volumes.is_empty()
            && self.instances.n_adopted == 0
            && oldest_config.is_none_or(|it| *it >= definition.created)
    }

    /// Whether the app has launched the instance or taken it over. An instance with volumes belongs to their owner.
    pub(crate) fn is_own_instance(&self, definition: &Definition, instance: &Instance) -> bool {
        if let Some(volumes) = self.mounted_volumes(instance) {
            // Requests to wipe volumes are left out: only the owner of the volumes matters here.
            let no_wipes = WipedInstances::new();
            return self.ownership(volumes, &no_wipes) != Ownership::Orphan;
        }
        let was_launched_by_app = instance.version() >= definition.created;
        was_launched_by_app
            || self
                .versions()
                .any(|it| self.could_take_over(&it.app, instance))
    }

    /// If a user has applied the settings of `instance` again after a restore, returns the configuration that this
    /// created. The catalog then treats the instance as having that configuration.
    ///
    /// Example: version 4 of an app is missing from a restored backup, so a user applies the same definition again, as
    /// version 5. Only then does an agent report an instance of version 4. That instance counts under configuration
    /// 5, or it would be restarted needlessly.
    pub(crate) fn reapplied_config(&self, instance: &Instance) -> Option<Version> {
        let reapplied = self.versions().find(|definition| {
            // Find the version in which the user applied the app again (5 in the example). If the backup has an older
            // version of the app, that request was recorded as a confirmation. Otherwise it created the app.
            let reapplied_version = definition
                .confirmed_after_restore
                .unwrap_or(definition.created);
            // Later versions inherit both of those fields, even if they change the configuration.
            let has_reapplied_config = definition.config == reapplied_version;
            let is_newer_than_instance = definition.config > instance.version();
            let has_settings_of_instance =
                || instance.labels.digest == Some(definition.config_digest());
            has_reapplied_config && is_newer_than_instance && has_settings_of_instance()
        })?;
        (!self.was_deleted_after_version_of(instance)).then_some(reapplied.config)
    }

    fn mounted_volumes(&self, instance: &Instance) -> Option<&VolumeSet> {
        let key = (
            instance.task.role.clone(),
            instance_id_of_task(instance.id()).to_owned(),
        );
        self.volumes.get(&key).map(|it| &**it)
    }
}
