//! The master's context: the handles that request handlers and background tasks share, and the leader's location.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use regency_auth::Access;
use regency_http::Http;
use regency_raft_store::{Consensus, MasterAddress, ServingGate};
use regency_runtime::{Clock, IdGenerator};
use regency_state::State;
use regency_tls::Tls;
use regency_types::FrameworkId;
use regency_workload::store::{Capacity, Store, StoreSize};
use tokio::sync::{Notify, watch};

use crate::clusters::{PeerClusters, PeerRounds};
use crate::documents::UnreadableDocuments;
use crate::endpoints::{EndpointFeed, PortRounds};
use crate::files::AgentProxyLimits;
use crate::files::attached::AttachedFiles;
use crate::flags::{CredentialFlags, UiFlags};
use crate::jobs::{BeforeDeployRounds, JobRounds, Jobs};
use crate::leader::{Duty, Leader, LeaderWatch};
use crate::metrics::cluster::StatsCache;
use crate::query::{LocalState, MasterIdentity};
use crate::scaling::{AutoscaleRounds, GroupRounds, Scaling};
use crate::services::{RollbackRounds, ServiceRounds, Services};
use crate::workload::driver;
use crate::write_queue::WriteQueues;

/// Maximum time that a SUBSCRIBE is held while no leader is serving.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Shared by all handlers. Each layer of a route clones it for each request, so it is one reference count.
///
/// The components are behind a trait object to save build time: the compiler would otherwise walk all their fields to
/// prove `Send` and `Sync`, again for each generic function of each handler.
#[derive(Clone)]
pub(crate) struct MasterContext(Arc<dyn std::borrow::Borrow<MasterComponents> + Send + Sync>);

impl fmt::Debug for MasterContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        MasterComponents::fmt(self, f)
    }
}

impl From<MasterComponents> for MasterContext {
    fn from(components: MasterComponents) -> Self {
        Self(Arc::new(components))
    }
}

impl std::ops::Deref for MasterContext {
    type Target = MasterComponents;

    fn deref(&self) -> &MasterComponents {
        (*self.0).borrow()
    }
}

/// The parts of a master that handlers use.
#[derive(Debug)]
pub(crate) struct MasterComponents {
    pub(crate) consensus: Consensus,
    pub(crate) batcher: crate::batcher::Batcher,
    pub(crate) leader: LeaderWatch,
    /// Says whether this master may respond as leader at this moment.
    pub(crate) gate: ServingGate,
    /// The last finding of `leader_loss`.
    pub(crate) is_leader_lost: watch::Sender<bool>,
    /// Notified when a request that this master forwarded to the leader got no answer.
    pub(crate) unanswered_forward: Arc<Notify>,
    pub(crate) identity: Arc<MasterIdentity>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) ids: Arc<dyn IdGenerator>,
    pub(crate) recorder: regency_telemetry::Metrics,
    pub(crate) stats: Arc<StatsCache>,
    pub(crate) max_request_bytes: usize,
    pub(crate) files: Arc<AttachedFiles>,
    pub(crate) agent_files: AgentProxyLimits,
    pub(crate) services: Arc<Services>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) scaling: Arc<Scaling>,
    pub(crate) clusters: Arc<PeerClusters>,
    pub(crate) endpoints: EndpointFeed,
    pub(crate) writes: WriteQueues,
    pub(crate) unreadable_documents: std::sync::Mutex<UnreadableDocuments>,
    pub(crate) backup_age_max: std::time::Duration,
    /// Limits the requests that wait at this master for a new leader.
    pub(crate) term_watches: crate::slots::SlotLimit,
    pub(crate) ui: UiFlags,
    /// For requests to other masters and to agents.
    pub(crate) http: Http,
    pub(crate) tls: Tls,
    pub(crate) access: Access,
    pub(crate) providers: regency_oidc::Providers,
    pub(crate) secret_keys: crate::secrets::KeyFile,
    pub(crate) credentials: CredentialFlags,
}

/// The master that answers leader-only calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderLocation<Local, Remote> {
    /// This master serves as leader.
    Here(Local),
    /// Another master leads.
    There(Remote),
    /// This master knows of no leader.
    Nowhere,
}

/// A [`LeaderLocation`] with the term of this master, or the addresses of the other one.
pub(crate) type CurrentLeader = LeaderLocation<Arc<Leader>, MasterAddress>;

impl MasterContext {
    /// The master that answers leader-only calls at this moment.
    pub(crate) fn leader(&self) -> CurrentLeader {
        if let Some(leader) = self.serving_leader() {
            return CurrentLeader::Here(leader);
        }
        let leadership = self.consensus.leadership().borrow().clone();
        // Clients are not directed to a leader that has been silent for longer than this.
        let age_max = self.consensus.timing_in_force().election_max;
        let has_recent_contact = self
            .consensus
            .last_leader_contact()
            .is_some_and(|age| age <= age_max);
        match leadership.leader {
            Some(leader) if has_recent_contact && leader.node != self.consensus.node() => {
                CurrentLeader::There(leader)
            }
            _ => CurrentLeader::Nowhere,
        }
    }

