//! The requests that cancel a deployment or roll it back, and the return of an app to an earlier version.

use regency_api::short_id;

use super::RollbackScope;
use super::draft::Draft;
use crate::{AppChange, Definition, Deployment, Error, PathId, Service, Version};

/// Most spared apps that a deployment lists.
const SPARED_MAX: usize = 20;

impl<'a> Draft<'a> {
    pub(super) fn cancel(&mut self, id: &str) -> Result<(), Error> {
        // `self.deployment` records this request itself. Clients see no new deployment for a cancellation.
        self.deployment.is_exposed_to_clients = false;
        let deployment = self.running_deployment(id)?;
        self.authorize_ending(deployment.changes.iter())?;
        self.abandon_deployment(deployment, "canceled".to_owned())
    }

    /// Marathon's rollback: each app of the deployment returns to the version that it had just before.
    pub(super) fn roll_back(&mut self, id: &str) -> Result<(), Error> {
        let deployment = self.running_deployment(id)?;
        if let Some(successor) = deployment.last_successor(self.catalog) {
            return Err(Error::Conflict(format!(
                "deployment {successor} has taken over the apps of {}; roll that one back",
                deployment.id
            )));
        }
        self.undo_deployment(deployment, Self::undo_change)
    }

    pub(super) fn roll_back_app(&mut self, id: &PathId, scope: RollbackScope) -> Result<(), Error> {
        let catalog = self.catalog;
        let service = catalog.service(id);
        let deployment = service.and_then(|it| it.deployment.as_ref());
        // An app whose deletion is in progress has no definition.
        let deployment = deployment.and_then(|id| self.running_deployment(id).ok());
        let service = match service.filter(|_| deployment.is_some()) {
            Some(service) => service,
            None => catalog.app(id, self.context.rights)?.0,
        };
        self.authorize_and_add_to_scope(id)?;
        self.check_rollback(service)?;
        self.is_rollback = true;
        // The running deployment is what the user takes back.
        self.context.force = true;
        let covers_deployment = match scope {
            RollbackScope::Only => false,
            RollbackScope::Usual => !service.rollout.is_gated(),
            RollbackScope::Deployment => true,
        };
        match deployment.filter(|_| covers_deployment) {
            Some(deployment) => self.undo_deployment(deployment, |draft, change| {
                draft.take_back(&catalog.services[&change.app], change.app == *id)
            })?,
            None => self.take_back(service, true)?,
        }
        let after = self.apps.get(id).and_then(Option::as_ref);
        self.deployment.returns_only_count = after
            .zip(service.definition())
            .is_some_and(|(after, before)| after.config == before.config);
        Ok(())
    }

    /// Refuses the rollback of an app that has nothing to return to.
    fn check_rollback(&self, service: &Service) -> Result<(), Error> {
        let id = &service.id;
        let is_undone = service
            .definition()
            .is_some_and(|it| it.rollback_reason.is_some());
        let is_created = service
            .change
            .as_ref()
            .is_some_and(|it| it.before.is_none());
        let has_target =
            service.rollback_release().is_some() || (is_created && !service.rollout.is_gated());
        let reason = if service.change.is_some()
            && (is_undone || !has_target && !service.rollout.has_candidate())
        {
            "is being rolled back already; for another version, use --to with --force".to_owned()
        } else if has_target {
            return Ok(());
        } else if service.versions().count() > 1 {
            format!(
                "has no earlier version that was stable; see 'regency service versions {id}', and name one with --to"
            )
        } else {
            "has no earlier version; apply it again, or remove it".to_owned()
        };
        Err(Error::Conflict(format!("{id} {reason}")))
    }

    /// Returns one app to the target of its rollback, or deletes it if its deployment has created it.
    fn take_back(&mut self, service: &Service, is_named: bool) -> Result<(), Error> {
        if let Some(creation) = service.change.as_ref().filter(|it| it.before.is_none()) {
            return self.undo_change(creation);
        }
        let Some(release) = service.rollback_release() else {
            return Ok(());
        };
        let target = service.version(release.version);
        let target = target.ok_or_else(|| Error::unknown("Version", release.version))?;
        let in_force = service.version_in_force();
        // The version behind a gate runs already.
        let is_in_force =
            service.rollout.is_gated() && in_force.is_some_and(|it| it.config == target.config);
        if let Some(change) = service.change.as_ref().filter(|_| !is_in_force) {
            self.refuse_return_to_backup(change, Some(target.version))?;
        }
        let downgrades_data = (target.app.has_persistent_volumes()
            || target.app.has_external_volumes())
            && in_force.is_some_and(|it| !it.has_settings_of(target));
        if downgrades_data && !is_named {
            if self.deployment.spared.len() < SPARED_MAX {
                self.deployment.spared.push(service.id.clone());
            }
            return Ok(());
        }
        match target.app.is_single_instance() {
            true => self.return_to_version(&target.with_instances(release.instances.min(1))),
            false => self.return_to_version(&target.with_instances(release.instances)),
        }
    }

