//! The authorization of a request's changes to apps and deployments, and the role that a group enforces on its apps.
//!
//! A `Draft` collects the changes of one request, and makes these checks as it adds each change. The ACLs are checked
//! against the *identity* of an app (`RunAs`), which includes its user, role and secrets. To *run* an app, the caller
//! needs the rights to its whole identity. To *stop* it, the caller needs no right to the secrets, so `for_stopping`
//! leaves them out. To *replace* a version, the caller needs no right to the secrets that it has itself used in the app.

use super::draft::Draft;
use crate::app::App;
use crate::{AppChange, Definition, Error, PathId, RunAs, Service};

impl Draft<'_> {
    /// Checks that the caller may run apps with this identity. `None` requires the rights of an administrator.
    pub(super) fn authorize(&self, app: Option<&RunAs>) -> Result<(), Error> {
        self.context.rights.authorize(app)?;
        // The draft is written only if this flag is set. Otherwise a caller without rights could cause a write with an
        // empty request, for which no check is ever made.
        self.is_authorized.set(true);
        Ok(())
    }

    /// Checks that the caller may stop the app with this id, if it exists. Also adds the id to the deployment's
    /// *scope*: the apps and groups that the request names, whether it changes them or not.
    pub(super) fn authorize_and_add_to_scope(&mut self, id: &PathId) -> Result<(), Error> {
        self.deployment.scope.insert(id.clone());
        let Some(service) = self.catalog.services.get(id) else {
            return Ok(());
        };
        // After the cluster is restored from a backup, the definition may be older than the running instances, which
        // another team may have started under the same id. So the caller needs the rights to those instances too.
        if service.hold_reason().is_some() || service.is_under_restore_review() {
            let mut active = service.instances().filter(|it| it.is_active());
            active.try_for_each(|it| self.authorize(Some(&it.run_as())))?;
        }
        match service.definition() {
            Some(it) => self.authorize(Some(&it.app.run_as().for_stopping())),
            // The user and role of an unreadable definition are unknown, so only an administrator may stop the app.
            None if service.is_unreadable() => self.authorize(None),
            // An app without a definition may still have active instances, its orphans. Each has its own identity.
            None => service
                .orphans()
                .try_for_each(|it| self.authorize(Some(&it.run_as()))),
        }
    }

    /// Checks that the caller may run the new definition and replace the stored ones, and that the app's group allows
    /// its role.
    pub(super) fn authorize_definition(&self, app: &App) -> Result<(), Error> {
        let before = self.catalog.definition(&app.id);
        // Scaling to 0 needs only the right to stop the app, which `authorize_and_add_to_scope` has already checked.
        let is_suspension = before.is_some_and(|old| only_scales_to_zero(&old.app, app));
        if !is_suspension {
            self.authorize_replaced_versions(&app.id)?;
            self.authorize(Some(&app.run_as()))?;
        }
        // An app that had another role before its group got `enforceRole` may keep it.
        let keeps_stored_role = before.is_some_and(|it| it.app.role == app.role);
        if let Some(role) = self.enforced_role(&app.id)
            && role != app.role
            && !keeps_stored_role
        {
            let message = format!("is '{}', but the group /{role} has enforceRole", app.role);
            return Err(Error::invalid("/role", message));
        }
        Ok(())
    }

    /// Checks that the caller may replace the newest stored version of an app, and the version that serves.
    pub(super) fn authorize_replaced_versions(&self, id: &PathId) -> Result<(), Error> {
        let Some(service) = self.catalog.service(id) else {
            return Ok(());
        };
        let Some(newest) = service.definition() else {
            return Ok(());
        };
        self.authorize_replacing(service, newest)?;
        // While an upgrade is paused, as at its canary, a change also concerns the instances of the old version.
        if let Some(serving) = service.version_in_force()
            && serving.version != newest.version
        {
            self.authorize_replacing(service, serving)?;
        }
        Ok(())
    }

    fn authorize_replacing(&self, service: &Service, replaced: &Definition) -> Result<(), Error> {
        let own_versions = service
            .versions()
            .filter(|it| it.author == self.deployment.author && !may_be_suspension(service, it))
            .map(|it| it.app.run_as());
        self.authorize(Some(&replaced.app.run_as().for_replacing(own_versions)))
    }

    /// The role that the group at the top gives to an app, if it has `enforceRole`.
    pub(super) fn enforced_role(&self, app: &PathId) -> Option<String> {
        let top = app
            .ancestors()
            .find(|it| !it.is_root() && it.parent().is_root())?;
        let stored = || {
            self.catalog
                .groups
                .get(&top)
                .is_some_and(|it| it.enforce_role)
        };
        let is_enforced = self
            .enforce_role_by_group
            .get(&top)
            .copied()
            .unwrap_or_else(stored);
        // The role is the group's name: for a top-level group such as `/shop`, this only removes the leading slash.
        is_enforced.then(|| top.with_underscores())
    }

    /// Checks that the caller may stop the apps of these changes, which the end of their deployment concerns.
    pub(super) fn authorize_ending<'c>(
        &self,
        changes: impl Iterator<Item = &'c AppChange>,
    ) -> Result<(), Error> {
        changes
            .filter_map(|change| self.catalog.services.get(&change.app)?.run_as())
            .try_for_each(|app| self.authorize(Some(&app.for_stopping())))
    }
}

/// Whether a version may have come from scaling to 0, so that its author need never have had the right to its secrets.
fn may_be_suspension(service: &Service, definition: &Definition) -> bool {
    // Only a kept predecessor can show that more has changed.
    let predecessor = service.versions().find(|it| {
        it.number
            .is_some_and(|number| Some(number + 1) == definition.number)
    });
    definition.app.instances == 0
        && definition.version != definition.created
        && predecessor.is_none_or(|it| only_scales_to_zero(&it.app, &definition.app))
}

fn only_scales_to_zero(old: &App, new: &App) -> bool {
    let old_at_zero = || App {
        instances: 0,
        ..old.clone()
    };
    new.instances == 0 && new.autoscale.is_none() && *new == old_at_zero()
}
