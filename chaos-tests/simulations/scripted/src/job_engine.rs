//! Inputs and outputs of the job engine, without a master.

use regency_jobs::engine::{Inputs, Round};
use regency_jobs::request::Context;
use regency_jobs::spec::Defaults;
use regency_jobs::view::{Reader, View};
use regency_jobs::{Catalog, JobId, Limits};
use regency_planner::LeaderKnowledge;
use regency_state::{Command, State, Transaction};
use regency_types::{ClusterTime, WallTime};
use regency_workload::fit::AcceptedRoles;
use regency_workload::framework::JOBS;
use regency_workload::store::Store;
use regency_workload::{Denial, Rights, RunAs, Unrestricted};

use crate::builtin;
use crate::planning::{NO_ASSIGNMENTS, check_launch};

/// Limits that no history reaches, so that all its runs are kept.
pub const LIMITS: Limits = Limits {
    store: Store::Jobs.default_size(),
    runs_kept: 1_000,
    output_bytes: 256,
    entry_bytes: 4 << 20,
};

/// A caller who may do everything.
#[derive(Debug, Clone, Copy)]
pub struct Principal<'a>(pub &'a str);

impl Rights for Principal<'_> {
    fn principal(&self) -> Option<&str> {
        Some(self.0)
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        true
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}

/// The context of a request by an unrestricted caller.
#[must_use]
pub fn context(state: &State, now: ClusterTime, wall: WallTime) -> Context<'_> {
    Context {
        state,
        rights: &Unrestricted,
        idempotency_key: None,
        clusters: regency_jobs::federation::ClusterNames::default(),
        role_of_app: &|_| None,
        stable_ports: regency_workload::stable_ports::PortRange::DEFAULT,
        defaults: Defaults {
            role: "*",
            network: None,
        },
        limits: LIMITS,
        now,
        wall,
        is_wall_agreed: true,
    }
}

/// The inputs of a round in which all agents are attached and the clocks agree.
#[must_use]
pub fn inputs(catalog: &Catalog, now: ClusterTime, wall: WallTime) -> Inputs<'_> {
    Inputs {
        catalog,
        is_attached: &|_| true,
        authorize: &check_launch,
        assignments: &NO_ASSIGNMENTS,
        region: None,
        default_roles: AcceptedRoles::Any,
        limits: LIMITS,
        now,
        wall,
        is_wall_agreed: true,
    }
}

/// A catalog as a caller sees it at the time of `state`.
#[must_use]
pub fn view<'a>(catalog: &'a Catalog, state: &State, rights: &'a dyn Rights) -> View<'a> {
    View::new(catalog, reader(state, rights))
}

/// That caller.
#[must_use]
pub fn reader<'a>(state: &State, rights: &'a dyn Rights) -> Reader<'a> {
    Reader {
        rights,
        may_read_sandbox: &|_| true,
        authorize: &check_launch,
        conditions: LeaderKnowledge::ASSUMED,
        region: None,
        default_roles: AcceptedRoles::Any,
        now: state.now(),
        wall: state.wall(),
    }
}

/// The commands for one round of the engine: its transaction, then its other calls.
#[must_use]
pub fn commands_for(state: &State, round: Round) -> Vec<Command> {
    let has_transaction = round.has_transaction();
    let convert = |call| builtin::for_call(JOBS, state, call);
    let mut all = Transaction {
        writes: round.writes,
        claims: round.claims,
        ..Transaction::default()
    };
    for command in round.atomic_calls.into_iter().map(convert) {
        match command {
            Command::AcceptOffers(it) => all.accepts.push(it),
            Command::KillTask(it) => all.kills.push(it),
            Command::AcknowledgeUpdate(it) => all.acknowledgements.push(it),
            other => panic!("{} cannot be part of a transaction", other.name()),
        }
    }
    let transaction = has_transaction.then_some(Command::Transaction(all));
    transaction
        .into_iter()
        .chain(round.calls.into_iter().map(convert))
        .collect()
}

/// The id of a job.
///
/// # Panics
/// If it is not valid.
#[must_use]
pub fn job_id(text: &str) -> JobId {
    JobId::new(text).expect("a valid id")
}
