//! The step of a rollout whose candidate has passed its gates, and has yet to serve.
//!
//! Until then the fallback replaces old instances that end or must move. Otherwise a broken upgrade would lose the app
//! one crash at a time, and hold up every drain. The two versions share the free slots.

use regency_types::DurationMs;

use super::Demand;
use super::reconcile::{AppDecision, Reconciler};
use crate::rollout::{InstanceScope, Share};
use crate::{Definition, Instance};

/// After this time, an instance of the candidate that does not serve gives its slot to an old one that must move.
const START_TIME_MAX: DurationMs = DurationMs::from_secs(60);

impl<'a> Reconciler<'_, 'a> {
    /// Old instances with a higher generation than `generation` are replacements, which get time to start.
    pub(super) fn roll_out_beside_fallback(
        &self,
        newest: &Share,
        old: &Share,
        generation: u64,
        active: &[&'a Instance],
    ) -> AppDecision<'a> {
        let candidate = &newest.definition;
        let counted = self.counted_instances(candidate, active);
        let is_stuck = |it: &Instance| {
            it.runs_config_of(candidate)
                && self.inputs.now.since(it.task.launched) >= START_TIME_MAX
        };
        // A candidate that starts as it should empties the agent by itself.
        let moves_old = self.service.failures().is_some()
            || counted
                .iter()
                .all(|it| !it.runs_config_of(candidate) || is_stuck(it));
        let (leaving, mut kept): (Vec<_>, Vec<_>) = counted
            .iter()
            .copied()
            .filter(|it| old.scope.contains(it))
            .filter(|it| {
                let is_replacement =
                    it.runs_config_of(&old.definition) && it.task.generation.0 > generation;
                is_replacement || !self.is_known_to_be_down(it)
            })
            .partition(|it| moves_old && it.must_move(candidate));
        let n_wanted = old.definition.app.instances as usize;
        self.sort_best_first(candidate, &mut kept);
        kept.truncate(n_wanted);
        let mut decision = self.roll_out(newest, active, &kept);

        // One instance moves at a time.
        let n_lacking = n_wanted - kept.len();
        let n_lacking = n_lacking.saturating_sub(leaving.len().saturating_sub(1));
        if n_lacking == 0 {
            return decision;
        }
        let n_free_slots = self.free_slots(candidate, &counted);
        let is_slot_coming =
            !decision.kills.is_empty() || counted.len() < self.service.instances.len();
        if n_free_slots == 0 && !is_slot_coming && !leaving.is_empty() {
            let stuck = counted
                .iter()
                .filter(|it| is_stuck(it) && self.is_known_to_be_down(it));
            decision
                .kills
                .extend(stuck.max_by_key(|it| it.task.generation));
        }
        // The free slots go to the old version first. The room of an ended instance goes to the candidate for one try,
        // since that may be the fix for the crash.
        let n_old_slots = n_lacking.min(n_free_slots);
        let newest_demand = decision.demand.as_mut().filter(|it| it.hold.is_none());
        let old_inherits_room = self.was_tried(candidate) || newest_demand.is_none();
        if let Some(demand) = newest_demand {
            demand.count = demand.count.min(n_free_slots - n_old_slots);
            if old_inherits_room {
                demand.inherits_resources_of = InstanceScope::OfConfig(candidate.config);
            }
        }
        decision.fallback = Some(Demand {
            is_fallback: true,
            n_lacking,
            inherits_resources_of: if old_inherits_room {
                old.scope
            } else {
                InstanceScope::Empty
            },
            ..self.new_demand(
                &old.definition,
                n_old_slots,
                self.launch_refusal(&old.definition),
            )
        });
        decision
    }

    /// Whether an instance of the candidate exists or has failed.
    fn was_tried(&self, candidate: &Definition) -> bool {
        let mut instances = self.service.instances.values();
        self.service.failures().is_some() || instances.any(|it| it.runs_config_of(candidate))
    }
}
