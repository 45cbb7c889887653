//! The choice of the instances that one step of a rolling update kills, so that enough healthy instances remain.
//!
//! Some apps cannot run an old instance beside its successor. That instance is not killed here, but named as the
//! `predecessor`, which is stopped once the planner has found resources for the successor.

use super::reconcile::Reconciler;
use crate::{Definition, Instance};

/// The choice of the instances that one step kills or stops.
pub(super) struct KillSelector<'r, 'a> {
    reconciler: &'r Reconciler<'r, 'a>,
    definition: &'r Definition,
    /// The number of instances of all versions before any kill.
    n_before_kills: usize,
    /// The number of instances that are known to serve, and remain after `kills`.
    n_healthy: usize,
    /// Whether an instance was last reported as serving, but the leader cannot rely on that.
    has_untrusted_status: bool,
    pub(super) kills: Vec<&'a Instance>,
    pub(super) predecessor: Option<&'a Instance>,
}

impl<'r, 'a> KillSelector<'r, 'a> {
    pub(super) fn new(
        reconciler: &'r Reconciler<'r, 'a>,
        definition: &'r Definition,
        instances: &[&Instance],
    ) -> Self {
        Self {
            reconciler,
            definition,
            n_before_kills: instances.len(),
            n_healthy: instances
                .iter()
                .filter(|it| reconciler.is_known_to_serve(it))
                .count(),
            has_untrusted_status: instances
                .iter()
                .any(|it| it.is_serving() && !(reconciler.has_trusted_status)(it)),
            kills: Vec::new(),
            predecessor: None,
        }
    }

    /// Selects surplus and outdated instances, as far as enough healthy instances remain.
    pub(super) fn select_unwanted(&mut self, worst_first: impl Iterator<Item = &'a Instance>) {
        let app = &self.definition.app;
        let wanted = app.instances as usize;
        let healthy_min = app.upgrade_bounds().healthy_min;
        let stops_before_successor = app.is_single_instance() || app.has_persistent_volumes();
        for instance in worst_first.filter(|it| it.is_live_and_reachable()) {
            let is_healthy = self.reconciler.is_known_to_serve(instance);
            let may_serve = !self.reconciler.is_known_to_be_down(instance);
            let n_other_healthy = self.n_healthy - usize::from(is_healthy);
            // Below the minimum, any instance that may serve is spared, even one that is still warming up and so does
            // not count as healthy.
            if may_serve && n_other_healthy < healthy_min {
                continue;
            }
            let is_surplus = self.n_before_kills - self.kills.len() > wanted;
            let removes_surplus_with_volume = app.has_persistent_volumes() && is_surplus;
            // An app with volumes must not give up a healthy instance in favour of one whose status is untrusted. For
            // example, a database is scaled from two instances to one while the agent of one instance is disconnected.
            // That instance may be dead, with outdated data in its volume, so the healthy one stays until the agent
            // attaches or is marked unreachable.
            let would_keep_untrusted =
                self.has_untrusted_status && is_healthy && n_other_healthy < wanted;
            if removes_surplus_with_volume && would_keep_untrusted {
                break;
            }
            if stops_before_successor && may_serve && !is_surplus {
                self.predecessor.get_or_insert(instance);
            } else {
                self.kills.push(instance);
                self.n_healthy = n_other_healthy;
            }
        }
    }

    /// Selects among the instances that must move off draining agents. Each is killed once it has a replacement. If the
    /// app allows no extra instance, no replacement can start first, so one instance becomes the `predecessor`.
    ///
    /// `n_current` counts the instances with the configuration that is rolled out. `has_exact_count` is whether the app
    /// has exactly as many tasks as it wants instances.
    pub(super) fn select_moved(
        &mut self,
        worst_first: impl Iterator<Item = &'a Instance>,
        mut n_current: usize,
        has_exact_count: bool,
    ) {
        let app = &self.definition.app;
        let wanted = app.instances as usize;
        for instance in worst_first.filter(|it| it.is_live_and_reachable()) {
            let n_other_healthy =
                self.n_healthy - usize::from(self.reconciler.is_known_to_serve(instance));
            let has_replacement = n_current > wanted;
            let is_needed =
                || n_other_healthy < wanted && !self.reconciler.is_known_to_be_down(instance);
            if has_replacement && !is_needed() {
                self.kills.push(instance);
                self.n_healthy = n_other_healthy;
                n_current -= 1;
                continue;
            }
            // Stopping an instance before its successor starts leaves the app one short, so nothing else may be
            // missing or being killed.
            let are_others_healthy = n_other_healthy + 1 >= wanted;
            let can_spare_one = self.kills.is_empty() && are_others_healthy && has_exact_count;
            if !app.allows_extra_instances() && can_spare_one {
                self.predecessor.get_or_insert(instance);
            }
        }
    }
}
