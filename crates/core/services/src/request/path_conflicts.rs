//! The check that a request leaves no path as both an app and a group.
//!
//! The `Draft` holds the apps and groups that the request changes, where `None` is a deletion.

use super::Draft;
use crate::{Error, PathId};

impl Draft<'_> {
    /// Checks that no path is both an app and a group.
    pub(super) fn check_paths(&self) -> Result<(), Error> {
        let conflict = |id: &PathId| {
            Err(Error::Conflict(format!(
                "'{id}' cannot be both an app and a group"
            )))
        };
        let changed = self.apps.keys().chain(self.groups.keys());
        for id in changed.filter(|id| self.will_be_app(id) || self.will_be_group(id)) {
            if let Some(app) = id.ancestors().find(|path| self.will_be_app(path)) {
                return conflict(&app);
            }
            if self.will_be_app(id) && (self.will_be_group(id) || self.keeps_members(id)) {
                return conflict(id);
            }
        }
        Ok(())
    }

    /// Whether `id` is an app after the request.
    fn will_be_app(&self, id: &PathId) -> bool {
        match self.apps.get(id) {
            Some(changed) => changed.is_some(),
            None => self.catalog.definition(id).is_some(),
        }
    }

    /// Whether `id` is an explicitly defined group after the request.
    fn will_be_group(&self, id: &PathId) -> bool {
        match self.groups.get(id) {
            Some(changed) => changed.is_some(),
            None => self.catalog.groups.contains_key(id),
        }
    }

    /// Whether an app or a group that is stored within `path` is still there after the request.
    fn keeps_members(&self, path: &PathId) -> bool {
        let mut services = self
            .catalog
            .services_within(path)
            .filter(|it| it.id != *path);
        let mut groups = self.catalog.groups_within(path);
        services.any(|service| self.will_be_app(&service.id))
            || groups.any(|group| self.will_be_group(group))
    }
}
