//! The addition of an app's new version to the `Draft`, which collects the changes of one request.
//!
//! The draft reads the existing apps from the *catalog*. An *orphan* is an instance that still runs although its app
//! has no definition. A new app with the same id takes the orphans over.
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
        // In the catalog, `instances` of such an app is the number of agents, but the stored value is always 1.
        definition.with_instances(1).app == *app
    } else {
        definition.app == *app
    }
}

impl Draft<'_> {
    /// Makes `app` the newest definition, unless nothing would change. If `config` is given, the instances of all other
    /// configurations are replaced. Otherwise `choose_config` decides.
    ///
    /// The comparison with the stored version comes late, because it needs the values that the earlier steps fill in.
    pub(super) fn add_version(
        &mut self,
        mut app: App,
        config: Option<Version>,
    ) -> Result<(), Error> {
        // Step 1: check the app, and fill in its instance count and service ports.
        self.authorize_and_add_to_scope(&app.id)?;
        if app.every_agent {
            // The stored count is a placeholder, which the catalog replaces by the number of agents.
            app.instances = 1;
        }
        let catalog = self.catalog;
        let version = self.deployment.version;
        let stored = catalog.definition(&app.id);
        self.authorize_definition(&app)?;
        check_feature_level(&app, catalog.feature_level)?;
        self.keep_autoscaled_count(&mut app)?;
        app.assign_service_ports(&self.former_service_ports(&app.id), &mut self.service_ports)?;
        // The service holds everything that exists under this id. It may have orphans even if no definition is stored.
        let service = catalog.services.get(&app.id);
        if let Some(service) = service {
            // The app is refused if it does not match the user, role and volumes of the orphans that it would take
            // over.
            check_takeover(service, &app, catalog.feature_level)?;
        }

        // Step 2: compute the values that are stored beside the app.
        let is_confirmed = self.apps_confirmed_after_restore.contains(&app.id);
        let config = config.unwrap_or_else(|| self.choose_config(&app));
        // The host names, routes and VIPs that the app may publish.
        let names = self.grant_names(&app, config);
        let progress_inputs = NewVersion {
            app: &app,
            version,
            config,
            // A request that states these fields explicitly retries a failed `beforeDeploy` command, or resumes a wait
            // for dependencies that was halted.
            gives_before_deploy: self.apps_with_given_before_deploy.contains(&app.id),
            gives_dependencies: self.apps_with_given_dependencies.contains(&app.id),
            now: self.context.now,
        };
        // The progress records what the rollout has yet to pass: dependencies, `beforeDeploy` and canaries.
        let progress = progress_inputs.progress(catalog);

        // Step 3: compare with the stored version, and stop if no new version is needed.
        if let Some(stored) = stored {
            self.check_volumes(&stored.app, &app)?;
            // A retry alters the progress, and so counts as a change even if the app is the same.
            let has_same_progress = stored.progress.before_deploy == progress.before_deploy
                && stored.progress.halt_reason == progress.halt_reason;
            // `None` means the same as the default grant, which withholds no name.
            let has_same_names =
                || stored.names.clone().unwrap_or_default() == names.clone().unwrap_or_default();
            let is_unchanged = has_stored_app(stored, &app)
                && has_same_progress
                && stored.config == config
                && has_same_names();
            // An unchanged app is stored again for another author, because launches are checked against the rights
            // of the author. A confirmation after a restore is also recorded as a new version.
            if is_unchanged && stored.author == self.deployment.author && !is_confirmed {
                return Ok(());
            }
        }
        // All apps of a request must fit in one log entry, so their sizes are summed and checked.
        self.add_app_bytes(&app)?;

        // Step 4: build the definition as for a new app. If a version is already stored, continue its history.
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
            && let Some(stored) = stored
        {
            definition.created = stored.created;
            definition.number = Some(service.version_number(stored.version).unwrap_or(0) + 1);
            definition.previous_outcome = self.final_outcome(service, stored.version);
            definition.confirmed_after_restore = stored.confirmed_after_restore;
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

    /// The service ports that an app keeps: those of its newest orphan if they are still free, which are then reserved,
    /// and otherwise those of its definition.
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

    /// Returns `app` with the service ports that it would get, so that two forms of an app can be compared as they
    /// would be stored. No port is reserved. Returns `None` if no ports are free.
    pub(super) fn with_service_ports(&self, mut app: App) -> Option<App> {
        let before = self.catalog.service_ports_of(&app.id);
        app.assign_service_ports(&before, &mut self.service_ports.clone())
            .ok()?;
        Some(app)
    }
}
