//! The identification of the master that opened a proxied connection, by its address or through `/proc`.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::OnceCell;

use super::{Links, lock};

/// Tries to find a caller's socket in `/proc/net/tcp`.
///
/// The kernel resumes each read of its table of sockets at a position (`tcp_seek_last_pos` in `net/ipv4/tcp_ipv4.c`),
/// so a row can be missed while other sockets close.
const TABLE_READS_MAX: usize = 3;

/// The caller of a connection. Looked up once, and only if a rule depends on it: reading the system's table
/// of sockets for every connection would be slow enough to disturb the test.
pub(super) struct Caller {
    links: Arc<Links>,
    peer: SocketAddr,
    proxy_port: u16,
    master_id: OnceCell<Option<u64>>,
}

impl Caller {
    pub(super) fn new(links: Arc<Links>, peer: SocketAddr, proxy_port: u16) -> Self {
        Self {
            links,
            peer,
            proxy_port,
            master_id: OnceCell::new(),
        }
    }

    /// The master; none for other processes.
    pub(super) async fn master_id(&self) -> Option<u64> {
        let identify = || async {
            let links = Arc::clone(&self.links);
            let peer = self.peer;
            let port = self.proxy_port;
            let result =
                tokio::task::spawn_blocking(move || identify_caller(&links, peer, port)).await;
            result.ok().flatten()
        };
        *self.master_id.get_or_init(identify).await
    }
}

/// The master whose process owns the socket at the other end.
fn identify_caller(links: &Links, peer: SocketAddr, proxy_port: u16) -> Option<u64> {
    if !peer.ip().is_loopback() {
        return lock(&links.addresses).get(&peer.ip()).copied();
    }
    let inode = (0..TABLE_READS_MAX).find_map(|_| socket_inode(peer.port(), proxy_port))?;
    let socket_name = format!("socket:[{inode}]");
    let pids = lock(&links.pids).clone();
    pids.into_iter()
        .find(|(pid, _)| has_open(*pid, &socket_name))
        .map(|(_, master)| master)
}

/// The inode of the socket that connects these two ports of the loopback. Connections to different destinations may
/// have the same local port (`IP_BIND_ADDRESS_NO_PORT` in ip(7)), so that alone does not identify it.
fn socket_inode(local_port: u16, remote_port: u16) -> Option<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").ok()?;
    // `0100007F` is 127.0.0.1 as the table writes it.
    let [local, remote] = [local_port, remote_port].map(|port| format!("0100007F:{port:04X}"));
    table.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // Columns 1 to 3 are both addresses and the state, where 01 is ESTABLISHED. Column 9 is the inode.
        let is_match = fields.get(1..4)? == [&*local, &*remote, "01"];
        if !is_match {
            return None;
        }
        fields.get(9)?.parse().ok()
    })
}

fn has_open(pid: i32, socket_name: &str) -> bool {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd"));
    descriptors.into_iter().flatten().flatten().any(|entry| {
        std::fs::read_link(entry.path()).is_ok_and(|link| link.as_os_str() == socket_name)
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn sockets_that_share_a_local_port_are_distinguished() {
        let mut local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let mut sockets = Vec::new();
        let mut inodes = Vec::new();
        for _ in 0..2 {
            let (listener, port) = Links::listen().await.expect("a port");
            let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
            socket
                .set_reuseaddr(true)
                .expect("an option of all systems");
            socket.bind(local).expect("a port that may be shared");
            local = socket.local_addr().expect("bound");
            let stream = socket.connect((Ipv4Addr::LOCALHOST, port).into()).await;
            sockets.push((listener, stream.expect("a listener"), port));
        }
        for (_, _, port) in &sockets {
            let lookups = std::iter::repeat_with(|| socket_inode(local.port(), *port));
            inodes.push(
                lookups
                    .take(TABLE_READS_MAX)
                    .flatten()
                    .next()
                    .expect("it is connected"),
            );
        }
        assert_ne!(inodes[0], inodes[1]);
    }
}
