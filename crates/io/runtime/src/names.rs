//! The lookup of host names, and the names that a process *keeps*: it looks them up in the background, and connects to
//! the addresses that it last knew. Then no connection but the first waits for a name server.
//!
//! Kept names belong to the whole process, so that every client profits, whatever its protocol and port.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Time between two lookups of a name whose host answers, and of one whose host does not.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
const LOOKUP_INTERVAL_UNVERIFIED: Duration = Duration::from_secs(1);
/// A longer lookup is a fault. A silent name server costs 5 s (`RES_TIMEOUT` in resolv.conf(5)).
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(2);

static KEPT: Mutex<BTreeMap<String, Weak<KeptName>>> = Mutex::new(BTreeMap::new());

type Lookup = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// A host name that is kept for as long as this value lives.
#[derive(Debug)]
pub struct KeptName {
    host: String,
    lookup: Lookup,
    record: watch::Sender<NameRecord>,
}

/// What is known about a name. The ports of its addresses are 0.
#[derive(Debug, Default)]
struct NameRecord {
    /// The result of the last lookup that succeeded.
    found: Vec<SocketAddr>,
    /// The address of the newest connection.
    connected: Option<SocketAddr>,
    /// The address at which the right peer answers, whatever name servers say.
    verified: Option<SocketAddr>,
    /// The same, but kept while the peer does not answer.
    last_verified: Option<SocketAddr>,
    /// Whether another peer has answered there since.
    is_last_verified_taken: bool,
    /// Addresses that took a connection on which the peer did not answer, the latest last.
    disappointing: Vec<SocketAddr>,
    running_since: Option<Instant>,
    last_lookup: Option<FinishedLookup>,
}

impl NameRecord {
    fn note_disappointment(&mut self, is_disappointing: bool) {
        let connected = self.connected;
        self.disappointing.retain(|socket| {
            let is_known = self.found.contains(socket) || Some(*socket) == self.last_verified;
            is_known && Some(*socket) != connected
        });
        self.disappointing
            .extend(connected.filter(|_| is_disappointing));
    }
}

#[derive(Debug)]
struct FinishedLookup {
    ended_at: Instant,
    duration: Duration,
    error: Option<String>,
}

/// The answer on a connection to a kept name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    /// It came from the peer that has this name.
    RightPeer,
    /// It came from another.
    WrongPeer,
    /// None came.
    NoAnswer,
}

/// Keeps the name in `address` ("host:port"). `None` if there is nothing to look up.
#[must_use]
pub fn keep(address: &str) -> Option<Arc<KeptName>> {
    keep_with(address, |host| Ok((host, 0).to_socket_addrs()?.collect()))
}

fn keep_with(address: &str, lookup: Lookup) -> Option<Arc<KeptName>> {
    let (host, _) = name_and_port(address).filter(|_| !crate::simulated())?;
    let mut kept = lock_kept();
    if let Some(name) = kept.get(host).and_then(Weak::upgrade) {
        return Some(name);
    }
    let name = Arc::new(KeptName {
        host: host.to_owned(),
        lookup,
        record: watch::Sender::default(),
    });
    kept.retain(|_, name| name.strong_count() > 0);
    kept.insert(host.to_owned(), Arc::downgrade(&name));
    Some(name)
}

/// The addresses of "host:port", in the order in which to try them.
///
/// # Errors
/// When the lookup fails, and no earlier one of a kept name succeeded.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let Some((name, port)) = kept_name(address) else {
        return Ok(tokio::net::lookup_host(address).await?.collect());
    };
    let mut sockets = name.addresses().await?;
    sockets.iter_mut().for_each(|socket| socket.set_port(port));
    Ok(sockets)
}

/// Records which of the results of [`resolve`] took a connection.
pub(crate) fn note_connected(address: &str, mut socket: SocketAddr) {
    if let Some((name, _)) = kept_name(address) {
        socket.set_port(0);
        name.record
            .send_modify(|record| record.connected = Some(socket));
    }
}

