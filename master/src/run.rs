//! Start-up and shutdown of a master: from flags to running servers.
//!
//! `run` goes through numbered stages. It checks the flags and binds the ports (1, 2), starts Raft (3), serves agents
//! (4), builds the shared context and serves clients (5 to 7), starts the tasks that act while this master leads (8),
//! and then waits for a reason to shut down (9).

mod effective_flags;
mod ports;

use std::sync::Arc;

use anyhow::{Context, anyhow};
use futures::future::LocalBoxFuture;
use regency_http::Http;
use regency_raft_store::{Config, Consensus, Exclusion, Limits, ListenPorts, LogConfig};
use regency_rpc::{AgentPort, Listener};
use regency_runtime::sockets::SocketShare;
use regency_runtime::{Clock, IdGenerator, RandomIds, SystemClock, stop_signal, text};
use regency_telemetry::ClusterEvent;
use regency_tls::{Mode, Port, Tls};
use regency_types::NodeId;
use tokio::sync::watch;

use self::effective_flags::effective_flags;
use self::ports::OwnPorts;
use crate::api::operator::{AttachedFiles, EventHub};
use crate::api::{self};
use crate::context::{MasterComponents, MasterContext};
use crate::event_log::{starvation, write_outage};
use crate::flags::{MasterFlags, shared_flags};
use crate::http_server;
use crate::jobs::{BuiltinEngines, Jobs};
use crate::leader::{
    AgentReachability, LeaderConfig, monitor_descriptors, monitor_isolation, supervise,
};
use crate::metrics::cluster::StatsCache;
use crate::open_files::FileBudget;
use crate::query::MasterIdentity;
use crate::rpc::{self, AgentAuthorizer, AttachService};
use crate::secrets::KeyFile;
use crate::services::Services;
use crate::tokens::ReplicatedTokens;
use crate::{advertised_ip, metrics, zk_facade};

/// Version of this program.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Threads dedicated to replication. Blocking or long work is done elsewhere or in pieces; a second thread would be
/// woken needlessly by each commit (docs/adr/0022).
const RAFT_THREADS: usize = 1;

/// Runs a master until it is asked to stop or cannot continue.
///
/// # Errors
/// When a flag is invalid, a port is in use, the data directory belongs to another master, or replication stopped
/// because of a failure.
pub fn run(flags: MasterFlags) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    // Unboxed, it would be compiled again in each program that polls it.
    Box::pin(run_master(flags))
}

