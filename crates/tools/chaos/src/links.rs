//! Links between masters, as proxies in this process: each master is known to the others by the address of
//! its proxy, so messages can be lost, delayed or blocked.
//!
//! Rules depend on which master opened a connection, its *caller*. A proxy finds that out from the process that owns
//! the socket. A second [`Links`] may proxy the masters' ports for agents; its callers are then agents.

mod caller;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::caller::Caller;

/// Buffer size of each direction of a proxied connection.
const BUFFER_BYTES: usize = 16 * 1024;

/// The treatment of data from one master to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LinkRule {
    /// Data is delivered.
    #[default]
    Pass,
    /// Data is lost, and new connections are blocked; both ends keep their connections and receive nothing.
    Lose,
    /// Data is delayed by this time.
    Delay(Duration),
    /// Connections are reset with the next data, new ones immediately.
    Reset,
}

/// Counters of the effects of link rules.
#[derive(Debug, Default)]
pub struct LinkCounters {
    /// Bytes that were lost.
    pub lost_bytes: AtomicU64,
    /// Bytes that were delayed.
    pub delayed_bytes: AtomicU64,
    /// Connections that were reset.
    pub resets: AtomicU64,
    /// Connections that were blocked.
    pub blocked_connections: AtomicU64,
}

impl LinkCounters {
    /// All counters: lost and delayed bytes, reset and blocked connections.
    #[must_use]
    pub fn values(&self) -> [u64; 4] {
        [
            self.lost_bytes.load(Relaxed),
            self.delayed_bytes.load(Relaxed),
            self.resets.load(Relaxed),
            self.blocked_connections.load(Relaxed),
        ]
    }

    /// Counts one blocked connection if `is_affected`. For a simulated network, which has no proxies.
    pub fn count_blocked(&self, is_affected: bool) {
        self.blocked_connections
            .fetch_add(u64::from(is_affected), Relaxed);
    }

    /// Counts a delay as one byte if `is_affected`. For a simulated network, which has no proxies.
    pub fn count_delayed(&self, is_affected: bool) {
        self.delayed_bytes
            .fetch_add(u64::from(is_affected), Relaxed);
    }
}

/// The rule for each pair of sender and receiver.
type Rules = BTreeMap<(u64, u64), LinkRule>;

/// The links between the masters of a cluster on this machine.
#[derive(Debug, Default)]
pub struct Links {
    /// Pids of masters, to identify callers.
    pids: Mutex<BTreeMap<i32, u64>>,
    /// Addresses of masters with their own network namespace.
    addresses: Mutex<BTreeMap<IpAddr, u64>>,
    /// Rules by sender and receiver; other data passes.
    rules: watch::Sender<Rules>,
    /// Effects so far.
    pub counters: Arc<LinkCounters>,
    proxies: Mutex<Vec<JoinHandle<()>>>,
}

