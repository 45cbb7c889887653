//! Reconciliation of one app: the instances to kill and to launch, given the running deployments.
//!
//! `Reconciler::decide` chooses the rule for the app's phase. The result is a list of kills, and a *demand*: a request to
//! launch instances. A demand with a *hold* is listed in the queue with its reason, but requests no offers.
//!
//! An instance is *active* if it has not ended and is not being killed. It is also *counted* towards the app's
//! `instances`, unless it was given up as unreachable.

use std::sync::Arc;

use super::demand::InstanceScope;
use super::dependency_wait::has_begun;
use super::directives::DeploymentDirectives;
use super::every_agent::CoverMode;
use super::free_slots::free_slots;
use super::unreachable::agent_just_returned;
use super::{Demand, RoundInputs, rollout};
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

    /// Takes one step of the rolling update that brings the instances in `scope` to `definition`. The scope is normally
    /// all instances. While an upgrade is paused, as at a canary, the old and the new version are each rolled out
    /// separately over their own instances.
    ///
    /// `rollout::next_step` chooses the kills and the number of launches. This function gathers its inputs, and turns
    /// its result into a demand. For example, if an app lacks 5 instances of `definition` (`n_lacking`) and its upgrade
    /// strategy allows 2 more to exist (`n_free_slots`), the step launches 2, and the demand records that 5 are
    /// lacking.
    ///
    /// A step may also name a *predecessor*: an instance that must stop before its successor can start.
    pub(super) fn roll_out(
        &self,
        definition: &Arc<Definition>,
        active: &[&'a Instance],
        scope: InstanceScope,
    ) -> AppDecision<'a> {
        if definition.app.every_agent {
            return self.cover_agents(definition, active, CoverMode::FillAndReplace);
        }
        let mut counted = self.counted_instances(definition, active);
        counted.retain(|it| scope.contains(it));
        let n_lacking = n_lacking(definition, &counted);
        // An app that allows a single instance kills an unreachable one as soon as its successor runs.
        let mut decision = AppDecision {
            kills: self.replaced_single_instances(definition, active),
            ..AppDecision::default()
        };
        // Instances on draining agents need replacements too.
        let needs_launches = n_lacking > 0 || self.service.counts().on_draining_agents > 0;
        if needs_launches && let Some(hold) = self.launch_refusal(definition) {
            // Nothing is killed that could not be replaced.
            decision.demand = self.demand_if_any(definition, n_lacking, Some(hold));
            return decision;
        }

        // Gather the inputs of the step.
        let n_free_slots = free_slots(definition, self.service, &counted, scope);
        // Unlike `counted`, this includes the tasks that are ending or were given up.
        let n_tasks_in_scope = self
            .service
            .instances
            .values()
            .filter(|it| scope.contains(it))
            .count();
        // An instance on a draining agent may have to stop before its successor starts, which leaves the app one short.
        // That is allowed only while the app has exactly its number of tasks, so that no other replacement is under
        // way.
        let has_exact_count = n_tasks_in_scope == definition.app.instances as usize;
        let step_inputs = rollout::StepInputs {
            definition,
            n_free_slots,
            has_trusted_status: self.has_trusted_status,
            agent_just_returned: &|it| agent_just_returned(self.inputs, it),
            has_exact_count,
        };
        let step = rollout::next_step(step_inputs, counted);
        decision.kills.extend(step.kills);

        // Turn the step into a demand. The planner keeps the resources of ending instances for this many successors.
        let n_successors = match step.predecessor {
            // The predecessor's own successor is counted only once the predecessor has stopped.
            Some(_) => step.n_launches,
            // This includes the instances that the upgrade strategy does not allow to launch yet.
            None => step.n_launches.max(n_lacking),
        };
        // A predecessor needs a demand even without a launch, so that the planner finds resources for its successor.
        if n_successors > 0 || step.predecessor.is_some() {
            decision.demand = Some(Demand {
                n_lacking: n_successors,
                inherits_resources_of: scope,
                predecessor: step.predecessor.map(|it| Arc::clone(&it.task)),
                ..self.new_demand(definition, step.n_launches, None)
            });
        }
        decision
    }
}

/// The number of instances of its own configuration that a definition still lacks.
pub(super) fn n_lacking(definition: &Definition, counted: &[&Instance]) -> usize {
    let current = counted.iter().filter(|it| it.runs_config_of(definition));
    (definition.app.instances as usize).saturating_sub(current.count())
}