    /// Returns the current leader, waiting a limited time if there is none.
    pub(crate) async fn await_leader(&self) -> CurrentLeader {
        let mut leadership = self.consensus.leadership();
        let mut local_leader = self.leader.clone();
        let deadline = tokio::time::Instant::now() + LEADER_WAIT;
        // Contact with a leader triggers no notification, so it is also polled.
        let mut poll = tokio::time::interval(self.consensus.timing().election_max / 4);
        loop {
            match self.leader() {
                CurrentLeader::Nowhere => {}
                location => return location,
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return CurrentLeader::Nowhere },
                changed = local_leader.changed() => if changed.is_err() { return CurrentLeader::Nowhere },
                _ = poll.tick() => {}
                () = tokio::time::sleep_until(deadline) => return CurrentLeader::Nowhere,
            }
        }
    }

    /// The leader at this master, unless it must not serve at this moment.
    pub(crate) fn serving_leader(&self) -> Option<Arc<Leader>> {
        let leader = self.leader.borrow().clone();
        leader.filter(|_| self.gate.is_open())
    }

    /// The leader at this master, even while its quorum is unconfirmed. Only for reading: nothing may be sent as
    /// leader.
    pub(crate) fn leader_for_reads(&self) -> Option<Arc<Leader>> {
        let leader = self.leader.borrow().clone();
        // `has_session` is true while this master leads and has not stepped down, even if the gate holds its responses.
        leader.filter(|_| self.gate.has_session())
    }

    /// Returns the background tasks for services, jobs and scaling, which run while this master leads.
    ///
    /// Each task works in *rounds*: it reads the newest state, makes its decisions, and commits them. Each of the
    /// `…Rounds` types below holds the handles that one task needs.
    pub(crate) fn framework_duties(&self) -> Vec<Duty> {
        let services = ServiceRounds {
            services: Arc::clone(&self.services),
            ids: Arc::clone(&self.ids),
            access: self.access.clone(),
        };
        let jobs = JobRounds {
            jobs: Arc::clone(&self.jobs),
        };
        let autoscaler = AutoscaleRounds {
            scaling: Arc::clone(&self.scaling),
            services: Arc::clone(&self.services),
            http: self.http.clone(),
        };
        let groups = GroupRounds {
            scaling: Arc::clone(&self.scaling),
            services: Arc::clone(&self.services),
            jobs: Arc::clone(&self.jobs),
            ids: Arc::clone(&self.ids),
        };
        let before_deploy = BeforeDeployRounds {
            services: Arc::clone(&self.services),
            jobs: Arc::clone(&self.jobs),
        };
        let ports = PortRounds {
            services: Arc::clone(&self.services),
            jobs: Arc::clone(&self.jobs),
        };
        let peers = PeerRounds {
            clusters: Arc::clone(&self.clusters),
            jobs: Arc::clone(&self.jobs),
        };
        vec![
            driver::duty(RollbackRounds(services.clone()), &self.ids),
            driver::duty(services, &self.ids),
            driver::duty(jobs, &self.ids),
            driver::duty(autoscaler, &self.ids),
            driver::duty(groups, &self.ids),
            driver::duty(ports, &self.ids),
            driver::duty(before_deploy, &self.ids),
            driver::duty(peers, &self.ids),
        ]
    }

    /// The limits of a store of documents. A replicated setting in `state` overrides the size from this master's flags.
    pub(crate) fn store_capacity(&self, store: Store, state: &State) -> Capacity {
        let configured_size = match store {
            Store::Jobs => self.jobs.limits.store,
            Store::Secrets => StoreSize::new(
                self.credentials.secrets_max,
                self.credentials.secret_store_bytes_max,
            ),
            _ => store.default_size(),
        };
        store.capacity(state, configured_size)
    }

    /// Returns the local, non-replicated state of this process.
    pub(crate) fn local_state(&self) -> LocalState {
        let leader = self.leader_for_reads();
        LocalState {
            is_leader: self.serving_leader().is_some(),
            attached_agents: leader
                .as_ref()
                .map(|leader| leader.attachments.attached())
                .unwrap_or_default(),
            connected_frameworks: leader
                .map(|leader| connected_frameworks(&leader))
                .unwrap_or_default(),
            now: self.clock.wall(),
            log_level: regency_telemetry::log_level(),
            ..LocalState::default()
        }
    }
}

fn connected_frameworks(leader: &Leader) -> std::collections::BTreeSet<FrameworkId> {
    leader
        .streams
        .all()
        .into_iter()
        .map(|stream| stream.framework.clone())
        .collect()
}
