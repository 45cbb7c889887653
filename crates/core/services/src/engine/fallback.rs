//! The fallback of an upgrade: until the first new instance serves, old instances that end are replaced by the old
//! version.
//!
//! Otherwise a broken upgrade would lose the app one crash at a time. The app then has up to two *demands*, or requests
//! to launch instances: `demand` for the newest version, and `fallback` for the old version. They share the *free
//! slots*, the number of further instances that the upgrade strategy allows to exist.

use super::Demand;
use super::demand::InstanceScope;
use super::reconcile::{Decision, Reconciler};
use crate::{Definition, Instance};

impl<'a> Reconciler<'_, 'a> {
    /// Amends a step of a rollout, so that the old instances do not fall below the healthy minimum of the upgrade
    /// strategy. A *replacement* is an instance of the old version that is launched during the upgrade. This first
    /// cancels kills of existing replacements, and then requests further ones.
    ///
    /// `counted` are the instances that count towards the app's number. With a minimum of 3 and one old instance left,
    /// 2 are lacking. If only one more instance may exist, the old version gets that slot, and the new one none.
    pub(super) fn replace_old_instances(
        &self,
        newest: &Definition,
        counted: &[&'a Instance],
        decision: &mut Decision<'a>,
    ) {
        // `old` is the old definition. `fallback.generation` is the cluster's launch counter when the upgrade began.
        let Some((old, fallback)) = self.service.fallback().zip(newest.progress.fallback) else {
            return;
        };
        let healthy_min = newest.app.capacity().healthy_min;
        let n_wanted = healthy_min.min(old.app.instances as usize);
        let n_kept = n_old_after_kills(newest, counted, &decision.kills);
        let mut n_lacking = n_wanted.saturating_sub(n_kept);
        decision.kills.retain(|instance| {
            let is_launched_during_upgrade = instance.task.generation.0 > fallback.generation;
            let is_replacement = instance.labels.config == old.config && is_launched_during_upgrade;
            let is_spared = n_lacking > 0 && is_replacement;
            n_lacking -= usize::from(is_spared);
            !is_spared
        });
        if n_lacking == 0 {
            return;
        }
        let n_free_slots = self.free_slots(newest, counted);
        let count = n_lacking.min(n_free_slots);
        // In a full cluster, the resources of a dead instance go to the new version first, since it may be the fix for the
        // crash. The old version gets them only if the new one has been tried, or requests nothing now.
        let newest_demand = decision.demand.as_mut().filter(|it| it.hold.is_none());
        let old_inherits_room = self.was_tried(newest) || newest_demand.is_none();
        if let Some(demand) = newest_demand {
            demand.count = demand.count.min(n_free_slots - count);
            if old_inherits_room {
                demand.scope = InstanceScope::OfConfig(newest.config);
            }
        }
        decision.fallback = Some(Demand {
            is_fallback: true,
            n_lacking,
            scope: if old_inherits_room {
                InstanceScope::OfOtherConfigs(newest.config)
            } else {
                InstanceScope::Empty
            },
            ..self.demand(&old, count, self.refusal(&old))
        });
    }

    /// Whether an instance of the newest configuration exists or has failed.
    fn was_tried(&self, newest: &Definition) -> bool {
        if self.service.failures().is_some() {
            return true;
        }
        let mut instances = self.service.instances.values();
        instances.any(|it| it.labels.config == newest.config)
    }
}

/// The number of instances of older configurations that remain after `kills`.
fn n_old_after_kills(newest: &Definition, counted: &[&Instance], kills: &[&Instance]) -> usize {
    let is_old = |instance: &Instance| instance.labels.config != newest.config;
    let old = counted.iter().filter(|it| is_old(it));
    let killed = kills.iter().filter(|it| is_old(it) && it.is_present());
    old.count() - killed.count()
}
