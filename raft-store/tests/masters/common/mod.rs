//! The test harness `Cluster`: several masters in one process, with real loopback sockets and data directories.
#![allow(dead_code, reason = "not every test file uses every part")]
#![allow(unreachable_pub, reason = "shared by several test programs")]

mod links;

use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use regency_raft_store::{
    AutopilotConfig, Config, Consensus, Leadership, Limits, ListenPorts, LogConfig, PeerSpec,
    ProposeError, StartError, Timing,
};
use regency_rpc::Listener;
use regency_runtime::SystemClock;
use regency_state::model::AgentSpec;
use regency_state::{Command, RegisterAgent, State};
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{PATIENCE, eventually_blocking, until, until_true, within};
use regency_types::{AgentEpoch, BootId, NodeId};

pub use links::Links;

/// The read timeout of tests that wait for a read to fail.
pub const FAILING_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The default of a [`Cluster`]: long timeouts that a busy machine can meet, so that only the test causes elections.
pub const PATIENT: Timing = Timing {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(500),
    election_max: Duration::from_millis(1000),
    fast_election: true,
    adaptive: true,
};

/// As in the addresses of [`Cluster::new`].
const LISTENS: ListenPorts = ListenPorts {
    http: 5050,
    agent: 5061,
};

/// A test cluster whose masters can be started and stopped individually.
pub struct Cluster {
    root: tempfile::TempDir,
    peers: Vec<PeerSpec>,
    ports: Vec<SocketAddr>,
    spare: Vec<Option<Listener>>,
    running: Vec<Option<Consensus>>,
    links: Links,
    pub log: LogConfig,
    pub timing: Timing,
    pub limits: Limits,
    pub bootstrap: bool,
    pub autopilot: AutopilotConfig,
}

impl Cluster {
    /// Directories and ports for `n` masters with the ids from 1 on; none runs yet.
    pub fn new(n: usize) -> Self {
        let _ = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        let mut cluster = Self {
            root: tempfile::tempdir().expect("temporary directory"),
            peers: Vec::new(),
            ports: Vec::new(),
            spare: Vec::new(),
            running: Vec::new(),
            links: Links::default(),
            log: LogConfig::default(),
            timing: PATIENT,
            limits: Limits {
                // A slow disk of the machine is no reason to change the leader.
                disk_stall_max: PATIENCE,
                ..Limits::default()
            },
            bootstrap: true,
            autopilot: AutopilotConfig::default(),
        };
        for id in 1..=n as u64 {
            let listener = Listener::bind((unique_address(), 0).into()).expect("loopback");
            let port = listener.local_addr().expect("bound");
            cluster.peers.push(PeerSpec {
                id: NodeId(id),
                raft: port.to_string(),
                http: format!("master{id}:5050"),
                agent: format!("master{id}:5061"),
            });
            cluster.ports.push(port);
            cluster.spare.push(Some(listener));
            cluster.running.push(None);
        }
        cluster
    }

    /// As [`Self::new`], with a link for each master to each other one.
    pub fn linked(n: usize) -> Self {
        let mut cluster = Self::new(n);
        cluster.links = Links::between(&cluster.ports);
        cluster
    }

    /// Returns the links that [`Self::linked`] created.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// `n` running masters.
    pub async fn started(n: usize) -> Self {
        let mut cluster = Self::new(n);
        cluster.start_all().await;
        cluster
    }

    pub async fn start_all(&mut self) {
        for i in 0..self.running.len() {
            self.start(i).await;
        }
    }

    pub fn dir(&self, i: usize) -> PathBuf {
        self.root.path().join(format!("master{}", i + 1))
    }

    pub fn peer(&self, i: usize) -> &PeerSpec {
        &self.peers[i]
    }

    /// Replaces the peer list for masters started from now on.
    pub fn set_peers(&mut self, peers: Vec<PeerSpec>) {
        self.peers = peers;
    }

    /// Gives a stopped master another address. Only masters started from now on are configured with it.
    pub fn move_master(&mut self, i: usize) {
        let listener = Listener::bind((unique_address(), 0).into()).expect("loopback");
        self.ports[i] = listener.local_addr().expect("bound");
        self.peers[i].raft = self.ports[i].to_string();
        self.peers[i].http = format!("moved{}:5050", i + 1);
        self.spare[i] = Some(listener);
    }

    pub fn config(&mut self, i: usize) -> Config {
        let listener = match self.spare[i].take() {
            Some(listener) => listener,
            // Its former user may not have let go of it yet.
            None => eventually_blocking(|| Listener::bind(self.ports[i]).expect("a free port")),
        };
        Config {
            node: NodeId(i as u64 + 1),
            data_dir: self.dir(i),
            listener,
            hostname: format!("master{}", i + 1),
            ip: None,
            // With links of their own, masters must not find ways around them.
            listens: self.links.is_empty().then_some(LISTENS),
            peers: self.links.seen_from(i, &self.peers),
            bootstrap: self.bootstrap,
            process: uuid::Uuid::new_v4().as_u128(),
            version: "test".into(),
            timing: self.timing,
            log: self.log,
            limits: self.limits,
            autopilot: self.autopilot,
            threads: 2,
        }
    }

