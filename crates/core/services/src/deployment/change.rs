//! The change of one app in a deployment, and the test of whether it is done.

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
    /// The id of a later deployment that changed the app again while this one was running. This change then waits for
    /// that deployment, and shares its outcome. Releases before 0.4.0 ignore the field, and end both deployments when
    /// the app serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) successor: Option<String>,
    /// Whether this change is the successor of an earlier change of the app that was not done yet.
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
    /// Whether the cluster was restored from a backup, a user has since applied the app's whole definition, and
    /// `target` is older than that. A rollback would then bring back the backup's outdated definition or, without a
    /// target, delete the app.
    pub(crate) fn would_return_to_backup(
        &self,
        catalog: &Catalog,
        target: Option<Version>,
    ) -> bool {
        let definition = catalog.definition(&self.app);
        let reapplied = definition.and_then(|it| it.confirmed_after_restore);
        reapplied.is_some_and(|it| target < Some(it))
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
    pub(crate) fn has_reached_goal(&self, catalog: &Catalog) -> bool {
        let Some(service) = catalog.services.get(&self.app) else {
            return true;
        };
        let counts = service.counts();
        let Some(newest) = service.definition() else {
            // The app is deleted, which stops the instances of all versions that are older than the deletion. Any other
            // instances are orphans, such as those of a version that a restored backup lacks. Orphans keep running, so
            // the deletion is done when only they are left.
            let mut live = service
                .instances
                .values()
                .filter(|it| it.is_live_and_reachable());
            return counts.live_and_reachable == 0 || live.all(|it| service.is_orphan(it));
        };
        let wanted = newest.app.instances as usize;
        // Scaling to zero starts no instance, so it need not wait for a gate.
        let is_suspension = self.action == Action::Scale && wanted == 0;
        if service.rollout.is_at_gate() && !is_suspension {
            return false;
        }
        let before = self.before.and_then(|version| service.version(version));
        // Scaling a failing app down does not wait for the remaining instances to become healthy. A takeover does
        // wait, because it also has to finish the earlier change.
        let only_scales_down = self.action == Action::Scale
            && !self.is_takeover
            && !newest.app.every_agent
            && before.is_some_and(|it| it.app.instances > newest.app.instances);
        (only_scales_down && counts.live_and_reachable <= wanted)
            || service.has_wanted_instances(catalog)
    }
}
