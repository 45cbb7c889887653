//! The free slots of an app: the number of further instances that its upgrade strategy allows to exist.
//!
//! An app of 4 instances with `maximumOverCapacity: 0.5` has 6 slots. While 5 instances exist, one slot is free.

use super::demand::InstanceScope;
use super::reconcile::Reconciler;
use crate::{Definition, Instance, Service};

/// Returns how many more instances may exist beside those in `scope`. Each present instance takes a slot, even while
/// it is being killed. An unreachable one takes a slot while it is active, or until it ends if the app never replaces
/// its only instance while that is unreachable.
pub(super) fn free_slots(
    definition: &Definition,
    service: &Service,
    active: &[&Instance],
    scope: InstanceScope,
) -> usize {
    let app = &definition.app;
    let instances = service.instances.values().filter(|it| scope.contains(it));
    let n_existing = match app.waits_for_unreachable() {
        true => instances.filter(|it| !it.task.is_terminal()).count(),
        false => {
            let n_present = instances.filter(|it| it.is_present()).count();
            let n_unreachable = active.iter().filter(|it| !it.is_present()).count();
            n_present + n_unreachable
        }
    };
    let n_slots = app.capacity().active_max + n_withdrawn_surplus(definition, service);
    n_slots.saturating_sub(n_existing)
}

/// The number of instances in their shutdown delay after a scale-down. They take no slot, because a crashed instance
/// could otherwise not be replaced during that delay. Zero for single-instance and resident apps, whose instances
/// keep their slots.
fn n_withdrawn_surplus(definition: &Definition, service: &Service) -> usize {
    let app = &definition.app;
    if app.shutdown_delay_seconds.is_none() || app.is_single_instance() || app.is_resident() {
        return 0;
    }
    // A *withdrawn* instance has left the endpoints, and gets its kill signal at `signal_at`.
    let withdrawn = service
        .instances()
        .filter(|it| it.task.signal_at().is_some());
    withdrawn
        .filter(|it| it.labels.config == definition.config && !it.is_displaced)
        .count()
}

impl<'a> Reconciler<'_, 'a> {
    /// The number of further instances that `definition` allows, beside those of all versions.
    pub(super) fn free_slots(&self, definition: &Definition, counted: &[&Instance]) -> usize {
        free_slots(definition, self.service, counted, InstanceScope::All)
    }
}
