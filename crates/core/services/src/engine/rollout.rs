//! The rolling update rule: the next kills and launches of an app, within its upgrade bounds.
//!
//! Starting, scaling, upgrading, rolling back, evacuating and replacing failed instances all use `roll_out`.
//!
//! An app of 3 instances with `minimumHealthCapacity: 1` and room for one more is upgraded like this:
//!
//! | old, serving | new, starting | new, serving | step |
//! |---|---|---|---|
//! | 3 | 0 | 0 | launch one; a kill would leave fewer than 3 that serve |
//! | 3 | 1 | 0 | nothing: no slot is free |
//! | 3 | 0 | 1 | kill an old one; its end frees the slot for the next launch |
//!
//! An instance is *current* if it has the configuration that is rolled out, and otherwise outdated. A *free slot* is
//! the upgrade strategy's permission for one more instance to exist.
//!
//! This file counts the launches, and lists the instances that should go, in order. `KillSelector` then decides which
//! of those can go in this step without violating `minimumHealthCapacity`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Demand;
use super::free_slots::free_slots;
use super::kill_order::{keep_groups_even, put_replaced_last};
use super::kill_selector::KillSelector;
use super::reconcile::{AppDecision, Reconciler, n_lacking};
use crate::rollout::{InstanceScope, Mode, Share};
use crate::{Definition, Instance};

/// The next kills and launches of one app.
#[derive(Debug)]
struct RolloutStep<'a> {
    kills: Vec<&'a Instance>,
    n_launches: usize,
    /// The instance that has to stop before its successor starts. It is stopped once the planner has room for the successor.
    predecessor: Option<&'a Instance>,
}

impl<'a> Reconciler<'_, 'a> {
    /// The step of an app that only starts or grows, from its counts alone: a round must not visit the instances of
    /// every starting app. `None` unless all of them are current, starting or running, and stay where they are.
    pub(super) fn grow(&self, share: &Share) -> Option<AppDecision<'a>> {
        let definition = &share.definition;
        let instances = &self.service.instances;
        let counts = self.service.counts();
        let only_grows = share.mode == Mode::Roll
            && share.scope == InstanceScope::All
            && !definition.app.every_agent
            && counts.staged + counts.running == instances.len()
            && counts.on_draining_agents == 0
            && instances
                .by_config
                .keys()
                .all(|it| *it == definition.config);
        let n_lacking = (definition.app.instances as usize)
            .checked_sub(instances.len())
            .filter(|_| only_grows)?;
        let demand = if n_lacking > 0
            && let Some(hold) = self.launch_refusal(definition)
        {
            self.demand_if_any(definition, n_lacking, Some(hold))
        } else {
            let n_slots = definition.app.upgrade_bounds().active_max;
            let step = RolloutStep {
                kills: Vec::new(),
                n_launches: n_lacking.min(n_slots.saturating_sub(instances.len())),
                predecessor: None,
            };
            self.demand_for_step(definition, &step, n_lacking, share.scope)
        };
        Some(AppDecision {
            demand,
            ..AppDecision::default()
        })
    }

    /// Takes one step of the rolling update towards a share of the goal. It kills none of `spared`.
    pub(super) fn roll_out(
        &self,
        share: &Share,
        active: &[&'a Instance],
        spared: &[&'a Instance],
    ) -> AppDecision<'a> {
        let definition = &share.definition;
        let scope = share.scope;
        if definition.app.every_agent {
            return self.cover_agents(definition, active);
        }
        let mut counted = self.counted_instances(definition, active);
        counted.retain(|it| scope.contains(it));
        let n_lacking = n_lacking(definition, &counted);
        // An app that allows a single instance kills an unreachable one as soon as its successor runs.
        let mut decision = AppDecision {
            kills: self.replaced_single_instances(definition, active),
            ..AppDecision::default()
        };
        let must_move =
            definition.app.instances > 0 && counted.iter().any(|it| it.must_move(definition));
        let n_launches = n_lacking.max(usize::from(must_move));
        if n_launches > 0
            && let Some(hold) = self.launch_refusal(definition)
        {
            // Nothing is killed that could not be replaced.
            decision.demand = self.demand_if_any(definition, n_launches, Some(hold));
            return decision;
        }
        let step = self.next_step(definition, counted, scope, spared);
        decision.demand = self.demand_for_step(definition, &step, n_lacking, scope);
        decision.kills.extend(step.kills);
        decision
    }

    /// `counted` are the instances that have not ended, are not being killed, and were not given up as unreachable.
    fn next_step(
        &self,
        definition: &Definition,
        mut counted: Vec<&'a Instance>,
        scope: InstanceScope,
        spared: &[&'a Instance],
    ) -> RolloutStep<'a> {
        let n_free_slots = free_slots(definition, self.service, &counted, scope);
        let mut selector = KillSelector::new(self, definition, &counted);
        self.sort_best_first(definition, &mut counted);
        let candidates = KillCandidates::new(definition, counted);
        let n_launches = n_launches_needed(definition, &candidates).min(n_free_slots);

        let spared: BTreeSet<_> = spared.iter().map(|it| it.id()).collect();
        let unwanted = candidates.unwanted.into_iter().rev();
        selector.select_unwanted(unwanted.filter(|it| !spared.contains(it.id())));
        selector.select_moved(
            candidates.to_move.into_iter().rev(),
            candidates.n_current,
            self.has_exact_count(definition, scope),
        );
        RolloutStep {
            kills: selector.kills,
            n_launches,
            predecessor: selector.predecessor,
        }
    }

    /// Whether the app has exactly as many tasks as it wants instances, so that no replacement is under way. Tasks that
    /// are ending or were given up count too.
    fn has_exact_count(&self, definition: &Definition, scope: InstanceScope) -> bool {
        let tasks = self.service.instances.values();
        tasks.filter(|it| scope.contains(it)).count() == definition.app.instances as usize
    }

    /// The request to the planner. If the app lacks 5 instances and has 2 free slots, it is for 2 launches, and has the
    /// planner keep the resources of ending instances for 5 successors.
    fn demand_for_step(
        &self,
        definition: &Arc<Definition>,
        step: &RolloutStep<'_>,
        n_lacking: usize,
        scope: InstanceScope,
    ) -> Option<Demand> {
        let n_successors = match step.predecessor {
            // The predecessor's own successor is counted only once the predecessor has stopped.
            Some(_) => step.n_launches,
            None => step.n_launches.max(n_lacking),
        };
        // A predecessor needs a demand even without a launch, so that the planner finds resources for its successor.
        if n_successors == 0 && step.predecessor.is_none() {
            return None;
        }
        Some(Demand {
            n_lacking: n_successors,
            inherits_resources_of: scope,
            predecessor: step.predecessor.map(|it| Arc::clone(&it.task)),
            ..self.new_demand(definition, step.n_launches, None)
        })
    }
}

