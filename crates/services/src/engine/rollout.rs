//! The capacity rule: the next step from the instances that an app has to those that it should have.
//!
//! Starting, scaling, upgrading, rolling back and replacing what failed are all this one function.

use regency_types::AgentId;

use crate::app::KillSelection;
use crate::constraint::Spread;
use crate::{Definition, Instance};

#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) kills: Vec<&'a Instance>,
    pub(super) n_launches: usize,
}

/// `active` are the instances that have not ended, are not being killed, and were not given up.
pub(super) fn step<'a>(
    definition: &'a Definition,
    mut active: Vec<&'a Instance>,
    is_attached: &dyn Fn(&AgentId) -> bool,
) -> Step<'a> {
    let app = &definition.app;
    let (wanted, capacity) = (app.instances as usize, app.capacity());
    // The tasks of a dead agent look healthy until it is marked unreachable.
    let counts = |it: &Instance| it.is_serving() && is_attached(&it.task.agent);
    let mut n_healthy = active.iter().filter(|it| counts(it)).count();
    // The kills of this step make no room yet: they may be lost, or commit after the launches.
    let room = capacity.active_max.saturating_sub(active.len());

    // From the instance to keep longest to the one to kill first.
    active.sort_by_key(|it| it.task.generation);
    if app.kill_selection == KillSelection::OldestFirst {
        active.reverse();
    }
    active.sort_by_key(|it| !it.is_serving());
    let (mut current, outdated): (Vec<_>, Vec<_>) = active
        .into_iter()
        .partition(|it| it.marks.config == definition.config);
    let n_launches = wanted.saturating_sub(current.len()).min(room);
    if current.len() > wanted {
        keep_groups_even(definition, &mut current);
    }
    let surplus = current.into_iter().skip(wanted);

    let mut kills = Vec::new();
    for instance in surplus.chain(outdated).rev() {
        let n_others = n_healthy - usize::from(counts(instance));
        if !instance.is_serving() || n_others >= capacity.healthy_min {
            kills.push(instance);
            n_healthy = n_others;
        }
    }
    Step { kills, n_launches }
}

/// Moves the first instance of each group of GROUP_BY to the front, then the second of each, and so on.
fn keep_groups_even<'a>(definition: &'a Definition, instances: &mut Vec<&'a Instance>) {
    let mut spread = Spread::new(
        definition.constraints().unwrap_or_default(),
        std::iter::empty(),
    );
    let mut ranked = Vec::new();
    for instance in instances.drain(..) {
        ranked.push((spread.crowding(&instance.host), instance));
        spread.add(&instance.host);
    }
    ranked.sort_by_key(|(rank, it)| (!it.is_serving(), *rank));
    instances.extend(ranked.into_iter().map(|(_, it)| it));
}
