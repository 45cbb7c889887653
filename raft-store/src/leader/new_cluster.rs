//! The feature level that a new cluster begins with.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;

use super::peer_status::PeerStatuses;
use crate::state::Raft;

/// Maximum time that the first leader of a cluster waits for all members to report their supported level.
const MEMBER_LEVELS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// As first leader of a cluster: the level that all members support. `None` when one of them is silent;
/// the cluster then begins at its current level, which is raised once that member responds.
pub(crate) async fn initial_feature_level(
    raft: &Raft,
    peer_statuses: &PeerStatuses,
) -> Option<u32> {
    let common_level = async {
        loop {
            let members: Vec<NodeId> = {
                let server = raft.server_metrics();
                let server = server.borrow_watched();
                let nodes = server.membership_config.membership().nodes();
                nodes.map(|(node, _)| NodeId(*node)).collect()
            };
            if let Some(level) = peer_statuses.common_feature_level(members.into_iter()) {
                return level;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = tokio::time::timeout(MEMBER_LEVELS_TIMEOUT, common_level).await;
    result.ok()
}
