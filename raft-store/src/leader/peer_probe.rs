//! The periodic probe of all other members for their identity, status and settings.
//!
//! Disk space and version go to [`PeerStatuses`]. Settings that should be equal on all masters are compared with the
//! local ones: the timing, and the number of entries between state digests. A member that differs is not rejected, so
//! these settings can be changed by a rolling restart. They never affect results, only how quickly and how needlessly
//! leaders are replaced, and how often states are compared. A mismatch is logged, and reported until it is fixed.
//!
//! A member that does not respond is tried at its other known addresses (`network::addresses`). The probes also spread
//! the high-water marks of the logs (`network::high_water`): the highest term and committed index that each disk is
//! known to have held. A master that has less was *rolled back* to an older copy of its disk, and halts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_runtime::names::Verification;
use regency_types::NodeId;

use super::config_mismatches::ConfigMismatches;
use super::peer_status::{PeerStatus, PeerStatuses};
use crate::metrics;
use crate::network::{PeerNetworks, RequestError, connect_ahead, identify, verify_responder};
use crate::server_changes::ServerChanges;
use crate::state::Raft;
use crate::timing::Timing;
use crate::types::{Member, MemberInfo};

/// Interval between the probes of a leader, whose decisions depend on the responses.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Other masters probe once in this many intervals.
const FOLLOWER_PROBE_TICKS: u64 = 4;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// High-water marks are saved once in this many intervals.
const SAVE_TICKS: u64 = 20;

/// The task that probes the other members.
pub(crate) struct PeerProbe {
    pub(crate) raft: Raft,
    pub(crate) server_changes: ServerChanges,
    pub(crate) own: Member,
    pub(crate) networks: PeerNetworks,
    pub(crate) timing: Timing,
    /// Number of entries between two state digests on this master.
    pub(crate) state_hash_every_entries: u64,
    pub(crate) mismatches: Arc<ConfigMismatches>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    /// Whether members may have addresses other than those in `--peers`.
    pub(crate) peers_may_change_address: bool,
    /// This master's advertised addresses.
    pub(crate) advertised: MemberInfo,
    /// Whether this master listens on the ports advertised to clients and agents.
    pub(crate) listens_on_advertised_ports: bool,
}

impl PeerProbe {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let mut server = self.server_changes.clone();
        let mut tick = tokio::time::interval(PROBE_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut ticks = 0u64;
        loop {
            tokio::select! {
                _ = tick.tick() => {
                    self.networks.peers.high_water.sample_own_disk();
                    if ticks.is_multiple_of(FOLLOWER_PROBE_TICKS) || self.leads() {
                        self.probe_all().await;
                        self.announce_and_halt_if_rolled_back().await;
                    }
                    ticks += 1;
                    if ticks.is_multiple_of(SAVE_TICKS) {
                        self.save_high_water().await;
                    }
                }
                // Fails when the core has stopped.
                changed = server.changed() => if changed.is_err() { return },
            }
        }
    }

    /// If this master was rolled back, one more probe informs the other members of that before it halts.
    async fn announce_and_halt_if_rolled_back(&self) {
        let high_water = &self.networks.peers.high_water;
        if high_water.own_rollback().is_some() {
            self.probe_all().await;
            high_water.halt_if_rolled_back();
        }
    }

