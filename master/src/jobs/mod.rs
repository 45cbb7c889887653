//! The host of the job engine, [`regency_jobs`], in a master.
//!
//! The *catalog* is the decoded view of the jobs and runs in the replicated state. In a *round*, the engine reads it
//! and decides what to launch, kill and write. The *driver*, in `workload::driver`, runs the rounds.
//!
//! | file | runs on | job |
//! |---|---|---|
//! | `rounds` | the leader | the rounds of the engine |
//! | `planning` | the leader | gives waiting apps and jobs to the planner, which finds room, and commits its plan |
//! | `before_deploy` | the leader | the runs that the deployments of apps wait for |
//! | `clock` | the leader | whether the masters agree on the time of day |

mod before_deploy;
mod clock;
mod planning;
mod rounds;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use regency_api::pools::{BudgetList, Pool};
use regency_auth::{Access, Action, Caller};
use regency_jobs::engine::{Engine, StderrRequest, WaitingRuns};
use regency_jobs::view::{Reader, View};
use regency_jobs::{Catalog, Definition, JobId, Limits};
use regency_raft_store::Consensus;
use regency_runtime::Clock;
use regency_types::ClusterTime;
use regency_workload::fit::AcceptedRoles;
use regency_workload::store::StoreSize;
use regency_workload::{Denial, Rights};
use tokio::sync::{Notify, mpsc, watch};

pub(crate) use self::before_deploy::BeforeDeployRounds;
pub(crate) use self::planning::BuiltinEngines;
pub(crate) use self::rounds::JobRounds;
use crate::flags::{JobFlags, MasterFlags};
use crate::leader::LeaderWatch;
use crate::secrets::KeyFile;
use crate::services::Services;
use crate::workload::WorkloadRights;

/// At most this many failed attempts wait for their stderr to be fetched. The stderr of further ones is not kept.
const STDERR_QUEUE_MAX: usize = 1_000;
/// The interval at which the catalog advances without requests, so that it keeps no old state in memory.
const CATALOG_INTERVAL: Duration = Duration::from_secs(2);

/// The state that the handlers of jobs and the driver share.
#[derive(Debug)]
pub(crate) struct Jobs {
    pub(crate) flags: JobFlags,
    pub(crate) limits: Limits,
    pub(crate) default_network: Option<String>,
    default_roles: AcceptedRoles,
    region: Option<String>,
    consensus: Consensus,
    leader: LeaderWatch,
    services: Arc<Services>,
    clock: Arc<dyn Clock>,
    jump_detector: Mutex<clock::JumpDetector>,
    access: Access,
    secret_keys: KeyFile,
    /// The cached catalog, which [`Self::catalog`] advances on demand.
    catalog: Mutex<Catalog>,
    /// Locked from a decision to its commit, by rounds and requests alike, so that their writes do not conflict.
    pub(crate) engine: Arc<tokio::sync::Mutex<Engine>>,
    /// Wakes the driver after a request, and for new offers.
    pub(crate) changed: Notify,
    /// The last time at which this master removed history of runs because the job store was short of room.
    pub(crate) last_pruning: watch::Sender<Option<ClusterTime>>,
    /// `None` before the first round of a term.
    pub(crate) last_round: watch::Sender<Option<RoundReport>>,
    stderr_sender: mpsc::Sender<StderrRequest>,
    pub(crate) stderr_requests: tokio::sync::Mutex<mpsc::Receiver<StderrRequest>>,
}

/// The engine's status after a round.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoundReport {
    pub(crate) n_queued: usize,
    /// The jobs that the engine skips because it failed on them.
    pub(crate) skipped_jobs: Vec<JobId>,
    waiting: WaitingRuns,
}

impl Jobs {
    pub(crate) fn new(
        flags: &MasterFlags,
        consensus: &Consensus,
        clock: &Arc<dyn Clock>,
        access: &Access,
        secret_keys: KeyFile,
        services: &Arc<Services>,
        leader: LeaderWatch,
    ) -> Arc<Self> {
        let (stderr_sender, stderr_requests) = mpsc::channel(STDERR_QUEUE_MAX);
        let domain = flags
            .domain
            .as_ref()
            .and_then(|it| it.fault_domain.as_ref());
        Arc::new(Self {
            flags: flags.jobs.clone(),
            limits: Limits {
                store: StoreSize {
                    documents: flags.jobs.job_store_documents_max,
                    bytes: flags.jobs.job_store_bytes_max,
                },
                runs_kept: flags.jobs.job_runs_kept.into(),
                output_bytes: flags.jobs.job_output_bytes_max,
                entry_bytes: consensus.proposal_bytes_max(),
            },
            default_network: flags.services.default_network_name.clone(),
            default_roles: flags.services.accepted_resource_roles_default_behavior,
            region: domain.map(|it| it.region.name.clone()),
            consensus: consensus.clone(),
            leader,
            services: Arc::clone(services),
            clock: Arc::clone(clock),
            jump_detector: Mutex::default(),
            access: access.clone(),
            secret_keys,
            catalog: Mutex::default(),
            engine: Arc::default(),
            changed: Notify::new(),
            last_pruning: watch::Sender::new(None),
            last_round: watch::Sender::new(None),
            stderr_sender,
            stderr_requests: stderr_requests.into(),
        })
    }