    fn undo_deployment(
        &mut self,
        deployment: &'a Deployment,
        mut undo: impl FnMut(&mut Self, &AppChange) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.is_rollback = true;
        let reason = format!(
            "rolled back by deployment {}",
            short_id::deployment(&self.deployment.id)
        );
        self.authorize_ending(deployment.changes.iter())?;
        self.abandon_deployment(deployment, reason)?;
        for change in deployment.own_changes() {
            undo(self, change)?;
        }
        for (id, before) in &deployment.groups {
            self.set_group(id, before.clone())?;
        }
        Ok(())
    }

    fn refuse_return_to_backup(
        &self,
        change: &AppChange,
        target: Option<Version>,
    ) -> Result<(), Error> {
        if change.would_return_to_backup(self.catalog, target) {
            return Err(Error::Conflict(format!(
                "undoing this deployment would return {} to the restored backup, which may be older than its data; \
                 remove an app, or change it with force, such as by 'regency service rollback APP --to VERSION --force'",
                change.app
            )));
        }
        Ok(())
    }

    fn undo_change(&mut self, change: &AppChange) -> Result<(), Error> {
        self.refuse_return_to_backup(change, change.before)?;
        let Some(version) = change.before else {
            // The deployment created this app.
            return self.delete(&change.app);
        };
        let before = self
            .catalog
            .services
            .get(&change.app)
            .and_then(|it| it.version(version));
        self.return_to_version(before.ok_or_else(|| Error::unknown("Version", version))?)
    }

    /// Returns to an earlier version, with the instances and volumes that are left of it.
    pub(super) fn return_to_version(&mut self, earlier: &Definition) -> Result<(), Error> {
        let id = &earlier.app.id;
        let config = self.config_to_return_to(earlier);
        let mut app = earlier.app.clone();
        // The owner is no part of a release.
        if let Some(newest) = self.catalog.definition(id) {
            app.application.clone_from(&newest.app.application);
        }
        if let Some(instances) = self.count_during_paused_upgrade_from(earlier)
            && !app.is_single_instance()
        {
            app.instances = instances;
        }
        self.add_version(app, Some(config))?;
        // If the app has been deleted, `add_version` has just put it into `self.apps` as a new app. (An entry of `None`
        // there would mean a deletion.) It has to continue the earlier app instead: volumes are matched to their app by
        // `created`, so it would otherwise not own them. Its version numbers continue as well.
        let undoes_deletion = self.catalog.definition(id).is_none();
        if undoes_deletion && let Some(Some(restored)) = self.apps.get_mut(id) {
            restored.created = earlier.created;
            restored.number = earlier.number.map(|version_number| version_number + 1);
        }
        Ok(())
    }

    /// The configuration whose instances survive a return to `earlier`; all others are replaced.
    ///
    /// Usually that is the one of `earlier`. But suppose that v2 only restarted v1, and has replaced all its instances.
    /// They already have the settings of v1, so a return to v1 takes the configuration of v2, and restarts nothing.
    fn config_to_return_to(&self, earlier: &Definition) -> Version {
        let id = &earlier.app.id;
        let service = self.catalog.services.get(id);
        let mut instances = service.into_iter().flat_map(|it| it.instances());
        let earlier_still_runs = instances.any(|it| it.is_active() && it.runs_config_of(earlier));
        match self.catalog.definition(id) {
            Some(newest) if !earlier_still_runs && newest.app.has_config_of(&earlier.app) => {
                newest.config
            }
            _ => earlier.config,
        }
    }

    /// The number of instances with which `earlier` serves while its upgrade is paused, as for a canary. If the app
    /// was scaled from 3 to 5 during the pause, a rollback keeps 5. `None` if there is no such upgrade.
    fn count_during_paused_upgrade_from(&self, earlier: &Definition) -> Option<u32> {
        let service = self.catalog.service(&earlier.app.id)?;
        let release = service
            .definition_behind_gate()
            .and(service.rollback_release())?;
        (release.version == earlier.version).then_some(release.instances)
    }

    /// Ends a deployment unfinished. An automatic rollback records its own reason in place of `reason`.
    pub(super) fn abandon_deployment(
        &mut self,
        deployment: &'a Deployment,
        reason: String,
    ) -> Result<(), Error> {
        let reason = self.auto_rollback_reason.map_or(reason, str::to_owned);
        self.abandoned_deployments
            .insert(&deployment.id, (deployment, reason));
        self.check_write_count()
    }

    fn running_deployment(&self, id: &str) -> Result<&'a Deployment, Error> {
        let deployment = self.catalog.deployment(id, self.context.rights)?;
        match deployment.end {
            None => Ok(deployment),
            Some(_) => Err(Error::unknown("DeploymentPlan", id)),
        }
    }
}
