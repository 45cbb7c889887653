//! The rule for an app that waits for an earlier step of its deployment: its previous version is kept running.
//!
//! A `Demand` is an app's request to launch instances. A *free slot* is the upgrade strategy's permission for one more
//! instance to exist.

use std::sync::Arc;

use super::every_agent::CoverMode;
use super::reconcile::{AppDecision, Reconciler, n_lacking};
use super::{Demand, LaunchHold};
use crate::{Action, AppChange, Definition, Instance, PathId};

impl<'a> Reconciler<'_, 'a> {
    /// While an app waits for an earlier step of its deployment, instances that end are replaced by the previous version.
    pub(super) fn decide_before_its_step(
        &self,
        newest: &Arc<Definition>,
        active: &[&'a Instance],
        change: &AppChange,
        awaited_app: &PathId,
    ) -> AppDecision<'a> {
        let counted = self.counted_instances(newest, active);
        // If the newest version allows strictly one instance, an unreachable instance is not replaced, since it may
        // still run. That rule applies already, even if the previous version would allow a second instance.
        let is_only_slot_taken =
            newest.app.waits_for_unreachable() && self.free_slots(newest, &counted) == 0;
        let previous = change
            .before
            .and_then(|version| self.service.version(version));
        let launchable_previous = if is_only_slot_taken {
            None
        } else {
            previous.filter(|it| !it.awaits_dependencies_or_before_deploy())
        };
        let mut decision = match launchable_previous {
            None => AppDecision::default(),
            Some(previous) if previous.app.every_agent => {
                self.cover_agents(previous, active, CoverMode::FillOnly)
            }
            Some(previous) => {
                AppDecision::without_kills(self.demand_for_previous(previous, newest, &counted))
            }
        };
        decision
            .kills
            .extend(self.replaced_single_instances(newest, active));
        if decision.demand.is_none() {
            // A demand with a hold launches nothing. It records which app the missing instances wait for.
            let hold = Some(LaunchHold::Dependency(awaited_app.clone()));
            decision.demand = self.demand_if_any(newest, n_lacking(newest, &counted), hold);
        }
        decision
    }

    /// Requests instances of the previous version, up to the lower of the two versions' counts.
    fn demand_for_previous(
        &self,
        previous: &Arc<Definition>,
        newest: &Definition,
        counted: &[&Instance],
    ) -> Option<Demand> {
        let n_wanted = previous.app.instances.min(newest.app.instances);
        // The definition's count decides how many volumes may be used. With the higher count, an instance could start
        // on an older or empty volume, and then survive the scale-down.
        let definition = if previous.app.has_persistent_volumes() {
            previous.with_instances(n_wanted)
        } else {
            Arc::clone(previous)
        };
        let n_missing = (n_wanted as usize).saturating_sub(counted.len());
        let count = n_missing.min(self.free_slots(previous, counted));
        self.demand_if_any(&definition, count, self.launch_refusal(previous))
    }
}

/// Whether an instance of the newest configuration shows that a change has begun. The app then no longer waits,
/// even if an app of an earlier step loses an instance.
pub(super) fn has_begun(change: &AppChange, newest: &Definition, counted: &[&Instance]) -> bool {
    // Scaling keeps the configuration, so such instances may be older than the change.
    let is_plain_scaling =
        change.action == Action::Scale && !newest.app.every_agent && !newest.progress.is_at_gate();
    !is_plain_scaling && counted.iter().any(|it| it.runs_config_of(newest))
}
