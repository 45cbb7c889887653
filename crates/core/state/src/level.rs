//! Feature levels, which keep a command out of the log until every master of the cluster supports it.
//!
//! During a rolling upgrade old and new masters apply the same log, and a command that an old one does not know would
//! stop it. So each command needs a level, and the state's level is raised only when all members support it. No master
//! leads below [`FEATURE_LEVEL_FLOOR`], so code that writes asks only for levels above it.
//!
//! A change in how a command is applied needs a level too, and states of a lower level keep the former result. Such a
//! comparison stays for ever: old logs are replayed, and hold digests of the states that they led to.
//!
//! | level | adds |
//! |---|---|
//! | 25 | what release 0.6.0 adds |

use crate::command::Command;

/// The highest level that this program supports.
pub const FEATURE_LEVEL: u32 = 25;

/// The level of the previous release. A master applies entries of every level, but leads only at this one or above.
pub const FEATURE_LEVEL_FLOOR: u32 = 24;

/// The level of a state without entries, where every log begins.
pub const FEATURE_LEVEL_FIRST: u32 = 1;

// The levels at which a rule of `State::apply` has changed.

/// From this level on, an update of a living instance is acknowledged when it is applied.
pub(crate) const FEATURE_LEVEL_IMPLICIT_ACKNOWLEDGEMENTS: u32 = 22;
/// From this level on, an agent goes down for maintenance only when its instances and attempts have ended.
pub(crate) const FEATURE_LEVEL_ROLLOUTS: u32 = 19;
/// From this level on, a restored cluster keeps the tasks and reservations that only its agents know (*orphans*), and
/// suspends the backup's orders that the agents contradict.
pub(crate) const FEATURE_LEVEL_ORPHANS: u32 = 14;
/// From this level on, the store of documents is larger, and completed tasks have no payload.
pub(crate) const FEATURE_LEVEL_SHARED_STORE: u32 = 13;
/// From this level on, bounds grow with the cluster.
pub(crate) const FEATURE_LEVEL_SCALE: u32 = 10;
/// From this level on, one entry writes thousands of documents.
pub(crate) const FEATURE_LEVEL_LARGE_WRITES: u32 = 7;
/// From this level on, a launch that reuses the id of a live task is answered with that task's state.
pub(crate) const FEATURE_LEVEL_DUPLICATE_LAUNCH_REPLY: u32 = 3;
/// From this level on, an agent with a new description is offered again to the frameworks that declined it.
pub(crate) const FEATURE_LEVEL_MESOS_CALLS: u32 = 2;

impl Command {
    /// The level that the state must have before this command is proposed.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        // No wildcard arm: every new command must be given a level.
        match self {
            // Proposed when the members support the level that it names, and thus know it.
            Self::RaiseFeatureLevel(_) => FEATURE_LEVEL_FIRST,
            Self::Audited(c) => level_of_wrapper(c.command.as_deref()),
            Self::Batch(c) => level_of_wrapper(&c.commands),
            Self::AtomicBatch(c) => level_of_wrapper(&c.commands),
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
            | Self::ChangeCluster(_)
            | Self::AdoptAgent(_)
            | Self::PrepareInventory(_)
            | Self::SetEvacuation(_)
            | Self::RegisterAgent(_)
            | Self::ReregisterAgent(_)
            | Self::SubscribeFramework(_)
            | Self::TakeInventory(_)
            | Self::ResyncExecutors(_)
            | Self::AcceptOffers(_)
            | Self::ReportStateHash(_)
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
            | Self::ShutdownExecutor(_)
            | Self::RecordLeaderChange(_)
            | Self::SetOwner(_)
            | Self::RemoveSecrets(_)
            | Self::WriteDocuments(_)
            | Self::Transaction(_)
            | Self::UpdatePool(_) => FEATURE_LEVEL_FLOOR,
        }
    }
}

fn level_of_wrapper<'a>(commands: impl IntoIterator<Item = &'a Command>) -> u32 {
    let levels = commands.into_iter().map(Command::feature_level);
    levels.fold(FEATURE_LEVEL_FLOOR, u32::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Batch, ExpireFilters, RaiseFeatureLevel};

    #[test]
    fn only_a_raise_may_be_proposed_below_the_floor() {
        let raise = Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FEATURE_LEVEL,
        });
        let commands = vec![raise.clone()];
        let all = [
            raise,
            Command::ExpireFilters(ExpireFilters),
            Command::Batch(Batch { commands }),
        ];
        assert_eq!(
            all.map(|it| it.feature_level()),
            [
                FEATURE_LEVEL_FIRST,
                FEATURE_LEVEL_FLOOR,
                FEATURE_LEVEL_FLOOR
            ]
        );
    }
}
