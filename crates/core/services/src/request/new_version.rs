//! The addition of an app's new version to the `Draft`, which collects the changes of one request.
//!
//! The draft reads the existing apps from the *catalog*. An *orphan* is an instance that still runs although its app
//! has no definition. A new app with the same id takes the orphans over.
//!
//! After a restore from a backup, agents may run a newer version of an app than the stored one. A user settles that by
//! sending the app's whole definition, which *confirms* it as current.

use std::sync::Arc;

use regency_api::plan::VersionOutcome;

use super::app_checks::{
    check_feature_level, check_takeover, check_volumes_unchanged, refuse_manual_scaling,
};
use super::draft::Draft;
use crate::app::App;
use crate::rollout::{self, Event, NewVersion, Rollout, Wait};
use crate::{Definition, Error, PathId, Service, Version};

impl Draft<'_> {
    /// Makes `app` the newest definition, unless nothing would change. If `config` is given, the instances of all other
    /// configurations are replaced. Otherwise `choose_config` decides.
    pub(super) fn add_version(
        &mut self,
        mut app: App,
        config: Option<Version>,
    ) -> Result<(), Error> {
        self.check_and_complete(&mut app)?;
        let id = app.id.clone();
        let mut definition = self.new_definition(app, config);
        let is_confirmed = self.apps_confirmed_after_restore.contains(&id);
        if let Some(stored) = self.catalog.definition(&id) {
            self.check_volumes(&stored.app, &definition.app)?;
            // An unchanged app is stored again for another author, because launches are checked against the rights
            // of the author. A confirmation after a restore is also recorded as a new version.
            let has_same_author = stored.author == self.deployment.author;
            if is_unchanged(stored, &definition) && has_same_author && !is_confirmed {
                return Ok(());
            }
        }
        // All apps of a request must fit in one log entry, so their sizes are summed and checked.
        self.add_app_bytes(&definition.app)?;
        self.continue_history(&mut definition);
        if is_confirmed {
            definition.confirmed_after_restore = Some(definition.version);
        }
        self.apps.insert(id, Some(definition));
        self.check_write_count()
    }

    /// Authorizes and checks an app, and fills in its instance count and service ports.
    fn check_and_complete(&mut self, app: &mut App) -> Result<(), Error> {
        let catalog = self.catalog;
        self.authorize_and_add_to_scope(&app.id)?;
        if app.every_agent {
            // The stored count is a placeholder, which the catalog replaces by the number of agents.
            app.instances = 1;
        }
        self.authorize_definition(app)?;
        check_feature_level(app, catalog.newest_state.feature_level())?;
        self.keep_autoscaled_count(app)?;
        let former_ports = self.former_service_ports(&app.id);
        app.assign_service_ports(&former_ports, &mut self.service_ports)?;
        if let Some(service) = catalog.services.get(&app.id) {
            // The app must match the user, role and volumes of the orphans that it would take over.
            check_takeover(service, app)?;
        }
        Ok(())
    }

    /// Claims the app's host names and routes, and returns its definition, numbered as if it were the first.
    fn new_definition(&mut self, app: App, config: Option<Version>) -> Definition {
        let version = self.deployment.version;
        let config = config.unwrap_or_else(|| self.choose_config(&app));
        let names = self.grant_names(&app, config);
        let record = self.rollout_of(&app, config, None).record();
        Definition {
            app,
            version,
            config,
            created: version,
            names,
            record,
            number: Some(1),
            rollback_reason: self.auto_rollback_reason.map(str::to_owned),
            ..Definition::default()
        }
    }

    /// The rollout that an app has with this request's version.
    pub(super) fn rollout_of(&self, app: &App, config: Version, wait: Option<Wait>) -> Rollout {
        let new = NewVersion {
            app,
            version: self.deployment.version,
            config,
            wait,
            gives_before_deploy: self.apps_with_given_before_deploy.contains(&app.id),
            gives_dependencies: self.apps_with_given_dependencies.contains(&app.id),
        };
        let unknown = Service::new(app.id.clone());
        let service = self.catalog.service(&app.id).unwrap_or(&unknown);
        rollout::next(self.catalog, service, Event::Defined(new), self.context.now)
    }

    /// Makes `definition` the successor of the app's stored version, if there is one.
    fn continue_history(&self, definition: &mut Definition) {
        if let Some(service) = self.catalog.service(&definition.app.id)
            && let Some(stored) = service.definition()
        {
            definition.created = stored.created;
            definition.number = Some(service.version_number(stored.version).unwrap_or(0) + 1);
            definition.previous_outcome = self.final_outcome(service, stored.version);
            definition.confirmed_after_restore = stored.confirmed_after_restore;
        }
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

/// Whether `new` only repeats `stored`. Retrying a failed `beforeDeploy` command, or resuming a halted wait for
/// dependencies, alters the rollout, and so is a change even if the app is the same.
fn is_unchanged(stored: &Arc<Definition>, new: &Definition) -> bool {
    let n_failed_gates = |it: &Definition| {
        it.planned_rollout()
            .gates()
            .filter(|it| it.has_failed())
            .count()
    };
    has_stored_app(stored, &new.app)
        && n_failed_gates(stored) == n_failed_gates(new)
        && stored.config == new.config
        && stored.granted_names() == new.granted_names()
}

/// Whether `app` equals the app that is stored for `definition`.
fn has_stored_app(definition: &Arc<Definition>, app: &App) -> bool {
    if app.every_agent {
        // In the catalog, `instances` of such an app is the number of agents, but the stored value is always 1.
        definition.with_instances(1).app == *app
    } else {
        definition.app == *app
    }
}
