//! The delivery of a connection's data, as the kernel reports it in `TCP_INFO` (tcp(7)).

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use nix::libc;
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::GetStruct;
use regency_runtime::Backoff;
use tokio::net::TcpStream;

/// A peer that has acknowledged nothing for this long has vanished. Keep-alives take as long on an idle connection.
const SILENCE_MAX: Duration = Duration::from_secs(75);
/// One probe or repetition may be on its way to a peer that lives.
const UNANSWERED_MIN: u8 = 2;
const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_secs(5);
/// FIN_WAIT1, LAST_ACK and CLOSING in Linux' `include/net/tcp_states.h`.
const STATES_WITH_UNACKNOWLEDGED_END: [u8; 3] = [4, 9, 11];

/// The start of `struct tcp_info` in Linux' `include/uapi/linux/tcp.h`. Its full size depends on the kernel.
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
struct TcpInfo {
    state: u8,
    _congestion_state: u8,
    retransmits: u8,
    probes: u8,
    _others: [u32; 12],
    last_data_received_ms: u32,
    last_ack_received_ms: u32,
}

#[derive(Clone, Copy)]
struct TcpInfoOption;

nix::getsockopt_impl!(
    TcpInfoOption,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    TcpInfo,
    GetStruct<TcpInfo>
);

impl TcpInfo {
    fn silence(&self) -> Duration {
        let ms = self.last_data_received_ms.min(self.last_ack_received_ms);
        Duration::from_millis(ms.into())
    }

    /// A receiver that only pauses answers the probes of its window, however rare they become.
    fn has_peer_vanished(&self) -> bool {
        self.silence() >= SILENCE_MAX && self.retransmits.max(self.probes) >= UNANSWERED_MIN
    }
}

/// Returns an error once the peer of either socket has vanished. Keep-alives do not run while data is unacknowledged,
/// and `TCP_USER_TIMEOUT` would also end a connection whose receiver only pauses.
pub(super) async fn until_a_peer_vanishes(sockets: [BorrowedFd<'_>; 2]) -> io::Error {
    let mut silence = Duration::ZERO;
    loop {
        tokio::time::sleep(SILENCE_MAX.saturating_sub(silence).max(POLL_MAX)).await;
        silence = Duration::ZERO;
        for socket in &sockets {
            match getsockopt(socket, TcpInfoOption) {
                Ok(info) if info.has_peer_vanished() => return io::ErrorKind::TimedOut.into(),
                Ok(info) => silence = silence.max(info.silence()),
                Err(error) => return error.into(),
            }
        }
    }
}

/// Waits, after a shutdown of the sending side, until the peer has everything or the connection has failed.
pub(crate) async fn until_delivered(stream: &TcpStream) -> io::Result<()> {
    let mut backoff = Backoff::new(POLL_MIN, POLL_MAX);
    while STATES_WITH_UNACKNOWLEDGED_END.contains(&getsockopt(stream, TcpInfoOption)?.state) {
        backoff.wait().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_that_leaves_packets_unanswered_has_vanished() {
        let has_vanished = |seconds: u32, retransmits, probes| {
            let info = TcpInfo {
                retransmits,
                probes,
                last_data_received_ms: u32::MAX,
                last_ack_received_ms: seconds * 1000,
                ..TcpInfo::default()
            };
            info.has_peer_vanished()
        };
        assert!(has_vanished(75, 8, 0) && has_vanished(240, 0, 2));
        assert!(!has_vanished(74, 8, 0) && !has_vanished(120, 0, 1));
    }
}
