//! A name server for the masters' names, which can stop answering the masters.
//!
//! The run and all processes that it starts use it instead of the machine's, through files that are mounted in a mount
//! namespace of their own.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use anyhow::Context as _;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, Record};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// The only port that resolv.conf(5) can name.
pub const PORT: u16 = 53;
/// Maximum size of a query.
const QUERY_BYTES_MAX: usize = 1232;

/// The name of a master, in a domain that is reserved for tests (RFC 2606).
#[must_use]
pub fn master_name(id: u64) -> String {
    format!("master-{id}.chaos.test")
}

/// The file that the run sees as `/etc/resolv.conf`.
#[derive(Debug)]
pub struct ResolverFile(PathBuf);

impl ResolverFile {
    /// Moves this thread into a new mount namespace, in which files in `dir` configure the resolver. Only threads and
    /// processes that it starts later are in that namespace too.
    ///
    /// # Errors
    /// Without root, or without `/etc/resolv.conf`.
    pub fn mount(dir: &Path) -> anyhow::Result<Self> {
        const NONE: Option<&str> = None;
        unshare(CloneFlags::CLONE_NEWNS).context("cannot create a mount namespace; needs root")?;
        // Otherwise mounts propagate to the rest of the machine (mount_namespaces(7)).
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)
            .context("cannot keep mounts within the mount namespace")?;
        let replace = |name: &str, content: &str| -> anyhow::Result<PathBuf> {
            let file = dir.join(name);
            std::fs::write(&file, content)
                .with_context(|| format!("cannot write {}", file.display()))?;
            let target = Path::new("/etc").join(name);
            mount(Some(&file), &target, NONE, MsFlags::MS_BIND, NONE)
                .with_context(|| format!("cannot mount over {}", target.display()))?;
            Ok(file)
        };
        // It may name a service that does not read resolv.conf, such as systemd-resolved.
        if Path::new("/etc/nsswitch.conf").exists() {
            replace("nsswitch.conf", "hosts: files dns\n")?;
        }
        replace("resolv.conf", "").map(Self)
    }

    /// Names the server.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn set_server(&self, address: IpAddr) -> anyhow::Result<()> {
        std::fs::write(&self.0, format!("nameserver {address}\n"))
            .with_context(|| format!("cannot write {}", self.0.display()))
    }
}

#[derive(Debug, Default)]
struct Zone {
    /// The address of each master, by its name.
    addresses: BTreeMap<String, IpAddr>,
    is_silent: AtomicBool,
    n_ignored: AtomicU64,
}

/// A running name server. Dropping it stops it.
#[derive(Debug)]
pub struct NameServer {
    zone: Arc<Zone>,
    task: JoinHandle<()>,
}

/// Keeps a [`NameServer`] silent until it is dropped.
#[derive(Debug)]
pub(crate) struct SilenceGuard(Arc<Zone>);

impl NameServer {
    /// Serves the addresses of these masters under their [`master_name`].
    #[must_use]
    pub fn start(socket: UdpSocket, masters: impl IntoIterator<Item = (u64, IpAddr)>) -> Self {
        let masters = masters.into_iter();
        let zone = Arc::new(Zone {
            addresses: masters.map(|(id, ip)| (master_name(id), ip)).collect(),
            ..Zone::default()
        });
        let task = tokio::spawn(serve(socket, Arc::clone(&zone)));
        Self { zone, task }
    }

    /// Ignores the queries of masters. Clients and agents still get answers, so that they can observe the cluster.
    pub(crate) fn silence(&self) -> SilenceGuard {
        self.zone.n_ignored.store(0, Relaxed);
        self.zone.is_silent.store(true, Relaxed);
        SilenceGuard(Arc::clone(&self.zone))
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SilenceGuard {
    pub(crate) fn ignored_queries(&self) -> u64 {
        self.0.n_ignored.load(Relaxed)
    }
}

impl Drop for SilenceGuard {
    fn drop(&mut self) {
        self.0.is_silent.store(false, Relaxed);
    }
}

async fn serve(socket: UdpSocket, zone: Arc<Zone>) {
    let mut buffer = [0; QUERY_BYTES_MAX];
    loop {
        // Either error loses one datagram, and the resolver repeats its query.
        if let Ok((n, client)) = socket.recv_from(&mut buffer).await
            && let Some(response) = zone.respond(&buffer[..n], client)
        {
            let _ = socket.send_to(&response, client).await;
        }
    }
}

impl Zone {
    fn respond(&self, request: &[u8], client: SocketAddr) -> Option<Vec<u8>> {
        let is_master = self.addresses.values().any(|ip| *ip == client.ip());
        if is_master && self.is_silent.load(Relaxed) {
            self.n_ignored.fetch_add(1, Relaxed);
            return None;
        }
        let request = Message::from_vec(request).ok()?;
        let query = request.queries.first()?;
        let mut response = Message::response(request.metadata.id, request.metadata.op_code);
        response.metadata.authoritative = true;
        response.add_query(query.clone());
        let name = query.name().to_ascii().to_lowercase();
        match self.addresses.get(name.trim_end_matches('.')) {
            None => response.metadata.response_code = ResponseCode::NXDomain,
            Some(address) => {
                let record = Record::from_rdata(query.name().clone(), 0, RData::from(*address));
                if record.record_type() == query.query_type() {
                    response.add_answer(record);
                }
            }
        }
        response.to_vec().ok()
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query;
    use hickory_proto::rr::{Name, RecordType};

    use super::*;

    #[tokio::test]
    async fn a_silent_server_ignores_only_masters() {
        let master = IpAddr::from([127, 0, 0, 2]);
        let client = IpAddr::from([127, 0, 0, 3]);
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let server = NameServer::start(socket, [(1, master)]);
        let look_up = |id, from| {
            let name = Name::from_ascii(master_name(id)).expect("a name");
            let mut query = Message::query();
            query.add_query(Query::query(name, RecordType::A));
            let query = query.to_vec().expect("a query");
            let response = server.zone.respond(&query, SocketAddr::new(from, 1))?;
            let response = Message::from_vec(&response).expect("a response");
            Some((response.metadata.response_code, response.answers.len()))
        };
        let found = Some((ResponseCode::NoError, 1));
        assert_eq!(look_up(1, master), found);
        assert_eq!(look_up(2, master), Some((ResponseCode::NXDomain, 0)));
        let silence = server.silence();
        assert_eq!(look_up(1, master), None);
        assert_eq!(look_up(1, client), found);
        assert_eq!(silence.ignored_queries(), 1);
        drop(silence);
        assert_eq!(look_up(1, master), found);
    }
}
