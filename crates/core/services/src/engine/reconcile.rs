//! Reconciliation of one app: the instances to kill and to launch, given the running deployments.
//!
//! `Reconciler::decide` chooses the rule for the app's phase. The result is a list of kills, and a *demand*: a request to
//! launch instances. A demand with a *hold* is listed in the queue with its reason, but requests no offers.
//!
//! An instance is *active* if it has not ended and is not being killed. It is also *counted* towards the app's
//! `instances`, unless it was given up as unreachable.

use super::demand::InstanceScope;
use super::dependency_wait::has_begun;
use super::directives::DeploymentDirectives;
use super::unreachable::agent_just_returned;
use super::{Demand, RoundInputs};
use crate::{Definition, Instance, Service};

/// The inputs for one app.
pub(super) struct Reconciler<'r, 'a> {
    pub(super) inputs: RoundInputs<'r>,
    /// The orders of the running deployments: which apps wait, and which tasks are killed.
    pub(super) directives: &'r DeploymentDirectives<'r>,
    pub(super) service: &'a Service,
    /// Whether this leader can trust an instance's status. Only such instances count towards the healthy minimum.
    pub(super) has_trusted_status: &'r dyn Fn(&Instance) -> bool,
}

/// The result for one app.
#[derive(Default)]
pub(super) struct AppDecision<'a> {
    pub(super) kills: Vec<&'a Instance>,
    /// The instances to launch.
    pub(super) demand: Option<Demand>,
    /// The instances of the old version to launch, while the newest cannot take over yet.
    pub(super) fallback: Option<Demand>,
}

impl AppDecision<'_> {
    pub(super) fn without_kills(demand: Option<Demand>) -> Self {
        Self {
            demand,
            ..Self::default()
        }
    }
}

impl<'a> Reconciler<'_, 'a> {
    /// Kills the instances that deployments name explicitly, and reconciles the others.
    pub(super) fn decide(&self) -> AppDecision<'a> {
        // A restored cluster postpones these kills until its agents have reported.
        let requested_ids = if self.directives.awaits_agents_after_restore {
            None
        } else {
            self.directives.kills.get(&self.service.id)
        };
        let instances = self.service.instances.values().map(AsRef::as_ref);
        let (requested_kills, active): (Vec<_>, Vec<_>) = instances
            .filter(|it| it.is_active())
            .partition(|it| requested_ids.is_some_and(|ids| ids.contains(it.id())));
        let mut decision = self.decide_by_phase(&active);
        // The requested kills go first.
        decision.kills.splice(..0, requested_kills);
        decision
    }

    /// Chooses the rule for the app's phase: deleted, held after a restore, waiting to start, at its canary, or rolling
    /// out.
    fn decide_by_phase(&self, active: &[&'a Instance]) -> AppDecision<'a> {
        let service = self.service;
        let step_wait = self.directives.dependency_waits.get(&service.id);
        // The reason, if any, to leave the app as it is because the cluster was restored from a backup.
        let restore_hold = self.restore_hold();
        let Some(newest) = service.definition() else {
            // An app also lacks a definition if that is unreadable, or missing from a restored backup. Its instances
            // then keep running: only a recorded deletion kills them.
            let is_deletion_due = service.deletion_version().is_some()
                && step_wait.is_none()
                && restore_hold.is_none();
            return if is_deletion_due {
                self.kill_deleted_instances(active)
            } else {
                AppDecision::default()
            };
        };
        let counted = self.counted_instances(newest, active);
        if let Some(reason) = restore_hold {
            let demand = self.demand_during_restore_hold(newest, &counted, reason);
            return AppDecision::without_kills(demand);
        }
        // There are two kinds of wait. The first is stored with the version: it may not start until its dependencies
        // have passed their `beforeDeploy` commands and canaries, and its own `beforeDeploy` has succeeded.
        if newest.awaits_dependencies_or_before_deploy() {
            return self.decide_while_start_is_blocked(newest, active, self.gate_hold(newest));
        }
        // The second comes from a deployment of several apps, which changes them in steps, dependencies first. Once
        // this app's rollout has begun, it continues, even if an app of an earlier step loses an instance.
        if let Some(wait) = step_wait
            && !has_begun(wait.change, newest, &counted)
        {
            return self.decide_before_its_step(newest, active, wait.change, wait.awaited_app);
        }
        if newest.progress.canary.is_some() {
            return self.decide_during_canary(newest, active);
        }
        let mut decision = self.roll_out(newest, active, InstanceScope::All);
        // If the upgrade would leave too few healthy instances, lost instances of the old version are replaced by
        // others of that same version. This may also cancel kills that the rollout has just chosen.
        self.replace_old_instances(newest, &counted, &mut decision);
        decision
    }

    /// Kills the instances of the versions before a deletion of the app.
    fn kill_deleted_instances(&self, active: &[&'a Instance]) -> AppDecision<'a> {
        let instances = active.iter().copied();
        AppDecision {
            kills: instances
                .filter(|it| self.service.was_deleted_after_version_of(it))
                .collect(),
            ..AppDecision::default()
        }
    }

    /// Whether an instance serves. Its status may be stale if its agent is disconnected, or has only just returned.
    pub(super) fn is_known_to_serve(&self, instance: &Instance) -> bool {
        instance.is_serving()
            && (self.has_trusted_status)(instance)
            && !agent_just_returned(self.inputs, instance)
    }

    /// Whether an instance does not serve. If its agent has just returned from a partition, that is not known yet: the
    /// instance may have become healthy in the meantime.
    pub(super) fn is_known_to_be_down(&self, instance: &Instance) -> bool {
        !instance.may_serve() && !agent_just_returned(self.inputs, instance)
    }
}

/// The number of instances of its own configuration that a definition still lacks.
pub(super) fn n_lacking(definition: &Definition, counted: &[&Instance]) -> usize {
    let current = counted.iter().filter(|it| it.runs_config_of(definition));
    (definition.app.instances as usize).saturating_sub(current.count())
}
