//! The rolling update rule: the next kills and launches of an app, within its upgrade bounds.
//!
//! Starting, scaling, upgrading, rolling back, evacuating and replacing failed instances all use the function `next_step`.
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

use super::kill_order::{keep_groups_even, put_replaced_last, sort_best_first};
use super::kill_selector::KillSelector;
use crate::{Definition, Instance};

/// The next kills and launches of one app.
#[derive(Debug)]
pub(super) struct RolloutStep<'a> {
    pub(super) kills: Vec<&'a Instance>,
    pub(super) n_launches: usize,
    /// The instance that has to stop before its successor starts. It is stopped once the planner has room for the successor.
    pub(super) predecessor: Option<&'a Instance>,
}

/// The situation of an app before a step.
#[derive(Clone, Copy)]
pub(super) struct StepInputs<'r> {
    /// The version that is rolled out.
    pub(super) definition: &'r Definition,
    pub(super) n_free_slots: usize,
    /// Whether this leader can trust the status of an instance. It cannot while the agent is disconnected.
    pub(super) has_trusted_status: &'r dyn Fn(&Instance) -> bool,
    /// Whether the agent of an instance was unreachable until a moment ago.
    pub(super) agent_just_returned: &'r dyn Fn(&Instance) -> bool,
    /// Whether the app has exactly as many tasks as it wants instances. Only then may an instance on a draining agent
    /// be stopped before its successor starts.
    pub(super) has_exact_count: bool,
}

/// Decides the next step. `active` are the instances that have not ended, are not being killed, and were not given up
/// as unreachable.
pub(super) fn next_step<'a>(
    inputs: StepInputs<'_>,
    mut active: Vec<&'a Instance>,
) -> RolloutStep<'a> {
    let StepInputs {
        definition,
        n_free_slots,
        has_trusted_status,
        agent_just_returned,
        has_exact_count,
    } = inputs;
    let app = &definition.app;
    let wanted = app.instances as usize;

    // Step 1: count the healthy instances. An instance is *serving* according to its last reported status, but counts
    // as *healthy* only if that status can be relied on.
    let is_healthy =
        |it: &Instance| it.is_serving() && has_trusted_status(it) && !agent_just_returned(it);
    let n_healthy = active.iter().filter(|it| is_healthy(it)).count();
    let n_active = active.len();
    let has_untrusted_serving_instance = active
        .iter()
        .any(|it| it.is_serving() && !has_trusted_status(it));

    // Step 2: divide the instances into those that are outdated, must move or stay, and count the launches.
    sort_best_first(definition, &mut active, agent_just_returned);
    let (mut current, outdated): (Vec<_>, Vec<_>) = active
        .into_iter()
        .partition(|it| it.runs_config_of(definition));
    let n_current = current.len();
    // Each current instance either moves or stays. Those on draining agents must move, unless persistent volumes tie
    // them there.
    let mut to_move: Vec<_> = current
        .extract_if(.., |it| {
            it.is_on_draining_agent && !app.has_persistent_volumes()
        })
        .collect();
    let mut staying = current;
    let n_launches = n_launches_needed(wanted, n_current, &to_move).min(n_free_slots);

    // Step 3: order the candidates for kills. They are taken from the end of each list, so the instances that should go
    // first are put last.
    if n_current > wanted && !app.constraints.is_empty() {
        // The extra instance may be the replacement of one that moves. Under constraints, the instance to kill is the
        // one whose place (such as its rack) the replacement has taken.
        put_replaced_last(definition, &staying, &mut to_move);
    }
    if staying.len() > wanted {
        // There are too many instances even without those that move. In this order, the instances that remain are
        // evenly spread under a GROUP_BY constraint.
        keep_groups_even(definition, &mut staying);
    }
    let surplus = staying.into_iter().skip(wanted);

    // Step 4: choose the kills. While healthy instances are scarce, the selector also spares those that merely *may
    // serve*. For example, an instance may have become healthy during a partition, which its agent reports only after
    // its return.
    let may_serve = |it: &Instance| it.may_serve() || agent_just_returned(it);
    let mut selector = KillSelector {
        definition,
        is_healthy: &is_healthy,
        may_serve: &may_serve,
        n_healthy,
        kills: Vec::new(),
        predecessor: None,
    };
    // Surplus and outdated instances go as long as enough healthy ones remain. From `n_active` the selector knows
    // whether an instance needs a successor. The flag keeps an app with volumes from giving up a healthy instance in
    // favour of one that may be dead.
    let unwanted_worst_first = surplus.chain(outdated).rev();
    selector.select_unwanted(
        unwanted_worst_first,
        n_active,
        has_untrusted_serving_instance,
    );
    // An instance on a draining agent can go once it has a replacement, that is, when `n_current` exceeds `wanted`. If
    // the app allows no extra instance, it can become the `predecessor` instead.
    selector.select_moved(to_move.into_iter().rev(), n_current, has_exact_count);
    RolloutStep {
        kills: selector.kills,
        n_launches,
        predecessor: selector.predecessor,
    }
}

/// The launches that bring `n_current` instances, which include those `to_move` off draining agents, up to `wanted`.
///
/// One instance at a time is moved, by launching its replacement while it still runs. That launch may not preempt jobs,
/// so it waits for the launches of missing instances, which may.
fn n_launches_needed(wanted: usize, n_current: usize, to_move: &[&Instance]) -> usize {
    let moves_one = !to_move.is_empty() && n_current >= wanted;
    let n_extra = usize::from(moves_one);
    (wanted + n_extra).saturating_sub(n_current)
}
