//! The pool of gRPC channels to other masters, and the lookup of their addresses.
//!
//! [`Peers`] also holds what all connections share: acknowledged log positions, process reports, and the reason for a
//! leadership transfer.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use regency_rpc::{AddressError, BULK_KEEPALIVE_TIMEOUT, ChannelSettings, channel};
use regency_tls::{Expected, Mode, Tls};
use regency_types::NodeId;
use tokio::runtime::Handle;
use tonic::transport::Channel;

use super::addresses::{AddressBook, MisconfiguredPeer};
use super::directories::SeenDirectories;
use super::high_water::HighWaterMarks;
use crate::config::PeerSpec;
use crate::leadership::MasterAddress;
use crate::types::{Member, MemberInfo};

/// The traffic that a channel carries. Each kind has its own connection, so that a large message never delays a
/// heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum ChannelPurpose {
    /// Entries.
    Entries,
    /// Heartbeats, votes and other short questions.
    Control,
    /// Snapshots.
    Snapshot,
}

/// Calls in a row that got no answer in time before a channel is thrown away. A connection whose
/// other side vanished would otherwise be used until its pings fail.
const TIMEOUTS_MAX: u32 = 3;

/// The key of a channel in the pool.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ChannelKey {
    address: String,
    /// The master whose certificate the channel requires; `None` for any master.
    node: Option<NodeId>,
    purpose: ChannelPurpose,
}

/// This master's channels to the other masters, their addresses, and the data that all its connections share.
#[derive(Debug)]
pub(crate) struct Peers {
    configured: BTreeMap<NodeId, PeerSpec>,
    tls: Tls,
    /// The replication runtime. A channel is driven by the runtime on which it was created
    /// (`connect_with_connector_lazy` in tonic's `src/transport/channel/endpoint.rs` spawns its worker), regardless of
    /// which caller requests it first.
    runtime: Handle,
    channels: Mutex<HashMap<ChannelKey, PooledChannel>>,
    /// The addresses at which members have responded (were *found*). They may differ from the configured ones.
    pub(crate) addresses: AddressBook,
    /// The data directory with which each member was last seen.
    pub(crate) directories: SeenDirectories,
    /// How far each member is known to have acknowledged the log, to detect one that has lost entries.
    pub(crate) high_water: HighWaterMarks,
    /// The wall clock times and notices that masters send each other, for display to operators.
    pub(crate) reports: super::reports::ProcessReports,
    /// Whether this master's last leadership transfer was because of its disk. openraft's transfer request has no
    /// field for a reason, so the code that starts a transfer leaves it here for the connection that sends the
    /// request.
    because_of_disk: AtomicBool,
}

/// A channel and its number of consecutive timeouts.
#[derive(Debug)]
struct PooledChannel {
    channel: Channel,
    timeouts: u32,
}

impl Peers {
    /// To be called on the runtime of replication.
    pub(crate) fn new(configured: &[PeerSpec], tls: Tls) -> Self {
        Self {
            configured: configured
                .iter()
                .map(|peer| (peer.id, peer.clone()))
                .collect(),
            tls,
            runtime: Handle::current(),
            channels: Mutex::default(),
            addresses: AddressBook::default(),
            directories: SeenDirectories::default(),
            high_water: HighWaterMarks::default(),
            reports: super::reports::ProcessReports::default(),
            because_of_disk: AtomicBool::new(false),
        }
    }

    /// Records the reason for a leadership transfer, before it starts.
    pub(crate) fn set_leaves_because_of_disk(&self, because_of_disk: bool) {
        self.because_of_disk
            .store(because_of_disk, Ordering::Relaxed);
    }

    pub(super) fn leaves_because_of_disk(&self) -> bool {
        self.because_of_disk.load(Ordering::Relaxed)
    }

    /// All configured masters, this one included.
    pub(crate) fn configured(&self) -> impl Iterator<Item = &PeerSpec> {
        self.configured.values()
    }

