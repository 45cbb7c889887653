//! The request that ends the pause of a canary.
//!
//! A *canary* is a few instances of a new version that serve beside all old ones. *Promoting* it lets the upgrade
//! replace the rest. The *fallback* is the old version, whose failed instances are still replaced during the upgrade.

use super::Draft;
use crate::progress::CanaryPhase;
use crate::{Definition, Error, PathId, Service};

impl Draft<'_> {
    pub(super) fn promote(&mut self, id: &PathId) -> Result<(), Error> {
        let (service, definition) = self.catalog.app(id, self.context.rights)?;
        // The first check covers stopping the app. A promotion also starts instances, so the second check requires the
        // rights to run it.
        self.authorize_and_add_to_scope(id)?;
        self.authorize(Some(&definition.app.run_as()))?;
        let refuse =
            |reason: String| Err(Error::Conflict(format!("{id} is not promoted: {reason}")));
        let Some(phase) = definition.progress.canary else {
            return refuse("no upgrade of it is at a canary".to_owned());
        };
        if let Some(reason) = promotion_obstacle(service, definition, self.context.force) {
            return refuse(reason);
        }
        let mut progress = definition.progress.with_canary(None, self.context.now);
        // A forced promotion may come before any new instance serves. In that case the old version remains the
        // fallback, provided that it was serving when the upgrade began. In all other cases the fallback ends with this
        // write, which saves the engine a write of its own.
        let is_new_version_unproven =
            phase == CanaryPhase::Starting && service.counts().up_to_date == 0;
        let has_old_version_served = progress.fallback.is_some_and(|it| it.has_served);
        let keeps_fallback = is_new_version_unproven && has_old_version_served;
        if !keeps_fallback {
            progress.fallback = None;
        }
        // This request is recorded like a deployment, but clients see only the deployment of the upgrade.
        self.deployment.is_exposed_to_clients = false;
        self.progress_writes
            .extend(service.progress_write(&self.catalog.state, progress));
        Ok(())
    }
}

fn promotion_obstacle(service: &Service, definition: &Definition, force: bool) -> Option<String> {
    if let Some(reason) = service.hold_reason() {
        return Some(reason);
    }
    // Its dependencies and its `beforeDeploy` come before the canary.
    if definition.awaits_dependencies_or_before_deploy()
        && let Some(reason) = service.gate_message()
    {
        return Some(reason);
    }
    let n_serving = service.counts().up_to_date;
    // `n_canaries()` is capped by the app's instance count, and may be 0. Without `force`, at least one new
    // instance must serve.
    let n_canaries = definition.app.n_canaries().max(1);
    if n_serving < n_canaries as usize && !force {
        return Some(format!(
            "{n_serving} of its {n_canaries} canary instance(s) serve; wait for them, or use force"
        ));
    }
    None
}
