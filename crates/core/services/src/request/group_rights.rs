//! The rights to add apps to a group, and to change a group that has apps.
//!
//! To change a group, a caller needs the rights for all apps in it. If anyone could add an app to Alice's group, an
//! app that she may not stop would lock her out of it.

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
        let run_as = app.run_as().for_stopping();
        for id in app.id.ancestors().filter(|it| !it.is_root()) {
            let author = catalog.groups.get(&id).and_then(|it| it.author.as_deref());
            let is_foreign = author.is_some() && author != rights.principal();
            // An earlier app of this request may have passed the checks below for the same group.
            let is_already_allowed = self.shared_groups.contains(&id);
            if !is_foreign || is_already_allowed {
                continue;
            }
            let author_may_remove_app = rights.is_allowed_to(author, &run_as);
            if author_may_remove_app {
                continue;
            }
            let mut members = catalog
                .services_within(&id)
                .filter_map(|it| it.definition());
            let has_own_app = members.any(|member| {
                rights.is_allowed_to(rights.principal(), &member.app.run_as().for_stopping())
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

    /// Sets the settings of a group, or removes its document. The caller must be allowed to change all apps in
    /// it. An empty group belongs to its author and to administrators.
    pub(super) fn set_group(&mut self, id: &PathId, group: Option<Group>) -> Result<(), Error> {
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
            let run_as = match group {
                Some(_) => member.app.run_as(),
                None => member.app.run_as().for_stopping(),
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
        // The caller's own empty group needed no check above, but a request is written only if it counts as authorized.
        self.is_authorized.set(true);
        self.deployment.groups.insert(id.clone(), before.cloned());
        self.groups.insert(id.clone(), group);
        self.check_write_count()
    }
}
