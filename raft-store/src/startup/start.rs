//! The startup sequence of [`Consensus`], from the configuration to a running Raft node.
//!
//! The sequence opens the storage, checks with the peers that the data directory is of their cluster and was not rolled
//! back to an older copy, starts the Raft core, and spawns the background tasks, the watchdog last.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use regency_runtime::{Clock, IdGenerator, RandomIds};
use tokio::sync::watch;

use super::error::StartError;
use super::storage::Storage;
use super::tasks::{self, LeadershipChannels, TaskContext};
use super::{open, outdated_peers, plain_peers, raft, wrong_cluster};
use crate::adaptive_timing::AdaptiveTiming;
use crate::config::{Config, ConfigError};
use crate::consensus::{Consensus, ConsensusInner};
use crate::data_dir::identity::Identity;
use crate::election::FailureEvidence;
use crate::feature_level::BuildVersion;
use crate::health::{ServingGate, StartProgress, StartStep, StartWatchdog, Vitals};
use crate::leader::{PeerStatuses, ReadIndex};
use crate::leadership::LeaderContact;
use crate::network::OwnDisk;
use crate::server_changes::ServerChanges;
use crate::state::StateReader;
use crate::types::MemberInfo;
use crate::{gauges, priority};

impl Consensus {
    /// Starts this master's part: opens its data directory, serves other masters, and founds or
    /// finds its cluster. Returns before there is a leader.
    ///
    /// # Errors
    /// When the directory cannot be used; nothing is left running then.
    pub async fn start(config: Config, clock: Arc<dyn Clock>) -> Result<Self, StartError> {
        Self::start_with(config, clock, Arc::new(RandomIds)).await
    }