async fn run_master(mut flags: MasterFlags) -> anyhow::Result<()> {
    let recorder = regency_telemetry::install_metrics()?;
    metrics::register_all();
    ::metrics::gauge!(metrics::STREAM_LIMIT_BYTES).set(flags.max_stream_buffer_bytes as f64);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let ids: Arc<dyn IdGenerator> = Arc::new(RandomIds);
    let process_id = ids.uuid();

    // 1. Check the flags, and read the files that they name.
    let this_peer = own_peer(&flags)?;
    let (tls, access) = flags.security.load(flags.id, flags.ip)?;
    let ports = OwnPorts::fill_in_defaults(&mut flags, &this_peer);
    let timing = flags.timing.timing()?;
    let scaling = crate::scaling::Scaling::new(&flags)?;
    let file_budget = FileBudget::raise();
    let sockets = file_budget.divide();
    let clusters = crate::clusters::PeerClusters::start(&flags, &access, sockets.outgoing.clone())?;
    let hostname = text::non_blank(flags.hostname.as_deref()).unwrap_or(&this_peer.host);
    let hostname = hostname.to_owned();
    // `flags.ip` is the address to listen on, which need not be one that clients can connect to.
    let ip_for_clients = advertised_ip::resolve(&flags, &this_peer);
    flags.credentials.check(&tls)?;
    let secret_keys = KeyFile::open(flags.credentials.secrets_key_file.as_deref())?;
    // The engines that run apps and jobs need replication, so they are added in stage 5.
    let leader_config_without_engines = LeaderConfig {
        secret_keys: secret_keys.clone(),
        ..LeaderConfig::new(&flags, allocator_options(&flags)?)
    };
    let identity = Arc::new(MasterIdentity {
        process: uuid::Uuid::from_u128(process_id).to_string(),
        ip: ip_for_clients.unwrap_or(flags.ip),
        port: this_peer.http,
        hostname: hostname.clone(),
        version: VERSION.to_owned(),
        started: clock.wall(),
        cluster: text::non_blank(flags.cluster.as_deref()).map(str::to_owned),
        flags: effective_flags(&flags, &timing),
        domain: flags.domain.clone(),
    });

    // 2. Prepare for connections.
    let clients_max = &mut flags.http.capacity.http_connections_max;
    *clients_max = file_budget.clients_max().min(*clients_max);
    // Bind all ports first, so that a port in use fails the start before the log is opened.
    let listeners = ports.bind_all(&flags, &tls)?;
    ports.warn_if_others_advertised(&this_peer);

    // 3. Start replication.
    let config = Config {
        node: NodeId(flags.id),
        data_dir: flags.data_dir.clone(),
        listener: listeners.raft.for_masters(sockets.masters.clone()),
        hostname,
        ip: ip_for_clients,
        listens: Some(ListenPorts {
            http: ports.http,
            agent: ports.agent,
        }),
        peers: flags.peers.iter().map(crate::flags::Peer::spec).collect(),
        bootstrap: flags.bootstrap,
        process: process_id,
        version: VERSION.to_owned(),
        timing,
        log: log_config(&flags),
        limits: replication_limits(&flags)?,
        autopilot: flags.autopilot.config(),
        threads: RAFT_THREADS,
    };
    let consensus = Consensus::start(config, Arc::clone(&clock)).await?;
    access.accept_tokens(ReplicatedTokens {
        consensus: consensus.clone(),
        clock: Arc::clone(&clock),
    });
    let stats = initial_stats(&consensus, &leader_config_without_engines, &identity);

    // 4. Serve agents.
    // `leader` is `Some` only while this master leads; the supervisor of stage 8 sets it.
    let (leader_sender, leader) = watch::channel(None);
    let (stop, stopped) = watch::channel(false);
    // A leader that no agent can reach hands its leadership to another master.
    let reachability = Arc::new(AgentReachability::default());
    regency_runtime::spawn(monitor_descriptors(leader.clone()));
    regency_runtime::spawn(monitor_isolation(leader.clone(), Arc::clone(&reachability)));
    let handshake_timeout = flags.admission.agent_handshake_timeout;
    let service = AttachService {
        handshake_timeout,
        reachability: Arc::clone(&reachability),
        leader: leader.clone(),
        consensus: consensus.clone(),
        access: AgentAuthorizer {
            access: access.clone(),
            needs_certificate: flags.security.authenticate_agents,
        },
    };
    regency_runtime::spawn(
        file_budget.reserve_for_agents(sockets.agents.clone(), consensus.state()),
    );
    let agent_connection_limits = AgentPort::with_sockets(
        flags.security.agent_handshakes_max,
        file_budget.agents_max,
        handshake_timeout,
        sockets.agents,
    );
    rpc::serve(
        listeners.agent,
        agent_connection_limits,
        service,
        stopped.clone(),
    )?;

    // 5. Build the context that handlers and background tasks share.
    let batcher = crate::batcher::Batcher::new(&consensus);
    let services = Services::new(&flags.services);
    let jobs = Jobs::new(
        &flags,
        &consensus,
        &clock,
        &access,
        secret_keys.clone(),
        &services,
        leader.clone(),
    );
    let leader_config = LeaderConfig {
        engines: Some(Arc::new(BuiltinEngines(Arc::clone(&jobs)))),
        ..leader_config_without_engines
    };
    let cx = MasterContext::from(MasterComponents {
        endpoints: crate::endpoints::EndpointFeed::new(&flags.services),
        consensus: consensus.clone(),
        batcher: batcher.clone(),
        leader: leader.clone(),
        gate: consensus.gate(),
        is_leader_lost: watch::Sender::new(false),
        unanswered_forward: Arc::default(),
        identity,
        clock: Arc::clone(&clock),
        ids,
        recorder,
        stats,
        max_request_bytes: flags.max_request_bytes,
        files: Arc::new(AttachedFiles::for_master(
            flags.external_log_file.as_deref(),
        )),
        agent_files: flags.http.agent_files(),
        writes: crate::write_queue::WriteQueues::start(&batcher, &services, &jobs),
        unreadable_documents: Default::default(),
        services,
        jobs,
        secret_keys,
        credentials: flags.credentials.clone(),
        scaling,
        clusters,
        backup_age_max: flags.limits.backup_age_max,
        term_watches: crate::slots::SlotLimit::new(flags.events.term_watches_max.into()),
        ui: flags.ui.clone(),
        http: Http::with_sockets(&tls, sockets.outgoing),
        tls: tls.clone(),
        access,
        providers: Default::default(),
    });

    // 6. Prepare the listener for HTTP clients, and serve the clients that look for the leader in ZooKeeper.
    let http_listener = prepare_http_listener(listeners.http, &flags, &tls)
        .await?
        .with_sockets(sockets.clients.clone());
    if let Some(listener) = listeners.zookeeper {
        serve_zk_facade(listener, &flags, &cx, sockets.clients, stopped.clone())?;
    }

    // 7. Start the background tasks that run on every master, and then the HTTP server.
    // The event hub turns each log entry that is applied from now on into events for subscribers.
    let events = {
        let applied = consensus.state().get();
        EventHub::new(
            Arc::clone(&cx.identity),
            (&flags.events).into(),
            applied.index,
            applied.state.clone(),
        )
    };
    spawn_background_tasks(&cx, &flags, &events, reachability);
    // Stage 8 needs these. They are built here because the router takes ownership of `cx`.
    let builtin_frameworks = cx.framework_duties();
    let router = http_server::router(cx, events);
    let connection_timeouts = flags.http.connection_timeouts();
    let http_task = regency_runtime::spawn(http_server::serve(
        http_listener,
        router,
        connection_timeouts,
        leader,
        stopped,
    ));

    // 8. The supervisor starts the leader's work, with the built-in frameworks, each time this master is elected.
    let supervisor = regency_runtime::spawn(supervise(
        batcher,
        clock,
        leader_config,
        builtin_frameworks,
        leader_sender,
    ));
    // On the leader, the autopilot promotes spare masters and takes away the votes of dead ones.
    let mut autopilot = {
        let consensus = consensus.clone();
        regency_runtime::spawn(async move { consensus.autopilot().await })
    };
    // Log periods in which no write can be committed.
    regency_runtime::spawn(write_outage::watch(consensus.clone()));
    ClusterEvent::MasterStarted {
        node: flags.id,
        version: VERSION.to_owned(),
        port: u64::from(ports.http),
    }
    .log();
    regency_telemetry::systemd::notify_ready();

    // 9. Run until a signal, the removal of this master, or a failure.
    let result = tokio::select! {
        signal = stop_signal() => {
            log_stopping(flags.id, signal.context("cannot wait for signals")?.to_string());
            Ok(())
        }
        exclusion = consensus.wait_for_exclusion() => exit_after_exclusion(flags.id, exclusion),
        reason = consensus.halted() => Err(anyhow!("this master halted: {reason}")),
        task_result = &mut autopilot => task_result.context("autopilot failed"),
        task_result = supervisor => task_result.context("the leader's supervisor failed"),
    };
    autopilot.abort();
    // Leadership is handed over before any stream is cut.
    consensus.shutdown().await;
    stop.send_replace(true);
    let _ = http_task.await;
    result
}

