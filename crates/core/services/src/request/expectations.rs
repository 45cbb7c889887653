//! The expectations of a request about the apps that it names: the parameters `ifVersion`, `ifApplication` and
//! `ifLastApply`.
//!
//! They are checked against the catalog that the request was planned from, so no change can come between.

use regency_workload::application::check_owner;

use super::Request;
use crate::{Catalog, Deployment, Error, PathId, Rights, Version};

impl Request {
    /// Checks one `ifVersion`, which is `APP=NUMBER`, or only the number in a change of one app. An app that does not
    /// exist has the number 0.
    ///
    /// # Errors
    /// Unless the request names that app, and its newest version has that number.
    pub fn check_version(
        &self,
        catalog: &Catalog,
        deployment: &Deployment,
        expected: &str,
    ) -> Result<(), Error> {
        let invalid = || {
            Error::invalid(
                "ifVersion",
                format!(
                    "got '{expected:.100}', expected a number, in a change of one app, or APP=NUMBER for an app that it names"
                ),
            )
        };
        let (id, number) = match expected.split_once('=') {
            Some((id, number)) => (PathId::new(id).ok(), number),
            None => (self.only_app().cloned(), expected),
        };
        // The caller has been authorized for the scope, and must learn nothing of other apps.
        let id = id
            .filter(|it| deployment.scope.contains(it))
            .ok_or_else(invalid)?;
        let expected: u32 = number.parse().map_err(|_| invalid())?;
        match catalog.version_number(&id) {
            actual if actual == expected => Ok(()),
            actual => Err(Error::Conflict(format!(
                "{id} is at v{actual}, not v{expected}; plan the change again"
            ))),
        }
    }

    fn only_app(&self) -> Option<&PathId> {
        match self {
            Self::UpdateApp(id, ..)
            | Self::RestartApp(id)
            | Self::Promote(id)
            | Self::DeleteApp(id)
            | Self::RollBackApp(id, _) => Some(id),
            _ => None,
        }
    }
}

impl Catalog {
    pub(super) fn application_of(&self, id: &PathId) -> Option<&str> {
        self.definition(id)?.app.application.as_deref()
    }

    /// Checks `ifLastApply`, which is `APPLICATION@VERSION`. A pipeline changes its jobs after it has waited for its
    /// apps, and must not overwrite those of a later commit then.
    ///
    /// # Errors
    /// If the files of that application were applied again after the deployment with that version.
    pub fn check_last_apply(&self, expected: &str, rights: &dyn Rights) -> Result<(), Error> {
        let parts = expected.split_once('@');
        let parsed =
            parts.and_then(|(name, version)| Some((name, version.parse::<Version>().ok()?)));
        let (name, version) = parsed.ok_or_else(|| {
            Error::invalid(
                "ifLastApply",
                format!("got '{expected:.200}', expected APPLICATION@VERSION"),
            )
        })?;
        // Another team may use the same name.
        let is_visible = |deployment: &Deployment| {
            deployment
                .scope
                .iter()
                .any(|id| self.app(id, rights).is_ok())
        };
        let mut applies = self
            .deployments
            .values()
            .filter(|it| it.application.as_deref() == Some(name));
        match applies.find(|it| it.version > version && is_visible(it)) {
            Some(later) => Err(Error::Conflict(format!(
                "the application '{name}' was applied again at {}, and that apply decides about its jobs and leftovers",
                later.version
            ))),
            None => Ok(()),
        }
    }

    /// Checks `ifApplication`.
    ///
    /// # Errors
    /// If the deployment names an app of another application, or deletes one by leaving it out of its group.
    pub fn check_application(&self, deployment: &Deployment, acting: &str) -> Result<(), Error> {
        let mut named = deployment.scope.iter();
        named.try_for_each(|id| check_owner(id, self.application_of(id), Some(acting)))
    }
}
