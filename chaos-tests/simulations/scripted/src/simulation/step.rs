//! The steps of a history. Each is valid in any state, so that shrinking may remove any other. Machines, processes and
//! volumes are chosen by a number, modulo those that exist. `failed-seeds.txt` holds steps as JSON, so a new field needs
//! `#[serde(default)]`.

use regency_workload::restore::DrainRelease;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definitions::{AppName, AppSpec, JobKind, JobSpec, PoolSpec, WorkflowJob};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Step {
    /// So many seconds pass.
    Wait(u64),
    /// Time passes until the rules of a cluster at rest hold.
    Inspect,
    /// A request of this principal.
    App(&'static str, AppStep),
    Job(&'static str, JobStep),
    Workflow(&'static str, WorkflowStep),
    Machine(usize, MachineStep),
    Cluster(ClusterStep),
    Crash(usize),
    /// The health check of a process begins to fail, or passes again.
    ToggleHealth(usize),
    /// The result of the query of `autoscale`; `None` if it fails.
    Load(Option<u32>),
    /// A step in the cluster with this number.
    Peer(usize, PeerStep),
}

/// Runs are chosen by a number too.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) enum PeerStep {
    Local(Box<Step>),
    /// A job with these clusters, and so many runs of it.
    Apply(JobSpec, Vec<usize>, u64),
    Stop(usize),
    Retry(usize),
    GiveUp(usize),
    RemoveJob(usize),
    Release,
    /// The link to the cluster with this number.
    Link(usize, LinkState),
}

/// The fate of the requests from one cluster to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LinkState {
    #[default]
    Healthy,
    Cut,
    LosesResponses,
    /// Requests and responses are lost, late or repeated at random.
    Flaky,
    /// The first probe that finds room is answered, and then it changes to `Cut` or `LosesResponses`.
    FailsAfterProbe {
        delivers_requests: bool,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) enum AppStep {
    Apply(Vec<AppSpec>),
    /// The apps that it omits are deleted.
    ApplyGroup(Vec<AppSpec>),
    /// Any JSON, as the app `Web`.
    CreateDamaged(Value),
    Scale(AppName, usize),
    Restart(AppName),
    /// Promotes its canary, or applies its file again after a failed migration.
    PassGate(AppName),
    /// `regency service rollback`.
    RollBack(AppName),
    UndoDeployment(AppName),
    ReturnToVersion(AppName),
    Remove(AppName),
    Kill(AppName, usize),
    Wipe(usize),
    DestroyVolume(usize),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) enum JobStep {
    /// Without a schedule it is also started.
    Apply(JobSpec),
    Stop(JobKind),
    Retry(JobKind),
    Remove(JobKind),
    /// Of the job of the kind `Scheduled`.
    Schedule(ScheduleStep),
    /// The principal gets so many credits, and no refills.
    SetBudget(u64),
}

/// Each but the first has the id of a job.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) enum WorkflowStep {
    Define(Vec<WorkflowJob>),
    Start(String),
    /// With the principal as its idempotency key.
    Submit {
        job: String,
        with_definition: bool,
    },
    StopLatest(String),
    RetryLatest(String),
    Schedule(String, ScheduleStep),
    /// It is started until the store refuses that.
    Flood(String),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum ScheduleStep {
    Pause,
    Resume,
    /// Of the last minutes.
    Backfill(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MachineStep {
    CutOff,
    PowerOff,
    Reboot,
    /// Each launch fails before its command. Its agent notices that at the first, or at its next self-test.
    FallSick,
    Recover,
    /// It is connected and switched on.
    Return,
    /// It is installed again, with an empty disk.
    Rebuild,
    Drain,
    DrainGently,
    Reactivate,
    MarkGone,
    ScheduleMaintenance,
    StartMaintenance,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) enum ClusterStep {
    AddAgent,
    SetGroup {
        min: usize,
        max: usize,
    },
    SetPool(PoolSpec),
    /// The outside framework wants so many further tasks.
    Outside {
        n_tasks: usize,
        holds_offers: bool,
    },
    CutOffAll,
    /// All machines return, and maintenance ends.
    Heal,
    /// The leader dies within its rounds. The next has read a snapshot, or followed the log.
    Failover {
        from_snapshot: bool,
    },
    /// The leader changes, and the agents follow immediately.
    Handover,
    /// So many percent of the rounds end with a handover, also between a claim and its launch.
    HandoversBetweenRounds(u64),
    /// For so many seconds, proposals are committed late or refused.
    SlowLog(u64),
    /// For so many seconds, the leader's clock is a day ahead of the others.
    WrongClock(u64),
    /// An operator tears down the framework of jobs, if all agents are attached.
    TearDownJobs,
    /// For so many seconds, the machine program fails.
    ProviderOutage(u64),
    /// So many other instances end that the state forgets the earlier ones, and the masters restart.
    ForgetEndedInstances,
    Backup,
    /// One of the backups, counted from the newest.
    Restore(usize),
    Release(#[serde(with = "SavedDrainRelease")] DrainRelease),
    /// The operator names the listed orphans among runs and machines.
    RemoveOrphans,
    /// Masters with empty disks run for a while with the same machine program.
    EmptyMasters,
    /// The same with a restored copy that no agent knows.
    InspectBackup,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "DrainRelease")]
enum SavedDrainRelease {
    Resume,
    Discard,
}