/// The statistics for metrics start from the current state, and then follow each applied log entry.
fn initial_stats(
    consensus: &Consensus,
    config: &LeaderConfig,
    identity: &MasterIdentity,
) -> Arc<StatsCache> {
    Arc::new(StatsCache::new(
        &consensus.state().get().state,
        config.options.fair_sharing_excluded.clone(),
        identity.started,
    ))
}

async fn prepare_http_listener(
    bound_port: Listener,
    flags: &MasterFlags,
    tls: &Tls,
) -> anyhow::Result<regency_http::server::Listener> {
    let socket = bound_port
        .into_net()
        .await
        .context("cannot use the listener for clients")?;
    Ok(regency_http::server::Listener::new(
        socket,
        tls.acceptor(Port::Http),
        flags.http.capacity,
    ))
}

fn serve_zk_facade(
    listener: Listener,
    flags: &MasterFlags,
    cx: &MasterContext,
    sockets: SocketShare,
    stopped: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    if cx.tls.mode() != Mode::Off {
        tracing::warn!(
            "the ZooKeeper facade has no TLS and no authentication; it shows only the masters' addresses"
        );
    }
    zk_facade::start(
        listener,
        flags.zk_facade.clone(),
        cx.clone(),
        sockets,
        stopped,
    )?;
    Ok(())
}

