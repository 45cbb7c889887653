//! Reconciliation of one app: the kills and the demands that bring its instances to the goal of its rollout.
//!
//! An active instance is *counted* towards the app's `instances`, unless it was given up as unreachable.

use super::directives::DeploymentDirectives;
use super::unreachable::agent_just_returned;
use super::{Demand, LaunchHold, RoundInputs};
use crate::rollout::{Goal, Holds, Mode, Phase, Share, goal};
use crate::{Definition, Instance, Service};

/// The inputs for one app.
pub(super) struct Reconciler<'r, 'a> {
    pub(super) inputs: RoundInputs<'r>,
    /// The orders of the running deployments: which tasks are killed.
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

impl<'a> Reconciler<'_, 'a> {
    /// Kills the instances that deployments name explicitly, and reconciles the others.
    pub(super) fn decide(&self) -> AppDecision<'a> {
        // A restored cluster postpones these kills until its agents have reported.
        let requested_ids = if self.directives.awaits_agents_after_restore {
            None
        } else {
            self.directives.kills.get(&self.service.id)
        };
        let holds = Holds {
            awaits_agents: self.directives.awaits_agents_after_restore,
            awaits_turn: self.service.awaits_turn(self.inputs.catalog),
        };
        let goal = goal(self.service, holds);
        if let Goal::Run {
            newest,
            fallback: None,
        } = &goal
            && requested_ids.is_none()
            && !holds.awaits_turn
            && let Some(decision) = self.grow(newest)
        {
            return decision;
        }
        let instances = self.service.instances.values().map(AsRef::as_ref);
        let (requested_kills, active): (Vec<_>, Vec<_>) = instances
            .filter(|it| it.is_active())
            .partition(|it| requested_ids.is_some_and(|ids| ids.contains(it.id())));
        let mut decision = self.approach_goal(goal, holds, &active);
        // The requested kills go first.
        decision.kills.splice(..0, requested_kills);
        decision
    }

    fn approach_goal(&self, goal: Goal, holds: Holds, active: &[&'a Instance]) -> AppDecision<'a> {
        let (newest, fallback) = match goal {
            Goal::Leave => return AppDecision::default(),
            Goal::Stop => return self.kill_deleted_instances(active),
            Goal::Run { newest, fallback } => (newest, fallback),
        };
        let counted = self.counted_instances(&newest.definition, active);
        let mut decision = match fallback {
            None => self.approach_share(&newest, active),
            Some(
                old @ Share {
                    mode: Mode::Fill { generation },
                    ..
                },
            ) if newest.mode == Mode::Roll => {
                self.roll_out_beside_fallback(&newest, &old, generation, active)
            }
            Some(old) => {
                let mut decision = self.approach_share(&newest, active);
                let old = self.approach_share(&old, active);
                decision.kills.splice(..0, old.kills);
                decision.fallback = old.demand.map(|demand| {
                    // An instance that must never run twice is not replaced, whatever its own version says.
                    let count_max = match newest.definition.app.waits_for_unreachable() {
                        true => self.free_slots(&newest.definition, active),
                        false => usize::MAX,
                    };
                    Demand {
                        is_fallback: true,
                        count: demand.count.min(count_max),
                        ..demand
                    }
                });
                decision
            }
        };
        if let Some(wanted) = self
            .service
            .definition()
            .filter(|_| holds.awaits_turn && decision.demand.is_none())
        {
            decision.demand =
                self.demand_if_any(wanted, n_lacking(wanted, &counted), Some(self.hold()));
        }
        decision
    }

    fn approach_share(&self, share: &Share, active: &[&'a Instance]) -> AppDecision<'a> {
        let definition = &share.definition;
        let counted = || self.counted_instances(definition, active);
        let (count, hold) = match share.mode {
            Mode::Roll => return self.roll_out(share, active, &[]),
            Mode::Wait => (n_lacking(definition, &counted()), Some(self.hold())),
            Mode::Fill { .. } => {
                let counted = counted();
                let n_ended = (definition.app.instances as usize).saturating_sub(counted.len());
                let count = n_ended.min(self.free_slots(definition, &counted));
                (count, self.launch_refusal(definition))
            }
        };
        AppDecision {
            demand: self.demand_if_any(definition, count, hold),
            ..AppDecision::default()
        }
    }

    /// What the newest version waits for, as the queue shows it.
    fn hold(&self) -> LaunchHold {
        if self.directives.awaits_agents_after_restore {
            let reason =
                "the restored cluster waits for the reports of its agents; see 'regency status'";
            return LaunchHold::Refused(reason.to_owned());
        }
        if let Some(reason) = self.service.hold_reason() {
            return LaunchHold::Refused(reason);
        }
        let is_halted = matches!(self.service.rollout.phase(), Phase::Halted(_));
        match self.inputs.catalog.awaited_app(&self.service.id) {
            Some(app) if !is_halted => LaunchHold::Dependency(app.clone()),
            _ => LaunchHold::BeforeDeploy,
        }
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

    /// Whether an instance neither serves nor gets traffic. If its agent has just returned from a partition, that is not known yet: the
    /// instance may have become healthy in the meantime.
    pub(super) fn is_known_to_be_down(&self, instance: &Instance) -> bool {
        !instance.may_serve()
            && !self.service.takes_traffic(instance)
            && !agent_just_returned(self.inputs, instance)
    }
}

/// The number of instances of its own configuration that a definition still lacks.
pub(super) fn n_lacking(definition: &Definition, counted: &[&Instance]) -> usize {
    let current = counted.iter().filter(|it| it.runs_config_of(definition));
    (definition.app.instances as usize).saturating_sub(current.count())
}