impl Links {
    /// Opens a listener for a proxy on a free loopback port; returns it with the port.
    ///
    /// # Errors
    /// When there are no free ports.
    pub async fn listen() -> anyhow::Result<(TcpListener, u16)> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .context("no free port for a proxy")?;
        let port = listener.local_addr()?.port();
        Ok((listener, port))
    }

    /// Starts to forward connections from `listener` to a master.
    pub fn forward(self: &Arc<Self>, listener: TcpListener, to: u64, target: SocketAddr) {
        let links = Arc::clone(self);
        let proxy = tokio::spawn(async move {
            loop {
                let Ok((inbound, peer)) = listener.accept().await else {
                    // Out of descriptors for a moment.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                };
                let links = Arc::clone(&links);
                tokio::spawn(
                    async move { links.proxy_connection(inbound, peer, to, target).await },
                );
            }
        });
        lock(&self.proxies).push(proxy);
    }

    /// Records the current process id of a master.
    pub fn register_pid(&self, pid: i32, master: u64) {
        let mut pids = lock(&self.pids);
        pids.retain(|_, id| *id != master);
        pids.insert(pid, master);
    }

    /// Records the source address of a master's connections.
    pub fn register_address(&self, address: IpAddr, master: u64) {
        lock(&self.addresses).insert(address, master);
    }

    /// Replaces all rules; the keys are pairs of sender and receiver.
    pub fn set_rules(&self, rules: impl IntoIterator<Item = ((u64, u64), LinkRule)>) {
        self.rules.send_replace(rules.into_iter().collect());
    }

    /// The current rules, for a network that applies them itself.
    #[must_use]
    pub fn rules(&self) -> BTreeMap<(u64, u64), LinkRule> {
        self.rules.borrow().clone()
    }

    /// Forwards one accepted connection to the master `to` at `target`, unless a rule resets or blocks it.
    async fn proxy_connection(
        self: Arc<Self>,
        inbound: TcpStream,
        peer: SocketAddr,
        to: u64,
        target: SocketAddr,
    ) {
        let Ok(proxy) = inbound.local_addr() else {
            return;
        };
        let caller = Caller::new(Arc::clone(&self), peer, proxy.port());
        if !self.wait_until_admitted(&caller, to).await {
            return;
        }
        let Ok(upstream) = TcpStream::connect(target).await else {
            return;
        };
        // Messages are small, and sensitive to latency.
        if inbound
            .set_nodelay(true)
            .and(upstream.set_nodelay(true))
            .is_err()
        {
            return;
        }
        let (inbound_read, inbound_write) = inbound.into_split();
        let (upstream_read, upstream_write) = upstream.into_split();
        let forward = self.pump(inbound_read, upstream_write, &caller, |caller| (caller, to));
        let backward = self.pump(upstream_read, inbound_write, &caller, |caller| (to, caller));
        // The end of one connection closes the other one, as if the process had died.
        tokio::select! {
            () = forward => {}
            () = backward => {}
        }
    }

    /// Holds a new connection while either direction loses data. Returns `false` if it must be closed.
    async fn wait_until_admitted(&self, caller: &Caller, to: u64) -> bool {
        let mut rules = self.rules.subscribe();
        if rules.borrow_and_update().is_empty() {
            return true;
        }
        let Some(from) = caller.master_id().await else {
            // A port check, or a caller that is already gone.
            return false;
        };
        let both_directions =
            |rules: &Rules| [rule_of(rules, (from, to)), rule_of(rules, (to, from))];
        let current = both_directions(&rules.borrow());
        if current.contains(&LinkRule::Reset) {
            self.counters.resets.fetch_add(1, Relaxed);
            return false;
        }
        if current.contains(&LinkRule::Lose) {
            // A packet that opens a connection, or its answer, is lost. The caller waits.
            self.counters.blocked_connections.fetch_add(1, Relaxed);
            let is_healed = |rules: &Rules| !both_directions(rules).contains(&LinkRule::Lose);
            return rules.wait_for(is_healed).await.is_ok();
        }
        true
    }

    /// Copies data in one direction, under the current rule. `link` maps the caller's id to the sender and
    /// the receiver of this direction.
    async fn pump(
        &self,
        mut read: OwnedReadHalf,
        mut write: OwnedWriteHalf,
        caller: &Caller,
        link: impl Fn(u64) -> (u64, u64),
    ) {
        let mut rules = self.rules.subscribe();
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut has_lost_bytes = false;
        loop {
            // The number of bytes read, or `None` if the rules changed first.
            let n = tokio::select! {
                read = read.read(&mut buffer) => match read {
                    Ok(0) | Err(_) => return,
                    Ok(n) => Some(n),
                },
                changed = rules.changed() => match changed {
                    Ok(()) => None,
                    Err(_) => return,
                },
            };
            let mut rule = LinkRule::Pass;
            let has_rules = !rules.borrow_and_update().is_empty();
            if has_rules && let Some(caller) = caller.master_id().await {
                rule = rule_of(&rules.borrow(), link(caller));
            }
            if rule == LinkRule::Reset {
                self.counters.resets.fetch_add(1, Relaxed);
                return;
            }
            // The link has healed, but nobody sends the lost bytes again, so the connection cannot continue.
            if has_lost_bytes && rule != LinkRule::Lose {
                return;
            }
            let Some(n) = n else {
                continue;
            };
            match rule {
                LinkRule::Lose => {
                    has_lost_bytes = true;
                    self.counters.lost_bytes.fetch_add(n as u64, Relaxed);
                    continue;
                }
                LinkRule::Delay(delay) => {
                    self.counters.delayed_bytes.fetch_add(n as u64, Relaxed);
                    tokio::time::sleep(delay).await;
                }
                LinkRule::Pass | LinkRule::Reset => {}
            }
            if write.write_all(&buffer[..n]).await.is_err() {
                return;
            }
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        for proxy in lock(&self.proxies).iter() {
            proxy.abort();
        }
    }
}

fn rule_of(rules: &Rules, sender_and_receiver: (u64, u64)) -> LinkRule {
    rules.get(&sender_and_receiver).copied().unwrap_or_default()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use regency_testkit::wait::{PATIENCE, until_true};

    use super::*;

    /// An echo server behind a proxy. This process is the caller.
    async fn proxied_echo_server() -> (Arc<Links>, SocketAddr) {
        let master = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let target = master.local_addr().expect("bound");
        tokio::spawn(async move {
            while let Ok((stream, _)) = master.accept().await {
                tokio::spawn(async move {
                    let (mut read, mut write) = stream.into_split();
                    tokio::io::copy(&mut read, &mut write).await
                });
            }
        });
        let links = Arc::new(Links::default());
        links.register_pid(i32::try_from(std::process::id()).expect("a pid"), 1);
        let (listener, port) = Links::listen().await.expect("a port");
        links.forward(listener, 2, target);
        (links, SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }

    /// Whether a response arrives; not on a closed connection.
    async fn gets_response(stream: &mut TcpStream) -> bool {
        let mut answer = [0; 4];
        if stream.write_all(b"ping").await.is_err() {
            return false;
        }
        let read = tokio::time::timeout(PATIENCE, stream.read_exact(&mut answer)).await;
        read.expect("an answer, or an end").is_ok()
    }

    /// Sends data that should be lost: the rule takes effect, and there is no response.
    async fn assert_no_response(stream: &mut TcpStream, struck: &AtomicU64, times: u64) {
        stream.write_all(b"ping").await.expect("an open connection");
        until_true("the rule takes effect", || struck.load(Relaxed) >= times).await;
        assert_eq!(struck.load(Relaxed), times);
        let read = stream.try_read(&mut [0; 4]);
        let nothing = read.expect_err("silence, with the connection open");
        assert_eq!(nothing.kind(), std::io::ErrorKind::WouldBlock);
    }

    #[tokio::test]
    async fn one_way_loss_is_counted_and_a_healed_link_works_again() {
        let (links, proxy) = proxied_echo_server().await;
        let mut stream = TcpStream::connect(proxy).await.expect("a proxy");
        assert!(gets_response(&mut stream).await);
        assert_eq!(links.counters.values(), [0; 4]);

        links.set_rules([((2, 1), LinkRule::Lose)]);
        assert_no_response(&mut stream, &links.counters.lost_bytes, 4).await;
        let mut new = TcpStream::connect(proxy).await.expect("a proxy");
        assert_no_response(&mut new, &links.counters.blocked_connections, 1).await;

        links.set_rules([]);
        let mut fresh = TcpStream::connect(proxy).await.expect("a proxy");
        assert!(gets_response(&mut fresh).await);
        assert!(
            !gets_response(&mut stream).await,
            "bytes are missing on this one"
        );
    }

    #[tokio::test]
    async fn connections_are_delayed_and_reset() {
        let (links, proxy) = proxied_echo_server().await;
        let mut stream = TcpStream::connect(proxy).await.expect("a proxy");
        assert!(gets_response(&mut stream).await);
        links.set_rules([((1, 2), LinkRule::Delay(Duration::from_millis(50)))]);
        let since = std::time::Instant::now();
        assert!(gets_response(&mut stream).await);
        assert!(since.elapsed() >= Duration::from_millis(50));
        assert_eq!(links.counters.values()[1], 4);
        links.set_rules([((1, 2), LinkRule::Reset)]);
        assert!(!gets_response(&mut stream).await);
        assert!(links.counters.values()[2] >= 1);
    }
}