    /// Returns the configured Raft address of `node`.
    pub(crate) fn configured_raft(&self, node: NodeId) -> Option<&str> {
        self.configured.get(&node).map(|peer| peer.raft.as_str())
    }

    /// Members that answer elsewhere than they were configured.
    pub(crate) fn misconfigured(&self) -> impl Iterator<Item = MisconfiguredPeer> + '_ {
        let found = self.addresses.all_found();
        found.into_iter().filter_map(|(node, found)| {
            let configured = self.configured_raft(node)?.to_owned();
            (configured != found).then_some(MisconfiguredPeer {
                node,
                configured,
                found,
            })
        })
    }

    /// Returns the Raft address of `node`: the one at which it was found, the configured one, or the one in the
    /// membership.
    pub(crate) fn raft_address(&self, node: NodeId, info: &MemberInfo) -> String {
        let member = Member {
            node,
            incarnation: info.incarnation,
        };
        let found = self.addresses.last_responding_address(member);
        let configured = || self.configured_raft(node).map(str::to_owned);
        found
            .or_else(configured)
            .unwrap_or_else(|| info.raft.clone())
    }

    /// Returns the addresses of `node` for clients and agents, from the first of three sources that has them:
    ///
    /// 1. the addresses that the member advertises, if they are verified;
    /// 2. this master's configuration;
    /// 3. the member's entry in the Raft membership, `info`.
    pub(crate) fn master_address(
        &self,
        node: NodeId,
        info: Option<&MemberInfo>,
    ) -> Option<MasterAddress> {
        let hostname = info.map_or_else(String::new, |info| info.hostname.clone());
        let member = info.map(|info| Member {
            node,
            incarnation: info.incarnation,
        });
        if let Some(advertised) =
            member.and_then(|member| self.addresses.verified_addresses(member))
        {
            return Some(MasterAddress {
                node,
                hostname,
                http: advertised.http,
                agent: advertised.agent,
            });
        }
        if let Some(peer) = self.configured.get(&node) {
            return Some(MasterAddress {
                node,
                hostname,
                http: peer.http.clone(),
                agent: peer.agent.clone(),
            });
        }
        info.map(|info| MasterAddress {
            node,
            hostname,
            http: info.http.clone(),
            agent: info.agent.clone(),
        })
    }

    /// Returns a channel to `node` at `address`, or to whichever master listens there.
    pub(crate) fn channel(
        &self,
        address: &str,
        node: Option<NodeId>,
        purpose: ChannelPurpose,
    ) -> Result<Channel, AddressError> {
        let mut channels = self.lock();
        let key = self.key(address, node, purpose);
        if let Some(pooled) = channels.get(&key) {
            return Ok(pooled.channel.clone());
        }
        let expected = node.map_or(Expected::Master, |node| Expected::Node(node.0));
        let mut settings = ChannelSettings {
            connector: self.tls.connector(expected),
            ..ChannelSettings::default()
        };
        if matches!(purpose, ChannelPurpose::Entries | ChannelPurpose::Snapshot) {
            settings.keepalive_timeout = BULK_KEEPALIVE_TIMEOUT;
        }
        let _on_replication = self.runtime.enter();
        let channel = channel(address, &settings)?;
        channels.insert(
            key,
            PooledChannel {
                channel: channel.clone(),
                timeouts: 0,
            },
        );
        Ok(channel)
    }

    /// Drops the control channel to an address that failed verification.
    pub(crate) fn drop_channel(&self, address: &str) {
        self.lock()
            .remove(&self.key(address, None, ChannelPurpose::Control));
    }

    /// Records a response on this channel.
    pub(crate) fn note_response(
        &self,
        address: &str,
        node: Option<NodeId>,
        purpose: ChannelPurpose,
    ) {
        if let Some(pooled) = self.lock().get_mut(&self.key(address, node, purpose)) {
            pooled.timeouts = 0;
        }
    }

    /// Records a timeout on this channel, and drops the channel after [`TIMEOUTS_MAX`] in a row.
    pub(crate) fn note_timeout(
        &self,
        address: &str,
        node: Option<NodeId>,
        purpose: ChannelPurpose,
    ) {
        let mut channels = self.lock();
        let key = self.key(address, node, purpose);
        if let Some(pooled) = channels.get_mut(&key) {
            pooled.timeouts += 1;
            if pooled.timeouts >= TIMEOUTS_MAX {
                channels.remove(&key);
            }
        }
    }

    /// A stream on this channel stalled. The next one gets a new connection, so as not to wait behind its bytes.
    pub(super) fn drop_stalled_channel(
        &self,
        address: &str,
        node: NodeId,
        purpose: ChannelPurpose,
    ) {
        self.lock().remove(&self.key(address, Some(node), purpose));
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.tls.mode() != Mode::Off
    }

    fn key(&self, address: &str, node: Option<NodeId>, purpose: ChannelPurpose) -> ChannelKey {
        // Without certificates all channels to an address are alike.
        let node = node.filter(|_| self.uses_tls());
        ChannelKey {
            address: address.to_owned(),
            node,
            purpose,
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ChannelKey, PooledChannel>> {
        self.channels.lock().unwrap_or_else(|e| e.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_channel_is_thrown_away_after_timeouts_in_a_row() {
        let peers = Peers::new(&[], Tls::default());
        let address = "127.0.0.1:1";
        peers
            .channel(address, None, ChannelPurpose::Control)
            .expect("address");
        for _ in 0..TIMEOUTS_MAX - 1 {
            peers.note_timeout(address, None, ChannelPurpose::Control);
        }
        peers.note_response(address, None, ChannelPurpose::Control);
        for _ in 0..TIMEOUTS_MAX - 1 {
            peers.note_timeout(address, None, ChannelPurpose::Control);
        }
        assert_eq!(peers.lock().len(), 1);
        peers.note_timeout(address, None, ChannelPurpose::Control);
        assert_eq!(peers.lock().len(), 0);
    }

    #[tokio::test]
    async fn a_channel_works_when_the_runtime_that_requested_it_does_not() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("loopback");
        let address = listener.local_addr().expect("bound").to_string();
        let peers = Peers::new(&[], Tls::default());
        // This runtime is never driven.
        let blocked = tokio::runtime::Builder::new_current_thread().build();
        let blocked = blocked.expect("a runtime");
        let channel = {
            let _entered = blocked.enter();
            peers.channel(&address, None, ChannelPurpose::Control)
        };
        let mut client = crate::network::client::client(channel.expect("address"));
        let request = regency_rpc::proto::regency::raft::v1::IdentifyRequest::default();
        let connected = tokio::select! {
            _ = client.identify(request) => false,
            accepted = listener.accept() => accepted.is_ok(),
            () = tokio::time::sleep(regency_testkit::wait::PATIENCE) => false,
        };
        blocked.shutdown_background();
        assert!(connected);
    }

    #[tokio::test]
    async fn a_configured_address_wins_over_a_known_one() {
        let peers = Peers::new(
            &[PeerSpec {
                id: NodeId(1),
                raft: "new:1".into(),
                http: "new:2".into(),
                agent: "new:3".into(),
            }],
            Tls::default(),
        );
        let info = MemberInfo {
            raft: "old:1".into(),
            http: "old:2".into(),
            ..MemberInfo::default()
        };
        assert_eq!(peers.raft_address(NodeId(1), &info), "new:1");
        assert_eq!(peers.raft_address(NodeId(2), &info), "old:1");
        let address = peers.master_address(NodeId(2), Some(&info)).expect("known");
        assert_eq!(address.http, "old:2");
        assert_eq!(peers.master_address(NodeId(3), None), None);
    }
}
