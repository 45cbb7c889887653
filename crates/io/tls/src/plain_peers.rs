//! Tracking of peers that still connect without TLS, for the migration to `--tls=require`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::{PlainPeer, Port};

/// Addresses that are listed for each port; further ones are counted together.
const LISTED_MAX: usize = 64;
const OVERFLOW_ADDRESS: &str = "others";
/// Times for which a peer stays listed after its last connection. Masters and agents reconnect immediately; clients
/// such as Prometheus connect only occasionally.
const MEMBER_RETENTION: Duration = Duration::from_secs(3);
const CLIENT_RETENTION: Duration = Duration::from_mins(5);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct PeerKey {
    /// The name of the port that the peer connected to, or `outgoing`.
    port: &'static str,
    address: String,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PlainPeers(Arc<Mutex<BTreeMap<PeerKey, PlainPeerEntry>>>);

/// The open connections of one plaintext peer, and how long it stays listed after the last.
#[derive(Debug, Default)]
struct PlainPeerEntry {
    connections: usize,
    listed_until: Option<Instant>,
}

/// Counts one plaintext connection until it is dropped.
#[derive(Debug)]
pub(crate) struct PlainConnectionGuard {
    peers: PlainPeers,
    key: PeerKey,
    retention: Duration,
}

impl PlainPeers {
    pub(crate) fn track_incoming(&self, port: Port, peer: IpAddr) -> PlainConnectionGuard {
        let retention = match port {
            Port::Raft | Port::Agent => MEMBER_RETENTION,
            Port::Http | Port::AgentHttp => CLIENT_RETENTION,
        };
        self.track(
            PeerKey {
                port: port.name(),
                address: peer.to_canonical().to_string(),
            },
            retention,
        )
    }

    pub(crate) fn track_outgoing(&self, address: &str) -> PlainConnectionGuard {
        self.track(
            PeerKey {
                port: "outgoing",
                address: address.to_owned(),
            },
            MEMBER_RETENTION,
        )
    }

    fn track(&self, mut key: PeerKey, retention: Duration) -> PlainConnectionGuard {
        let mut peers = self.lock();
        let listed_at_port = peers.keys().filter(|other| other.port == key.port);
        if !peers.contains_key(&key) && listed_at_port.count() >= LISTED_MAX {
            key.address = OVERFLOW_ADDRESS.to_owned();
        }
        peers.entry(key.clone()).or_default().connections += 1;
        PlainConnectionGuard {
            peers: self.clone(),
            key,
            retention,
        }
    }

    /// Returns the peers that are still listed at `now`, and removes older ones.
    pub(crate) fn list(&self, now: Instant) -> Vec<PlainPeer> {
        let mut peers = self.lock();
        peers.retain(|_, entry| {
            entry.connections > 0 || entry.listed_until.is_some_and(|until| until > now)
        });
        let listed = peers.iter().map(|(key, entry)| PlainPeer {
            port: key.port.to_owned(),
            address: key.address.clone(),
            connections: entry.connections,
        });
        listed.collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PeerKey, PlainPeerEntry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PlainConnectionGuard {
    fn drop(&mut self) {
        if let Some(entry) = self.peers.lock().get_mut(&self.key) {
            entry.connections -= 1;
            entry.listed_until = Some(Instant::now() + self.retention);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_neither_grow_the_list_nor_hide_a_master() {
        let peers = PlainPeers::default();
        let clients: Vec<_> = (0..200)
            .map(|n| peers.track_incoming(Port::Http, [10, 0, 0, n].into()))
            .collect();
        let _master = peers.track_incoming(Port::Raft, [10, 0, 1, 1].into());
        let list = peers.list(Instant::now());
        assert_eq!(list.len(), LISTED_MAX + 2);
        assert_eq!(list.iter().map(|it| it.connections).sum::<usize>(), 201);

        drop(clients);
        assert_eq!(peers.list(Instant::now()).len(), LISTED_MAX + 2);
        let later = peers.list(Instant::now() + CLIENT_RETENTION);
        assert_eq!((later.len(), later[0].address.as_str()), (1, "10.0.1.1"));
    }
}