    /// As [`Self::start`], with ids from `id_generator`.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        config: Config,
        clock: Arc<dyn Clock>,
        id_generator: Arc<dyn IdGenerator>,
    ) -> Result<Self, StartError> {
        config.check()?;
        // A master that requires TLS could never join peers that run without it.
        plain_peers::check(&config).await?;
        outdated_peers::check(&config).await?;
        let progress = StartProgress::new();
        if regency_runtime::simulated() {
            // The simulator has one thread, and detects stalls itself.
            let inner = Self::boxed_set_up(config, clock, id_generator, progress).await?;
            return Ok(Self {
                inner: Arc::new(inner),
            });
        }
        let start_watchdog =
            StartWatchdog::start(progress.clone(), config.limits.start_abort_after)
                .map_err(StartError::Threads)?;
        let runtime = priority::runtime(config.threads, config.limits.raft_nice)
            .map_err(StartError::Threads)?;
        let result = runtime
            .spawn(Self::boxed_set_up(config, clock, id_generator, progress))
            .await;
        drop(start_watchdog);
        match result {
            Ok(Ok(mut inner)) => {
                inner.runtime = Mutex::new(Some(runtime));
                Ok(Self {
                    inner: Arc::new(inner),
                })
            }
            Ok(Err(error)) => {
                runtime.shutdown_background();
                Err(error)
            }
            Err(error) => {
                runtime.shutdown_background();
                Err(StartError::Core(error.to_string()))
            }
        }
    }

    /// The body of an `async fn` is compiled in each crate that polls it, with that crate's settings. This one holds all
    /// of openraft's core, and the box has it compiled once, here.
    fn boxed_set_up(
        config: Config,
        clock: Arc<dyn Clock>,
        id_generator: Arc<dyn IdGenerator>,
        progress: StartProgress,
    ) -> BoxFuture<'static, Result<ConsensusInner, StartError>> {
        Box::pin(Self::set_up(config, clock, id_generator, progress))
    }

    /// Carries out the startup sequence. Outside the simulator, this runs on the runtime that is dedicated to
    /// replication, so the tasks that it spawns run there too.
    async fn set_up(
        config: Config,
        clock: Arc<dyn Clock>,
        id_generator: Arc<dyn IdGenerator>,
        progress: StartProgress,
    ) -> Result<ConsensusInner, StartError> {
        let openraft_config = raft::build_openraft_config(&config.timing, &config.log)?;

        // Step 1: open the storage, and start to monitor it.
        let opened = open::open_on_blocking_thread(&config, &id_generator, &progress).await?;
        let storage = Storage::new(opened, &config, progress.work_counter())?;
        let timing = AdaptiveTiming::new(config.timing, config.limits.disk_stall_max);
        let timing = Arc::new(timing);
        let vitals = Arc::new(Vitals::new(Arc::clone(&timing), storage.log.disk_watch()));
        gauges::publish_limits(&config.limits, &config.log);
        // One of the gauges measures the semaphore that limits the bytes of proposals in flight, so `spawn_gauges`
        // creates that semaphore and returns it.
        let in_flight_permits = tasks::spawn_gauges(&config.limits, &storage.log, &storage.effects);
        // These handles are taken now, because the Raft core will own the log and the state machine.
        let log_gauge = storage.log.gauge();
        let startup_read_time = storage.startup_read_time;
        let purger_gauge = storage.log.gauge();
        let states = storage.machine.states();
        let commit_age = storage.machine.commit_age();
        let identity = storage.identity;

        // Step 2: check with the peers that the data directory may be used, before this master takes part in Raft.
        let networks = raft::networks(
            &config,
            &identity,
            states.clone(),
            &storage.outgoing,
            &timing,
        );
        // Masters remember how far each other's votes and logs have got: their *high-water* marks. If this disk is
        // behind the mark that a peer remembers of it, it was replaced by an older copy.
        let marks_file = config.data_dir.join("high-water");
        let attached = networks.peers.high_water.attach_own_disk(OwnDisk {
            identity: Arc::clone(&identity),
            log: storage.log.gauge(),
            states: states.clone(),
            file: marks_file.clone(),
        });
        attached.map_err(|cause| StartError::Io {
            action: "read",
            path: marks_file,
            cause,
        })?;
        progress.begin(StartStep::Peers);
        wrong_cluster::check(&identity, &networks.peers).await?;
        if let Some(rollback) = networks.peers.high_water.own_rollback() {
            return Err(StartError::RolledBack {
                path: config.data_dir.join("log"),
                node: config.node,
                forgotten: rollback,
            });
        }

        // Step 3: start the Raft core, which is the main task of openraft.
        progress.begin(StartStep::Core);
        let raft = raft::start(
            &config,
            openraft_config,
            networks.clone(),
            storage.log,
            storage.machine,
        )
        .await?;

        // Step 4: collect the components that the background tasks share, and spawn these tasks.
        let contact = Arc::new(LeaderContact::new());
        let build_version = BuildVersion {
            version: config.version.clone(),
            feature_level_max: config.log.feature_level_max,
        };
        let read_index = ReadIndex::start(raft.clone(), networks.clone(), config.node.0);
        let task_context = TaskContext {
            server_changes: ServerChanges::start(&raft),
            raft,
            networks,
            read_index,
            timing: Arc::clone(&timing),
            own: own_info(&config, &identity)?,
            ip: config.ip,
            identity,
            evidence: Arc::new(FailureEvidence::new(
                Arc::clone(&contact),
                Arc::clone(&timing),
            )),
            contact,
            peer_statuses: PeerStatuses::new(
                config.node,
                build_version,
                Arc::clone(&storage.disk_monitor),
            ),
            vitals,
            states,
            peers_may_change_address: config.listens.is_some(),
            listens_on_advertised_ports: config.listens_on_advertised_ports(),
        };
        task_context.spawn_elections();
        task_context.spawn_log_purger(purger_gauge, raft::retention_limits(&config.log));
        let config_mismatches = task_context.spawn_peer_probe(storage.audit.every_entries());
        // The gate says whether this master may serve as leader. It starts closed (`false`).
        let (serving_gate, gate_rx) = watch::channel(false);
        let LeadershipChannels {
            leadership,
            session,
            halted,
        } = task_context.spawn_term_task(Arc::clone(&clock), config.process, serving_gate.clone());
        let stop_server = task_context.spawn_server(
            config.listener,
            config.process,
            tasks::ServedStorage {
                snapshots: storage.snapshots.clone(),
                audit: Arc::clone(&storage.audit),
                disk_monitor: Arc::clone(&storage.disk_monitor),
            },
            leadership.clone(),
        );
        task_context.spawn_bootstrap(id_generator, config.bootstrap);
        let watchdog =
            task_context.start_watchdog(serving_gate, config.limits.stall_abort_after)?;

        // Step 5: keep the components that the methods of `Consensus` need.
        Ok(ConsensusInner {
            raft: task_context.raft,
            identity: task_context.identity,
            peers: Arc::clone(&task_context.networks.peers),
            networks: task_context.networks,
            read_index: task_context.read_index,
            clock,
            timing,
            limits: config.limits,
            in_flight: in_flight_permits,
            proposals: Arc::default(),
            log: log_gauge,
            startup_read_time,
            leadership,
            session,
            halted,
            states: StateReader::new(task_context.states),
            effects: storage.effects,
            entries: storage.entries,
            contact: task_context.contact,
            commit_age,
            audit: storage.audit,
            autopilot: config.autopilot,
            health_history: Mutex::default(),
            mismatches: config_mismatches,
            peer_statuses: task_context.peer_statuses,
            outgoing: storage.outgoing,
            snapshots: storage.snapshots,
            disk_monitor: storage.disk_monitor,
            writer: Arc::new(storage.writer),
            stop_server,
            gate: ServingGate::new(task_context.vitals, gate_rx),
            watchdog: Mutex::new(Some(watchdog)),
            // `start_with` owns the runtime, and stores it here afterwards.
            runtime: Mutex::new(None),
        })
    }
}

/// Returns the member info that this master advertises.
fn own_info(config: &Config, identity: &Identity) -> Result<MemberInfo, StartError> {
    let own = config
        .own()
        .ok_or(ConfigError::SelfMissing(config.node))?
        .clone();
    Ok(MemberInfo {
        incarnation: identity.member().incarnation,
        raft: own.raft,
        http: own.http,
        agent: own.agent,
        hostname: config.hostname.clone(),
        promote: false,
    })
}
