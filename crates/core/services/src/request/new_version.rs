//! The addition of an app's new version to the `Draft`, which collects the changes of one request.
//!
//! Versions that need no restart between them, as after scaling, share a *configuration*, which is identified by the
//! first of them.
//!
//! After a restore from a backup, agents may run a newer version of an app than the stored one. A user settles that by
//! sending the app's whole definition, which *confirms* it as current.

use std::sync::Arc;

use regency_api::plan::VersionOutcome;
use regency_state::FEATURE_LEVEL_AUTOSCALING;

use super::app_checks::{
    check_feature_level, check_takeover, check_volumes_unchanged, refuse_manual_scaling,
};
use super::draft::Draft;
use crate::app::App;
use crate::progress::NewVersion;
use crate::{Definition, Error, PathId, Service, Version};

/// Whether `app` equals the app that is stored for `definition`.
fn has_stored_app(definition: &Arc<Definition>, app: &App) -> bool {
    if app.every_agent {
        // The catalog shows the number of agents as the count, while the document has 1.
        definition.with_instances(1).app == *app
    } else {
        definition.app == *app
    }
}

impl Draft<'_> {
    /// Makes `app` the newest definition, unless nothing would change. If `config` is given, the instances of all
    /// other configurations are replaced. Otherwise `choose_config` decides.
    pub(super) fn add_version(
        &mut self,
        mut app: App,
        config: Option<Version>,
    ) -> Result<(), Error> {
        self.authorize_and_add_to_scope(&app.id)?;
        if app.every_agent {
            // The stored count is a placeholder, which the catalog replaces by the number of agents.
            app.instances = 1;
        }
        let catalog = self.catalog;
        let version = self.deployment.version;
        let before = catalog.definition(&app.id);
        self.authorize_definition(&app)?;
        check_feature_level(&app, catalog.feature_level)?;
        self.keep_autoscaled_count(&mut app)?;
        app.assign_service_ports(&self.former_service_ports(&app.id), &mut self.service_ports)?;
        let service = catalog.services.get(&app.id);
        if let Some(service) = service {
            check_takeover(service, &app, catalog.feature_level)?;
        }
        let is_confirmed = self.apps_confirmed_after_restore.contains(&app.id);
        let config = config.unwrap_or_else(|| self.choose_config(&app));
        // The host names, routes and VIPs that the app may publish.
        let names = self.grant_names(&app, config);
        let new_version = NewVersion {
            app: &app,
            version,
            config,
            gives_before_deploy: self.apps_with_given_before_deploy.contains(&app.id),
            gives_dependencies: self.apps_with_given_dependencies.contains(&app.id),
            now: self.context.now,
        };
        let progress = new_version.progress(catalog);
        if let Some(before) = before {
            self.check_volumes(&before.app, &app)?;
            let is_unchanged = has_stored_app(before, &app)
                && before.progress.before_deploy == progress.before_deploy
                && before.progress.halt_reason == progress.halt_reason
                && before.config == config
                && before.names.clone().unwrap_or_default() == names.clone().unwrap_or_default();
            // An unchanged app is stored again for another author, because launches are checked against the rights
            // of the author. A confirmation after a restore is also recorded as a new version.
            if is_unchanged && before.author == self.deployment.author && !is_confirmed {
                return Ok(());
            }
        }
        self.add_app_bytes(&app)?;

        let mut definition = Definition {
            app,
            version,
            config,
            created: version,
            names,
            progress,
            number: Some(1),
            rollback_reason: self.auto_rollback_reason.map(str::to_owned),
            ..Definition::default()
        };
        if let Some(service) = service
            && let Some(before) = before
        {
            definition.created = before.created;
            definition.number = Some(service.version_number(before.version).unwrap_or(0) + 1);
            definition.previous_outcome = self.final_outcome(service, before.version);
            definition.confirmed_after_restore = before.confirmed_after_restore;
        }
        if is_confirmed {
            definition.confirmed_after_restore = Some(version);
        }
        self.apps
            .insert(definition.app.id.clone(), Some(definition));
        self.check_write_count()
    }

    /// Refuses a change of the persistent volumes. The exception is a restored app that was created again after the backup:
    /// it may get the volumes that the agents report.
    fn check_volumes(&self, before: &App, after: &App) -> Result<(), Error> {
        let mut reported = self
            .catalog
            .service(&after.id)
            .into_iter()
            .flat_map(|service| service.volumes.values());
        if self.apps_confirmed_after_restore.contains(&after.id)
            && reported.all(|set| set.has_layout_of(after))
        {
            return Ok(());
        }
        check_volumes_unchanged(before, after)
    }

    pub(super) fn scale(&mut self, app: &App, instances: u32) -> Result<(), Error> {
        self.authorize_and_add_to_scope(&app.id)?;
        refuse_manual_scaling(app)?;
        self.add_version(
            App {
                instances,
                ..app.clone()
            },
            None,
        )
    }

    /// The outcome of the version that this request replaces. If an automatic rollback replaces an unfinished one,
    /// that has failed.
    fn final_outcome(&self, service: &Service, replaced: Version) -> Option<VersionOutcome> {
        match service.outcome(replaced, self.context.wall) {
            Some(VersionOutcome::Unfinished) if self.auto_rollback_reason.is_some() => {
                Some(VersionOutcome::Failed)
            }
            other => other,
        }
    }

    /// Sets the count of an app with `autoscale`. The `instances` of the request is only a starting value: applying the
    /// same file again must not undo what the autoscaler has done.
    fn keep_autoscaled_count(&self, app: &mut App) -> Result<(), Error> {
        let Some(policy) = &app.autoscale else {
            return Ok(());
        };
        Error::require_level(
            "'autoscale'",
            FEATURE_LEVEL_AUTOSCALING,
            self.catalog.feature_level,
        )?;
        let count = match self.catalog.definition(&app.id).map(|it| &it.app) {
            // The autoscaler has chosen the current count.
            Some(before) if before.autoscale.is_some() => before.instances,
            // This request turns autoscaling on.
            Some(before) => before.instances.max(app.instances),
            None => app.instances,
        };
        app.instances = policy.clamp_count(count);
        if self.apps_confirmed_after_restore.contains(&app.id) {
            // The app may have grown since the backup, so it keeps the instances that the agents report.
            let reported = self.catalog.services[&app.id]
                .instances()
                .filter(|it| it.is_active());
            app.instances = app
                .instances
                .max(policy.clamp_count(reported.count() as u32));
        }
        Ok(())
    }

    /// The service ports that an app keeps: those of its definition, or of its orphans if they are still free. Orphans
    /// are instances that still run although their app has no definition.
    fn former_service_ports(&mut self, id: &PathId) -> Vec<u16> {
        let service = self.catalog.services.get(id);
        let orphan = service.and_then(|it| it.orphans().max_by_key(|it| it.version()));
        match orphan.map(|it| &it.labels.service_ports) {
            Some(ports) if !ports.iter().any(|it| self.service_ports.contains(*it)) => {
                self.service_ports.reserve(ports);
                ports.clone()
            }
            _ => self.catalog.service_ports_of(id),
        }
    }

    /// An app with the service ports that it would get; `None` if none are free.
    pub(super) fn with_service_ports(&self, mut app: App) -> Option<App> {
        let before = self.catalog.service_ports_of(&app.id);
        app.assign_service_ports(&before, &mut self.service_ports.clone())
            .ok()?;
        Some(app)
    }
}