    pub async fn try_start(&mut self, i: usize) -> Result<(), StartError> {
        self.wait_for_unlock(i).await;
        let config = self.config(i);
        let consensus = Consensus::start(config, Arc::new(SystemClock::default())).await?;
        self.running[i] = Some(consensus);
        Ok(())
    }

    pub async fn start(&mut self, i: usize) {
        self.try_start(i).await.expect("starts");
    }

    /// Ends a master without any farewell.
    pub fn kill(&mut self, i: usize) {
        self.running[i] = None;
    }

    /// Waits until no master holds directory `i`. A killed master unlocks it in the background.
    pub async fn wait_for_unlock(&self, i: usize) {
        let path = self.dir(i).join("lock");
        until_true("the directory is unlocked", || {
            !path.exists() || File::open(&path).is_ok_and(|lock| lock.try_lock().is_ok())
        })
        .await;
    }

    /// Waits until all running masters but the leader would notice its death by a broken connection.
    pub async fn wait_for_leader_watches(&self) {
        until_true("all followers watch the leader", || {
            let watchers = self
                .masters()
                .filter(|(_, m)| m.watches_leader_connection());
            watchers.count() + 1 == self.masters().count()
        })
        .await;
    }

    pub fn wipe(&mut self, i: usize) {
        std::fs::remove_dir_all(self.dir(i)).expect("removed");
    }

    pub fn master(&self, i: usize) -> &Consensus {
        self.running[i].as_ref().expect("runs")
    }

    pub fn masters(&self) -> impl Iterator<Item = (usize, &Consensus)> {
        self.running
            .iter()
            .enumerate()
            .filter_map(|(i, master)| Some((i, master.as_ref()?)))
    }

    /// Waits until one of the running masters leads and serves.
    pub async fn leader(&self) -> usize {
        until("somebody leads", || async {
            let mut leaders = self
                .masters()
                .filter(|(_, master)| master.leadership().borrow().is_leader());
            leaders.next().map(|(i, _)| i)
        })
        .await
    }

    /// Registers an agent through the current leader, retrying until a verdict is known.
    pub async fn write(&self, epoch: u128) {
        self.write_with(epoch, Bytes::new()).await;
    }

    /// As [`Self::write`], with the agent's info.
    pub async fn write_with(&self, epoch: u128, info: Bytes) {
        let verdict = until("the write has a verdict", || async {
            let leader = self.leader().await;
            let command = register_with(epoch, info.clone());
            match self.master(leader).propose(command).await {
                Ok(verdict) => Some(verdict),
                // Registering is idempotent: it may be repeated even when the outcome is unknown.
                Err(ProposeError::NotLeader { .. } | ProposeError::Unknown) => None,
                Err(error) => panic!("not written: {error}"),
            }
        });
        verdict.await.expect("accepted");
    }

    /// Waits until master `i` has applied the registration of these agents.
    pub async fn sees(&self, i: usize, epochs: impl IntoIterator<Item = u128> + Clone) {
        let reader = self.master(i).state();
        until_true("all writes are applied", || {
            let state = reader.get();
            let mut epochs = epochs.clone().into_iter();
            epochs.all(|epoch| has(&state.state, epoch))
        })
        .await;
    }
}

pub fn has(state: &State, epoch: u128) -> bool {
    state.agent_of_epoch(AgentEpoch(epoch)).is_some()
}

pub fn register(epoch: u128) -> Command {
    register_with(epoch, Bytes::new())
}

pub fn register_with(epoch: u128, info: Bytes) -> Command {
    Command::RegisterAgent(RegisterAgent {
        epoch: AgentEpoch(epoch),
        boot: BootId(epoch),
        spec: AgentSpec {
            info,
            hostname: "agent".into(),
            address: format!("agent{epoch}:5051"),
            total: Default::default(),
            version: "test".into(),
            abilities: Vec::new(),
        },
    })
}

/// Checks a condition repeatedly for `period`; it must hold each time. A slow machine cannot make this fail.
pub async fn assert_holds_throughout(
    period: Duration,
    what: &str,
    mut holds: impl FnMut() -> bool,
) {
    let probe = || std::future::ready((!holds()).then_some(()));
    let violation = within(period, Duration::from_millis(10), probe).await;
    assert!(violation.is_none(), "{what}");
}

/// Waits until `master` sees a leadership that fits.
pub async fn leadership(
    master: &Consensus,
    what: &str,
    fits: impl FnMut(&Leadership) -> bool,
) -> Leadership {
    let mut watch = master.leadership();
    let found = tokio::time::timeout(PATIENCE, watch.wait_for(fits)).await;
    found
        .unwrap_or_else(|_| panic!("timed out: {what}"))
        .expect("runs")
        .clone()
}
