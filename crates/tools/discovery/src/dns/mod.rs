//! The DNS server. `request`, `answer`, `response` and `rate` are pure; `handler` connects them to the sockets.

mod answer;
mod counters;
mod datagram;
mod exchanges;
mod framing;
mod handler;
mod rate;
mod request;
mod resolvers;
mod response;
mod tcp;
mod udp;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use regency_runtime::TaskSet;
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

use self::datagram::DatagramSocket;
use self::handler::Handler;
use crate::state::State;

const BACKLOG: i32 = 1024;

/// The UDP and TCP sockets of one address.
pub(crate) struct DnsSockets {
    udp: DatagramSocket,
    tcp: TcpListener,
}

impl DnsSockets {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::bind_with(address, |_| Ok(()))
    }

    /// Binds an address that the machine does not have yet (`IP_FREEBIND` in ip(7)).
    pub(crate) fn bind_unassigned(address: SocketAddr) -> io::Result<Self> {
        Self::bind_with(address, |socket| match address {
            SocketAddr::V4(_) => socket.set_freebind_v4(true),
            SocketAddr::V6(_) => socket.set_freebind_v6(true),
        })
    }

    fn bind_with(
        address: SocketAddr,
        configure: impl Fn(&Socket) -> io::Result<()>,
    ) -> io::Result<Self> {
        let bind = |kind: Type| {
            let socket = Socket::new(Domain::for_address(address), kind, None)?;
            // For UDP, `SO_REUSEADDR` would let two servers share the port.
            socket.set_reuse_address(kind == Type::STREAM)?;
            if address.is_ipv6() {
                socket.set_only_v6(true)?;
            }
            configure(&socket)?;
            socket.bind(&address.into())?;
            io::Result::Ok(socket)
        };
        let udp = DatagramSocket::new(bind(Type::DGRAM)?.into())?;
        let tcp = bind(Type::STREAM)?;
        tcp.listen(BACKLOG)?;
        tcp.set_nonblocking(true)?;
        Ok(Self {
            udp,
            tcp: TcpListener::from_std(tcp.into())?,
        })
    }
}

/// Starts to answer queries.
pub(crate) fn spawn(sockets: Vec<DnsSockets>, state: Arc<State>, tasks: &mut TaskSet) {
    let handler = Arc::new(Handler::new(state));
    for DnsSockets { udp, tcp } in sockets {
        tasks.spawn("dns-udp", udp::serve(Arc::new(udp), Arc::clone(&handler)));
        tasks.spawn_infallible("dns-tcp", tcp::serve(tcp, Arc::clone(&handler)));
    }
}
