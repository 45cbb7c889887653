//! A cluster for the Raft benchmark: three member processes of one system on this machine.

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use nix::sys::signal::Signal;
use regency_chaos::namespaces::{Namespaces, NetworkLink};
use regency_raft_store::{LogConfig, Profile};

use super::certificates::{self, MemberCertificate};
use super::client::Client;
use super::etcd::{self, Etcd};
use super::flags::CommonFlags;
use super::process::Process;
use super::regency::{self, LeaderClient, RegencyClient};
use super::system::{Product, System};

/// Number of members of a cluster.
pub(crate) const MEMBERS: usize = 3;
/// Number of keys that writes overwrite repeatedly.
pub(crate) const KEYS: u32 = 1_000;
/// Bytes of a value.
pub(crate) const VALUE_BYTES: usize = 256;
/// Longest wait for any action of a member.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_AGAIN: Duration = Duration::from_millis(2);
/// Timeout of one request to a member, after which it is retried.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The snapshot policy of Regency members.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SnapshotPolicy {
    pub(crate) snapshot_every_entries: u64,
    pub(crate) keep_entries: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        let log = LogConfig::default();
        Self {
            snapshot_every_entries: log.snapshot_every_entries,
            keep_entries: log.keep_entries,
        }
    }
}

impl SnapshotPolicy {
    /// No snapshots: all entries stay in the log.
    pub(crate) const NEVER: Self = Self {
        snapshot_every_entries: 1 << 40,
        keep_entries: 1 << 40,
    };
}

/// The addresses and files of one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberLayout<'a> {
    /// Its index among the members.
    pub(crate) i: usize,
    /// The address of each member for clients.
    pub(crate) clients: &'a [SocketAddr],
    /// The address of each member for the others.
    pub(crate) peers: &'a [SocketAddr],
    pub(crate) home: &'a Path,
    /// Absent without TLS.
    pub(crate) certificate: Option<&'a MemberCertificate>,
}

