//! The rule for an app that waits for an earlier step of its deployment: its previous version is kept running.
//!
//! A deployment of several apps changes them in steps, dependencies first. The reconciler applies this rule to an app
//! of a later step until the earlier steps are complete, unless the app's own change has already begun.
//!
//! A `Demand` is an app's request to launch instances. A *free slot* is the upgrade strategy's permission for one more
//! instance to exist. The *counted* instances are the active ones, except for unreachable ones that the app has given
//! up on.
//!
//! The wait for a step belongs to the deployment. Separately, a version may have *gates* to pass before it replaces the
//! old one: its `beforeDeploy` command, its canary, and a wait until its dependencies have passed their own gates.
//! Gates have their own rules in other files.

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
        let mut decision = match self.launchable_previous(change, newest, &counted) {
            None => AppDecision::default(),
            Some(previous) if previous.app.every_agent => {
                self.cover_agents(previous, active, CoverMode::FillOnly)
            }
            Some(previous) => {
                AppDecision::without_kills(self.demand_for_previous(previous, newest, &counted))
            }
        };
        // An app with a single instance kills an instance that it has given up on, once the replacement is running.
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

    /// The version from before `change`, if instances of it may start.
    fn launchable_previous(
        &self,
        change: &AppChange,
        newest: &Definition,
        counted: &[&Instance],
    ) -> Option<&'a Arc<Definition>> {
        // A single-instance app can be set to wait for an unreachable instance, which may still run, instead of
        // replacing it. If the newest version has that setting, the previous version must not launch a second instance
        // either.
        if newest.app.waits_for_unreachable() && self.free_slots(newest, counted) == 0 {
            return None;
        }
        let previous = self.service.version(change.before?)?;
        (!previous.awaits_dependencies_or_before_deploy()).then_some(previous)
    }

    /// Requests instances of the previous version, up to the lower of the two versions' counts.
    fn demand_for_previous(
        &self,
        previous: &Arc<Definition>,
        newest: &Definition,
        counted: &[&Instance],
    ) -> Option<Demand> {
        let n_wanted = previous.app.instances.min(newest.app.instances);
        // A demand uses as many volumes as its definition has instances. If the app shrinks from 3 to 1, a count of 3
        // would let the one instance start on a spare or empty volume instead of the one that is first in line. The
        // scale-down would not correct that, since it finds no instance too many.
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

/// Whether an app's change counts as begun, so that the app no longer waits for the earlier steps.
pub(super) fn has_begun(change: &AppChange, newest: &Definition, counted: &[&Instance]) -> bool {
    // Scaling keeps the settings, so the instances from before it would pass the test below.
    if change.action == Action::Scale && !may_scale_early(newest) {
        return false;
    }
    // Once an instance runs with the newest settings, their rollout has begun and is not interrupted.
    counted.iter().any(|it| it.runs_config_of(newest))
}

/// An `everyAgent` app takes its count from its agents and not from the change. An app that is scaled during an upgrade
/// stays at the gate that it has reached, such as its canary, so the rule of that gate must decide.
fn may_scale_early(newest: &Definition) -> bool {
    newest.app.every_agent || newest.progress.is_at_gate()
}
