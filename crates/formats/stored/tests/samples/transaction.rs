//! The sample of a transaction, which is made of the samples of its parts.

use regency_state::model::PendingKill;
use regency_state::{Command, State, Transaction, Withdrawal};
use regency_types::{ClusterTime, DurationMs};

pub(super) fn command(parts: &[Command]) -> Command {
    let mut all = Transaction::default();
    for part in parts.iter().cloned() {
        match part {
            Command::WriteDocuments(it) => all.writes.extend(it.writes),
            Command::AcceptOffers(it) => all.accepts.push(it),
            Command::KillTask(it) => all.kills.push(it),
            Command::AcknowledgeUpdate(it) => all.acknowledgements.push(it),
            _ => {}
        }
    }
    Command::Transaction(all)
}

pub(crate) fn withdrawal() -> Command {
    let task = super::state().to_parts().tasks[0].key.clone();
    Command::Transaction(Transaction {
        withdrawals: vec![Withdrawal {
            task,
            delay: DurationMs(10_000),
        }],
        ..Transaction::default()
    })
}

pub(crate) fn state_with_withdrawal() -> State {
    let mut parts = super::state().to_parts();
    parts.feature_level = 16;
    parts.tasks[0].kill = Some(Box::new(PendingKill {
        grace: None,
        command_seq: 0,
        signal_at: Some(ClusterTime(70_000)),
    }));
    State::from_parts(parts).expect("the sample's records fit together")
}
