//! The request that ends the pause of a canary.

use super::Draft;
use crate::rollout::{self, Event};
use crate::{Definition, Error, PathId, Service};

impl Draft<'_> {
    pub(super) fn promote(&mut self, id: &PathId) -> Result<(), Error> {
        let (service, definition) = self.catalog.app(id, self.context.rights)?;
        // A promotion replaces the old version, and needs the rights of any such change.
        self.authorize_and_add_to_scope(id)?;
        self.authorize_replaced_versions(id)?;
        self.authorize(Some(&definition.app.run_as()))?;
        let refuse =
            |reason: String| Err(Error::Conflict(format!("{id} is not promoted: {reason}")));
        if service.rollout.canary().is_none() {
            return refuse("no upgrade of it is at a canary".to_owned());
        }
        if let Some(reason) = promotion_obstacle(service, definition, self.context.force) {
            return refuse(reason);
        }
        let promoted = rollout::next(self.catalog, service, Event::Promoted, self.context.now);
        // This request is recorded like a deployment, but clients see only the deployment of the upgrade.
        self.deployment.is_exposed_to_clients = false;
        self.other_writes
            .extend(service.rollout_write(&self.catalog.state, &promoted));
        Ok(())
    }
}

fn promotion_obstacle(service: &Service, definition: &Definition, force: bool) -> Option<String> {
    if let Some(reason) = service.hold_reason() {
        return Some(reason);
    }
    // Its dependencies and its `beforeDeploy` come before the canary.
    if service.rollout.is_blocked()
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
