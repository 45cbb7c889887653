//! TCP sockets of the real or the simulated network, and helpers to detect dead peers.
//!
//! Each socket is either tokio's or that of the simulated network, whichever the thread that makes it has.

mod socket;

use std::io;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{SockRef, TcpKeepalive};

pub use self::socket::{TcpListener, TcpStream};

/// Idle time before the first keep-alive probe, and the interval between probes.
const KEEPALIVE_TIME: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Closes a connection whose peer has vanished: when it has answered neither data nor keep-alive probes for
/// `silence`.
///
/// # Errors
/// When the system refuses.
pub fn enable_dead_peer_detection(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let Some(stream) = stream.real() else {
        return Ok(());
    };
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_TIME)
        .with_interval(KEEPALIVE_INTERVAL);
    socket.set_tcp_keepalive(&keepalive)?;
    // `TCP_USER_TIMEOUT` overrides the number of keep-alive probes (tcp(7)).
    socket.set_tcp_user_timeout(Some(silence))
}

/// Whether the peer has closed its side, even if what it sent before is unread (`POLLRDHUP` in poll(2)).
#[must_use]
pub fn is_closed_by_peer(stream: &TcpStream) -> bool {
    let Some(stream) = stream.real() else {
        return false;
    };
    let mut poll_fds = [PollFd::new(stream, PollFlags::RDHUP)];
    // If `poll` fails, the connection is served, and reading it reveals a close.
    poll(&mut poll_fds, Some(&Timespec::default())).is_ok_and(|n_ready| n_ready > 0)
}

/// Waits for the first byte of a connection and leaves it to be read; `None` when it was closed without one.
///
/// # Errors
/// When the connection broke, or is a simulated one.
pub async fn first_byte(stream: &TcpStream) -> io::Result<Option<u8>> {
    let stream = stream.real().ok_or(io::ErrorKind::Unsupported)?;
    let mut first = [0];
    Ok((stream.peek(&mut first).await? > 0).then_some(first[0]))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn without_a_simulator_it_is_the_machines_network() {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await;
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let (ours, theirs) = tokio::join!(TcpStream::connect(&address), listener.accept());
        let mut ours = ours.expect("connected");
        let mut theirs = theirs.expect("accepted").0;
        ours.set_nodelay(true).expect("a socket");
        enable_dead_peer_detection(&ours, Duration::from_mins(1)).expect("a socket");
        ours.write_all(b"word").await.expect("sent");
        drop(ours);
        let mut received = String::new();
        theirs.read_to_string(&mut received).await.expect("heard");
        assert_eq!(received, "word");
    }
}
