//! The rules for an upgrade that waits for dependencies or `beforeDeploy`, or tries its first instances as canaries.
//!
//! During that time the old version is kept running. So the app has up to two *demands*, or requests to launch
//! instances: `demand` for the newest version, and `fallback` for the old version.

use std::sync::Arc;

use super::demand::InstanceScope;
use super::reconcile::{AppDecision, Reconciler};
use super::{Demand, LaunchHold};
use crate::progress::awaited_dependency;
use crate::{Definition, Instance};

impl<'a> Reconciler<'_, 'a> {
    /// While the newest version may not start, the old one is kept running as if there were no other.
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
            // The newest version allows a single instance, and no second one even while that is unreachable.
            // The old version may be laxer, so its launches are held to the same bound.
            demand.count = demand.count.min(self.free_slots(newest, active));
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
        // An app waits either for an earlier step of its deployment, or for a dependency that has yet to pass
        // its own canary or `beforeDeploy`.
        let awaited_app = match self.directives.dependency_waits.get(id) {
            Some(wait) => Some(wait.awaited_app),
            None if waits_for_dependencies => awaited_dependency(self.inputs.catalog, id),
            None => None,
        };
        let is_halted = newest.progress.halt_reason.is_some();
        match awaited_app {
            // A halted version waits for a user, and no longer for the other app. It has no hold of its own: the
            // status message for `BeforeDeploy` also reports halts.
            Some(_) if is_halted => LaunchHold::BeforeDeploy,
            Some(app) => LaunchHold::Dependency(app.clone()),
            None => LaunchHold::BeforeDeploy,
        }
    }
}
