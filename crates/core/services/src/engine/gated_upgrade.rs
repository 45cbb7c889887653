//! The engine's decisions about which instances to launch and kill while the upgrade of an app is at a gate.
//!
//! A *gate* is a step that the newest version must pass before it replaces the old version. There are three: the wait
//! for the apps that it depends on, its `beforeDeploy` command (which runs once, such as a migration), and the trial of
//! a few new instances, the *canaries*, beside the old ones.
//!
//! During that time the old version is kept running. So the app has up to two *demands*, or requests to launch
//! instances: `demand` for the newest version, and `fallback` for the old version. The *hold* of a demand is the reason
//! why its instances may not be launched yet.

use std::sync::Arc;

use super::demand::InstanceScope;
use super::reconcile::{AppDecision, Reconciler};
use super::{Demand, LaunchHold};
use crate::progress::awaited_dependency;
use crate::{Definition, Instance};

impl<'a> Reconciler<'_, 'a> {
    /// Keeps the old version running while the newest version waits for its dependencies or for `beforeDeploy`.
    pub(super) fn decide_while_start_is_blocked(
        &self,
        newest: &Arc<Definition>,
        active: &[&'a Instance],
        hold: LaunchHold,
    ) -> AppDecision<'a> {
        let mut decision = self.keep_old_version(newest, active, InstanceScope::All);
        if let Some(demand) = &mut decision.fallback
            && newest.app.waits_for_unreachable()
        {
            // `waits_for_unreachable` means that the app's only instance must never run twice, so it is not replaced
            // while its agent is unreachable. The old version may lack this setting, and would otherwise launch a
            // second instance.
            let n_further_instances_allowed = self.free_slots(newest, active);
            demand.count = demand.count.min(n_further_instances_allowed);
        }
        // A demand with this hold launches nothing. It shows users what the newest version waits for.
        decision.demand = self.demand_if_any(newest, newest.app.instances as usize, Some(hold));
        decision
    }

    /// The canaries and the old instances are reconciled separately, as if they were two apps.
    pub(super) fn decide_during_canary(
        &self,
        newest: &Arc<Definition>,
        active: &[&'a Instance],
    ) -> AppDecision<'a> {
        let mut decision =
            self.keep_old_version(newest, active, InstanceScope::OfOtherConfigs(newest.config));
        let canaries = newest.with_instances(newest.app.n_canaries());
        let new = self.roll_out(&canaries, active, InstanceScope::OfConfig(newest.config));
        decision.kills.extend(new.kills);
        decision.demand = new.demand;
        decision
    }

    /// Reconciles the instances in `scope` with the old version, or kills them if the app was scaled to 0.
    fn keep_old_version(
        &self,
        newest: &Definition,
        active: &[&'a Instance],
        scope: InstanceScope,
    ) -> AppDecision<'a> {
        // An app that runs on every agent is not scaled by `instances`.
        if newest.app.instances == 0 && !newest.app.every_agent {
            return AppDecision {
                kills: active
                    .iter()
                    .copied()
                    .filter(|it| it.is_live_and_reachable() && scope.contains(it))
                    .collect(),
                ..AppDecision::default()
            };
        }
        let old = self
            .service
            .fallback()
            .map(|old| self.roll_out(&old, active, scope))
            .unwrap_or_default();
        AppDecision {
            kills: old.kills,
            demand: None,
            fallback: old.demand.map(|demand| Demand {
                is_fallback: true,
                ..demand
            }),
        }
    }

    /// The reason why the newest version may not start yet: another app, or its own `beforeDeploy` command.
    pub(super) fn gate_hold(&self, newest: &Definition) -> LaunchHold {
        let id = &self.service.id;
        let waits_for_dependencies = newest.progress.awaits_dependencies_since.is_some();
        let awaited_app = match self.directives.dependency_waits.get(id) {
            // A running deployment makes the app wait for an app in one of its earlier steps.
            Some(wait) => Some(wait.awaited_app),
            // The version itself records that it waits, but not for which app. Look for a dependency that is at a gate
            // or is still being deployed.
            None if waits_for_dependencies => awaited_dependency(self.inputs.catalog, id),
            None => None,
        };
        // A version is halted when its wait for dependencies cannot end until a user applies the app again.
        let is_halted = newest.progress.halt_reason.is_some();
        match awaited_app {
            // Reporting the dependency would wrongly suggest that the wait ends when that app is ready. Despite its
            // name, the hold `BeforeDeploy` shows users the general `Service::gate_message`, which explains the halt.
            Some(_) if is_halted => LaunchHold::BeforeDeploy,
            Some(app) => LaunchHold::Dependency(app.clone()),
            // No other app is awaited, so the app's own command is what remains.
            None => LaunchHold::BeforeDeploy,
        }
    }
}
