//! Faulty links that behave like TCP over a network that loses packets.
//!
//! turmoil's partitions do not: a lost SYN refuses the connection at once, which masters take for a dead process, and
//! data needs no acknowledgement (`TcpStream::connect` in its `src/net/tcp/stream.rs`). So a faulty link *holds* all
//! segments, and those that would arrive are let through after each step. A held segment is one that TCP retransmits in
//! vain: nothing is reset, and later data of its connection waits behind it (`StreamSocket::buffer` in `src/host.rs`).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use turmoil::{Protocol, Segment, Sim};

use super::case::{Case, LINK_FAULTS, LastingFault, links};
use crate::master::{RAFT_PORT, host};

/// The most data in a packet that is not large.
const SMALL_PACKET_BYTES_MAX: usize = 1_450;
/// The time for which a connection sends without acknowledgements. After it, Linux only repeats the oldest segment.
const RETRANSMISSION_TIMEOUT_MS: u64 = 200;

/// The links of a case while its faults last.
pub(super) struct FaultyNetwork<'a> {
    case: &'a Case,
    masters: BTreeMap<IpAddr, usize>,
    /// For each direction of a connection that gets no acknowledgements: the time of its first segment without one.
    unacknowledged_since_ms: BTreeMap<(SocketAddr, SocketAddr), u64>,
}

impl<'a> FaultyNetwork<'a> {
    /// Begins the faults of links.
    pub(super) fn begin(case: &'a Case, sim: &Sim<'_>) -> Self {
        for (from, to) in faulty_links(case) {
            sim.hold(host(from), host(to));
        }
        Self {
            case,
            masters: case
                .masters()
                .map(|who| (sim.lookup(host(who)), who))
                .collect(),
            unacknowledged_since_ms: BTreeMap::new(),
        }
    }

    /// Ends the faults. All that was held arrives, as if it was retransmitted now.
    pub(super) fn end(self, sim: &Sim<'_>) {
        for (from, to) in faulty_links(self.case) {
            sim.release(host(from), host(to));
        }
    }

    /// Lets the segments through that the faults spare. They arrive in the next step.
    pub(super) fn forward(&mut self, sim: &Sim<'_>, now_ms: u64) {
        sim.links(|all| {
            for link in all {
                let (a, b) = link.pair();
                let [a, b] = [a, b].map(|address| self.masters[&address]);
                // A sound link keeps its latency, and nothing passes a cut one.
                let is_sound = !is_faulty(self.case, a, b) && !is_faulty(self.case, b, a);
                if is_sound || self.case.is_cut(a, b) {
                    continue;
                }
                for sent in link {
                    if self.passes(sent.pair(), sent.protocol(), now_ms) {
                        sent.deliver();
                    }
                }
            }
        });
    }

    fn passes(
        &mut self,
        (from, to): (SocketAddr, SocketAddr),
        sent: &Protocol,
        now_ms: u64,
    ) -> bool {
        let sender = self.masters[&from.ip()];
        let receiver = self.masters[&to.ip()];
        let is_large = matches!(sent, Protocol::Tcp(Segment::Data(_, data)) if data.len() > SMALL_PACKET_BYTES_MAX);
        if is_large && self.case.has(LastingFault::LargePackets(sender, receiver))
            || self.loses_all(sender, receiver, to.port())
        {
            return false;
        }
        if !self.loses_all(receiver, sender, from.port()) {
            return true;
        }
        match sent {
            // turmoil completes the handshake without the network, so a lost SYN-ACK is a lost SYN.
            Protocol::Tcp(Segment::Syn(_)) => false,
            Protocol::Tcp(Segment::Rst) => true,
            _ => {
                let since_ms = self.unacknowledged_since_ms.entry((from, to));
                now_ms < *since_ms.or_insert(now_ms) + RETRANSMISSION_TIMEOUT_MS
            }
        }
    }

    fn loses_all(&self, sender: usize, receiver: usize, port: u16) -> bool {
        self.case.has(LastingFault::Drop(sender, receiver))
            || port == RAFT_PORT && self.case.has(LastingFault::Firewall(sender, receiver))
    }
}

fn is_faulty(case: &Case, from: usize, to: usize) -> bool {
    LINK_FAULTS
        .iter()
        .any(|(_, fault)| case.has(fault(from, to)))
}

fn faulty_links(case: &Case) -> impl Iterator<Item = (usize, usize)> {
    links(case.n_masters).filter(|(from, to)| is_faulty(case, *from, *to))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use turmoil::net::{TcpListener, TcpStream};

    use super::*;

    const FAULTS_BEGIN_MS: u64 = 50;

    /// The bytes that m2 receives of three writes of m1, 150 ms apart, on a connection that is older than the faults.
    /// Also whether m1 can open another connection; an attempt must hang, not fail.
    fn received(faults: &str, write_bytes: [usize; 3]) -> (usize, bool) {
        let case: Case = format!("masters=3 {faults}").parse().expect(faults);
        let latency = Duration::from_millis(4);
        let mut sim = turmoil::Builder::new().max_message_latency(latency).build();
        let n_bytes = Rc::new(Cell::new(0));
        let connects = Rc::new(Cell::new(false));
        let counter = Rc::clone(&n_bytes);
        sim.client(host(1), async move {
            let listener = TcpListener::bind(("0.0.0.0", RAFT_PORT)).await?;
            let (mut stream, _) = listener.accept().await?;
            tokio::task::spawn_local(async move { listener.accept().await });
            while stream.read_u8().await.is_ok() {
                counter.set(counter.get() + 1);
            }
            Ok(())
        });
        let flag = Rc::clone(&connects);
        sim.client(host(0), async move {
            let mut stream = TcpStream::connect((host(1), RAFT_PORT)).await?;
            for bytes in write_bytes {
                tokio::time::sleep(Duration::from_millis(150)).await;
                stream.write_all(&vec![0; bytes]).await?;
            }
            TcpStream::connect((host(1), RAFT_PORT)).await?;
            flag.set(true);
            Ok(())
        });
        sim.client(host(2), async { Ok(()) });
        for _ in 0..FAULTS_BEGIN_MS {
            sim.step().expect("connected");
        }
        let mut network = FaultyNetwork::begin(&case, &sim);
        for now_ms in 0..600 {
            network.forward(&sim, now_ms);
            sim.step().expect("nothing is refused or reset");
        }
        (n_bytes.get(), connects.get())
    }

    #[test]
    fn a_connection_hangs_at_its_first_large_segment() {
        assert_eq!(received("large=1>2", [1_450, 1_451, 1]), (1_450, true));
        assert_eq!(received("large=2>1", [1_450, 1_451, 1]), (2_902, true));
    }

    #[test]
    fn a_firewall_spares_the_connections_of_its_own_master() {
        assert_eq!(received("firewall=1>2", [1; 3]), (0, false));
        assert_eq!(received("firewall=2>1", [1; 3]), (3, true));
    }

    #[test]
    fn data_soon_stops_without_acknowledgements() {
        assert_eq!(received("cut=1-2", [1; 3]), (0, false));
        assert_eq!(received("drop=1>2", [1; 3]), (0, false));
        assert_eq!(received("drop=2>1", [1; 3]), (2, false));
    }
}
