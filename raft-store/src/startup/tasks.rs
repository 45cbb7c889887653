//! Spawning of the background tasks around the Raft core: gauges, elections, peer probe, log purger, RPC server,
//! terms, bootstrap and watchdog.
//!
//! The parameter `process` is the unique id of this run of the program. `serving_gate` is the flag that request
//! handlers check before they serve a client as leader.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use regency_rpc::{Listener, serve};
use regency_runtime::{Clock, IdGenerator};
use regency_state::MasterInfo;
use tokio::sync::{Semaphore, watch};

use super::bootstrap::Bootstrap;
use super::error::StartError;
use crate::adaptive_timing::AdaptiveTiming;
use crate::config::Limits;
use crate::consensus::PERMIT_BYTES;
use crate::data_dir::identity::Identity;
use crate::disk::DiskMonitor;
use crate::election::{ConnectionWatch, ElectionTimer, FailureEvidence, FastCampaign};
use crate::gauges::GaugeUpdater;
use crate::health::{Vitals, Watchdog, probe_core};
use crate::leader::{
    ConfigMismatches, Heartbeats, LeaderLiveness, PeerProbe, PeerStatuses, ReadIndex, Session,
    TermTask,
};
use crate::leadership::{LeaderContact, Leadership};
use crate::log::{LogGauge, LogStore};
use crate::log_bound::{LogPurger, RetentionLimits};
use crate::network::PeerNetworks;
use crate::server::{RaftService, RaftSlot};
use crate::server_changes::ServerChanges;
use crate::snapshot::SnapshotStore;
use crate::state::{AppliedState, EffectSink, Raft, StateAudit};
use crate::ticker::Ticker;
use crate::types::MemberInfo;

/// The parts of this master's storage that the RPC server uses.
pub(super) struct ServedStorage {
    pub(super) snapshots: SnapshotStore,
    pub(super) audit: Arc<StateAudit>,
    pub(super) disk_monitor: Arc<DiskMonitor>,
}

/// Starts the gauges of all bounded queues and caches; returns the semaphore that limits the bytes of proposals in
/// flight, which one of them measures.
pub(super) fn spawn_gauges(
    limits: &Limits,
    log: &LogStore,
    effects: &EffectSink,
) -> Arc<Semaphore> {
    let permits = (limits.in_flight_bytes_max / PERMIT_BYTES).clamp(1, Semaphore::MAX_PERMITS);
    let in_flight = Arc::new(Semaphore::new(permits));
    regency_runtime::spawn(
        GaugeUpdater {
            log: log.gauge(),
            effects: effects.clone(),
            in_flight: Arc::clone(&in_flight),
            permits,
            permit_bytes: PERMIT_BYTES,
        }
        .run(),
    );
    in_flight
}

/// The components that the background tasks share.
pub(super) struct TaskContext {
    pub(super) raft: Raft,
    pub(super) server_changes: ServerChanges,
    pub(super) identity: Arc<Identity>,
    pub(super) networks: PeerNetworks,
    pub(super) read_index: ReadIndex,
    pub(super) timing: Arc<AdaptiveTiming>,
    pub(super) own: MemberInfo,
    /// The IP address at which clients reach this master.
    pub(super) ip: Option<IpAddr>,
    pub(super) contact: Arc<LeaderContact>,
    pub(super) evidence: Arc<FailureEvidence>,
    pub(super) peer_statuses: Arc<PeerStatuses>,
    pub(super) vitals: Arc<Vitals>,
    pub(super) states: watch::Receiver<Arc<AppliedState>>,
    /// Whether members may have addresses other than those in `--peers`.
    pub(super) peers_may_change_address: bool,
    /// Whether this master listens on the ports that it advertises.
    pub(super) listens_on_advertised_ports: bool,
}

/// The channels on which a master publishes its leadership, its session and its halt.
pub(super) struct LeadershipChannels {
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) session: watch::Receiver<Option<Session>>,
    pub(super) halted: watch::Receiver<Option<String>>,
}

