//! Reconciliation of one app: the instances to kill and to launch, given the running deployments.
//!
//! `Reconciler::decide` chooses the rule for the app's phase. The result is a list of kills, and a *demand*: a request to
//! launch instances. A demand with a *hold* is listed in the queue with its reason, but requests no offers.
//!
//! | term | meaning |
//! |---|---|
//! | configuration | the versions of an app that differ only in what needs no restart |
//! | active instance | one that has not ended and is not being killed |
//! | given up | unreachable, and to be replaced without waiting for its agent |
//! | counted instance | one that is active and not given up, and so counts towards the app's `instances` |
//! | free slots | the number of further instances that the upgrade strategy allows to exist |
//! | gate | a step before a new configuration replaces the old: dependencies, `beforeDeploy` or a canary |
//! | change | what a deployment does to one app; it may have to wait for the changes of other apps |
//! | resident app | one with persistent volumes |

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_types::{DurationMs, Generation, TaskState};

use super::demand::InstanceScope;
use super::directives::DeploymentDirectives;
use super::every_agent::CoverMode;
use super::{Demand, Inputs, LaunchHold, rollout};
use crate::instance::instance_of;
use crate::progress::awaited_dependency;
use crate::restore::Contradiction;
use crate::volume::{Ownership, VolumeSet};
use crate::{Action, Change, Definition, Instance, PathId, Service};

/// The time that a returned agent gets to report what happened while it was unreachable.
const RETURN_REPORT_MS: u64 = 5_000;

/// The inputs for one app.
pub(super) struct Reconciler<'r, 'a> {
    pub(super) inputs: Inputs<'r>,
    /// What the running deployments order: which apps wait, which tasks are killed, and whose volumes are destroyed
    /// (`wiped`).
    pub(super) directives: &'r DeploymentDirectives<'r>,
    pub(super) service: &'a Service,
    /// Whether this leader can trust an instance's status. Only such instances count towards the healthy minimum.
    pub(super) is_confirmed: &'r dyn Fn(&Instance) -> bool,
}

/// The result for one app.
#[derive(Default)]
pub(super) struct Decision<'a> {
    pub(super) kills: Vec<&'a Instance>,
    /// The instances to launch.
    pub(super) demand: Option<Demand>,
    /// The instances of the old version to launch, while the newest cannot take over yet.
    pub(super) fallback: Option<Demand>,
}

impl From<Option<Demand>> for Decision<'_> {
    fn from(demand: Option<Demand>) -> Self {
        Self {
            demand,
            ..Self::default()
        }
    }
}

