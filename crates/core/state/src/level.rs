//! Feature levels, which keep a command out of the log until every master of the cluster supports it.
//!
//! During a rolling upgrade old and new masters apply the same log, and a command that an old one does not know would
//! stop it. So each command needs a level, and the state's level is raised only when all members support it. The same
//! holds for a change in how an existing command is applied: states of a lower level keep the former result.
//!
//! *Documents* are the stored values of apps, jobs and the like. A level often adds several things, and its constant is
//! named after one of them. The features in the table are explained in the manual, beginning with `docs/concepts.md`.
//!
//! | level | adds |
//! |---|---|
//! | 1 | all that was there before there were levels |
//! | 2 | [`Command::ReportStateHash`]; [`Operation::Convert`], [`Command::ApplyOperation`], [`Command::AcknowledgeOperation`] |
//! | 2 | roles: [`Command::UpdateQuota`], [`Command::SetQuota`], [`Command::RemoveQuota`], [`Command::UpdateWeights`] |
//! | 2 | executors: [`Command::EndExecutors`], [`Command::ResyncExecutors`], [`Command::ShutdownExecutor`], and tasks with an executor in [`Command::AcceptOffers`]; [`Operation::LaunchGroup`] |
//! | 2 | [`Command::UpdateFramework`], and frameworks that change their description in [`Command::SubscribeFramework`] |
//! | 2 | maintenance: [`Command::UpdateMaintenance`], [`Command::StartMaintenance`], [`Command::StopMaintenance`], [`Command::IssueInverseOffers`], [`Command::AnswerInverseOffers`], [`Command::DrainAgent`], [`Command::AgentDrained`], [`Command::DeactivateAgent`], [`Command::ReactivateAgent`], [`Command::MarkAgentGone`], [`Command::ForgetAgents`] |
//! | 3 | a launch that is refused for the id of a living task is answered with that task's state; [`Command::TakeInventory`] and [`Command::ResyncExecutors`] in several entries |
//! | 4 | [`Command::RecordLeaderChange`] |
//! | 5 | agents that name their abilities in [`Command::RegisterAgent`] and [`Command::ReregisterAgent`] |
//! | 6 | [`Command::Audited`], [`Command::SetOwner`], [`Command::RemoveSecrets`], [`LaunchSpec::Unauthorized`]; [`Command::WriteDocuments`] |
//! | 7 | larger [`crate::bounds::DocumentLimits`] |
//! | 8 | [`Command::Transaction`] |
//! | 9 | [`Command::UpdatePool`]; claims in [`Command::Transaction`] |
//! | 10 | [`Command::Batch`]; the [`crate::bounds`] that follow the size of the cluster |
//! | 11 | [`Command::SetEvacuation`]; in documents, apps with `autoscale` and agent groups |
//! | 12 | in documents, secrets, tokens, and apps and jobs that use secrets |
//! | 13 | [`Command::AtomicBatch`]; a larger store of documents; completed tasks without payload; in documents, the results of requests that may be retried, the size limits of stores, and jobs with a lifetime |
//! | 14 | [`Command::AdoptAgent`], [`Command::PrepareInventory`], last statuses in [`Command::TakeInventory`]; in documents, the holds that freeze outdated apps after a restore, the volumes of instances, and orders to destroy volumes |
//! | 15 | in documents, paused jobs, backfills, outputs and chosen indexes of runs, and schedules that name their dialect of cron |
//! | 16 | withdrawals, which take an instance out of the endpoints before it is killed, in [`Command::Transaction`]; in documents, stable ports, upstreams and shutdown delays |
//! | 17 | in documents, config files, init steps and sidecars, `beforeDeploy`, `everyAgent`, canaries, and the progress of rollouts |
//! | 18 | in documents, jobs with `clusters`, and runs that are placed in or by a peer cluster |
//! | 19 | agents that go down only when their instances and attempts have ended, after [`Command::StartMaintenance`]; in documents, apps with `expand` |
//! | 20 | in documents, the last failures of each app |
//! | 21 | any command in a [`Command::Batch`] |
//! | 22 | compressed entries; an update of a living instance is acknowledged when it is applied |
//! | 23 | in documents, the application of an app or job, tokens from logins, and runs that their home cluster holds |
//! | 24 | in documents, external volumes and their owners, and init steps and sidecars on Docker's networks |
//! | 25 | what release 0.6.0 adds |

use crate::command::{Command, LaunchSpec, Operation};
use crate::model::AgentSpec;

/// The highest level that this program supports.
pub const FEATURE_LEVEL: u32 = 25;

/// The level of the previous release. A master applies entries of every level, but leads only at this one or above.
pub const FEATURE_LEVEL_FLOOR: u32 = 24;

/// The level from which on apps have external volumes, and members on Docker's networks.
pub const FEATURE_LEVEL_CONTAINERS: u32 = 24;