impl TaskContext {
    /// Spawns the tasks that send heartbeats, detect a failed leader and campaign.
    pub(super) fn spawn_elections(&self) {
        let evidence = Arc::clone(&self.evidence);
        let campaign = Arc::new(FastCampaign::new(
            self.raft.clone(),
            self.networks.clone(),
            evidence,
        ));
        self.spawn_ticker(Arc::clone(&campaign));
        self.spawn_connection_watch(campaign);
    }

    fn spawn_ticker(&self, campaign: Arc<FastCampaign>) {
        let liveness = LeaderLiveness::new(
            Arc::clone(&self.networks.peers),
            Arc::clone(&self.peer_statuses),
            Arc::clone(&self.timing),
        );
        regency_runtime::spawn(
            Ticker {
                raft: self.raft.clone(),
                timing: Arc::clone(&self.timing),
                vitals: Arc::clone(&self.vitals),
                states: self.states.clone(),
                heartbeats: Heartbeats::new(self.raft.clone(), Arc::clone(&self.timing), liveness),
                election: ElectionTimer::new(
                    self.raft.clone(),
                    self.networks.clone(),
                    Arc::clone(&self.contact),
                    Arc::clone(&self.evidence),
                    campaign,
                ),
            }
            .run(),
        );
    }

    fn spawn_connection_watch(&self, campaign: Arc<FastCampaign>) {
        if !self.timing.configured().fast_election {
            return;
        }
        regency_runtime::spawn(
            ConnectionWatch {
                campaign,
                server_changes: self.server_changes.clone(),
                raft: self.raft.clone(),
                own: self.identity.member(),
                networks: self.networks.clone(),
                evidence: Arc::clone(&self.evidence),
                timing: Arc::clone(&self.timing),
            }
            .run(),
        );
    }

    /// Spawns the task that periodically probes the status of the other members.
    pub(super) fn spawn_peer_probe(&self, state_hash_every_entries: u64) -> Arc<ConfigMismatches> {
        let mismatches = Arc::new(ConfigMismatches::default());
        regency_runtime::spawn(
            PeerProbe {
                server_changes: self.server_changes.clone(),
                raft: self.raft.clone(),
                own: self.identity.member(),
                networks: self.networks.clone(),
                timing: self.timing.configured(),
                state_hash_every_entries,
                mismatches: Arc::clone(&mismatches),
                peer_statuses: Arc::clone(&self.peer_statuses),
                peers_may_change_address: self.peers_may_change_address,
                advertised: self.own.clone(),
                listens_on_advertised_ports: self.listens_on_advertised_ports,
            }
            .run(),
        );
        mismatches
    }

    /// Spawns the task that purges the log.
    pub(super) fn spawn_log_purger(&self, log: LogGauge, bounds: RetentionLimits) {
        regency_runtime::spawn(
            LogPurger {
                server_changes: self.server_changes.clone(),
                raft: self.raft.clone(),
                log,
                outgoing: Arc::clone(&self.networks.outgoing),
                bounds,
            }
            .run(),
        );
    }

    /// Serves other masters until it is stopped through the returned value.
    pub(super) fn spawn_server(
        &self,
        listener: Listener,
        process: u128,
        storage: ServedStorage,
        leadership: watch::Receiver<Leadership>,
    ) -> watch::Sender<bool> {
        let (stop, mut stopping) = watch::channel(false);
        let slot: RaftSlot = Arc::new(OnceLock::from(self.raft.clone()));
        let build_version = self.peer_statuses.own_build_version();
        let service = RaftService {
            gate: Arc::clone(&self.networks.gate),
            peers: Arc::clone(&self.networks.peers),
            peer_statuses: Arc::clone(&self.peer_statuses),
            raft: slot,
            snapshots: storage.snapshots,
            contact: Arc::clone(&self.contact),
            evidence: Arc::clone(&self.evidence),
            audit: storage.audit,
            disk_monitor: storage.disk_monitor,
            vitals: Arc::clone(&self.vitals),
            leadership,
            read_index: self.read_index.clone(),
            feature_level_max: build_version.feature_level_max,
            stopping: stopping.clone(),
            own: self.own.clone(),
            listens_on_advertised_ports: self.listens_on_advertised_ports,
            timing: Arc::clone(&self.timing),
            version: build_version.version.clone(),
            process,
        };
        let routes = tonic::service::Routes::new(service.into_server());
        regency_runtime::spawn(async move {
            let stopped = async {
                let _ = stopping.wait_for(|stopping| *stopping).await;
            };
            if let Err(error) = serve(listener, routes, stopped).await {
                tracing::error!(%error, "Raft RPC server failed");
            }
        });
        stop
    }

