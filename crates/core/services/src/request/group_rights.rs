//! The authorization of requests that add an app to a group or change a group.
//!
//! An authorized change of a group is also recorded here, in the `Draft` that collects what one request will write. The
//! draft's `deployment` is the stored record of the request itself.
//!
//! ACLs apply to an app's `RunAs`: its user, its roles, and its use of volumes and secrets. Stopping an app requires
//! the same rights as running it, except those to its secrets.
//!
//! To change a group, a caller needs the rights for all apps in it. Adding apps to another principal's group is
//! therefore restricted. Otherwise anyone could lock Alice out of her group by adding an app that she may not stop.

use std::collections::BTreeMap;

use super::Draft;
use crate::app::App;
use crate::{Error, Group, PathId, RunAs};

/// Without the identity of an app to check, only administrators are authorized.
const ADMINISTRATOR_ONLY: Option<&RunAs> = None;

impl Draft<'_> {
    /// Refuses a new app that the author of a group around it could not remove. Administrators may add one, and so may
    /// those who already have an app there.
    pub(super) fn check_foreign_groups(&mut self, app: &App) -> Result<(), Error> {
        let catalog = self.catalog;
        let rights = self.context.rights;
        let needed_to_stop_app = app.run_as().for_stopping();
        for id in app.id.ancestors().filter(|it| !it.is_root()) {
            let author = catalog.groups.get(&id).and_then(|it| it.author.as_deref());
            let is_foreign = author.is_some() && author != rights.principal();
            // `shared_groups` caches the result of the checks below, so that a request with many apps makes them only
            // once for each group.
            let is_already_allowed = self.shared_groups.contains(&id);
            if !is_foreign || is_already_allowed {
                continue;
            }
            let author_may_remove_app = rights.is_allowed_to(author, &needed_to_stop_app);
            if author_may_remove_app {
                continue;
            }
            let mut members = catalog
                .services_within(&id)
                .filter_map(|it| it.definition());
            let has_own_app = members.any(|member| {
                let needed_to_stop_member = member.app.run_as().for_stopping();
                rights.is_allowed_to(rights.principal(), &needed_to_stop_member)
            });
            let is_administrator = || rights.authorize(ADMINISTRATOR_ONLY).is_ok();
            if !has_own_app && !is_administrator() {
                return Err(Error::Forbidden(format!(
                    "{} lies in the group {id} of another principal, who could no longer change that group; choose another id, or ask an administrator to add the app",
                    app.id
                )));
            }
            self.shared_groups.insert(id.clone());
        }
        Ok(())
    }

    /// Authorizes the effect that a change of a group has on one of its apps. The error says what is in the way.
    pub(super) fn authorize_member(&self, id: &PathId, run_as: &RunAs) -> Result<(), Error> {
        self.authorize(Some(run_as)).map_err(|denial| {
            let message = if self.context.rights.may_view(Some(run_as)) {
                format!("the change of the group concerns the app {id}: {denial}")
            } else {
                "the group contains an app of another user; change your apps one by one, or ask an administrator to remove it".to_owned()
            };
            Error::Forbidden(message)
        })
    }

    /// Authorizes and records new settings of a group or, if `group` is `None`, the removal of its document. The caller
    /// must be allowed to change all apps in it. Only its author and administrators may change an empty group.
    pub(super) fn set_group(&mut self, id: &PathId, group: Option<Group>) -> Result<(), Error> {
        // The scope lists all apps and groups that the request names, even those that it leaves unchanged.
        self.deployment.scope.insert(id.clone());
        let before = self.catalog.groups.get(id);
        let settings = |it: &Group| (it.dependencies.clone(), it.enforce_role);
        if before.map(settings) == group.as_ref().map(settings) {
            return Ok(());
        }
        // Apps that need the same rights are checked once. Removing the group needs only the right to stop them.
        let mut members_by_rights = BTreeMap::new();
        for member in self
            .catalog
            .services_within(id)
            .filter_map(|it| it.definition())
        {
            let run_as = match (&group, self.apps.get(&member.app.id)) {
                (Some(_), None) => member.app.run_as(),
                // The request changes the app too, so the settings apply to its new version.
                (Some(_), Some(Some(changed))) => changed.app.run_as(),
                (Some(_), Some(None)) | (None, _) => member.app.run_as().for_stopping(),
            };
            members_by_rights.insert(run_as, &member.app.id);
        }
        members_by_rights
            .iter()
            .try_for_each(|(run_as, app)| self.authorize_member(app, run_as))?;
        let is_own = match before {
            Some(group) => group.author == self.deployment.author,
            // A new group is the caller's if this request also has an app in it.
            None => self.apps.keys().any(|app| app.is_within(id)),
        };
        let needs_administrator = members_by_rights.is_empty() && !is_own;
        if needs_administrator {
            self.authorize(ADMINISTRATOR_ONLY)?;
        }
        // A draft is written only if some call of `authorize` has set this flag. Changing the caller's own empty group
        // is allowed without such a call, so the flag must be set here.
        self.is_authorized.set(true);

        // The deployment keeps the previous settings, so that a rollback can restore them.
        self.deployment.groups.insert(id.clone(), before.cloned());
        self.groups.insert(id.clone(), group);
        self.check_write_count()
    }
}
