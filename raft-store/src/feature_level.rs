//! Feature levels: the level that a build supports, checked against the level that the cluster uses.

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_state::{FEATURE_LEVEL_FIRST, FEATURE_LEVEL_FLOOR};
use regency_types::NodeId;

/// The cluster's feature level is higher than this master supports or is configured to allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at feature level {cluster}, which never goes back, and this master supports \
     {supported} at most: start a newer version, or take --feature-level-max away"
)]
pub struct UnsupportedFeatureLevel {
    /// The cluster's feature level.
    pub cluster: u32,
    /// The highest level that this build supports, or its configuration allows.
    pub supported: u32,
}

/// Another master does not support the floor, the lowest level at which this one leads.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "master {node} runs {} with feature level {} at most, and this release needs level {FEATURE_LEVEL_FLOOR}; either \
     upgrade all masters and agents one at a time to 0.5.0 first, without --feature-level-max, or stop all masters, \
     upgrade the agents, and then start the new masters; tasks keep running in both ways; if the others are \
     upgraded already, stop master {node} and upgrade it",
    .build_version.version,
    .build_version.feature_level_max
)]
pub struct OutdatedMaster {
    /// That master.
    pub node: NodeId,
    /// What it reports about itself.
    pub build_version: BuildVersion,
}

/// The version of Regency that a master runs, and its highest feature level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildVersion {
    /// Its version.
    pub version: String,
    /// The highest feature level that it supports, or is held at.
    pub feature_level_max: u32,
}

impl BuildVersion {
    /// The version that a master reports about itself.
    pub(crate) fn from_response(response: &proto::IdentifyResponse) -> Self {
        Self {
            version: response.version.clone(),
            // Versions that predate feature levels do not report one.
            feature_level_max: response.feature_level_max.max(FEATURE_LEVEL_FIRST),
        }
    }

    /// Checks that the master `node`, which runs this version, supports the floor.
    pub(crate) fn check_floor(self, node: NodeId) -> Result<(), OutdatedMaster> {
        if self.feature_level_max < FEATURE_LEVEL_FLOOR {
            return Err(OutdatedMaster {
                node,
                build_version: self,
            });
        }
        Ok(())
    }
}

/// Whether a master may take part in a cluster of this level.
pub(crate) fn check_supported(cluster: u32, supported: u32) -> Result<(), UnsupportedFeatureLevel> {
    if cluster > supported {
        return Err(UnsupportedFeatureLevel { cluster, supported });
    }
    Ok(())
}