impl<'a> Reconciler<'_, 'a> {
    /// Kills the instances that deployments name explicitly, and reconciles the others.
    pub(super) fn decide(&self) -> Decision<'a> {
        // A restored cluster postpones these kills until its agents have reported.
        let requested_ids = match self.directives.awaits_agents {
            true => None,
            false => self.directives.kills.get(&self.service.id),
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

    /// Chooses the rule for the app's phase: deleted, held after a restore, at a gate, waiting for its step, or rolling out.
    fn decide_by_phase(&self, active: &[&'a Instance]) -> Decision<'a> {
        let service = self.service;
        let waiting = self.directives.waiting.get(&service.id);
        let restore_hold = self.restore_hold();
        let Some(newest) = service.definition() else {
            let is_deletion_due =
                service.deleted().is_some() && waiting.is_none() && restore_hold.is_none();
            return match is_deletion_due {
                true => self.kill_deleted_instances(active),
                false => Decision::default(),
            };
        };
        let counted = self.counted_instances(newest, active);
        if let Some(reason) = restore_hold {
            return self
                .demand_during_restore_hold(newest, &counted, reason)
                .into();
        }
        // At the gate of its dependencies or its `beforeDeploy`.
        if newest.is_blocked() {
            return self.while_blocked(newest, active, self.gate_hold(newest));
        }
        // A change that has begun continues, even if an app before it loses an instance.
        if let Some((change, awaited_app)) = waiting
            && !has_begun(change, newest, &counted)
        {
            return self.before_its_turn(newest, active, change, awaited_app);
        }
        if newest.progress.canary.is_some() {
            return self.during_canary(newest, active);
        }
        let mut decision = self.roll_out(newest, active, InstanceScope::All);
        self.replace_old_instances(newest, &counted, &mut decision);
        decision
    }

    /// The reason why the app is left as it is, if any: agents have yet to report after a restore, or they report
    /// instances that contradict its definition.
    fn restore_hold(&self) -> Option<String> {
        if self.directives.awaits_agents {
            let reason =
                "the restored cluster waits for the reports of its agents; see 'regency status'";
            return Some(reason.to_owned());
        }
        self.service.hold_reason()
    }

    /// Kills the instances of the versions before a deletion of the app.
    fn kill_deleted_instances(&self, active: &[&'a Instance]) -> Decision<'a> {
        let instances = active.iter().copied();
        Decision {
            kills: instances
                .filter(|it| self.service.has_deleted(it))
                .collect(),
            ..Decision::default()
        }
    }

    /// The hold of a version that may not start yet: `Dependency` if it awaits another app, and otherwise
    /// `BeforeDeploy`. A wait that is halted, so that only a user can end it, also gives `BeforeDeploy`.
    fn gate_hold(&self, newest: &Definition) -> LaunchHold {
        let id = &self.service.id;
        let waits_for_dependencies = newest.progress.waiting_since.is_some();
        let awaited_app = match self.directives.waiting.get(id) {
            Some((_change, earlier_app)) => Some(*earlier_app),
            None if waits_for_dependencies => awaited_dependency(self.inputs.catalog, id),
            None => None,
        };
        match awaited_app {
            Some(app) if newest.progress.halt.is_none() => LaunchHold::Dependency(app.clone()),
            _ => LaunchHold::BeforeDeploy,
        }
    }

    /// Takes one step of the rolling update that brings the instances in `scope` to `definition`.
    pub(super) fn roll_out(
        &self,
        definition: &Arc<Definition>,
        active: &[&'a Instance],
        scope: InstanceScope,
    ) -> Decision<'a> {
        if definition.app.every_agent {
            return self.cover_agents(definition, active, CoverMode::FillAndReplace);
        }
        let mut counted = self.counted_instances(definition, active);
        counted.retain(|it| scope.contains(it));
        let n_lacking = n_lacking(definition, &counted);
        let mut decision = Decision {
            kills: self.replaced_single_instances(definition, active),
            ..Decision::default()
        };
        // Displaced instances are on agents that are being drained, and need replacements too.
        let needs_launches = n_lacking > 0 || self.service.counts().displaced > 0;
        if needs_launches && let Some(hold) = self.refusal(definition) {
            // Nothing is killed that could not be replaced.
            decision.demand = self.demand_if_any(definition, n_lacking, Some(hold));
            return decision;
        }
        let n_free_slots = rollout::free_slots(definition, self.service, &counted, scope);
        let n_tasks = self
            .service
            .instances
            .values()
            .filter(|it| scope.contains(it))
            .count();
        let has_exact_count = n_tasks == definition.app.instances as usize;
        let step = rollout::step(
            definition,
            counted,
            n_free_slots,
            self.is_confirmed,
            &|it| has_just_returned(self.inputs, it),
            has_exact_count,
        );
        decision.kills.extend(step.kills);
        // A predecessor is an instance that must stop before its successor starts. While there is one, only the
        // launches of this step count as lacking; otherwise also the instances that wait for a free slot.
        let n_to_come = match step.predecessor {
            Some(_) => step.n_launches,
            None => step.n_launches.max(n_lacking),
        };
        // A predecessor needs a demand even without a launch, so that the planner finds resources for its successor.
        let has_demand = n_to_come > 0 || step.predecessor.is_some();
        decision.demand = has_demand.then(|| Demand {
            n_lacking: n_to_come,
            scope,
            predecessor: step.predecessor.map(|it| Arc::clone(&it.task)),
            ..self.demand(definition, step.n_launches, None)
        });
        decision
    }

    /// If the agents report more instances than the backup has, the app is kept at the reported number: instances that
    /// end are replaced. Any other held app launches nothing.
    fn demand_during_restore_hold(
        &self,
        newest: &Arc<Definition>,
        counted: &[&Instance],
        reason: String,
    ) -> Option<Demand> {
        let may_launch = !self.directives.awaits_agents && !newest.app.every_agent;
        let n_reported = match self.service.contradiction() {
            Some(Contradiction::MoreInstances(n_reported)) if may_launch => n_reported,
            _ => {
                let hold = Some(LaunchHold::Refused(reason));
                return self.demand_if_any(newest, n_lacking(newest, counted), hold);
            }
        };
        let n_wanted = match newest.app.is_single_instance() {
            true => 1,
            false => n_reported,
        };
        let definition = newest.with_instances(n_wanted);
        let n_ended = (n_wanted as usize).saturating_sub(counted.len());
        let n_free_slots = self.free_slots(&definition, counted);
        self.demand_if_any(&definition, n_ended.min(n_free_slots), self.refusal(newest))
    }

    /// While an app waits for an earlier step of its deployment, instances that end are replaced by the previous version.
    fn before_its_turn(
        &self,
        newest: &Arc<Definition>,
        active: &[&'a Instance],
        change: &Change,
        awaited_app: &PathId,
    ) -> Decision<'a> {
        let counted = self.counted_instances(newest, active);
        // The previous version may allow two instances where the newest allows strictly one, which is not replaced even
        // while unreachable. The stricter limit already applies.
        let is_only_slot_taken =
            newest.app.waits_for_unreachable() && self.free_slots(newest, &counted) == 0;
        let previous = change
            .before
            .and_then(|version| self.service.version(version));
        let launchable_previous = previous.filter(|it| !is_only_slot_taken && !it.is_blocked());
        let mut decision = match launchable_previous {
            None => Decision::default(),
            Some(previous) if previous.app.every_agent => {
                self.cover_agents(previous, active, CoverMode::FillOnly)
            }
            Some(previous) => self.demand_for_previous(previous, newest, &counted).into(),
        };
        decision
            .kills
            .extend(self.replaced_single_instances(newest, active));
        if decision.demand.is_none() {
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
        let definition = match previous.app.is_resident() {
            true => previous.with_instances(n_wanted),
            false => Arc::clone(previous),
        };
        let n_missing = (n_wanted as usize).saturating_sub(counted.len());
        let count = n_missing.min(self.free_slots(previous, counted));
        self.demand_if_any(&definition, count, self.refusal(previous))
    }

    /// The number of further instances that `definition` allows, beside those of all versions.
    pub(super) fn free_slots(&self, definition: &Definition, counted: &[&Instance]) -> usize {
        rollout::free_slots(definition, self.service, counted, InstanceScope::All)
    }

    /// The active instances that are not given up.
    fn counted_instances(
        &self,
        definition: &Definition,
        active: &[&'a Instance],
    ) -> Vec<&'a Instance> {
        active
            .iter()
            .copied()
            .filter(|it| !is_given_up(self.inputs, definition, it))
            .collect()
    }

    /// The unreachable instances of a single-instance app whose successor runs.
    fn replaced_single_instances(
        &self,
        definition: &Definition,
        active: &[&'a Instance],
    ) -> Vec<&'a Instance> {
        let is_replaced = definition.app.is_single_instance()
            && active.iter().any(|it| it.task.state == TaskState::Running);
        active
            .iter()
            .copied()
            .filter(|it| is_replaced && is_given_up(self.inputs, definition, it))
            .collect()
    }

    /// A demand for `count` instances; `None` if that is 0.
    pub(super) fn demand_if_any(
        &self,
        definition: &Arc<Definition>,
        count: usize,
        hold: Option<LaunchHold>,
    ) -> Option<Demand> {
        (count > 0).then(|| self.demand(definition, count, hold))
    }

    /// A demand for `count` instances. The engine completes it later, as with its backoff and its `digest`.
    pub(super) fn demand(
        &self,
        definition: &Arc<Definition>,
        count: usize,
        hold: Option<LaunchHold>,
    ) -> Demand {
        let service = self.service;
        let usable = |set: &&Arc<VolumeSet>| {
            service.ownership(set, &self.directives.wiped) == Ownership::Owned
        };
        let n_volumes = service.volumes.values().filter(usable).count();
        Demand {
            definition: Arc::clone(definition),
            count,
            since: self.inputs.wall,
            hold,
            is_fallback: false,
            scope: InstanceScope::All,
            agents: None,
            default_roles: self.inputs.default_roles,
            idle_volumes: resumable_volumes(service, definition, usable),
            n_new_volumes: (definition.app.instances as usize).saturating_sub(n_volumes),
            returning_volumes: Vec::new(),
            n_lacking: count,
            vacated: Vec::new(),
            predecessor: None,
            failed_on: None,
            is_deferred: false,
            digest: 0,
            // The number of the cluster's latest launch. Later launches of these instances reduce the demand.
            counted_at: Generation(self.inputs.catalog.state.counters().generation),
        }
    }

    /// The reason why no instance of a definition may be launched, if any.
    pub(super) fn refusal(&self, definition: &Definition) -> Option<LaunchHold> {
        if let Err(error) = definition.constraints() {
            return Some(LaunchHold::Refused(error.to_string()));
        }
        if let Some(reason) = definition.app.unsupported() {
            return Some(LaunchHold::Refused(reason.to_owned()));
        }
        if let Err(denial) = (self.inputs.authorize)(definition) {
            return Some(LaunchHold::Refused(denial.to_string()));
        }
        definition.is_blocked().then_some(LaunchHold::BeforeDeploy)
    }
}

/// Whether an instance of the newest configuration shows that a change has begun.
fn has_begun(change: &Change, newest: &Definition, counted: &[&Instance]) -> bool {
    // Scaling keeps the configuration, so such instances may be older than the change.
    let is_plain_scaling =
        change.action == Action::Scale && !newest.app.every_agent && !newest.progress.is_gated();
    !is_plain_scaling && counted.iter().any(|it| it.labels.config == newest.config)
}

/// The number of instances of its own configuration that a definition still lacks.
fn n_lacking(definition: &Definition, counted: &[&Instance]) -> usize {
    let current = counted
        .iter()
        .filter(|it| it.labels.config == definition.config);
    (definition.app.instances as usize).saturating_sub(current.count())
}

/// The idle volumes that instances return to: those that were used last, and no more than the app lacks. The volumes of
/// an instance whose task is ending, or whose end is not acknowledged yet, still count as used.
fn resumable_volumes(
    service: &Service,
    definition: &Definition,
    usable: impl Fn(&&Arc<VolumeSet>) -> bool,
) -> Vec<Arc<VolumeSet>> {
    let instance_ids: BTreeSet<&str> = service.instances.keys().map(instance_of).collect();
    let sets = service.volumes.values().filter(usable).cloned();
    let (used, mut idle): (Vec<_>, Vec<_>) =
        sets.partition(|it| instance_ids.contains(it.instance.as_str()));
    idle.sort_by_cached_key(|it| service.resumption_rank(it));
    idle.truncate((definition.app.instances as usize).saturating_sub(used.len()));
    idle
}

/// Whether an instance is unreachable and to be replaced: immediately if it is outdated, otherwise after its timeout.
/// Giving up does not kill it: it may be the only one that serves when its agent returns.
fn is_given_up(inputs: Inputs<'_>, newest: &Definition, instance: &Instance) -> bool {
    let Some(unreachable_since) = inputs.catalog.unreachable_since(instance) else {
        return false;
    };
    let is_outdated = instance.labels.config != newest.config;
    if is_outdated {
        return true;
    }
    newest.app.unreachable_timeouts().is_some_and(|timeouts| {
        let timeout = DurationMs::from_secs(timeouts.inactive_after_seconds.into());
        inputs.now.since(unreachable_since) >= timeout
    })
}

/// Whether an instance was unreachable and its agent has only just reregistered. Its status may then still be the one
/// from before the partition.
pub(super) fn has_just_returned(inputs: Inputs<'_>, instance: &Instance) -> bool {
    if instance.reached(TaskState::Unreachable).is_none() {
        return false;
    }
    let agent = inputs.catalog.state.agent(&instance.task.agent);
    let reregistered = agent.and_then(|agent| agent.reregistered);
    reregistered.is_some_and(|time| time.0.abs_diff(inputs.wall.0) < RETURN_REPORT_MS)
}
