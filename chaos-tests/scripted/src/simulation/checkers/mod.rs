//! The checkers of the simulation, one for each rule. They judge by the machines' ledgers, the users' orders and stored
//! records, and call no function that decides. `docs/testing-workloads.md` lists their exemptions.

mod availability;
mod bounds;
mod data;
mod exclusivity;
pub(super) mod recovery;
mod restore;
pub(super) mod silence;

use regency_wire::v1::TaskInfo;
use regency_workload::Call;

use super::definitions::{AppName, JobKind};
use super::machine::{Machine, Process};
use super::step::MachineStep;
use super::world::World;
use crate::{CheckResult, Violation};

pub(super) trait Checker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult;
}

pub(super) fn all() -> Vec<Box<dyn Checker>> {
    vec![
        Box::<data::DataChecker>::default(),
        Box::<availability::AvailabilityChecker>::default(),
        Box::<exclusivity::ExclusivityChecker>::default(),
        Box::<silence::SilenceChecker>::default(),
        Box::<restore::RestoreChecker>::default(),
        Box::<bounds::BoundsChecker>::default(),
        Box::new(recovery::RecoveryChecker),
    ]
}

/// An event of a history. With a name in -ing, the ledger does not show it yet.
#[derive(Clone, Copy)]
pub(super) enum Event<'a> {
    Ordered(Order<'a>),
    /// The calls of a round of an engine, before any is committed.
    Decided(&'a [Call]),
    Starting(&'a Process),
    Signalling(&'a Machine, &'a Process, SignalCause),
    VolumeDestroyed(&'a String),
    ProcessCrashed,
    MachineCreated,
    DestroyingMachine(&'a Machine),
    BackedUp,
    /// With the number of the backup, from 0.
    Restored(usize),
    Tick,
    RestBegins,
    RestEnds,
    Repaired,
}

/// An accepted request of a person.
#[derive(Clone, Copy)]
pub(super) enum Order<'a> {
    /// A whole definition, or a deletion as a side effect.
    Define(AppName),
    /// A scale or a restart.
    Adjust,
    Remove(AppName),
    Kill(&'a Process),
    DestroyVolume(&'a String),
    StopJob(JobKind),
    Machine(&'a Machine, MachineStep),
    GroupMaximum(usize),
    Release,
}

/// The message for which an agent ends a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignalCause {
    Kill,
    Drain,
    FrameworkShutdown,
    AgentShutdown,
}

fn require(holds: bool, rule: &'static str, what: impl FnOnce() -> String) -> CheckResult {
    match holds {
        true => Ok(()),
        false => Err(Violation::new(rule, what())),
    }
}

fn launches(calls: &[Call]) -> impl Iterator<Item = &TaskInfo> {
    calls.iter().flat_map(|call| match call {
        Call::Accept(accept) => &accept.tasks[..],
        _ => &[],
    })
}
