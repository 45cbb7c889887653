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
        let Some(old) = self.service.fallback() else {
            return;
        };
        let Some(fallback) = newest.progress.fallback else {
            return;
        };
        let healthy_min = newest.app.upgrade_bounds().healthy_min;
        let n_wanted = healthy_min.min(old.app.instances as usize);
        let n_kept = n_old_after_kills(newest, counted, &decision.kills);
        let n_missing = n_wanted.saturating_sub(n_kept);
        // A task's generation is the cluster's launch counter at its launch. An old instance that was launched after
        // the upgrade began is itself a replacement, and killing it would only call for another.
        let is_launched_during_upgrade = |instance: &Instance| {
            instance.runs_config_of(&old)
                && instance.task.generation.0 > fallback.generation_at_upgrade
        };
        let n_spared = cancel_kills(&mut decision.kills, is_launched_during_upgrade, n_missing);
        let n_lacking = n_missing - n_spared;
        if n_lacking > 0 {
            self.request_old_instances(newest, &old, counted, n_lacking, decision);
        }
    }

    /// Adds the demand for the old version, which takes free slots before the newest version does. If 2 old instances
    /// are lacking and only one more instance may exist, the old version gets that slot, and the newest none.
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
        // In a full cluster, a launch needs the resources of an old instance that has ended, and only one of the two
        // demands can inherit them. The newest version gets one try, since it may be the fix for the crash.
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
        if self.service.failures().is_some() {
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