fn lock_kept() -> MutexGuard<'static, BTreeMap<String, Weak<KeptName>>> {
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}

fn kept_name(address: &str) -> Option<(Arc<KeptName>, u16)> {
    let (host, port) = name_and_port(address)?;
    Some((lock_kept().get(host)?.upgrade()?, port))
}

/// `None` for an IP address, and for text that is not "host:port".
fn name_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let is_name = !host.starts_with('[') && host.parse::<IpAddr>().is_err();
    Some((host, port.parse().ok()?)).filter(|_| is_name)
}

impl KeptName {
    /// Records whether the right peer answered on a connection to this name, and looks it up again if that is due.
    /// Returns whether the peer has moved: older connections may then lead to whoever has its former address.
    pub fn note_verification(self: &Arc<Self>, verification: Verification) -> bool {
        let is_right_peer = verification == Verification::RightPeer;
        let mut has_moved = false;
        self.record.send_modify(|record| {
            record.verified = record.connected.filter(|_| is_right_peer);
            if verification == Verification::WrongPeer {
                record.is_last_verified_taken |= record.connected == record.last_verified;
            }
            record.note_disappointment(!is_right_peer);
            if let Some(verified) = record.verified {
                record.is_last_verified_taken = false;
                let former = record.last_verified.replace(verified);
                has_moved = former.is_some_and(|former| former != verified);
            }
        });
        self.look_up_if_older_than(if is_right_peer {
            LOOKUP_INTERVAL
        } else {
            LOOKUP_INTERVAL_UNVERIFIED
        });
        has_moved
    }

    /// A sentence on the lookups of this name, if they fail or are slow.
    #[must_use]
    pub fn lookup_fault(&self) -> Option<String> {
        let record = self.record.borrow();
        let last = record.last_lookup.as_ref();
        if let Some(error) = last.and_then(|last| last.error.as_ref()) {
            return Some(format!("the lookup of {} fails ({error})", self.host));
        }
        let running = record.running_since.map(|since| since.elapsed());
        let duration = running.max(last.map(|last| last.duration))?;
        (duration > LOOKUP_TIME_MAX).then(|| {
            let seconds = duration.as_secs();
            format!("the lookup of {} takes {seconds} s or more", self.host)
        })
    }

    async fn addresses(self: &Arc<Self>) -> io::Result<Vec<SocketAddr>> {
        let is_unknown = self.record.borrow().found.is_empty();
        // A new connection may mean that the host has moved, so the next one gets a fresh answer.
        self.look_up_if_older_than(if is_unknown {
            Duration::ZERO
        } else {
            LOOKUP_INTERVAL_UNVERIFIED
        });
        let mut record = self.record.subscribe();
        let record = record
            .wait_for(|record| !record.found.is_empty() || record.running_since.is_none())
            .await
            .map_err(io::Error::other)?;
        if record.found.is_empty() {
            let error = record.last_lookup.as_ref().and_then(|it| it.error.clone());
            return Err(io::Error::other(error.unwrap_or_default()));
        }
        // A name server may be wrong, so the last verified address remains as the last resort.
        let last_resort = record
            .last_verified
            .filter(|_| !record.is_last_verified_taken);
        let mut sockets = Vec::from_iter(record.verified);
        for socket in record.found.iter().copied().chain(last_resort) {
            if !sockets.contains(&socket) {
                sockets.push(socket);
            }
        }
        // The first address that accepts is taken, so one that accepts in vain must let the others have their turn.
        sockets.sort_by_key(|socket| record.disappointing.iter().position(|it| it == socket));
        Ok(sockets)
    }

