//! A host of the Raft simulation: the product's replication code, and clients that write and read through it.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::members::decide::QuorumHealth;
use regency_raft_store::{
    AutopilotConfig, Config, Consensus, EngineKind, Limits, ListenPorts, LogConfig, PeerSpec,
    ProposeError, Timing,
};
use regency_rpc::Listener;
use regency_runtime::{RandomIds, SystemClock};
use regency_state::model::AgentSpec;
use regency_state::{Command, RegisterAgent};
use regency_testkit::Rng;
use regency_types::{AgentEpoch, BootId, NodeId};
use tokio::sync::mpsc;

use crate::checker::Checker;
use crate::coverage::Event;

/// The size of the largest simulated cluster.
pub(crate) const MASTERS_MAX: usize = 5;
pub(crate) const RAFT_PORT: u16 = 5060;
/// States are compared after each entry whose index is a multiple of this.
const COMPARE_EVERY: u64 = 4;
/// Writers on each host.
const WRITERS: u64 = 2;
/// The payload of a large write, which needs several packets.
const LARGE_WRITE_BYTES: usize = 3_000;

/// The masters of a run, and their clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) n_masters: usize,
    /// Whether logs are so short that they are read from the disk and purged, and followers need snapshots.
    pub(crate) short_log: bool,
    /// Whether a client makes linearizable reads at each master.
    pub(crate) reads: bool,
    /// Whether half of the writes are large.
    pub(crate) large_writes: bool,
    /// The factor of the clients' pauses, which last up to 41 ms between writes and 69 ms between reads.
    pub(crate) pause_factor: u64,
}

/// A request from the simulator to a master.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MasterRequest {
    Elect,
    Transfer(usize),
    Snapshot,
    /// One write at once, which is large if any are.
    Write,
    /// A report in [`Shared::health`].
    Health,
}

/// State shared by the simulator and all hosts. There is one thread.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) record: RefCell<Checker>,
    pub(crate) masters: RefCell<[Option<MasterHandle>; MASTERS_MAX]>,
    /// The master that last reported the health of the cluster, and its report.
    pub(crate) health: RefCell<Option<(usize, QuorumHealth)>>,
    /// Whether writers have ended.
    pub(crate) quiet: RefCell<bool>,
}

/// The handle of a running master.
#[derive(Clone)]
pub(crate) struct MasterHandle {
    pub(crate) consensus: Consensus,
    pub(crate) orders: mpsc::UnboundedSender<MasterRequest>,
}

impl Shared {
    pub(crate) fn running(&self, who: usize) -> Option<MasterHandle> {
        self.masters.borrow()[who].clone()
    }
}

/// The parameters with which a master is started.
#[derive(Clone)]
pub(crate) struct MasterSpec {
    pub(crate) who: usize,
    pub(crate) dir: PathBuf,
    /// The seed of its clients.
    pub(crate) seed: u64,
    pub(crate) setup: Setup,
}

pub(crate) fn host(who: usize) -> String {
    format!("m{}", who + 1)
}

fn peers(n_masters: usize) -> Vec<PeerSpec> {
    let peer = |who: usize| PeerSpec {
        id: NodeId(who as u64 + 1),
        raft: format!("{}:{RAFT_PORT}", host(who)),
        http: format!("{}:5050", host(who)),
        agent: format!("{}:5061", host(who)),
    };
    (0..n_masters).map(peer).collect()
}

fn log_config(setup: Setup) -> LogConfig {
    let long = LogConfig {
        engine: EngineKind::Segment,
        state_hash_every_entries: 50,
        disk_reserve_bytes: 0,
        ..LogConfig::default()
    };
    if !setup.short_log {
        return long;
    }
    LogConfig {
        cache_bytes_max: 8 * 1024,
        snapshot_every_entries: 20,
        keep_entries: 4,
        ..long
    }
}

fn config(place: &MasterSpec, process: u128) -> Config {
    Config {
        autopilot: AutopilotConfig::default(),
        node: NodeId(place.who as u64 + 1),
        data_dir: place.dir.clone(),
        listener: Listener::simulated(SocketAddr::from(([0, 0, 0, 0], RAFT_PORT))),
        hostname: host(place.who),
        ip: None,
        listens: Some(ListenPorts {
            http: 5050,
            agent: 5061,
        }),
        peers: peers(place.setup.n_masters),
        bootstrap: true,
        process,
        version: "simulated".to_owned(),
        timing: Timing::default(),
        log: log_config(place.setup),
        limits: Limits {
            propose_timeout: Duration::from_secs(3),
            read_timeout: Duration::from_secs(1),
            stall_abort_after: None,
            start_abort_after: None,
            ..Limits::default()
        },
        threads: 1,
    }
}