    fn leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    /// All members but this one.
    fn other_members(&self) -> BTreeMap<Member, MemberInfo> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let nodes = server.membership_config.membership().nodes();
        let others = nodes.filter(|(node, _)| **node != self.own.node.0);
        others
            .map(|(node, info)| {
                let member = Member {
                    node: NodeId(*node),
                    incarnation: info.incarnation,
                };
                (member, info.clone())
            })
            .collect()
    }

    /// Saves the high-water marks if they have changed.
    async fn save_high_water(&self) {
        let others = self.other_members();
        if others.is_empty() || regency_runtime::simulated() {
            return;
        }
        let peers = Arc::clone(&self.networks.peers);
        let is_member = |member: &Member| *member == self.own || others.contains_key(member);
        // `retain` drops the marks of former members, and returns whether the remaining marks differ from the saved
        // ones.
        let has_unsaved_marks = peers.high_water.retain(is_member);
        if has_unsaved_marks {
            // `save` logs its own failures.
            let _ = regency_runtime::spawn_blocking(move || peers.high_water.save()).await;
        }
    }

    /// Probes all other members concurrently, and drops the records of former members.
    async fn probe_all(&self) {
        let others = self.other_members();
        self.forget_former_members(&others);
        let peers = &self.networks.peers;
        let address = |(member, info): (&Member, _)| peers.raft_address(member.node, info);
        peers.keep_names(others.iter().map(address));
        let probes = others
            .iter()
            .map(|(member, info)| self.probe_and_record(*member, info));
        futures::future::join_all(probes).await;
        self.peer_statuses
            .retain(|node| others.keys().any(|other| other.node == *node));
    }

    /// Drops the mismatched settings, addresses and directories of masters that have left the cluster.
    fn forget_former_members(&self, others: &BTreeMap<Member, MemberInfo>) {
        let former_members = self.mismatches.timing.remove_former_members(others);
        for node in former_members {
            let differs = false;
            metrics::timing_differs(node, differs);
        }
        self.mismatches
            .state_hash_every_entries
            .remove_former_members(others);
        self.networks
            .peers
            .addresses
            .retain(|member| *member == self.own || others.contains_key(member));
        let directories = &self.networks.peers.directories;
        directories.retain(|node| others.keys().any(|other| other.node == node));
    }

    async fn probe_and_record(&self, member: Member, info: &MemberInfo) {
        let Some(response) = self.probe_member(member, info).await else {
            self.peer_statuses.note_missed_probe(member.node);
            return;
        };
        self.record_response(member, &response);
        if !self.leads() {
            let peers = &self.networks.peers;
            let address = peers.raft_address(member.node, info);
            connect_ahead(peers, self.own, member.node, &address, PROBE_TIMEOUT).await;
        }
    }

    /// Probes a member at its last known address, then at its other candidate addresses.
    async fn probe_member(
        &self,
        member: Member,
        info: &MemberInfo,
    ) -> Option<proto::IdentifyResponse> {
        let peers = &self.networks.peers;
        let address = peers.raft_address(member.node, info);
        let reason = match self.probe_at(member, &address).await {
            Ok(response) => {
                if self.peers_may_change_address {
                    self.record_addresses(member, &address, &response).await;
                }
                return Some(response);
            }
            Err(_) if !self.peers_may_change_address => return None,
            Err(error) => error.to_string(),
        };
        // From now on, addresses that callers or other masters name for this member are kept as alternatives.
        peers.addresses.accept_claims_for(member);
        let configured = peers.configured_raft(member.node);
        let alternatives = peers
            .addresses
            .alternatives(member, configured, info, &address);
        let probes = alternatives.iter().map(|address| async move {
            let response = self.probe_unverified(member, address).await.ok()?;
            Some((address, response))
        });
        let responses = futures::future::join_all(probes).await;
        let (new_address, response) = responses.into_iter().flatten().next()?;
        tracing::warn!(
            peer = %member.node,
            address = new_address,
            former_address = address,
            why = reason,
            "found a member at another address"
        );
        self.record_addresses(member, new_address, &response).await;
        Some(response)
    }

    async fn probe_at(
        &self,
        member: Member,
        address: &str,
    ) -> Result<proto::IdentifyResponse, RequestError> {
        let peers = &self.networks.peers;
        let sent_at = Instant::now();
        let response = identify(peers, self.own, address, PROBE_TIMEOUT).await;
        let response = response.inspect_err(|_| {
            peers.note_verification(address, member.node, Verification::NoAnswer)
        })?;
        peers.directories.note_response(member.node, &response);
        let verified = verify_responder(member, &response);
        let verification = match verified {
            Ok(()) => Verification::RightPeer,
            Err(_) => Verification::WrongPeer,
        };
        peers.note_verification(address, member.node, verification);
        verified.inspect_err(|_| peers.drop_misdirected_channels(address, member.node))?;
        self.record_round_trip(member.node, address, sent_at.elapsed());
        Ok(response)
    }

    /// A long round trip may include an outage or a new connection, so it is measured again now that the peer responds.
    fn record_round_trip(&self, peer: NodeId, address: &str, round_trip: Duration) {
        if round_trip <= self.networks.timing.tolerated_round_trip() {
            self.networks.timing.note_round_trip(peer, round_trip);
            return;
        }
        let networks = self.networks.clone();
        let own = self.own;
        let address = address.to_owned();
        regency_runtime::spawn(async move {
            let sent_at = Instant::now();
            if identify(&networks.peers, own, &address, PROBE_TIMEOUT)
                .await
                .is_ok()
            {
                networks.timing.note_round_trip(peer, sent_at.elapsed());
            }
        });
    }

    /// Probes a member at an unverified address.
    async fn probe_unverified(
        &self,
        member: Member,
        address: &str,
    ) -> Result<proto::IdentifyResponse, RequestError> {
        let response = self.probe_at(member, address).await;
        if response.is_err() {
            // Any caller can claim addresses, so keep no channel to them.
            self.networks.peers.drop_channel(address);
        }
        response
    }

    /// Records the address at which a member responded, and whether that is its advertised address.
    async fn record_addresses(
        &self,
        member: Member,
        address: &str,
        response: &proto::IdentifyResponse,
    ) {
        let addresses = &self.networks.peers.addresses;
        addresses.note_response(member, address);
        // The response also shows whether the member reaches this master at this master's advertised address.
        addresses.confirm_own(
            self.own,
            &self.advertised,
            self.listens_on_advertised_ports,
            response,
        );
        self.check_advertised_address(member, address, response)
            .await;
    }

    /// Records whether a member that has responded at `address` is reachable at the address that it advertises.
    async fn check_advertised_address(
        &self,
        member: Member,
        address: &str,
        response: &proto::IdentifyResponse,
    ) {
        let addresses = &self.networks.peers.addresses;
        let Some(advertised_address) = addresses.advertised_to_probe(member, response, address)
        else {
            // The advertised address is the one that has just responded, is invalid, or was probed recently.
            if response.raft_address == address {
                let is_reachable = true;
                addresses.note_advertised(member, response, is_reachable);
            }
            return;
        };
        let result = self.probe_unverified(member, &advertised_address).await;
        // Warn only if this address was not already known to be unreachable.
        if let Err(error) = &result
            && addresses.unreachable_advertised(member).as_ref() != Some(&advertised_address)
        {
            tracing::warn!(
                peer = %member.node,
                address = address,
                wrong_address = advertised_address,
                why = error.to_string(),
                "a member does not answer at the address that it advertises; correct its own entry in \
                 its --peers"
            );
        }
        addresses.note_advertised(member, response, result.is_ok());
    }

    fn record_response(&self, member: Member, response: &proto::IdentifyResponse) {
        self.networks.peers.high_water.merge_marks_from(response);
        self.networks.peers.addresses.note_claims_in(response);
        self.peer_statuses
            .note_status(member.node, PeerStatus::from_response(response));
        if let Some(theirs) = timing_from_proto(response.timing.as_ref()) {
            self.compare_timing(member.node, theirs);
        }
        if let Some(theirs) = response.state_hash_every_entries {
            self.compare_hashing(member.node, theirs);
        }
    }

    fn compare_hashing(&self, node: NodeId, theirs: u64) {
        let ours = self.state_hash_every_entries;
        let differs = theirs != ours;
        let table = &self.mismatches.state_hash_every_entries;
        let has_changed = table.note(node, differs.then_some(theirs));
        if has_changed && differs {
            tracing::error!(
                peer = %node,
                theirs,
                ours,
                "peer has a different --state-hash-every-entries, so states are rarely or never compared; restart the misconfigured master"
            );
        }
    }

    fn compare_timing(&self, node: NodeId, theirs: Timing) {
        let ours = self.timing;
        let differs = !theirs.agrees_with(&ours);
        metrics::timing_differs(node, differs);
        let has_changed = self.mismatches.timing.note(node, differs.then_some(theirs));
        if !has_changed {
            return;
        }
        if differs {
            tracing::error!(
                peer = %node,
                %theirs,
                %ours,
                "a member runs with another timing: leaders may be replaced needlessly or late \
                 until all have the same --timing, --heartbeat-interval and --election-timeout-min \
                 and -max; restart the one that is wrong"
            );
        } else {
            tracing::info!(peer = %node, timing = %ours, "peer timing matches again");
        }
    }
}

