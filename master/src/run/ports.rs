//! The ports on which a master listens, and their binding at start-up.

use std::net::{IpAddr, SocketAddr};

use anyhow::bail;
use regency_rpc::Listener;
use regency_tls::{Port, Tls};

use crate::flags::{MasterFlags, Peer};

pub(super) struct OwnPorts {
    pub(super) http: u16,
    pub(super) agent: u16,
    raft: u16,
}

/// Ports that are bound, and not served yet.
pub(super) struct Listeners {
    pub(super) zookeeper: Option<Listener>,
    pub(super) raft: Listener,
    pub(super) agent: Listener,
    /// Still without TLS, which the HTTP server adds.
    pub(super) http: Listener,
}

impl OwnPorts {
    /// A port without a flag is that of `this_peer`. It is written back, so that the flags which this master reports
    /// show the ports in use.
    pub(super) fn fill_in_defaults(flags: &mut MasterFlags, this_peer: &Peer) -> Self {
        Self {
            http: *flags.port.get_or_insert(this_peer.http),
            agent: *flags.agent_port.get_or_insert(this_peer.agent),
            raft: *flags.raft_port.get_or_insert(this_peer.raft),
        }
    }

    pub(super) fn bind_all(&self, flags: &MasterFlags, tls: &Tls) -> anyhow::Result<Listeners> {
        let request_memory_max = flags.security.access.request_memory_bytes_max;
        Ok(Listeners {
            http: bind(flags.ip, self.http, "--port")?,
            agent: bind(flags.ip, self.agent, "--agent-port")?
                .with_tls(tls.acceptor(Port::Agent))
                .with_memory(request_memory_max),
            raft: bind(flags.ip, self.raft, "--raft-port")?
                .with_tls(tls.acceptor(Port::Raft))
                .with_memory(request_memory_max),
            zookeeper: match flags.zk_facade.zk_facade_port {
                Some(port) => Some(bind(flags.ip, port, "--zk-facade-port")?),
                None => None,
            },
        })
    }

    pub(super) fn warn_if_others_advertised(&self, this_peer: &Peer) {
        if (this_peer.raft, this_peer.http, this_peer.agent) != (self.raft, self.http, self.agent) {
            tracing::warn!(
                raft = this_peer.raft,
                http = this_peer.http,
                agents = this_peer.agent,
                raft_port = self.raft,
                port = self.http,
                agent_port = self.agent,
                "the ports of this master in its own --peers are not those on which it listens; that is right only \
                 where ports are mapped"
            );
        }
    }
}

fn bind(ip: IpAddr, port: u16, flag: &str) -> anyhow::Result<Listener> {
    match Listener::bind(SocketAddr::new(ip, port)) {
        Ok(listener) => Ok(listener),
        Err(error) => {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            bail!(
                "{error}: {}; choose another port with {flag}",
                cause.unwrap_or_else(|| "unknown cause".to_owned())
            )
        }
    }
}