    /// Spawns the task that begins this master's terms and publishes leadership changes.
    pub(super) fn spawn_term_task(
        &self,
        clock: Arc<dyn Clock>,
        process: u128,
        serving_gate: watch::Sender<bool>,
    ) -> LeadershipChannels {
        let (leadership, leadership_rx) = watch::channel(Leadership::unknown());
        let (session, session_rx) = watch::channel(None);
        let (halted, halted_rx) = watch::channel(None);
        let member = self.identity.member();
        regency_runtime::spawn(
            TermTask {
                server_changes: self.server_changes.clone(),
                raft: self.raft.clone(),
                identity: Arc::clone(&self.identity),
                peers: Arc::clone(&self.networks.peers),
                clock,
                contact: Arc::clone(&self.contact),
                vitals: Arc::clone(&self.vitals),
                gate: serving_gate,
                peer_statuses: Arc::clone(&self.peer_statuses),
                states: self.states.clone(),
                master: MasterInfo {
                    node: member.node,
                    incarnation: member.incarnation,
                    process,
                    hostname: self.own.hostname.clone(),
                    http: with_ip_address(&self.own.http, self.ip),
                    address_for_agents: self.own.agent.clone(),
                    version: self.peer_statuses.own_build_version().version.clone(),
                },
                timing: Arc::clone(&self.timing),
                leadership,
                session,
                halted,
            }
            .run(),
        );
        LeadershipChannels {
            leadership: leadership_rx,
            session: session_rx,
            halted: halted_rx,
        }
    }

    /// Spawns the task that forms or joins a cluster. `may_form_cluster` is the flag `--bootstrap`.
    pub(super) fn spawn_bootstrap(
        &self,
        id_generator: Arc<dyn IdGenerator>,
        may_form_cluster: bool,
    ) {
        regency_runtime::spawn(
            Bootstrap {
                identity: Arc::clone(&self.identity),
                raft: self.raft.clone(),
                peers: Arc::clone(&self.networks.peers),
                peer_statuses: Arc::clone(&self.peer_statuses),
                own: self.own.clone(),
                id_generator,
                may_form_cluster,
            }
            .run(),
        );
    }

    /// Starts the watchdog for core and disk stalls. Call it last: slow steps before it are not stalls.
    pub(super) fn start_watchdog(
        &self,
        serving_gate: watch::Sender<bool>,
        abort_after: Option<Duration>,
    ) -> Result<Watchdog, StartError> {
        let interval = self.timing.configured().poll_interval();
        let own = self.identity.member().node;
        let vitals = &self.vitals;
        regency_runtime::spawn(probe_core(
            self.raft.clone(),
            self.server_changes.clone(),
            own,
            Arc::clone(vitals),
            interval,
        ));
        vitals.note_core_response();
        Watchdog::start(Arc::clone(vitals), serving_gate, interval / 2, abort_after)
            .map_err(StartError::Threads)
    }
}

/// An advertised `host:port` with the IP address in place of the name, where both are known.
fn with_ip_address(address: &str, ip: Option<IpAddr>) -> String {
    let port = address
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok());
    match (ip, port) {
        (Some(ip), Some(port)) => SocketAddr::new(ip, port).to_string(),
        _ => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_replaces_a_name_and_keeps_the_port() {
        for (ip, expect) in [
            (Some("10.0.0.1"), "10.0.0.1:5050"),
            (Some("fd00::1"), "[fd00::1]:5050"),
            (None, "m1.example:5050"),
        ] {
            let ip = ip.map(|ip| ip.parse().expect("an address"));
            assert_eq!(with_ip_address("m1.example:5050", ip), expect);
        }
    }
}
