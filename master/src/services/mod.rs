//! The host of the service engine, [`regency_services`], in a master.
//!
//! The *catalog* is the decoded view of the apps in the replicated state. In a *round*, the engine reads it and decides
//! what to launch, kill and write. The *driver*, in `workload::driver`, runs the rounds.
//!
//! | file | runs on | job |
//! |---|---|---|
//! | `feed` | every master | the catalog, and the events of each applied entry |
//! | `rounds` | the leader | the rounds of the engine |
//! | `auto_rollback` | the leader | automatic rollbacks |

mod auto_rollback;
mod feed;
mod rounds;

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_raft_store::Consensus;
use regency_services::engine::{Engine, WaitingApps};
use regency_services::{Catalog, PathId};
use regency_types::ClusterTime;
use tokio::sync::{Mutex, Notify, watch};

pub(crate) use self::auto_rollback::RollbackRounds;
use self::feed::ServiceFeed;
pub(crate) use self::rounds::ServiceRounds;
use crate::flags::ServiceFlags;
use crate::metrics::workloads::WorkloadCounters;
use crate::slots::SlotLimit;

/// The state that the `/v2` handlers and the driver share.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) flags: ServiceFlags,
    pub(crate) feed: ServiceFeed,
    /// A permit for each event stream.
    pub(crate) streams: SlotLimit,
    /// Locked from a decision to its commit, by rounds and requests alike: no instance is killed for a
    /// definition that has just been replaced.
    pub(crate) engine: Arc<Mutex<Engine>>,
    /// Wakes the driver for new offers.
    pub(crate) offers_assigned: Notify,
    /// Of jobs too, which share the bound of series with apps.
    pub(crate) workload_counters: WorkloadCounters,
    /// The last time at which this master removed stored history because the store of apps was short of space.
    pub(crate) last_pruning: watch::Sender<Option<ClusterTime>>,
    /// `None` before the first round of a term.
    pub(crate) last_round: watch::Sender<Option<Arc<RoundReport>>>,
}

/// The engine's status after a round.
#[derive(Debug, Default)]
pub(crate) struct RoundReport {
    /// The round saw at least this log entry.
    pub(crate) index: u64,
    pub(crate) waiting: Arc<WaitingApps>,
    /// The apps that the engine skips because it failed on them.
    pub(crate) set_aside: BTreeSet<PathId>,
}

impl Services {
    pub(crate) fn new(flags: &ServiceFlags) -> Arc<Self> {
        Arc::new(Self {
            flags: flags.clone(),
            feed: ServiceFeed::new(flags.service_events_kept_bytes),
            streams: SlotLimit::new(flags.max_service_event_streams.into()),
            workload_counters: WorkloadCounters::new(flags.workload_series_max),
            engine: Arc::default(),
            offers_assigned: Notify::new(),
            last_pruning: watch::Sender::new(None),
            last_round: watch::Sender::new(None),
        })
    }

    /// The apps that lacked instances in the engine's last round; `None` before the first round of a term.
    pub(crate) fn waiting(&self) -> Option<Arc<WaitingApps>> {
        let report = self.last_round.borrow();
        report.as_ref().map(|it| Arc::clone(&it.waiting))
    }

    /// The catalog of the newest state that this master has applied.
    pub(crate) fn catalog(&self, consensus: &Consensus) -> Catalog {
        let (_, catalog) = self.feed.caught_up(&consensus.state());
        catalog
    }
}
