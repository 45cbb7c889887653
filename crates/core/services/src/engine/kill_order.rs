//! The order in which an app's instances are killed. Each function moves the instances to kill first to the end of a
//! list.

use regency_workload::constraint::ConstraintCounts;

use super::reconcile::Reconciler;
use super::unreachable::agent_just_returned;
use crate::app::KillSelection;
use crate::{Definition, Instance};

impl Reconciler<'_, '_> {
    /// Sorts from the instance to keep longest to the one to kill first. Among instances in the same condition, the
    /// app's `killSelection` decides by age. An instance with data is as old as its volume.
    pub(super) fn sort_best_first(&self, definition: &Definition, instances: &mut [&Instance]) {
        let service = self.service;
        instances.sort_by_cached_key(|it| {
            let volume_rank = service
                .volumes_of(it.id())
                .map(|set| service.resumption_rank(set));
            (volume_rank, it.task.generation)
        });
        if definition.app.kill_selection == KillSelection::OldestFirst {
            instances.reverse();
        }
        // The sort is stable, and `true` sorts last. The status of an instance whose agent has just returned may be stale.
        instances.sort_by_key(|it| {
            (
                !it.is_serving(),
                !it.is_live_and_reachable(),
                agent_just_returned(self.inputs, it),
                it.must_move(definition) && !it.runs_config_of(definition),
            )
        });
    }
}

/// Finds an instance in `to_move` whose replacement has already been launched, and moves it to the end.
///
/// Both lists hold instances with the app's current configuration. `to_move` has those that must leave draining agents,
/// and `current` has the others, including the replacements.
///
/// Replacements are placed as if all of `to_move` were gone. With one instance allowed per rack, a replacement may thus
/// start in the rack of an old instance. That one then violates the constraint, which is how it is recognized here.
pub(super) fn put_replaced_last(
    definition: &Definition,
    current: &[&Instance],
    to_move: &mut [&Instance],
) {
    let constraints = definition.constraints().unwrap_or_default();
    let is_replaced = |instance: &&Instance| {
        let others = current
            .iter()
            .chain(&*to_move)
            .filter(|it| it.id() != instance.id());
        let counts = ConstraintCounts::new(constraints, others.map(|it| &*it.host));
        counts
            .first_violated_index(&instance.host, definition.app.instances as usize)
            .is_some()
    };
    if let Some(index) = to_move.iter().rposition(is_replaced) {
        // The instance at `index` goes to the end, and the others keep their order.
        to_move[index..].rotate_left(1);
    }
}

/// Moves the first instance of each group of GROUP_BY to the front, then the second of each, and so on. Serving
/// instances stay before all others. The surplus is then cut from the end, which leaves the groups even.
pub(super) fn keep_groups_even(definition: &Definition, instances: &mut Vec<&Instance>) {
    let mut spread = ConstraintCounts::new(
        definition.constraints().unwrap_or_default(),
        std::iter::empty(),
    );
    let mut ranked = Vec::new();
    for instance in instances.drain(..) {
        ranked.push((spread.n_tasks_in_same_groups(&instance.host), instance));
        spread.add(&instance.host);
    }
    ranked.sort_by_key(|(rank, it)| (!it.is_serving(), *rank));
    instances.extend(ranked.into_iter().map(|(_, it)| it));
}
