//! Loopback addresses for single tests.
//!
//! On an address of its own, no other test takes a port that was closed for a restart, and no starting agent takes the
//! test's tasks for leftovers of its predecessor.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// The second byte of this process's addresses, and the socket that reserves it. An abstract socket name is exclusive
/// in a network namespace and disappears with the process (unix(7)).
static SUBNET: LazyLock<(u8, UnixDatagram)> = LazyLock::new(|| {
    let reserve = |subnet: u8| {
        let name = SocketAddr::from_abstract_name(format!("regency-test-subnet-{subnet}"));
        match UnixDatagram::bind_addr(&name.expect("a short name")) {
            Ok(socket) => Some((subnet, socket)),
            Err(error) if error.kind() == ErrorKind::AddrInUse => None,
            Err(error) => panic!("cannot reserve 127.{subnet}.0.0/16: {error}"),
        }
    };
    (1..u8::MAX)
        .find_map(reserve)
        .expect("a free subnet of 127.0.0.0/8")
});

/// An address in 127.0.0.0/8 that no other running test has, in this process or another.
#[must_use]
pub fn unique_address() -> Ipv4Addr {
    static NEXT_HOST: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT_HOST.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Ipv4Addr::new(127, SUBNET.0, high, low)
}
