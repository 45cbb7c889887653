//! The checkers of the simulation, one for each rule. They judge by the machines' ledgers, the users' orders and stored
//! records, and call no function that decides. `docs/contributing/testing-workloads.md` lists their exemptions.

mod attempts;
mod availability;
mod bounds;
mod budget;
mod checkpoint;
mod commits;
mod conditions;
mod contents;
mod data;
mod discovery;
mod exclusivity;
mod faultless;
mod fitness;
mod guarantees;
pub(super) mod intentions;
mod isolation;
mod kept_room;
mod oracle;
mod placement;
mod preemption;
mod ranking;
mod reasons;
pub(super) mod recovery;
mod repetition;
mod rest;
mod restore;
mod rollouts;
mod run_records;
pub(super) mod silence;
mod succession;
mod traffic;
mod validation;
mod volume_agent;

use regency_api::jobs::Run;
use regency_state::Command;
use regency_wire::v1::TaskInfo;
use regency_workload::{Call, Error};

use super::definitions::{AppName, AppSpec, JobKind, PoolSpec};
use super::machine::{Machine, Process};
use super::profile::Profile;
use super::step::MachineStep;
use super::world::World;
use crate::{CheckResult, Violation};

pub(super) trait Checker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult;

    /// All that is wrong now, if the cluster is at rest.
    fn findings(&self, _: &World) -> Vec<Finding> {
        Vec::new()
    }
}

/// A violation, if it lasts through an inspection.
pub(super) struct Finding {
    pub(super) rule: &'static str,
    /// It stays the same for as long as the fault does.
    subject: String,
    pub(super) what: String,
}

impl Finding {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.rule == other.rule && self.subject == other.subject
    }
}

pub(super) fn all(profile: Profile) -> Vec<Box<dyn Checker>> {
    let mut all = profile_checkers(profile);
    all.push(Box::<intentions::IntentionChecker>::default());
    all
}

fn profile_checkers(profile: Profile) -> Vec<Box<dyn Checker>> {
    let of_profile: Box<dyn Checker> = match profile {
        Profile::Mixed | Profile::Databases | Profile::Contention | Profile::ExternalVolumes => {
            return common();
        }
        Profile::Discovery => {
            let mut all = common();
            all.push(Box::<discovery::DiscoveryChecker>::default());
            all.push(Box::<traffic::TrafficChecker>::default());
            return all;
        }
        Profile::Sickness => {
            let mut all = common();
            all.push(Box::<fitness::FitnessChecker>::default());
            return all;
        }
        Profile::Applications | Profile::Together => {
            let mut all = common();
            all.push(Box::<rollouts::RolloutChecker>::default());
            all.push(Box::<commits::CommitChecker>::default());
            all.push(Box::<volume_agent::VolumeAgentChecker>::default());
            all.push(Box::<traffic::TrafficChecker>::default());
            return all;
        }
        // Its rules span the clusters.
        Profile::Clusters => return Vec::new(),
        // The common checkers assume short delays after failures.
        Profile::Lasting => return Vec::new(),
        Profile::Workflows => {
            return vec![
                Box::new(isolation::IsolationChecker),
                Box::<conditions::ConditionChecker>::default(),
                Box::<repetition::RepetitionChecker>::default(),
            ];
        }
        Profile::Runs => {
            return vec![
                Box::new(isolation::IsolationChecker),
                Box::<conditions::ConditionChecker>::default(),
                Box::<attempts::AttemptChecker>::default(),
                Box::<run_records::RunRecordChecker>::default(),
            ];
        }
        Profile::Preemption => Box::<preemption::PreemptionChecker>::default(),
        Profile::Guarantees => Box::<guarantees::GuaranteeChecker>::default(),
        Profile::Bids | Profile::Charges => Box::<budget::BudgetChecker>::default(),
        Profile::DamagedApps => Box::<validation::ValidationChecker>::default(),
    };
    let mut all: Vec<Box<dyn Checker>> =
        vec![Box::new(faultless::FaultlessChecker(Some(of_profile)))];
    if profile.has_known_workloads() {
        all.extend(common());
    }
    all
}

fn common() -> Vec<Box<dyn Checker>> {
    vec![
        Box::<data::DataChecker>::default(),
        Box::<contents::ContentChecker>::default(),
        Box::<availability::AvailabilityChecker>::default(),
        Box::<succession::SuccessionChecker>::default(),
        Box::<exclusivity::ExclusivityChecker>::default(),
        Box::<placement::PlacementChecker>::default(),
        Box::<ranking::RankingChecker>::default(),
        Box::<kept_room::KeptRoomChecker>::default(),
        Box::new(reasons::ReasonChecker),
        Box::<rest::RestChecker>::default(),
        Box::<silence::SilenceChecker>::default(),
        Box::<restore::RestoreChecker>::default(),
        Box::<bounds::BoundsChecker>::default(),
        Box::new(isolation::IsolationChecker),
        Box::<conditions::ConditionChecker>::default(),
        Box::<repetition::RepetitionChecker>::default(),
        Box::new(recovery::RecoveryChecker),
    ]
}

/// An event of a history. With a name in -ing, the ledger does not show it yet.
#[derive(Clone, Copy)]
pub(super) enum Event<'a> {
    Ordered(Order<'a>),
    /// The apps of one file, after their orders.
    Applied(&'a [AppSpec]),
    PoolSet(PoolSpec),
    BudgetSet(u64),
    /// No task has succeeded for a while, so the runs that wait have taken what room there is.
    WorkEnded,
    AppRefused(&'a Error),
    /// A request of this principal about jobs.
    JobRefused(&'a str, &'a Error),
    /// The state has refused a command of this name, or a part of it.
    EntryRefused(&'static str),
    /// The calls of a round of an engine, before any is committed.
    Decided(&'a [Call]),
    /// A proposal, before it is applied or refused.
    Committing(&'a Command),
    Starting(&'a Process),
    /// It has exited with 0 by itself.
    Succeeded(&'a Process),
    /// Its machine is sick.
    Dropping(&'a Process),
    Signalling(&'a Machine, &'a Process, SignalCause),
    VolumeDestroyed(&'a String),
    ProcessCrashed,
    MachineCreated,
    DestroyingMachine(&'a Machine),
    BackedUp,
    /// With the number of the backup, from 0.
    Restored(usize),
    Tick,
    /// The steps are over, and so is the time that the profile gives their effects.
    Settled,
    /// A moment between two ticks of even length, after the steps.
    Watched,
    RestBegins,
    RestEnds,
    Repaired,
}

/// An accepted request of a person.
#[derive(Clone, Copy)]
pub(super) enum Order<'a> {
    /// A whole definition, or a deletion as a side effect.
    Define(AppName),
    /// A change of an app by the rollback of another.
    TakeAlong(AppName),
    /// A scale or a restart.
    Adjust,
    /// The promotion of this release, or the retry of its migration.
    PassGate(u64),
    Remove(AppName),
    Kill(&'a Process),
    DestroyVolume(&'a String),
    StopJob(JobKind),
    StartRun(&'a Run),
    StopRun(&'a Run),
    RetryRun(&'a Run),
    Machine(&'a Machine, MachineStep),
    TearDownJobs,
    GroupMaximum(usize),
    Release,
}

/// The message for which an agent ends a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SignalCause {
    Kill,
    Drain,
    Maintenance,
    FrameworkShutdown,
    AgentShutdown,
}

pub(super) fn require(
    holds: bool,
    rule: &'static str,
    what: impl FnOnce() -> String,
) -> CheckResult {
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
