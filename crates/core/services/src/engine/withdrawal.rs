//! The two halves of a kill in an app with `shutdownDelaySeconds`: the withdrawal, and later the signal.

use regency_state::{ClaimChange, Transaction, Withdrawal};
use regency_types::{TaskId, TaskState};
use regency_workload::Call;

use super::{Inputs, ROUND_MAX, Round};
use crate::Catalog;

/// Replaces the kills and stops of such apps by withdrawals, and adds the signals that are due.
pub(super) fn delay_kills(inputs: Inputs<'_>, round: &mut Round) {
    let catalog = inputs.catalog;
    let mut unclaimed = Transaction::default();
    for call in std::mem::take(&mut round.calls) {
        if let Call::Kill(task) = &call
            && let Some(withdrawal) = withdrawal(catalog, task)
        {
            unclaimed.withdrawals.push(withdrawal);
        } else {
            round.calls.push(call);
        }
    }
    if !unclaimed.withdrawals.is_empty() {
        round.withdrawals.push(unclaimed);
    }
    for stop in std::mem::take(&mut round.stops) {
        match withdrawal(catalog, &stop.task) {
            Some(withdrawal) => round.withdrawals.push(Transaction {
                withdrawals: vec![withdrawal],
                claims: stop.claim.into_iter().map(ClaimChange::Put).collect(),
                ..Transaction::default()
            }),
            None => round.stops.push(stop),
        }
    }
    let due = catalog
        .withdrawn
        .iter()
        .take_while(|(time, _)| *time <= inputs.now);
    round.calls.extend(
        due.take(ROUND_MAX)
            .map(|(_, task)| Call::Kill(task.clone())),
    );
}

/// `None` also for an instance that does not run, and so is in no list.
fn withdrawal(catalog: &Catalog, task: &TaskId) -> Option<Withdrawal> {
    let instance = catalog
        .instances
        .get(task)
        .filter(|it| it.task.state == TaskState::Running)?;
    // Such an instance is in no list either, and its successor waits for its end.
    if !instance.passes_checks()
        && catalog
            .definition(instance.app())
            .is_some_and(|it| !it.app.may_overlap())
    {
        return None;
    }
    Some(Withdrawal {
        delay: catalog.service(instance.app())?.shutdown_delay()?,
        task: instance.task.key.clone(),
    })
}