/// Runs a master until its host is stopped.
pub(crate) async fn run(place: MasterSpec, shared: Rc<Shared>) {
    let MasterSpec { who, setup, .. } = place;
    let mut rng = Rng::new(place.seed ^ u64::from(shared.record.borrow().now_ms as u32));
    let config = config(&place, rng.wide_number());
    let started = Consensus::start_with(
        config,
        Arc::new(SystemClock::default()),
        Arc::new(RandomIds),
    )
    .await;
    let consensus = match started {
        Ok(consensus) => consensus,
        Err(error) => {
            let mut why = error.to_string();
            let mut source = std::error::Error::source(&error);
            while let Some(inner) = source {
                why = format!("{why}: {inner}");
                source = inner.source();
            }
            let what = format!("{} does not start: {why}", host(who));
            return shared.record.borrow_mut().violated("starts", what);
        }
    };
    let (orders, mut todo) = mpsc::unbounded_channel();
    shared.masters.borrow_mut()[who] = Some(MasterHandle {
        consensus: consensus.clone(),
        orders,
    });
    shared
        .record
        .borrow_mut()
        .log_line(format!("{} runs", host(who)));
    for _ in 0..WRITERS {
        let rng = Rng::new(rng.number());
        tokio::task::spawn_local(write(consensus.clone(), rng, Rc::clone(&shared), setup));
    }
    if setup.reads {
        let reads = read(consensus.clone(), rng, Rc::clone(&shared), who, setup);
        tokio::task::spawn_local(reads);
    }
    tokio::task::spawn_local(compare_states(consensus.clone(), Rc::clone(&shared), who));
    tokio::task::spawn_local(watch_for_halt(consensus.clone(), Rc::clone(&shared), who));
    while let Some(order) = todo.recv().await {
        match order {
            MasterRequest::Elect => consensus.campaign().await,
            MasterRequest::Snapshot => consensus.snapshot().await,
            MasterRequest::Write => {
                let write = write_once(consensus.clone(), Rc::clone(&shared), setup.large_writes);
                tokio::task::spawn_local(write);
            }
            MasterRequest::Health => {
                *shared.health.borrow_mut() = Some((who, consensus.health().1))
            }
            MasterRequest::Transfer(to) => {
                let handed = consensus.transfer_leader(NodeId(to as u64 + 1)).await;
                let mut record = shared.record.borrow_mut();
                match handed {
                    Ok(()) => record.coverage.hit(Event::Transferred),
                    Err(error) => record.log_line(format!("not transferred: {error}")),
                }
            }
        }
    }
}

/// A client that writes, mostly where the leader is.
async fn write(consensus: Consensus, mut rng: Rng, shared: Rc<Shared>, setup: Setup) {
    loop {
        let pause_ms = (2 + rng.below(40)) * setup.pause_factor;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        if *shared.quiet.borrow() {
            return;
        }
        // Occasionally a client also writes to a master that is not the leader.
        if !consensus.leadership().borrow().is_leader() && !rng.chance(5) {
            continue;
        }
        let is_large = setup.large_writes && rng.chance(50);
        write_once(consensus.clone(), Rc::clone(&shared), is_large).await;
    }
}

async fn write_once(consensus: Consensus, shared: Rc<Shared>, is_large: bool) {
    let epoch = shared.record.borrow_mut().next_epoch();
    let payload_bytes = if is_large { LARGE_WRITE_BYTES } else { 0 };
    let written = consensus.propose(register(epoch, payload_bytes)).await;
    let mut record = shared.record.borrow_mut();
    match written {
        Ok(Ok(_)) => record.answered(epoch),
        Ok(Err(refused)) => {
            record.violated("accepted", format!("{epoch} was refused: {refused:?}"));
        }
        Err(ProposeError::Unknown) => record.coverage.hit(Event::Unknown),
        Err(_) => record.turned_away(epoch),
    }
}

/// A client that reads what was confirmed, anywhere.
async fn read(consensus: Consensus, mut rng: Rng, shared: Rc<Shared>, who: usize, setup: Setup) {
    loop {
        let pause_ms = (10 + rng.below(60)) * setup.pause_factor;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let n = shared.record.borrow().answered.len();
        let confirmed = consensus.read_barrier().await;
        let state = consensus.state().get();
        let mut record = shared.record.borrow_mut();
        match confirmed {
            Ok(index) => {
                record.coverage.hit(Event::Read);
                if state.index < index {
                    record.violated("I10", format!("{} is not at entry {index}", host(who)));
                }
                record.must_have("I10", who, &state.state, n);
            }
            Err(_) => record.coverage.hit(Event::ReadFailed),
        }
    }
}

/// Compares the states of all masters.
async fn compare_states(consensus: Consensus, shared: Rc<Shared>, who: usize) {
    let mut entries = consensus.entries(4096);
    // The first one follows nothing.
    let mut first = true;
    while let Some(entry) = entries.recv().await {
        if !std::mem::take(&mut first) && !entry.follows {
            shared.record.borrow_mut().coverage.hit(Event::Installed);
        }
        let compare = entry.index.is_multiple_of(COMPARE_EVERY)
            || !entry.follows
            || shared.record.borrow().is_compared(entry.index);
        if compare {
            let digest = regency_stored::state_digest(&entry.state);
            let mut record = shared.record.borrow_mut();
            record.state_after(who, entry.index, digest);
        }
    }
}

/// Records a violation if the master halts.
async fn watch_for_halt(consensus: Consensus, shared: Rc<Shared>, who: usize) {
    let why = consensus.halted().await;
    let what = format!("{} halted: {why}", host(who));
    shared.record.borrow_mut().violated("goes on", what);
}

fn register(epoch: u128, payload_bytes: usize) -> Command {
    // Random, so that a compressed snapshot of it needs large packets too.
    let mut rng = Rng::new(epoch as u64);
    Command::RegisterAgent(RegisterAgent {
        epoch: AgentEpoch(epoch),
        boot: BootId(epoch),
        spec: AgentSpec {
            info: (0..payload_bytes).map(|_| rng.number() as u8).collect(),
            hostname: "agent".into(),
            address: format!("agent{epoch}:5051"),
            total: Default::default(),
            version: "simulated".into(),
            abilities: Vec::new(),
        },
    })
}
