//! The probe of a silent leader: one question on the open connection, and again on a new one.
//!
//! After a short loss of packets, TCP repeats what was lost only after 200 ms (`TCP_RTO_MIN` in Linux's
//! `include/net/tcp.h`), which is too late for the heartbeat and for the first question alike.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select_ok;
use tokio::sync::mpsc;

use crate::network::{PeerNetworks, RequestError, identify, identify_on_new_connection};

/// The probe's time is divided into this many parts, and an attempt to connect begins after each but the last.
const PARTS: u32 = 8;

/// A result of the probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeEvent {
    /// The leader's machine was out of reach at first, and is back. A frozen leader's is in reach from the start.
    LinkReturned,
    /// The leader responded, and does not mean to be silent.
    Responded,
}

/// Asks the leader at `address` for its identity, which its replication thread answers in every release.
/// `probe_timeout` is the time after which the caller will suspect it.
pub(super) fn spawn_probe(
    networks: &PeerNetworks,
    address: String,
    probe_timeout: Duration,
) -> mpsc::UnboundedReceiver<ProbeEvent> {
    let (sender, events) = mpsc::unbounded_channel();
    let peers = Arc::clone(&networks.peers);
    let own = networks.gate.identity().member();
    // A late response still counts for the election timer.
    let timeout = networks.timing.configured().ceiling().election_max;
    // Sending fails if the silence has ended.
    regency_runtime::spawn(async move {
        let first = identify(&peers, own, &address, timeout);
        let repeated = async {
            let attempt = first_connection(&address, probe_timeout).await;
            if attempt.map_err(|_| RequestError::Timeout(probe_timeout))? > 1 {
                let _ = sender.send(ProbeEvent::LinkReturned);
            }
            identify_on_new_connection(&peers, own, &address, timeout).await
        };
        let response = select_ok([first.boxed(), repeated.boxed()]).await;
        if response.is_ok_and(|(response, _)| !response.is_silent) {
            let _ = sender.send(ProbeEvent::Responded);
        }
    });
    events
}

/// Makes overlapping attempts to connect. Returns the number of the one that succeeds first, from 1.
async fn first_connection(address: &str, probe_timeout: Duration) -> io::Result<u32> {
    let attempt = |number| async move {
        tokio::time::sleep(probe_timeout / PARTS * number).await;
        tokio::time::timeout(probe_timeout, regency_rpc::probe_port(address)).await??;
        io::Result::Ok(number)
    };
    let attempts = (1..PARTS).map(|number| attempt(number).boxed());
    select_ok(attempts).await.map(|(number, _)| number)
}