/// The instances that should go. Each list ends with the one to kill first.
struct KillCandidates<'a> {
    /// The surplus instances, then the outdated ones.
    unwanted: Vec<&'a Instance>,
    /// The current instances on draining agents, unless persistent volumes tie them there.
    to_move: Vec<&'a Instance>,
    /// The number of all current instances, whether they stay or go.
    n_current: usize,
}

impl<'a> KillCandidates<'a> {
    fn new(definition: &Definition, best_first: Vec<&'a Instance>) -> Self {
        let app = &definition.app;
        let wanted = app.instances as usize;
        let (current, outdated): (Vec<_>, Vec<_>) = best_first
            .into_iter()
            .partition(|it| it.runs_config_of(definition));
        let n_current = current.len();
        let (mut to_move, mut staying): (Vec<_>, Vec<_>) =
            current.into_iter().partition(|it| it.must_move(definition));
        if n_current > wanted && !app.constraints.is_empty() {
            // The extra instance may be the replacement of one that moves. Under constraints, the instance to kill is
            // the one whose place (such as its rack) the replacement has taken.
            put_replaced_last(definition, &staying, &mut to_move);
        }
        if staying.len() > wanted {
            // In this order, the instances that remain are evenly spread under a GROUP_BY constraint.
            keep_groups_even(definition, &mut staying);
        }
        let surplus = staying.into_iter().skip(wanted);
        Self {
            unwanted: surplus.chain(outdated).collect(),
            to_move,
            n_current,
        }
    }
}

/// The launches that bring the current instances up to the app's count, or else move one off a draining agent.
///
/// One instance at a time is moved, by launching its replacement while it still runs. That launch may not preempt jobs,
/// so it waits for the launches of missing instances, which may.
fn n_launches_needed(definition: &Definition, candidates: &KillCandidates<'_>) -> usize {
    let wanted = definition.app.instances as usize;
    let moves_one = !candidates.to_move.is_empty() && candidates.n_current >= wanted;
    let n_extra = usize::from(moves_one);
    (wanted + n_extra).saturating_sub(candidates.n_current)
}