pub(crate) fn timing_to_proto(timing: &Timing) -> proto::Timing {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    proto::Timing {
        heartbeat_ms: ms(timing.heartbeat),
        election_min_ms: ms(timing.election_min),
        election_max_ms: ms(timing.election_max),
    }
}

/// Converts another master's timing; `None` if it reports none. Its reaction to broken connections is a local setting
/// and is ignored.
pub(crate) fn timing_from_proto(timing: Option<&proto::Timing>) -> Option<Timing> {
    let timing = timing?;
    Some(Timing {
        heartbeat: Duration::from_millis(timing.heartbeat_ms),
        election_min: Duration::from_millis(timing.election_min_ms),
        election_max: Duration::from_millis(timing.election_max_ms),
        ..Timing::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leader::config_mismatches::MismatchTable;
    use crate::timing::Profile;

    #[test]
    fn timing_round_trips_and_only_changes_are_reported() {
        let fast = Profile::Fast.timing();
        let message = timing_to_proto(&fast);
        assert_eq!(timing_from_proto(Some(&message)), Some(fast));
        assert_eq!(timing_from_proto(None), None);

        let mismatches = MismatchTable::default();
        assert!(!mismatches.note(NodeId(2), None));
        assert!(mismatches.note(NodeId(2), Some(fast)));
        assert!(!mismatches.note(NodeId(2), Some(fast)));
        assert_eq!(mismatches.get(), BTreeMap::from([(NodeId(2), fast)]));
        assert!(mismatches.note(NodeId(2), None));
        assert!(mismatches.note(NodeId(3), Some(fast)));
        assert_eq!(
            mismatches.remove_former_members(&BTreeMap::new()),
            [NodeId(3)]
        );
        assert!(mismatches.get().is_empty());
    }
}