/// The member processes. Dropping this ends them and removes their directories.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) system: System,
    members: Vec<Process>,
    addresses: Vec<SocketAddr>,
    data: Vec<PathBuf>,
    namespaces: Option<Namespaces>,
    _dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts the members in a directory below `--dir`, waits until one leads and all serve, and
    /// makes all keys, so that from then on values are only overwritten.
    pub(crate) async fn start(
        system: System,
        policy: SnapshotPolicy,
        flags: &CommonFlags,
    ) -> anyhow::Result<Self> {
        Self::start_in(None, system, policy, flags).await
    }

    /// As [`Self::start`], with each member in one of these network namespaces instead of on loopback.
    pub(crate) async fn start_in(
        namespaces: Option<Namespaces>,
        system: System,
        policy: SnapshotPolicy,
        flags: &CommonFlags,
    ) -> anyhow::Result<Self> {
        let parent = flags.dir();
        let dir = tempfile::Builder::new()
            .prefix(&format!("regency-bench-{system}-"))
            .tempdir_in(&parent)
            .with_context(|| format!("cannot make a directory in {}", parent.display()))?;
        // One for clients of each member, and one for the members among themselves.
        let mut ports = free_ports(2 * MEMBERS)?;
        if let Some(namespaces) = &namespaces {
            for (n, address) in ports.iter_mut().enumerate() {
                address.set_ip(namespaces.address(namespace_number(n % MEMBERS)));
            }
        }
        let (clients, peers) = ports.split_at(MEMBERS);
        let certificates = match flags.tls {
            true => certificates::issue(&dir.path().join("tls"), clients)?,
            false => Vec::new(),
        };
        let mut members = Vec::new();
        let mut data = Vec::new();
        for i in 0..MEMBERS {
            let home = dir.path().join(format!("member{}", i + 1));
            std::fs::create_dir(&home)?;
            let tuned = system.is_tuned();
            let layout = MemberLayout {
                i,
                clients,
                peers,
                home: &home,
                certificate: certificates.get(i),
            };
            let mut program = match system.kind() {
                Product::Regency(engine) => {
                    let timing = if tuned { Profile::Fast } else { flags.timing };
                    regency::program(layout, engine, timing, policy)?
                }
                Product::Etcd => etcd::program(layout, tuned),
            };
            if let Some(namespaces) = &namespaces {
                program = program.in_namespace(&namespaces.path(namespace_number(i)));
            }
            members.push(Process::start(program)?);
            data.push(home);
        }
        let mut cluster = Self {
            system,
            members,
            addresses: clients.to_vec(),
            data,
            namespaces,
            _dir: dir,
        };
        cluster.make_keys().await?;
        Ok(cluster)
    }

    /// Waits until one member leads and all of them serve; gives the leader.
    pub(crate) async fn wait_until_healthy(&mut self) -> anyhow::Result<usize> {
        for i in 0..MEMBERS {
            self.wait_until_serving(i).await?;
        }
        let begun = Instant::now();
        loop {
            for i in 0..MEMBERS {
                let leads = async { anyhow::Ok(self.connect(i).await?.leads().await?) };
                if let Ok(Ok(true)) = tokio::time::timeout(ATTEMPT_TIMEOUT, leads).await {
                    return Ok(i);
                }
            }
            self.wait(begun, "no member leads").await?;
        }
    }

    /// Waits until a member answers a read that is confirmed with a majority.
    pub(crate) async fn wait_until_serving(&mut self, i: usize) -> anyhow::Result<()> {
        let begun = Instant::now();
        loop {
            let reads = async { anyhow::Ok(self.connect(i).await?.read().await?) };
            if let Ok(Ok(())) = tokio::time::timeout(ATTEMPT_TIMEOUT, reads).await {
                return Ok(());
            }
            let what = format!("member {} of {} does not serve", i + 1, self.system);
            self.wait(begun, &what).await?;
        }
    }

    async fn wait(&mut self, begun: Instant, what: &str) -> anyhow::Result<()> {
        for member in &mut self.members {
            member.check()?;
        }
        anyhow::ensure!(begun.elapsed() < PATIENCE, "{what} after {PATIENCE:?}");
        tokio::time::sleep(LOOK_AGAIN).await;
        Ok(())
    }

    /// A new connection to a member.
    pub(crate) async fn connect(&self, i: usize) -> anyhow::Result<Client> {
        self.endpoint(i).connect().await
    }

    /// The endpoint of a member, whether it runs or not.
    pub(crate) fn endpoint(&self, i: usize) -> MemberEndpoint {
        MemberEndpoint {
            kind: self.system.kind(),
            address: self.addresses[i],
        }
    }

    /// As [`Self::connect`], for requests that only Regency members support.
    pub(crate) async fn connect_regency(&self, i: usize) -> anyhow::Result<RegencyClient> {
        Ok(RegencyClient::connect(self.addresses[i]).await?)
    }

    /// `n` clients of the leader. Where only the leader takes writes they follow it when it
    /// changes.
    pub(crate) async fn leader_clients(&mut self, n: usize) -> anyhow::Result<Vec<Arc<Client>>> {
        let leader = self.wait_until_healthy().await?;
        let mut clients = Vec::new();
        for _ in 0..n {
            let client = if self.system.is_regency() {
                let mut members = Vec::new();
                for i in 0..MEMBERS {
                    members.push(self.connect_regency(i).await?);
                }
                Client::LeaderFollowing(LeaderClient::new(members, leader))
            } else {
                self.connect(leader).await?
            };
            clients.push(Arc::new(client));
        }
        Ok(clients)
    }

    async fn make_keys(&mut self) -> anyhow::Result<()> {
        let clients = self.leader_clients(1).await?;
        let value = Bytes::from(vec![0; VALUE_BYTES]);
        let given_up = Instant::now() + PATIENCE;
        let mut creating = tokio::task::JoinSet::new();
        for key in 0..KEYS {
            let client = Arc::clone(&clients[0]);
            let value = value.clone();
            creating.spawn(async move {
                // To make a key again does no harm: it may be tried until it is known to be there.
                while let Err(error) = client.put(key, value.clone()).await {
                    if Instant::now() >= given_up {
                        return Err(error);
                    }
                    tokio::time::sleep(LOOK_AGAIN).await;
                }
                Ok(())
            });
        }
        while let Some(created) = creating.join_next().await {
            created??;
        }
        Ok(())
    }

    /// kill -9.
    pub(crate) async fn kill(&mut self, i: usize) -> anyhow::Result<()> {
        self.members[i].kill().await
    }

    /// kill -9, without waiting for the end of the process.
    pub(crate) fn kill_now(&mut self, i: usize) -> anyhow::Result<()> {
        self.members[i].kill_now()
    }

    /// SIGSTOP.
    pub(crate) fn freeze(&self, i: usize) -> anyhow::Result<()> {
        self.members[i].signal(Signal::SIGSTOP)
    }

    /// SIGCONT.
    pub(crate) fn thaw(&self, i: usize) -> anyhow::Result<()> {
        self.members[i].signal(Signal::SIGCONT)
    }

    /// The connection of a member to all others and to the clients.
    pub(crate) fn network_link(&self, i: usize) -> anyhow::Result<NetworkLink> {
        let namespaces = self
            .namespaces
            .as_ref()
            .context("the members are on loopback")?;
        Ok(namespaces.network_link(namespace_number(i)))
    }

    /// Starts a killed member again.
    pub(crate) fn restart(&mut self, i: usize) -> anyhow::Result<()> {
        self.members[i].restart()
    }

    /// Has the leader hand over to another member, and returns when it has.
    pub(crate) async fn hand_over(&self, leader: usize, to: usize) -> anyhow::Result<()> {
        match (self.connect(leader).await?, self.connect(to).await?) {
            (Client::Regency(leader), _) => leader.transfer(to as u64 + 1).await?,
            (Client::Etcd(leader), Client::Etcd(to)) => leader.transfer(to.id().await?).await?,
            _ => anyhow::bail!("{} cannot hand over", self.system),
        }
        Ok(())
    }

    /// Processor time of all members since each was started.
    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        self.members.iter().map(Process::cpu).sum()
    }

    /// Bytes that the directory of a member takes on the disk.
    pub(crate) fn disk_bytes(&self, i: usize) -> anyhow::Result<u64> {
        disk_usage(&self.data[i])
    }
}

/// The protocol and address of a member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberEndpoint {
    kind: Product,
    address: SocketAddr,
}

impl MemberEndpoint {
    /// A new connection.
    pub(crate) async fn connect(self) -> anyhow::Result<Client> {
        Ok(match self.kind {
            Product::Regency(_) => Client::Regency(RegencyClient::connect(self.address).await?),
            Product::Etcd => Client::Etcd(Etcd::connect(self.address).await?),
        })
    }
}

fn namespace_number(member: usize) -> u16 {
    u16::try_from(member + 1).expect("a cluster has few members")
}

/// Currently unused ports. All are open at the same time, so no two are the same.
fn free_ports(n: usize) -> std::io::Result<Vec<SocketAddr>> {
    let open: Vec<TcpListener> = (0..n)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()?;
    open.iter().map(TcpListener::local_addr).collect()
}

/// The disk usage of a directory, holes not counted.
fn disk_usage(dir: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        // A file may be removed while we look.
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        bytes += if metadata.is_dir() {
            disk_usage(&entry.path())?
        } else {
            metadata.blocks() * 512
        };
    }
    Ok(bytes)
}
