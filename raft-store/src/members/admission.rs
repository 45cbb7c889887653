//! Admission checks for a new master: identity, cluster, timing and feature level.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::Incarnation;

use super::error::MemberError;
use crate::config::PeerSpec;
use crate::consensus::Consensus;
use crate::convert;
use crate::feature_level::BuildVersion;
use crate::leader::timing_from_proto;
use crate::network::identify;
use crate::types::MemberInfo;

const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

impl Consensus {
    /// Queries the identity of the new master and checks that it may be added.
    pub(super) async fn check_admission(&self, spec: &PeerSpec) -> Result<MemberInfo, MemberError> {
        let no_response = |reason| MemberError::Silent {
            node: spec.id,
            address: spec.raft.clone(),
            why: reason,
        };
        let own = self.member();
        let response = identify(self.peers(), own, &spec.raft, IDENTIFY_TIMEOUT)
            .await
            .map_err(|error| no_response(error.to_string()))?;
        let member = response
            .member
            .as_ref()
            .ok_or(convert::ConvertError::Missing("member"))
            .and_then(convert::member_from_proto)
            .map_err(|error| no_response(error.to_string()))?;
        if member.node != spec.id {
            return Err(MemberError::OtherNode {
                address: spec.raft.clone(),
                found: member.node,
                expected: spec.id,
            });
        }
        let has_joined_a_cluster = !response.cluster_id.is_empty();
        if has_joined_a_cluster {
            let theirs = convert::cluster_from_proto(&response.cluster_id)
                .map_err(|error| no_response(error.to_string()))?;
            if self.cluster_id() != Some(theirs) {
                return Err(MemberError::OtherCluster {
                    node: spec.id,
                    cluster: theirs.to_string(),
                });
            }
        }
        let supported = BuildVersion::from_response(&response).feature_level_max;
        let level = self.feature_level();
        if supported < level {
            return Err(MemberError::TooOld {
                node: spec.id,
                supported,
                level,
            });
        }
        if let Some(known) = self.incarnation_in_membership(spec.id.0)
            && known != member.incarnation
        {
            return Err(MemberError::IdTaken {
                node: spec.id,
                known,
            });
        }
        let ours = self.timing();
        if let Some(theirs) = timing_from_proto(response.timing.as_ref())
            && !theirs.agrees_with(&ours)
        {
            return Err(MemberError::OtherTiming {
                node: spec.id,
                theirs,
                ours,
            });
        }
        Ok(MemberInfo {
            incarnation: member.incarnation,
            raft: spec.raft.clone(),
            http: spec.http.clone(),
            agent: spec.agent.clone(),
            hostname: response.hostname,
            promote: false,
        })
    }

    /// The id of the data directory with which a node joined; `None` if the node is not a member.
    fn incarnation_in_membership(&self, node: u64) -> Option<Incarnation> {
        let metrics = self.raft().server_metrics();
        let server = metrics.borrow_watched();
        let mut nodes = server.membership_config.membership().nodes();
        let (_, info) = nodes.find(|(id, _)| **id == node)?;
        Some(info.incarnation)
    }
}
