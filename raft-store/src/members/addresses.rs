//! Automatic correction of members' addresses in the membership, and notes for operators about wrong `--peers` flags.
//!
//! A master that restarts at another address advertises it. Once it has responded there, the leader writes the address
//! into the membership, from which all other masters learn it. See `network::addresses`.

use std::collections::BTreeMap;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;

use super::change::FormerVoters;
use super::error::MemberError;
use crate::consensus::Consensus;
use crate::types::{LogId, Member, MemberInfo};

/// Corrected records by node id, and the membership that they are based on.
struct AddressCorrections {
    membership_log_id: Option<LogId>,
    corrections: BTreeMap<u64, MemberInfo>,
}

impl Consensus {
    /// As leader: corrects the addresses in the membership.
    pub(super) async fn correct_addresses(&self) -> Result<(), MemberError> {
        let Some(AddressCorrections {
            membership_log_id,
            corrections,
        }) = self.due_address_corrections()
        else {
            return Ok(());
        };
        let change = ChangeMembers::SetNodes(corrections.clone());
        match self
            .write_change(change, FormerVoters::KeepAsLearners, membership_log_id)
            .await
        {
            Ok(()) => {
                for (node, info) in corrections {
                    tracing::warn!(
                        peer = node,
                        address = info.raft,
                        http = info.http,
                        "updated the address of a member in the membership"
                    );
                }
                Ok(())
            }
            // The next check retries, on this leader or its successor.
            Err(MemberError::NotLeader | MemberError::InProgress) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn due_address_corrections(&self) -> Option<AddressCorrections> {
        let server = self.raft().server_metrics();
        let server = server.borrow_watched();
        let membership = server.membership_config.membership();
        let corrections = membership.nodes().filter_map(|(node, info)| {
            let member = Member {
                node: NodeId(*node),
                incarnation: info.incarnation,
            };
            let corrected = self.peers().addresses.correction(member, info)?;
            Some((*node, corrected))
        });
        let corrections: BTreeMap<u64, MemberInfo> = corrections.collect();
        // An unfinished change of voters must end before another change is written.
        let is_changing_voters = membership.get_joint_config().len() > 1;
        if is_changing_voters || corrections.is_empty() {
            return None;
        }
        Some(AddressCorrections {
            membership_log_id: *server.membership_config.log_id(),
            corrections,
        })
    }

    /// Returns messages about wrong addresses that masters were started with. All members are still reachable.
    #[must_use]
    pub fn address_notes(&self) -> Vec<String> {
        let own = self.node();
        let in_own_flags = self.peers().misconfigured().map(|peer| (own, peer));
        let in_flags_of_others = self.peer_statuses().wrong_peers();
        let mut notes: Vec<String> = in_own_flags
            .chain(in_flags_of_others)
            .map(|(node, peer)| {
                format!(
                    "node {} answers at {}, not at {} as the --peers of node {node} say; correct them",
                    peer.node, peer.found, peer.configured
                )
            })
            .collect();
        for member in self.members().members {
            let identity = Member {
                node: member.node,
                incarnation: member.incarnation,
            };
            if let Some(address) = self.peers().addresses.unreachable_advertised(identity) {
                notes.push(format!(
                    "node {} advertises {address} and does not answer there; correct its own entry in its \
                     --peers",
                    member.node
                ));
            }
        }
        notes
    }
}