    /// The catalog of the newest state that this master has applied. The cost grows with the changes since the last
    /// call.
    pub(crate) fn catalog(&self) -> Catalog {
        let mut cache = self.catalog.lock().unwrap_or_else(PoisonError::into_inner);
        // Advance a copy, so that a panic leaves no partial update behind.
        let mut catalog = cache.clone();
        catalog.advance(&self.consensus.state().get().state);
        cache.clone_from(&catalog);
        catalog
    }

    /// The cached catalog, without advancing it.
    pub(crate) fn last_catalog(&self) -> Catalog {
        self.catalog
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Keeps the catalog current and watches the clock, for the life of the master.
    pub(crate) async fn follow_log(self: Arc<Self>) {
        loop {
            tokio::time::sleep(CATALOG_INTERVAL).await;
            // Regular readings let a jump of the clock be noticed soon.
            self.observe_clock(self.clock.wall());
            let jobs = Arc::clone(&self);
            if let Err(error) = regency_runtime::spawn_blocking(move || drop(jobs.catalog())).await
            {
                tracing::error!(%error, "cannot update catalog of jobs");
            }
        }
    }

    /// Whether the author of a definition may still run it, or why not.
    fn authorize(&self, definition: &Definition) -> Result<(), Denial> {
        WorkloadRights(self.access.caller(definition.author.as_deref())).check_launch(
            &definition.run_as(),
            &self.consensus.state().get().state,
            &self.secret_keys,
        )
    }

    /// The pools of the newest state.
    pub(crate) fn pools(&self, rights: &dyn Rights) -> Vec<Pool> {
        let apps = self.waiting_apps(rights);
        self.view(rights, None, |view| {
            view.pools(&self.consensus.state().get().state, &apps).pools
        })
    }

    /// The pools that a caller may see.
    pub(crate) fn visible_pools(&self, rights: &WorkloadRights) -> Vec<Pool> {
        let may_see = |pool: &Pool| rights.may_view_pool(&pool.name);
        self.pools(rights).into_iter().filter(may_see).collect()
    }

    /// The caller's own budget, or for an administrator all.
    pub(crate) fn visible_budgets(&self, rights: &WorkloadRights) -> BudgetList {
        self.view(rights, None, |view| {
            let WorkloadRights(caller) = rights;
            let is_administrator = caller.is_allowed_for_all_objects(Action::AdministerCluster);
            view.budgets(is_administrator)
        })
    }

    /// Reads the newest state with these rights. The stderr of failures is shown to a `caller` who may read sandboxes.
    pub(crate) fn view<T>(
        &self,
        rights: &dyn Rights,
        caller: Option<&Caller>,
        read: impl FnOnce(&View<'_>) -> T,
    ) -> T {
        self.with_reader(rights, caller, |reader| {
            read(&View::new(&self.catalog(), reader))
        })
    }

    /// Calls `read` with all that a [`View`] needs besides a catalog: the rights, the time, and what only the leader
    /// knows, such as which agents are attached.
    pub(crate) fn with_reader<T>(
        &self,
        rights: &dyn Rights,
        caller: Option<&Caller>,
        read: impl FnOnce(Reader<'_>) -> T,
    ) -> T {
        let now = self
            .consensus
            .cluster_time()
            .unwrap_or_else(|| self.consensus.state().get().state.now());
        self.with_leader_knowledge(|conditions| {
            let reader = Reader {
                rights,
                may_read_sandbox: &|user| {
                    caller.is_some_and(|it| it.may(Action::AccessSandboxes, Some(user)))
                },
                authorize: &|it| self.authorize(it),
                conditions,
                region: self.region.as_deref(),
                default_roles: self.default_roles,
                now,
                wall: self.clock.wall(),
            };
            read(reader)
        })
    }
}
