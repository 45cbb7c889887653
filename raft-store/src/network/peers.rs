//! The pool of gRPC channels to other masters, and the lookup of their addresses.
//!
//! [`Peers`] also holds what all connections share: acknowledged log positions and progress, process reports, the
//! contact gate, and the last leadership transfer.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_rpc::{AddressError, BULK_KEEPALIVE_TIMEOUT, ChannelSettings, channel};
use regency_runtime::names::{self, KeptName};
use regency_tls::{Expected, Tls};
use regency_types::NodeId;
use tokio::runtime::Handle;
use tonic::transport::Channel;

use super::addresses::{AddressBook, MisconfiguredPeer};
use super::contact_gate::ContactGate;
use super::directories::SeenDirectories;
use super::high_water::HighWaterMarks;
use super::progress::ReplicationProgress;
use crate::config::PeerSpec;
use crate::leadership::MasterAddress;
use crate::types::{Member, MemberInfo, Vote};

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
    /// The master that is expected there, and whose certificate the channel requires; `None` for any master.
    node: Option<NodeId>,
    purpose: ChannelPurpose,
}

impl ChannelKey {
    fn new(address: &str, node: Option<NodeId>, purpose: ChannelPurpose) -> Self {
        Self {
            address: address.to_owned(),
            node,
            purpose,
        }
    }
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
    pub(crate) progress: ReplicationProgress,
    pub(crate) contact_gate: ContactGate,
    /// The host names in the addresses at which members are probed, by address.
    names: Mutex<BTreeMap<String, Arc<KeptName>>>,
    /// The names in `--peers` are kept from the start, because name servers may fail before the first probe.
    _configured_names: Vec<Arc<KeptName>>,
    transfer: Mutex<Option<LeadershipTransfer>>,
}

/// The last transfer that this master began. openraft neither shows it, nor has a field for its reason.
#[derive(Debug, Clone, Copy)]
struct LeadershipTransfer {
    from: Vote,
    because_of_disk: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
            progress: ReplicationProgress::default(),
            contact_gate: ContactGate::default(),
            names: Mutex::default(),
            _configured_names: configured
                .iter()
                .filter_map(|peer| names::keep(&peer.raft))
                .collect(),
            transfer: Mutex::default(),
        }
    }

    /// Records a transfer of the leadership that this master has by the vote `from`, before it starts.
    pub(crate) fn note_transfer(&self, from: Vote, because_of_disk: bool) {
        *lock(&self.transfer) = Some(LeadershipTransfer {
            from,
            because_of_disk,
        });
    }

    pub(crate) fn is_transferring(&self, vote: Vote) -> bool {
        lock(&self.transfer).is_some_and(|transfer| transfer.from == vote)
    }

    pub(super) fn leaves_because_of_disk(&self) -> bool {
        lock(&self.transfer).is_some_and(|transfer| transfer.because_of_disk)
    }

    /// Keeps the host names in these addresses, instead of those of the last call: no connection to them will wait for a name server.
    pub(crate) fn keep_names(&self, addresses: impl Iterator<Item = String>) {
        let kept = addresses.filter_map(|address| Some((address.clone(), names::keep(&address)?)));
        *lock(&self.names) = kept.collect();
    }

    /// Records whether `node` answered at `address`. If the name now leads to another machine, its channels follow.
    pub(crate) fn note_verification(
        &self,
        address: &str,
        node: NodeId,
        verification: names::Verification,
    ) {
        let name = lock(&self.names).get(address).cloned();
        if name.is_some_and(|name| name.note_verification(verification)) {
            self.drop_misdirected_channels(address, node);
        }
    }

    /// A sentence for each kept name whose lookups fail or are slow.
    pub(crate) fn lookup_faults(&self) -> BTreeSet<String> {
        let names = lock(&self.names);
        names.values().filter_map(|it| it.lookup_fault()).collect()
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
        let key = ChannelKey::new(address, node, purpose);
        if let Some(pooled) = channels.get(&key) {
            return Ok(pooled.channel.clone());
        }
        let channel = self.new_channel(address, node, purpose)?;
        channels.insert(
            key,
            PooledChannel {
                channel: channel.clone(),
                timeouts: 0,
            },
        );
        Ok(channel)
    }

    /// Returns a channel that is not in the pool.
    pub(super) fn new_channel(
        &self,
        address: &str,
        node: Option<NodeId>,
        purpose: ChannelPurpose,
    ) -> Result<Channel, AddressError> {
        let expected = node.map_or(Expected::Master, |node| Expected::Node(node.0));
        let mut settings = ChannelSettings {
            connector: self.tls.connector(expected),
            ..ChannelSettings::default()
        };
        if matches!(purpose, ChannelPurpose::Entries | ChannelPurpose::Snapshot) {
            settings.keepalive_timeout = BULK_KEEPALIVE_TIMEOUT;
        }
        let _on_replication = self.runtime.enter();
        channel(address, &settings)
    }

    /// Drops the channel for probes to an address that failed verification.
    pub(crate) fn drop_channel(&self, address: &str) {
        self.lock()
            .remove(&ChannelKey::new(address, None, ChannelPurpose::Control));
    }

    /// Drops the channels that may lead to another master than `node`, so that the next ones follow the name in `address`.
    pub(crate) fn drop_misdirected_channels(&self, address: &str, node: NodeId) {
        self.lock()
            .retain(|key, _| key.address != address || key.node.is_some_and(|other| other != node));
    }

    /// Records a response on this channel.
    pub(crate) fn note_response(
        &self,
        address: &str,
        node: Option<NodeId>,
        purpose: ChannelPurpose,
    ) {
        if let Some(pooled) = self
            .lock()
            .get_mut(&ChannelKey::new(address, node, purpose))
        {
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
        let key = ChannelKey::new(address, node, purpose);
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
        self.lock()
            .remove(&ChannelKey::new(address, Some(node), purpose));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ChannelKey, PooledChannel>> {
        lock(&self.channels)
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
