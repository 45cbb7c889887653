//! The two halves of a kill in an app with `shutdownDelaySeconds`: the withdrawal, and later the signal.
//!
//! A withdrawn instance still runs, but has left the endpoints, so proxies stop sending it requests before it gets SIGTERM.
//!
//! A *stop* is a kill that is committed together with a *claim*, which keeps resources for the instance's successor. The
//! withdrawal that replaces a stop carries that claim.

use regency_state::{ClaimChange, Transaction, Withdrawal};
use regency_types::{ClusterTime, DurationMs, TaskId, TaskState};
use regency_workload::Call;

use super::{ROUND_MAX, Round, RoundInputs};
use crate::{Catalog, Version};

/// Edits `round`, the decisions of one pass of the service engine: replaces the kills and stops of such apps by
/// withdrawals, and adds a kill for up to `ROUND_MAX` withdrawn instances whose delay is over.
pub(super) fn withdraw_before_killing(inputs: RoundInputs<'_>, round: &mut Round) {
    replace_kills(inputs.catalog, round);
    replace_stops(inputs.catalog, round);
    add_due_kills(inputs, round);
}

/// Replaces kills by withdrawals, all in one transaction.
fn replace_kills(catalog: &Catalog, round: &mut Round) {
    let mut without_claims = Transaction::default();
    for call in std::mem::take(&mut round.calls) {
        if let Call::Kill(task) = &call
            && let Some(withdrawal) = withdrawal(catalog, task)
        {
            without_claims.withdrawals.push(withdrawal);
        } else {
            round.calls.push(call);
        }
    }
    if !without_claims.withdrawals.is_empty() {
        round.withdrawals.push(without_claims);
    }
}

/// Replaces stops by withdrawals, each in one transaction with the stop's claim.
fn replace_stops(catalog: &Catalog, round: &mut Round) {
    for stop in std::mem::take(&mut round.stops) {
        match withdrawal(catalog, &stop.task) {
            Some(withdrawal) => round.withdrawals.push(Transaction {
                withdrawals: vec![withdrawal],
                claims: vec![ClaimChange::Put(stop.claim)],
                ..Transaction::default()
            }),
            None => round.stops.push(stop),
        }
    }
}

fn add_due_kills(inputs: RoundInputs<'_>, round: &mut Round) {
    let due = inputs
        .catalog
        .kill_signal_times
        .iter()
        .filter(|(signal_at, task)| {
            *signal_at <= inputs.now || is_delay_cut_short(inputs, task, *signal_at)
        });
    round.calls.extend(
        due.take(ROUND_MAX)
            .map(|(_, task)| Call::Kill(task.clone())),
    );
}

/// Whether the signal is due before `signal_at`, because a user has lowered the delay. If an instance was withdrawn for
/// an hour and a new version sets 10 seconds, the instance is killed 10 seconds after that version was written.
fn is_delay_cut_short(inputs: RoundInputs<'_>, task: &TaskId, signal_at: ClusterTime) -> bool {
    let instance = inputs.catalog.instances.get(task);
    let newest = instance.and_then(|it| inputs.catalog.definition(it.app()));
    let Some(newest) = newest else {
        return false;
    };
    let delay = DurationMs::from_secs(newest.app.shutdown_delay_seconds.unwrap_or(0).into());

    // The delay was lowered if more time remains than the whole new delay. This is measured in cluster time, the clock
    // of the replicated log, because `signal_at` is.
    //
    // `inputs.now` may have been read before the instance was withdrawn, so it is advanced to the time of the newest
    // state. Otherwise an unchanged delay could look lowered.
    let cluster_now = inputs.now.max(inputs.catalog.newest_state.now());
    let is_lowered = cluster_now + delay < signal_at;

    // The new delay counts from when the version was written. That is a wall-clock time, so the wall clock is used
    // here.
    let Version(written_at) = newest.version;
    let has_new_delay_passed = || written_at.0 + delay.0 <= inputs.wall.0;
    is_lowered && has_new_delay_passed()
}

/// The withdrawal that precedes the kill of a task; `None` if the task is to be killed immediately, as when it is not
/// running or its app has no delay.
fn withdrawal(catalog: &Catalog, task: &TaskId) -> Option<Withdrawal> {
    let instance = catalog
        .instances
        .get(task)
        .filter(|it| it.task.state == TaskState::Running)?;
    let successor_must_wait = || {
        let newest = catalog.definition(instance.app());
        newest.is_some_and(|it| !it.app.allows_extra_instances())
    };
    // For an instance that fails its checks and gets no requests, a delay would only postpone its successor.
    let service = catalog.service(instance.app())?;
    if !instance.passes_checks() && !service.takes_traffic(instance) && successor_must_wait() {
        return None;
    }
    Some(Withdrawal {
        delay: service.shutdown_delay()?,
        task: instance.task.key.clone(),
    })
}
