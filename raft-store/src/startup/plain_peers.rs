//! A startup check for peers without TLS: a master that requires TLS would run among them but never join the quorum.

use std::time::Duration;

use regency_runtime::net::TcpStream;
use regency_tls::{ConnectError, Expected, Mode};

use super::StartError;
use crate::config::Config;

/// Timeout for a peer's handshake. A peer that is down or silent does not block startup.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Fails when this master requires TLS and a peer answers without.
pub(super) async fn check(config: &Config) -> Result<(), StartError> {
    let connector = &config.listener.tls().connector(Expected::Master);
    if connector.mode() != Mode::Require {
        return Ok(());
    }
    let others = config.peers.iter().filter(|peer| peer.id != config.node);
    let probes = others.map(|peer| async move {
        let probe = connector.connect(&peer.raft, || TcpStream::connect(peer.raft.as_str()));
        let error = tokio::time::timeout(PROBE_TIMEOUT, probe)
            .await
            .ok()?
            .err()?;
        let plain = ConnectError::find(&error) == Some(&ConnectError::Plain);
        plain.then(|| format!("master {} at {}", peer.id, peer.raft))
    });
    let plain: Vec<_> = futures::future::join_all(probes)
        .await
        .into_iter()
        .flatten()
        .collect();
    if plain.is_empty() {
        Ok(())
    } else {
        Err(StartError::PlainPeers(plain))
    }
}
