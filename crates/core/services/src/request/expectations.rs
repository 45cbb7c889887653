//! The expectations of a request about the apps that it names: the parameters `ifVersion` and `ifApplication`.
//!
//! They are checked against the catalog that the request was planned from, so no change can come between.

use regency_workload::application::check_owner;

use super::Request;
use crate::{Catalog, Deployment, Error, PathId};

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

    /// Checks `ifApplication`.
    ///
    /// # Errors
    /// If the deployment names an app of another application, or deletes one by leaving it out of its group.
    pub fn check_application(&self, deployment: &Deployment, acting: &str) -> Result<(), Error> {
        let mut named = deployment.scope.iter();
        named.try_for_each(|id| check_owner(id, self.application_of(id), Some(acting)))
    }
}