/// The level from which on apps and jobs store their application, people and pipelines log in, and a home holds its runs in a peer.
pub const FEATURE_LEVEL_DELIVERY: u32 = 23;

/// The level from which on entries may be compressed, and the updates of living instances need no acknowledgement by their engine.
pub const FEATURE_LEVEL_COMPRESSED_ENTRIES: u32 = 22;

/// The level from which on a batch may hold any command.
pub const FEATURE_LEVEL_SHARED_ENTRIES: u32 = 21;

/// The level from which on each app stores its last failures.
pub const FEATURE_LEVEL_FAILURE_HISTORY: u32 = 20;

/// The level from which on maintenance waits for the ends of instances and attempts, and apps may have `expand`.
pub const FEATURE_LEVEL_ROLLOUTS: u32 = 19;

/// The level from which on runs move between clusters, and all masters know the callers of peers.
pub const FEATURE_LEVEL_CLUSTERS: u32 = 18;

/// The level from which on apps have config files, members, `beforeDeploy`, `everyAgent` and canaries.
pub const FEATURE_LEVEL_APPLICATIONS: u32 = 17;

/// The level from which on apps and jobs have upstreams, and instances are withdrawn before their signal.
pub const FEATURE_LEVEL_DISCOVERY: u32 = 16;
/// The level from which on jobs can be paused and backfilled, and steps pass values.
pub const FEATURE_LEVEL_PIPELINES: u32 = 15;
/// The level from which on a restored cluster keeps the tasks and reservations that only its agents know (*orphans*),
/// and suspends the backup's orders that the agents contradict.
pub const FEATURE_LEVEL_ORPHANS: u32 = 14;
/// The level from which on requests share entries, stores have reserves, and completed tasks are small.
pub const FEATURE_LEVEL_SHARED_STORE: u32 = 13;
/// The level from which on the cluster stores secrets and tokens.
pub const FEATURE_LEVEL_SECRETS: u32 = 12;

/// The level from which on agents can be evacuated, and apps and agent groups follow their load.
pub const FEATURE_LEVEL_AUTOSCALING: u32 = 11;
/// The level from which on commands can share an entry, and bounds grow with the cluster.
pub const FEATURE_LEVEL_SCALE: u32 = 10;
/// The level from which on the state has pool policies and claims, and jobs may use them.
pub const FEATURE_LEVEL_POOLS: u32 = 9;
/// The level from which on calls and documents can be committed together, which jobs need.
pub const FEATURE_LEVEL_TRANSACTIONS: u32 = 8;
/// The level from which on one entry writes thousands of documents.
pub(crate) const FEATURE_LEVEL_LARGE_WRITES: u32 = 7;
/// The level from which on the state has an audit trail and owners of ids.
pub const FEATURE_LEVEL_ACCESS: u32 = 6;
/// The level from which on the state has documents.
const FEATURE_LEVEL_DOCUMENTS: u32 = 6;
/// The level from which on the state has the abilities of agents.
pub const FEATURE_LEVEL_ABILITIES: u32 = 5;
/// The level from which on the state records changes of leader.
const FEATURE_LEVEL_LEADER_CHANGES: u32 = 4;
/// The level from which on an agent's list of tasks or executors may span several entries.
const FEATURE_LEVEL_SPLIT_LISTS: u32 = 3;
/// The level from which on a launch that reuses the id of a live task is answered with that task's state.
pub(crate) const FEATURE_LEVEL_DUPLICATE_LAUNCH_REPLY: u32 = 3;
/// The level from which on the state has Mesos' operations, quotas, executors, task groups and maintenance.
pub(crate) const FEATURE_LEVEL_MESOS_CALLS: u32 = 2;
/// The level of a state without entries, where every log begins.
pub const FEATURE_LEVEL_FIRST: u32 = 1;

