//! The requests that cancel a deployment or roll it back, and the return of an app to an earlier version.
//!
//! A `Draft` collects the changes of one request. Versions that need no restart between them, as after scaling, share a
//! *configuration*, which is identified by the first of them.

use regency_api::short_id;

use super::draft::Draft;
use crate::{AppChange, Definition, Deployment, Error, Version};

impl<'a> Draft<'a> {
    pub(super) fn cancel(&mut self, id: &str) -> Result<(), Error> {
        // `self.deployment` records this request itself. Clients see no new deployment for a cancellation.
        self.deployment.is_exposed_to_clients = false;
        self.abandon_deployment(self.running_deployment(id)?, "canceled".to_owned())
    }

    pub(super) fn roll_back(&mut self, id: &str) -> Result<(), Error> {
        let deployment = self.running_deployment(id)?;
        self.is_rollback = true;
        if let Some(successor) = deployment.last_successor(self.catalog) {
            return Err(Error::Conflict(format!(
                "deployment {successor} has taken over the apps of {}; roll that one back",
                deployment.id
            )));
        }
        self.abandon_deployment(
            deployment,
            format!(
                "rolled back by deployment {}",
                short_id::deployment(&self.deployment.id)
            ),
        )?;
        for change in deployment.own_changes() {
            self.undo_change(change)?;
        }
        for (id, before) in &deployment.groups {
            self.set_group(id, before.clone())?;
        }
        Ok(())
    }

    fn undo_change(&mut self, change: &AppChange) -> Result<(), Error> {
        if change.undo_would_return_to_backup(self.catalog) {
            return Err(Error::Conflict(format!(
                "undoing this deployment would return {} to the restored backup, which may be older than its data; \
                 remove an app, or change it with force, such as by 'regency service rollback APP --to VERSION --force'",
                change.app
            )));
        }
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
        let newest = self.catalog.definition(&earlier.app.id)?;
        // The fallback is the old version that keeps running during an upgrade.
        let serving = newest.progress.fallback?;
        // A gate is a step that the upgrade waits for: dependencies, `beforeDeploy`, or the promotion of a canary.
        let is_paused = newest.progress.is_at_gate();
        (is_paused && serving.version == earlier.version).then_some(serving.instances)
    }

    /// Ends a deployment unfinished. An automatic rollback records its own reason in place of `reason`.
    pub(super) fn abandon_deployment(
        &mut self,
        deployment: &'a Deployment,
        reason: String,
    ) -> Result<(), Error> {
        self.authorize_ending(deployment)?;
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
