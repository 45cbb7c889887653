//! The choice of the configuration of an app's new version, which decides whether its instances are restarted.

use super::draft::Draft;
use crate::app::App;
use crate::{Service, Version};

impl Draft<'_> {
    /// The configuration for a new version: an existing one that equals `app`, so that its instances stay, or else a
    /// new one.
    pub(super) fn choose_config(&self, app: &App) -> Version {
        let new_config = self.deployment.version;
        let Some(service) = self.catalog.service(&app.id) else {
            return new_config;
        };
        // After the cluster is restored from a backup, instances may run a version that the backup lacks. A user confirms
        // the app by applying its whole definition again. The stored versions may be outdated then, so a match among
        // the instances comes first.
        if self.apps_confirmed_after_restore.contains(&app.id)
            && let Some(config) = config_of_matching_instance(service, app)
        {
            return config;
        }
        if let Some(newest) = service.definition()
            && newest.app.has_config_of(app)
        {
            return newest.config;
        }
        // Undoing an upgrade by applying the earlier file keeps the instances that still serve.
        let still_serving = service
            .versions()
            .filter(|earlier| service.was_stable(earlier) && earlier.app.has_config_of(app))
            .find(|earlier| service.is_served_by(earlier));
        still_serving.map_or(new_config, |earlier| earlier.config)
    }
}

/// The configuration of the newest active instance that was launched with the settings of `app`. It needs no stored
/// definition, because the labels of each task carry its configuration and a digest of its settings.
fn config_of_matching_instance(service: &Service, app: &App) -> Option<Version> {
    let digest = Some(app.config_digest());
    let instances = service.instances.values();
    let equal = instances.filter(|it| {
        it.is_active() && it.labels.digest == digest && !service.was_deleted_after_version_of(it)
    });
    equal
        .max_by_key(|it| it.version())
        .map(|it| it.labels.config)
}