fn spawn_background_tasks(
    cx: &MasterContext,
    flags: &MasterFlags,
    events: &Arc<EventHub>,
    reachability: Arc<AgentReachability>,
) {
    regency_runtime::spawn(api::operator::events::follow_log(
        cx.clone(),
        Arc::clone(events),
    ));
    // Masters exchange reports, which reveal flags that should be the same on all of them and are not.
    let flags_to_compare = shared_flags(flags, &cx.identity.flags, cx.tls.mode());
    let fault_domain = flags
        .domain
        .as_ref()
        .and_then(|it| it.fault_domain.as_ref());
    regency_runtime::spawn(crate::problems::report_process(
        cx.clone(),
        flags_to_compare,
        fault_domain.map(|it| it.zone.name.clone()),
        reachability,
    ));
    regency_runtime::spawn(crate::leader_loss::monitor(cx.clone()));
    // Keep this master's view of the jobs up to date.
    regency_runtime::spawn(Arc::clone(&cx.jobs).follow_log());
    // Log frameworks that get no offers.
    regency_runtime::spawn(starvation::watch(cx.clone()));
    // Count and log the ends of instances, rollouts and runs.
    regency_runtime::spawn(crate::event_log::outcomes::watch(cx.clone()));
}

fn log_stopping(node: u64, reason: String) {
    ClusterEvent::MasterStopping { node, reason }.log();
}

/// A master that is removed from its cluster exits normally. One that reuses the id of a removed master fails.
fn exit_after_exclusion(node: u64, exclusion: Exclusion) -> anyhow::Result<()> {
    match exclusion {
        Exclusion::Left { index } => {
            let reason = format!(
                "removed from the cluster by log entry {index}; its data directory can be deleted"
            );
            log_stopping(node, reason);
            Ok(())
        }
        Exclusion::IdUsed { cluster, known } => Err(anyhow!(
            "--id {node} was that of a member that was removed from cluster {cluster} (its data \
             directory was {known}) and is never used again; start this master with an id \
             never used before"
        )),
    }
}

/// This master's entry in `--peers`: the host and ports at which the others reach it.
fn own_peer(flags: &MasterFlags) -> anyhow::Result<crate::flags::Peer> {
    let this_peer = flags.peers.iter().find(|peer| peer.id == flags.id).cloned();
    this_peer.ok_or_else(|| {
        let ids: Vec<String> = flags.peers.iter().map(|p| p.id.to_string()).collect();
        anyhow!(
            "--id {} is not among --peers ({}); list this master there too",
            flags.id,
            ids.join(", ")
        )
    })
}

fn log_config(flags: &MasterFlags) -> LogConfig {
    LogConfig {
        rebuild_factor: flags.log_rebuild_factor,
        rebuild_bytes_min: flags.log_rebuild_min_bytes,
        ..flags.limits.log(flags.log_engine)
    }
}

fn replication_limits(flags: &MasterFlags) -> anyhow::Result<Limits> {
    Ok(Limits {
        disk_stall_max: flags.disk_stall_timeout,
        stall_abort_after: flags.stall_abort_timeout.0,
        start_abort_after: flags.start_abort_timeout.0,
        raft_nice: flags.raft_nice,
        ..flags.limits.limits()?
    })
}

fn allocator_options(flags: &MasterFlags) -> anyhow::Result<regency_allocator::Options> {
    let sets = regency_resources::parse::quantity_sets(&flags.min_allocatable_resources)
        .with_context(|| {
            format!(
                "--min-allocatable-resources '{}'",
                flags.min_allocatable_resources
            )
        })?;
    Ok(regency_allocator::Options {
        min_allocatable: sets,
        filter_gpu_resources: flags.offers.filter_gpu_resources,
        fair_sharing_excluded: flags.offers.fair_sharing_excluded(),
    })
}