impl Command {
    /// The level that the state must have before this command is proposed.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        // No wildcard arm: every new command must be given a level.
        match self {
            Self::BeginTerm(_)
            | Self::SuspectAgents(_)
            | Self::ClearSuspicion(_)
            | Self::MarkAgentUnreachable(_)
            | Self::ApplyReports(_)
            | Self::ResyncAgent(_)
            | Self::FrameworkDisconnected(_)
            | Self::TeardownFramework(_)
            | Self::ExpireFramework(_)
            | Self::IssueOffers(_)
            | Self::DeclineOffers(_)
            | Self::RescindOffers(_)
            | Self::ExpireOffers(_)
            | Self::ExpireFilters(_)
            | Self::ReviveOffers(_)
            | Self::SuppressOffers(_)
            | Self::KillTask(_)
            | Self::AcknowledgeUpdate(_)
            // It starts a new cluster, and only a program that knows the command can be asked to do that.
            | Self::ChangeCluster(_)
            // Proposed when all members support the level it names, and thus know it.
            | Self::RaiseFeatureLevel(_) => FEATURE_LEVEL_FIRST,
            Self::AdoptAgent(_) | Self::PrepareInventory(_) => FEATURE_LEVEL_ORPHANS,
            Self::SetEvacuation(_) => FEATURE_LEVEL_AUTOSCALING,
            Self::RegisterAgent(c) => agent_spec_level(&c.spec),
            Self::ReregisterAgent(c) => agent_spec_level(&c.spec),
            Self::SubscribeFramework(c) => {
                let changes_description = c.offers_to_keep.is_some();
                if changes_description || !c.spec.offer_constraints.is_empty() {
                    FEATURE_LEVEL_MESOS_CALLS
                } else {
                    FEATURE_LEVEL_FIRST
                }
            }
            // The first level is enough for an inventory in one entry, although the oldest programs do not know the
            // command: it is proposed only in a restored state, which those programs do not read.
            Self::TakeInventory(c) => {
                if c.continues_in_next_entry {
                    FEATURE_LEVEL_SPLIT_LISTS
                } else {
                    FEATURE_LEVEL_FIRST
                }
            }
            Self::ResyncExecutors(c) => {
                if c.continues_in_next_entry {
                    FEATURE_LEVEL_SPLIT_LISTS
                } else {
                    FEATURE_LEVEL_MESOS_CALLS
                }
            }
            Self::AcceptOffers(c) => {
                if c.operations.iter().any(is_unauthorized) {
                    FEATURE_LEVEL_ACCESS
                } else if c.operations.iter().any(converts_resources_or_uses_executor) {
                    FEATURE_LEVEL_MESOS_CALLS
                } else {
                    FEATURE_LEVEL_FIRST
                }
            }
            Self::ReportStateHash(_)
            | Self::UpdateMaintenance(_)
            | Self::StartMaintenance(_)
            | Self::StopMaintenance(_)
            | Self::IssueInverseOffers(_)
            | Self::AnswerInverseOffers(_)
            | Self::DrainAgent(_)
            | Self::AgentDrained(_)
            | Self::DeactivateAgent(_)
            | Self::ReactivateAgent(_)
            | Self::MarkAgentGone(_)
            | Self::ForgetAgents(_)
            | Self::ApplyOperation(_)
            | Self::UpdateFramework(_)
            | Self::AcknowledgeOperation(_)
            | Self::UpdateQuota(_)
            | Self::SetQuota(_)
            | Self::RemoveQuota(_)
            | Self::UpdateWeights(_)
            | Self::EndExecutors(_)
            | Self::ShutdownExecutor(_) => FEATURE_LEVEL_MESOS_CALLS,
            Self::RecordLeaderChange(_) => FEATURE_LEVEL_LEADER_CHANGES,
            Self::Audited(c) => {
                let inner = c.command.iter().map(|command| command.feature_level());
                inner.fold(FEATURE_LEVEL_ACCESS, u32::max)
            }
            Self::SetOwner(_) | Self::RemoveSecrets(_) => FEATURE_LEVEL_ACCESS,
            Self::WriteDocuments(_) => FEATURE_LEVEL_DOCUMENTS,
            Self::Transaction(c) if !c.withdrawals.is_empty() => FEATURE_LEVEL_DISCOVERY,
            Self::Transaction(c) if !c.claims.is_empty() => FEATURE_LEVEL_POOLS,
            Self::Transaction(_) => FEATURE_LEVEL_TRANSACTIONS,
            Self::UpdatePool(_) => FEATURE_LEVEL_POOLS,
            Self::Batch(c) if c.commands.iter().all(Self::is_in_first_batches) => FEATURE_LEVEL_SCALE,
            Self::Batch(c) => {
                let inner = c.commands.iter().map(Self::feature_level);
                inner.fold(FEATURE_LEVEL_SHARED_ENTRIES, u32::max)
            }
            Self::AtomicBatch(c) => {
                let inner = c.commands.iter().map(Self::feature_level);
                inner.fold(FEATURE_LEVEL_SHARED_STORE, u32::max)
            }
        }
    }
}

fn agent_spec_level(spec: &AgentSpec) -> u32 {
    if spec.abilities.is_empty() {
        FEATURE_LEVEL_FIRST
    } else {
        FEATURE_LEVEL_ABILITIES
    }
}

fn converts_resources_or_uses_executor(operation: &Operation) -> bool {
    let in_executor =
        |task: &LaunchSpec| matches!(task, LaunchSpec::Valid(spec) if spec.executor.is_some());
    match operation {
        Operation::Convert(_) | Operation::LaunchGroup(_) => true,
        Operation::Launch(tasks) => tasks.iter().any(in_executor),
    }
}

fn is_unauthorized(operation: &Operation) -> bool {
    match operation {
        Operation::Convert(_) => false,
        Operation::Launch(tasks) | Operation::LaunchGroup(tasks) => {
            tasks.iter().any(LaunchSpec::is_unauthorized)
        }
    }
}
