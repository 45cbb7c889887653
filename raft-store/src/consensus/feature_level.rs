//! The cluster's feature level: reading it, finding when it can be raised, and checking commands against it.
//!
//! The *feature level* is a number in the replicated state that says which commands may be written to the log. It rises
//! only when all members support the higher level, so that during an upgrade no master meets an unknown command.

use regency_state::{Command, FEATURE_LEVEL_FLOOR};
use regency_types::NodeId;

use super::handle::Consensus;
use super::propose_error::ProposeError;
use crate::feature_level::BuildVersion;

impl Consensus {
    /// The level of the cluster, as far as this master applied the log.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.state().get().state.feature_level()
    }

    /// The highest level that this master supports, or is held at.
    #[must_use]
    pub fn feature_level_max(&self) -> u32 {
        self.peer_statuses().own_build_version().feature_level_max
    }

    /// The version that a member runs. A follower knows only its own.
    #[must_use]
    pub fn build_version(&self, node: NodeId) -> Option<BuildVersion> {
        self.peer_statuses().build_version(node)
    }

    /// As leader: the level that all members support and the state does not have yet. `None` also
    /// while a member has not reported what it supports.
    #[must_use]
    pub fn feature_level_to_raise(&self) -> Option<u32> {
        let members = self.status().members;
        let members = members.iter().map(|member| member.node);
        let supported = self.peer_statuses().common_feature_level(members)?;
        (supported > self.feature_level()).then_some(supported)
    }

    /// Checks that every master that applies the log supports this command.
    pub(crate) fn check_feature_level(&self, command: &Command) -> Result<(), ProposeError> {
        let needed = command.feature_level();
        if needed <= FEATURE_LEVEL_FLOOR {
            return Ok(());
        }
        let level = self.feature_level();
        if level < needed {
            return Err(ProposeError::FeatureLevel { needed, level });
        }
        Ok(())
    }
}
