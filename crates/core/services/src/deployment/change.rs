//! The change of one app in a deployment, and the test of whether it is done.
//!
//! A *gate* is a step that a new version passes while the old one serves: the wait for dependencies, the `beforeDeploy`
//! command, or a canary.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Catalog, PathId, Version};

/// The part of a deployment that concerns one app. Afterwards the app has the version of the deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppChange {
    /// The app.
    pub app: PathId,
    /// The action on the app.
    pub action: Action,
    /// The version that a rollback returns to; `None` if the app is new.
    pub before: Option<Version>,
    /// Its place in the order of dependencies, from 0.
    pub step: usize,
    /// The deployment that took the app over during its warm-up, and whose outcome counts for this change. Releases
    /// before 0.4.0 ignore the field, and end both deployments when the app serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) successor: Option<String>,
    /// Whether it took the app over before its instances served.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_takeover: bool,
}

/// The action of a deployment on one app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Action {
    /// It is new.
    #[serde(rename = "StartApplication")]
    Start,
    /// Only the number of its instances changes.
    #[serde(rename = "ScaleApplication")]
    Scale,
    /// Its instances are replaced.
    #[serde(rename = "RestartApplication")]
    Restart,
    /// It is deleted.
    #[serde(rename = "StopApplication")]
    Stop,
}

impl AppChange {
    /// Whether a user has given the app's whole definition after a restore, and `before` is older than that. Undoing
    /// this change would then return to the backup, or delete an app that the backup lacks.
    pub(crate) fn undo_would_return_to_backup(&self, catalog: &Catalog) -> bool {
        catalog
            .definition(&self.app)
            .is_some_and(|it| self.before < it.confirmed_after_restore)
    }

    /// Whether the app is as it should be. Instances on unreachable agents hold nothing up.
    #[must_use]
    pub fn is_done(&self, catalog: &Catalog) -> bool {
        if let Some(successor) = &self.successor {
            return catalog
                .deployments
                .get(successor)
                .is_none_or(|it| it.end.is_some());
        }
        self.has_reached_goal(catalog)
    }

    /// Whether the instances match the app's newest definition, regardless of any successor.
    pub(super) fn has_reached_goal(&self, catalog: &Catalog) -> bool {
        let Some(service) = catalog.services.get(&self.app) else {
            return true;
        };
        let counts = service.counts();
        let Some(after) = service.definition() else {
            // A deletion is done when only orphans are left, which it does not stop.
            return counts.live_and_reachable
                == service
                    .orphans()
                    .filter(|it| it.is_live_and_reachable())
                    .count();
        };
        let wanted = after.app.instances as usize;
        let is_suspension = self.action == Action::Scale && wanted == 0;
        if after.progress.is_at_gate() && !is_suspension {
            return false;
        }
        if after.app.every_agent {
            return service.serves_where_it_fits(catalog, after);
        }
        let before = self.before.and_then(|version| service.version(version));
        // Scaling a failing app down does not wait for the remaining instances to become healthy.
        let shrinks = self.action == Action::Scale
            && !self.is_takeover
            && before.is_some_and(|it| it.app.instances > after.app.instances);
        counts.live_and_reachable <= wanted && (shrinks || counts.up_to_date == wanted)
    }
}
