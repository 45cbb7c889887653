//! The fallback of an upgrade: until the first new instance serves, old instances that end are replaced by the old
//! version.
//!
//! Otherwise a broken upgrade would lose the app one crash at a time. The app then has up to two *demands*, or requests
//! to launch instances: `demand` for the newest version, and `fallback` for the old version. They share the *free
//! slots*, the number of further instances that the upgrade strategy allows to exist.

use std::sync::Arc;

use super::Demand;
use super::demand::InstanceScope;
use super::reconcile::{AppDecision, Reconciler};
use crate::{Definition, Instance};

impl<'a> Reconciler<'_, 'a> {
    /// Amends a step of a rollout, so that the old instances do not fall below the healthy minimum of the upgrade
    /// strategy. It first cancels the kills of old instances that were launched during the upgrade, and then requests
    /// further ones. `counted` are the instances that count towards the app's number.
    pub(super) fn replace_old_instances(
        &self,
        newest: &Definition,
        counted: &[&'a Instance],
        decision: &mut AppDecision<'a>,
    ) {
        // Both lookups describe the same fallback. `old` is the definition of the old version, with the number of
        // instances at which it is kept. `fallback_record` is the stored record from which `old` is derived, and is
        // needed here only to know when the upgrade began.
        let Some(old) = self.service.fallback() else {
            return;
        };
        let Some(fallback_record) = newest.progress.fallback else {
            return;
        };
        let healthy_min = newest.app.upgrade_bounds().healthy_min;
        let n_wanted = healthy_min.min(old.app.instances as usize);
        let n_kept = n_old_after_kills(newest, counted, &decision.kills);
        let n_lacking_after_kills = n_wanted.saturating_sub(n_kept);
        // A task's generation is the cluster's launch counter at its launch. An old instance that was launched after
        // the upgrade began is itself a replacement, and killing it would only call for another.
        let is_launched_during_upgrade = |instance: &Instance| {
            instance.runs_config_of(&old)
                && instance.task.generation.0 > fallback_record.generation_at_upgrade
        };
        let n_spared = cancel_kills(
            &mut decision.kills,
            is_launched_during_upgrade,
            n_lacking_after_kills,
        );
        // The instances that are still lacking after those kills were cancelled have to be launched.
        let n_lacking = n_lacking_after_kills - n_spared;
        if n_lacking > 0 {
            self.request_old_instances(newest, &old, counted, n_lacking, decision);
        }
    }

    /// Adds the demand for the old version, and divides two things between it and the demand for the newest version:
    ///
    /// * The free slots go to the old version first. If 2 old instances are lacking and only one more instance may
    ///   exist, the old version gets that slot, and the newest none.
    /// * The resources of ended old instances, which a launch needs in a full cluster, can be inherited by only one
    ///   demand. The newest version gets one try with them, since it may be the fix for the crash. After that, they go
    ///   to the old version.
    fn request_old_instances(
        &self,
        newest: &Definition,
        old: &Arc<Definition>,
        counted: &[&'a Instance],
        n_lacking: usize,
        decision: &mut AppDecision<'a>,
    ) {
        let n_free_slots = self.free_slots(newest, counted);
        let n_old_slots = n_lacking.min(n_free_slots);
        // A demand with a `hold` launches nothing for now, so it does not compete with the old version.
        let newest_demand = decision.demand.as_mut().filter(|it| it.hold.is_none());
        let newest_can_launch = newest_demand.is_some();
        let old_inherits_room = self.was_tried(newest) || !newest_can_launch;
        if let Some(demand) = newest_demand {
            demand.count = demand.count.min(n_free_slots - n_old_slots);
            if old_inherits_room {
                // The newest version is left with the resources of its own ended instances.
                demand.inherits_resources_of = InstanceScope::OfConfig(newest.config);
            }
        }
        decision.fallback = Some(Demand {
            is_fallback: true,
            n_lacking,
            inherits_resources_of: if old_inherits_room {
                InstanceScope::OfOtherConfigs(newest.config)
            } else {
                InstanceScope::Empty
            },
            ..self.new_demand(old, n_old_slots, self.launch_refusal(old))
        });
    }

    /// Whether an instance of the newest configuration exists or has failed.
    fn was_tried(&self, newest: &Definition) -> bool {
        let has_newest_config_failed = self.service.failures().is_some();
        if has_newest_config_failed {
            return true;
        }
        let mut instances = self.service.instances.values();
        instances.any(|it| it.runs_config_of(newest))
    }
}

/// The number of instances of older configurations that remain after `kills`.
fn n_old_after_kills(newest: &Definition, counted: &[&Instance], kills: &[&Instance]) -> usize {
    let is_old = |instance: &Instance| !instance.runs_config_of(newest);
    let old = counted.iter().filter(|it| is_old(it));
    // An old instance that is unreachable may be among the kills, but it is not in `counted` and so must not be
    // subtracted.
    let killed = kills
        .iter()
        .filter(|it| is_old(it) && it.is_live_and_reachable());
    old.count() - killed.count()
}

/// Cancels the kills of the first `n_max` instances that `is_spared` selects, and returns how many it has cancelled.
fn cancel_kills(
    kills: &mut Vec<&Instance>,
    is_spared: impl Fn(&Instance) -> bool,
    n_max: usize,
) -> usize {
    kills.extract_if(.., |it| is_spared(it)).take(n_max).count()
}