    /// Starts a lookup, unless one is running. It has its own thread, so that no timeout of a caller ends it.
    fn look_up_if_older_than(self: &Arc<Self>, age: Duration) {
        let began_at = Instant::now();
        let is_due = self.record.send_if_modified(|record| {
            let last = record.last_lookup.as_ref();
            let is_due = record.running_since.is_none()
                && last.is_none_or(|last| last.ended_at.elapsed() >= age);
            if is_due {
                record.running_since = Some(began_at);
            }
            is_due
        });
        if !is_due {
            return;
        }
        let name = Arc::clone(self);
        let thread = std::thread::Builder::new().name("name-lookup".to_owned());
        let work = move || name.finish_lookup(began_at, (name.lookup)(&name.host));
        if let Err(error) = thread.spawn(work) {
            self.finish_lookup(began_at, Err(error));
        }
    }

    fn finish_lookup(&self, began_at: Instant, result: io::Result<Vec<SocketAddr>>) {
        self.record.send_modify(|record| {
            let error = match result {
                Ok(found) if found.is_empty() => Some("the name has no address".to_owned()),
                Ok(found) => {
                    record.found = found;
                    None
                }
                Err(error) => Some(error.to_string()),
            };
            record.running_since = None;
            record.last_lookup = Some(FinishedLookup {
                ended_at: Instant::now(),
                duration: began_at.elapsed(),
                error,
            });
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn socket(last_byte: u8, port: u16) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, last_byte], port))
    }

    #[tokio::test]
    async fn a_kept_name_is_resolved_while_its_lookup_hangs_or_fails() {
        let name = keep_with("one.test:1", |_| Ok(vec![socket(1, 0)])).expect("a name");
        let addresses = || async { resolve("one.test:7").await.expect("known") };
        assert_eq!(addresses().await, [socket(1, 7)]);
        assert_eq!(name.lookup_fault(), None);

        let long_ago = Instant::now().checked_sub(LOOKUP_TIME_MAX * 2);
        name.record
            .send_modify(|record| record.running_since = long_ago);
        assert_eq!(addresses().await, [socket(1, 7)]);
        let fault = name.lookup_fault().expect("slow");
        assert!(fault.starts_with("the lookup of one.test takes"), "{fault}");

        name.finish_lookup(Instant::now(), Err(io::Error::other("no server")));
        assert_eq!(addresses().await, [socket(1, 7)]);
        let fault = name.lookup_fault().expect("failed");
        assert_eq!(fault, "the lookup of one.test fails (no server)");
    }

    #[tokio::test]
    async fn the_verified_address_comes_first_until_the_peer_is_not_there() {
        let name = keep_with("two.test:1", |_| Ok(vec![socket(2, 0)])).expect("a name");
        let addresses = || async { resolve("two.test:7").await.expect("known") };
        note_connected("two.test:7", socket(1, 7));
        assert!(!name.note_verification(Verification::RightPeer));
        assert_eq!(addresses().await, [socket(1, 7), socket(2, 7)]);
        name.note_verification(Verification::NoAnswer);
        assert_eq!(addresses().await, [socket(2, 7), socket(1, 7)]);
        name.note_verification(Verification::WrongPeer);
        assert_eq!(addresses().await, [socket(2, 7)]);
        note_connected("two.test:7", socket(2, 7));
        assert!(
            name.note_verification(Verification::RightPeer),
            "it has moved"
        );
    }

    #[tokio::test]
    async fn an_address_that_accepts_in_vain_goes_last() {
        let name =
            keep_with("four.test:1", |_| Ok(vec![socket(1, 0), socket(2, 0)])).expect("a name");
        for first in [1, 2, 1] {
            let addresses = resolve("four.test:7").await.expect("known");
            assert_eq!(addresses, [socket(first, 7), socket(3 - first, 7)]);
            note_connected("four.test:7", addresses[0]);
            name.note_verification(Verification::NoAnswer);
        }
    }

    #[tokio::test]
    async fn a_name_that_was_never_found_has_the_error_of_its_lookup() {
        let _name = keep_with("three.test:1", |_| Err(io::Error::other("no server")));
        let error = resolve("three.test:7").await.expect_err("unknown");
        assert_eq!(error.to_string(), "no server");
    }

    #[test]
    fn ip_addresses_are_not_kept() {
        assert!(keep("192.0.2.1:1").is_none() && keep("[::1]:1").is_none());
    }
}
