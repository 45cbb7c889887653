//! Inputs and outputs of the service engine, without a master.

use regency_services::Unrestricted;
use regency_services::app::Defaults;
use regency_services::engine::Round;
use regency_services::request::Context;
use regency_state::{ClaimChange, Command, ExpireFilters, State, Transaction, WriteDocuments};
use regency_types::{ClusterTime, WallTime};
use regency_workload::stable_ports::PortRange;
use regency_workload::{Call, framework};

use crate::builtin;

/// Returns the context of a forced request by an unrestricted caller.
#[must_use]
pub fn context(now: ClusterTime, wall: WallTime) -> Context<'static> {
    Context {
        rights: &Unrestricted,
        force: true,
        idempotency_key: None,
        request_id: None,
        defaults: Defaults {
            role: "*",
            network: None,
        },
        stable_ports: stable_ports(),
        entry_bytes_max: 4 << 20,
        deployments_max: 100,
        now,
        wall,
    }
}

/// So few that a restored cluster chooses a port that it has forgotten.
#[must_use]
pub fn stable_ports() -> PortRange {
    "21000-21029".parse().unwrap()
}

/// The commands for one round of the engine.
#[must_use]
pub fn commands_for(state: &State, round: Round) -> Vec<Command> {
    let Round {
        calls,
        stops,
        withdrawals,
        writes,
        needs_timestamp_entry,
        ..
    } = round;
    let write = (!writes.is_empty()).then_some(Command::WriteDocuments(WriteDocuments { writes }));
    let stops = stops.into_iter().map(|stop| {
        let Command::KillTask(kill) =
            builtin::for_call(framework::SERVICES, state, Call::Kill(stop.task))
        else {
            unreachable!("it builds a KILL");
        };
        Command::Transaction(Transaction {
            kills: vec![kill],
            claims: vec![ClaimChange::Put(stop.claim)],
            ..Transaction::default()
        })
    });
    calls
        .into_iter()
        .map(|call| builtin::for_call(framework::SERVICES, state, call))
        .chain(stops)
        .chain(withdrawals.into_iter().map(Command::Transaction))
        .chain(write)
        .chain(needs_timestamp_entry.then_some(Command::ExpireFilters(ExpireFilters)))
        .collect()
}
