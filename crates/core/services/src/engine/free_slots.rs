//! The free slots of an app: the number of further instances that its upgrade strategy allows to exist.
//!
//! An app of 4 instances with `maximumOverCapacity: 0.5` has 6 slots. While 5 instances exist, one slot is free.

use super::demand::InstanceScope;
use super::reconcile::Reconciler;
use crate::{Definition, Instance, Service};

/// Returns how many more instances may exist beside the instances in `scope`.
///
/// An instance on a reachable agent takes a slot until it ends. An unreachable instance takes a slot while it is in
/// `counted`, which excludes instances that are being killed or were given up. But an app that waits for its only
/// instance keeps that slot taken until the instance ends.
pub(super) fn free_slots(
    definition: &Definition,
    service: &Service,
    counted: &[&Instance],
    scope: InstanceScope,
) -> usize {
    let app = &definition.app;
    let instances = service.instances.values().filter(|it| scope.contains(it));
    let n_existing = if app.waits_for_unreachable() {
        instances.filter(|it| !it.task.is_terminal()).count()
    } else {
        let n_present = instances.filter(|it| it.is_live_and_reachable()).count();
        let n_unreachable = counted
            .iter()
            .filter(|it| !it.is_live_and_reachable())
            .count();
        n_present + n_unreachable
    };
    let n_slots = app.upgrade_bounds().active_max + n_withdrawn_surplus(definition, service);
    n_slots.saturating_sub(n_existing)
}

/// The number of instances in their shutdown delay after a scale-down. They take no slot, because a crashed instance
/// could otherwise not be replaced during that delay. Zero for single-instance apps and those with volumes, whose instances
/// keep their slots.
fn n_withdrawn_surplus(definition: &Definition, service: &Service) -> usize {
    let app = &definition.app;
    if app.shutdown_delay_seconds.is_none()
        || app.is_single_instance()
        || app.has_persistent_volumes()
    {
        return 0;
    }
    // A *withdrawn* instance has left the endpoints, and gets its kill signal at `signal_at`.
    let withdrawn = service
        .instances()
        .filter(|it| it.task.signal_at().is_some());
    withdrawn
        .filter(|it| it.runs_config_of(definition) && !it.is_on_draining_agent)
        .count()
}

impl Reconciler<'_, '_> {
    /// The number of further instances that `definition` allows, beside those of all versions.
    pub(super) fn free_slots(&self, definition: &Definition, counted: &[&Instance]) -> usize {
        free_slots(definition, self.service, counted, InstanceScope::All)
    }
}
