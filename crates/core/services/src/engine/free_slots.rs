//! The free slots of an app: the number of further instances that its upgrade strategy allows to exist.
//!
//! An app of 4 instances with `maximumOverCapacity: 0.5` has 6 slots. While 5 instances exist, one slot is free.

use super::reconcile::Reconciler;
use crate::rollout::InstanceScope;
use crate::{Definition, Instance, Service};

/// Returns how many more instances may exist beside the instances in `scope`.
///
/// `counted` are the instances that count toward the app's size: they are neither being killed, nor were they
/// unreachable for so long that they are replaced.
pub(super) fn free_slots(
    definition: &Definition,
    service: &Service,
    counted: &[&Instance],
    scope: InstanceScope,
) -> usize {
    let app = &definition.app;
    let instances = service.instances.values().filter(|it| scope.contains(it));
    let n_existing = if app.waits_for_unreachable() {
        // This is a single-instance app without timeouts for unreachable agents. Its instance must never run twice, so
        // it keeps its slot however long it is unreachable.
        instances.filter(|it| !it.task.is_terminal()).count()
    } else {
        // A reachable instance takes a slot until it ends, even while it is being killed.
        let n_reachable = instances.filter(|it| it.is_live_and_reachable()).count();
        let n_unreachable = counted
            .iter()
            .filter(|it| !it.is_live_and_reachable())
            .count();
        n_reachable + n_unreachable
    };
    let n_slots =
        app.upgrade_bounds().active_max + n_extra_slots_after_scale_down(definition, service);
    n_slots.saturating_sub(n_existing)
}

/// Returns one extra slot for each instance that a scale-down has left in its *shutdown delay*, the time between its
/// withdrawal from load balancers and its SIGTERM. After a scale-down from 10 to 2, those 8 would otherwise fill all
/// slots, and neither of the 2 could be replaced if it crashed.
fn n_extra_slots_after_scale_down(definition: &Definition, service: &Service) -> usize {
    let app = &definition.app;
    // An extra slot lets a new instance start beside one that is leaving. A single-instance app forbids that, and with
    // persistent volumes the new instance may need the volumes that the leaving one still uses.
    if app.shutdown_delay_seconds.is_none()
        || app.is_single_instance()
        || app.has_persistent_volumes()
    {
        return 0;
    }
    // `signal_at` is the time of the delayed SIGTERM, and is set only during the delay.
    let in_shutdown_delay = service
        .instances()
        .filter(|it| it.task.signal_at().is_some());
    // An instance that leaves for an upgrade or a drain is being replaced, not scaled away.
    in_shutdown_delay
        .filter(|it| it.runs_config_of(definition) && !it.is_on_draining_agent)
        .count()
}

impl Reconciler<'_, '_> {
    /// The number of further instances that `definition` allows, beside those of all versions.
    pub(super) fn free_slots(&self, definition: &Definition, counted: &[&Instance]) -> usize {
        free_slots(definition, self.service, counted, InstanceScope::All)
    }
}
