//! Collection of state digests from all voters by the leader, and access to the result of their comparison.
//!
//! The leader writes each digest to the log as a `ReportStateHash`. They are compared when those entries are applied.

use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::ReportStateHash;
use regency_stored::DIGEST_VERSION;
use regency_types::NodeId;

use super::handle::Consensus;
use crate::network::state_hash;
use crate::state::{AuditedState, StateDivergence};
use crate::types::MemberInfo;

/// Time for which the leader keeps requesting a member's digest before continuing without it.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before the request is repeated to a member without a digest: it may be a few entries behind.
const DIGEST_RETRY_DELAY: Duration = Duration::from_millis(200);

impl Consensus {
    /// As leader: waits for a digest of this master's state at an entry above `after`, and asks all voters for theirs.
    /// Returns the index of that entry and the reports to propose; members that do not respond are omitted.
    pub async fn state_hashes(&self, after: Option<u64>) -> (u64, Vec<ReportStateHash>) {
        // Skip the indexes that an earlier leader has compared.
        let last_reported_index = {
            let applied = self.state().get();
            applied.state.state_hashes().map(|h| h.index).max()
        };
        let after = after.max(last_reported_index);
        let index = self.audit().wait_for_digest_after(after).await;
        let members: Vec<(u64, MemberInfo)> = {
            let server = self.raft().server_metrics();
            let server = server.borrow_watched();
            let membership = server.membership_config.membership();
            let with_info = |voter| Some((voter, membership.get_node(&voter)?.clone()));
            membership.voter_ids().filter_map(with_info).collect()
        };
        let requests = members
            .iter()
            .map(|(node, info)| self.digest_of(*node, info, index));
        (
            index,
            join_all(requests).await.into_iter().flatten().collect(),
        )
    }

    async fn digest_of(&self, node: u64, info: &MemberInfo, index: u64) -> Option<ReportStateHash> {
        let report = |schema, digest| ReportStateHash {
            node: NodeId(node),
            index,
            schema,
            digest,
        };
        if node == self.node().0 {
            let digest = self.audit().digest(index);
            return digest.map(|digest| report(DIGEST_VERSION, digest));
        }
        let deadline = tokio::time::Instant::now() + DIGEST_TIMEOUT;
        loop {
            match state_hash(self.networks(), node, info, index, DIGEST_TIMEOUT).await {
                Ok(Some((schema, digest))) => return Some(report(schema, digest)),
                Ok(None) => {}
                Err(error) => tracing::debug!(
                    node,
                    error = error.to_string(),
                    "cannot get state digest from member"
                ),
            }
            if tokio::time::Instant::now() + DIGEST_RETRY_DELAY >= deadline {
                return None;
            }
            tokio::time::sleep(DIGEST_RETRY_DELAY).await;
        }
    }

    /// Returns the divergence if, as far as the log is applied here, the masters' states differ and no majority agrees.
    #[must_use]
    pub fn state_divergence(&self) -> Option<StateDivergence> {
        self.audit().divergence()
    }

    /// The newest comparison of this master's state with that of the others in which a majority
    /// agreed. `None` when there was none since it started.
    #[must_use]
    pub fn last_state_agreement(&self) -> Option<AuditedState> {
        self.audit().last_agreement()
    }
}
