//! The rolling update rule: the next kills and launches of an app, within its upgrade bounds.
//!
//! Starting, scaling, upgrading, rolling back, evacuating and replacing failed instances all use the function `step`.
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

use super::kill_order::{keep_groups_even, put_replaced_last, sort_best_first};
use super::kill_selector::KillSelector;
use crate::{Definition, Instance};

/// The next kills and launches of one app.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) kills: Vec<&'a Instance>,
    pub(super) n_launches: usize,
    /// The instance that has to stop before its successor starts. It is stopped once the planner has room for the successor.
    pub(super) predecessor: Option<&'a Instance>,
}

/// Decides the next step.
///
/// - `active` are the instances that have not ended, are not being killed, and were not given up as unreachable.
/// - `is_confirmed` is whether this leader can trust the status of an instance.
/// - `has_just_returned` is whether its agent was unreachable until a moment ago.
/// - `has_exact_count` is whether the app has exactly as many tasks as it wants.
pub(super) fn step<'a>(
    definition: &Definition,
    mut active: Vec<&'a Instance>,
    n_free_slots: usize,
    is_confirmed: &dyn Fn(&Instance) -> bool,
    has_just_returned: &dyn Fn(&Instance) -> bool,
    has_exact_count: bool,
) -> Step<'a> {
    let app = &definition.app;
    let wanted = app.instances as usize;
    let is_healthy = |it: &Instance| it.is_serving() && is_confirmed(it) && !has_just_returned(it);
    let n_healthy = active.iter().filter(|it| is_healthy(it)).count();
    let n_active = active.len();
    let has_unconfirmed = active.iter().any(|it| it.is_serving() && !is_confirmed(it));

    sort_best_first(definition, &mut active, has_just_returned);
    let (mut current, outdated): (Vec<_>, Vec<_>) = active
        .into_iter()
        .partition(|it| it.labels.config == definition.config);
    let mut displaced: Vec<_> = current
        .extract_if(.., |it| it.is_displaced && !app.is_resident())
        .collect();
    let n_current = current.len() + displaced.len();
    if n_current > wanted && !app.constraints.is_empty() {
        put_replaced_last(definition, &current, &mut displaced);
    }
    let n_launches = n_launches_needed(wanted, n_current, &displaced).min(n_free_slots);
    if current.len() > wanted {
        keep_groups_even(definition, &mut current);
    }
    let surplus = current.into_iter().skip(wanted);

    // An instance may have become healthy during a partition, and its agent reports that only after its return.
    let may_serve = |it: &Instance| it.may_serve() || has_just_returned(it);
    let mut selector = KillSelector {
        definition,
        is_healthy: &is_healthy,
        may_serve: &may_serve,
        n_healthy,
        kills: Vec::new(),
        predecessor: None,
    };
    selector.select_unwanted(surplus.chain(outdated).rev(), n_active, has_unconfirmed);
    selector.select_displaced(displaced.into_iter().rev(), n_current, has_exact_count);
    Step {
        kills: selector.kills,
        n_launches,
        predecessor: selector.predecessor,
    }
}

/// The launches that bring `n_current` instances, which include the `displaced` ones, up to `wanted`.
///
/// One displaced instance at a time gets a replacement while it still runs. That launch may not preempt jobs, so it
/// waits for the launches of missing instances, which may.
fn n_launches_needed(wanted: usize, n_current: usize, displaced: &[&Instance]) -> usize {
    let replaces_displaced = !displaced.is_empty() && n_current >= wanted;
    (wanted + usize::from(replaces_displaced)).saturating_sub(n_current)
}
