//! Startup of the agent: recovery, and the wiring of the driver, the HTTP server and the background tasks.
//!
//! The order matters: the work directory is locked before anything is read from it, and strays are killed and tasks
//! recovered before any master is contacted.
//!
//! The *driver* is the agent's event loop. A *shim* is the process that supervises one command and outlives the agent.
//! The *epoch* is a random id of the checkpoint log, and *strays* are processes that an earlier agent with another
//! epoch left behind.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use regency_agent_core::{Core, DurableState, LaunchId, RecoveredProcess, Timing};
use regency_http::server::Listener;
use regency_runtime::net::TcpListener;
use regency_runtime::{IdGenerator, RandomIds, TaskSet};
use regency_telemetry::catalogue;
use regency_tls::{Expected, Port};
use regency_types::{AgentEpoch, DurationMs};
use tokio::sync::mpsc;

use crate::api::admission::body::BodyLimits;
use crate::api::admission::guard::Guard;
use crate::api::executor;
use crate::api::operator;
use crate::api::server;
use crate::containerizer::abilities;
use crate::containerizer::checks::Checks;
use crate::containerizer::discovery::{self, DiscoveryClient};
use crate::containerizer::disk_pressure::DiskWatch;
use crate::containerizer::disk_usage;
use crate::containerizer::docker::{self, Docker};
use crate::containerizer::fetch::{self, Fetcher};
use crate::containerizer::gc;
use crate::containerizer::gpus::GpuAllocator;
use crate::containerizer::isolation::{self, Isolation, Isolator};
use crate::containerizer::launcher::{
    ForkServer, LaunchContext, PreparedShim, Shim, ShimProgram, UnwrittenFiles, strays,
};
use crate::containerizer::operator_containers::{self, Containers};
use crate::containerizer::restart_loop;
use crate::containerizer::self_test::{self, SelfTest};
use crate::containerizer::step_watch;
use crate::containerizer::tasks::{self, TaskEvent, Tasks};
use crate::containerizer::volumes::{self, VolumeRules};
use crate::flags::{AgentFlags, OperatorFlags};
use crate::metrics;
use crate::os::clock::{self, ClockReading};
use crate::os::files;
use crate::os::mountinfo;
use crate::os::process;
use crate::security::Security;
use crate::security::enrollment::Enrollment;
use crate::session::attach;
use crate::session::driver::{Driver, Inbox};
use crate::session::executors::ExecutorCall;
use crate::session::host::LocalHost;
use crate::shim::protocol::dropped_file;
use crate::state::constants::{AgentConstants, ContainerSupport};
use crate::state::description::{self, AgentDescription};
use crate::state::history::History;
use crate::state::view::ViewRequest;
use crate::store::checkpoint::Log;
use crate::store::work_dir::WorkDirectory;

/// The longest interval between an executor's attempts to resubscribe. With a longer one, executors that would return
/// in time would be considered dead (Mesos).
const RESUBSCRIBE_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Capacity of each channel into the driver; senders wait when it is full.
pub(crate) const EVENTS_MAX: usize = 1024;

/// Runs an agent until SIGTERM or SIGINT. Its tasks keep running: the next start with the same work directory recovers
/// them.
///
/// # Errors
/// When the agent cannot start or continue; one line names the flag or file at fault.
pub async fn run(flags: AgentFlags) -> anyhow::Result<()> {
    crate::os::descriptors::close_all_on_exec()
        .context("cannot list the inherited file descriptors")?;
    let stop = async {
        match regency_runtime::stop_signal().await {
            Ok(signal) => tracing::info!(%signal, "stopping; tasks keep running"),
            Err(error) => tracing::error!(%error, "cannot install signal handlers"),
        }
    };
    run_until(flags, stop).await
}

/// Like [`run`], but until `stop` returns. Dropping the future instead is as good as a crash.
///
/// # Errors
/// As [`run`].
pub async fn run_until(
    mut flags: AgentFlags,
    stop: impl Future<Output = ()> + Send,
) -> anyhow::Result<()> {
    register_metrics();
    // An agent that enrolls has its TLS certificate signed by the masters.
    let enrollment = Enrollment::start(&mut flags).await?;
    let begun = std::time::Instant::now();
    // `directory` is bound first, so that its lock is released last when this future is dropped.
    let Startup {
        directory,
        security,
        listener,
        description,
        log,
        durable,
        context,
    } = Startup::open(&flags).await?;
    let (recovered_processes, live_shims) =
        recover_tasks(&flags, &context, &durable, description.resources.clone()).await?;
    // The masters mark the tasks of an earlier agent as gone as soon as this one registers. So for a new agent, the
    // `attach` task below connects to a master only after the Docker containers of those tasks are removed.
    let is_new_agent = durable.agent_id.is_none();
    let docker_to_clean_up = if is_new_agent {
        context.docker.clone()
    } else {
        None
    };
    let fetcher = fetcher(&flags, &context)?;
    let containers = recover_containers(&flags.operator, &context, &fetcher).await?;
    // Dropping this ends the containers that must not outlive the agent.
    let containers_guard = operator_containers::ContainersGuard(Arc::clone(&containers));

    // Build the driver, and give it the recovered processes.
    let (senders, inbox) = channels();
    // By this channel the driver asks the `attach` task to leave its stream to a master.
    let (leave_requests, leave_requests_rx) = mpsc::channel(EVENTS_MAX);
    let host = local_host(&context, &description, fetcher, &senders.tasks, live_shims);
    let constants = constants(&flags, &context, &description, &security);
    let request_guard = Guard::new(&security, &context, &durable);
    let core = Core::new(durable, timing(&flags));
    let history = History::new(flags.operator.max_completed_tasks);
    let mut driver = Driver::new(
        core,
        log,
        directory.paths(),
        host,
        constants,
        history,
        leave_requests,
    );
    driver.recover(recovered_processes).await?;
    ::metrics::gauge!(metrics::RECOVERY_SECONDS).set(begun.elapsed().as_secs_f64());

    // Start the background tasks. The connection to the masters comes last.
    let mut background = TaskSet::new();
    if let Some(enrollment) = enrollment {
        background.spawn_infallible("certificate", enrollment.keep_renewed(security.tls.clone()));
    }
    spawn_disk_watchers(&mut background, &flags, &context, &senders);
    spawn_docker_watchers(&mut background, &context, &senders);
    spawn_fitness_watchers(&mut background, &context);
    let polling = discovery::watch(Arc::clone(&context), senders.view_requests.clone());
    background.spawn_infallible("discovery", polling);
    let api = operator::OperatorContext::new(
        description,
        context,
        containers,
        &flags,
        security.clone(),
        senders.view_requests,
    )?;
    let routes = operator::routes(api).merge(executor::routes(senders.calls, &flags.updates));
    spawn_http_server(
        &mut background,
        &flags,
        &security,
        listener,
        request_guard,
        routes,
    );
    let attaching = keep_attached(
        &flags,
        &directory,
        &security,
        is_new_agent,
        senders.streams,
        leave_requests_rx,
    );
    background.spawn_infallible(
        "attach",
        after_docker_cleanup(docker_to_clean_up, attaching),
    );

    // Run until the agent is stopped, or the driver or a background task ends.
    regency_telemetry::systemd::notify_ready();
    let ended = tokio::select! {
        result = driver.run(inbox) => result,
        Some(ended) = background.next_ended() => Err(anyhow::anyhow!("{ended}")),
        () = stop => Ok(()),
    };
    background.stop().await;
    drop(containers_guard);
    // Held until here, so that the next agent finds nothing at work in the directory.
    drop(directory);
    ended
}

/// Everything that the agent opens before it looks for the processes of an earlier run.
struct Startup {
    directory: WorkDirectory,
    security: Security,
    listener: TcpListener,
    description: AgentDescription,
    log: Log,
    durable: DurableState,
    context: Arc<LaunchContext>,
}

impl Startup {
    /// Checks the host and the flags, locks the work directory, binds the HTTP port and reads the checkpoints.
    async fn open(flags: &AgentFlags) -> anyhow::Result<Self> {
        process::check_kernel()?;
        let security = Security::start(flags)?;
        let shim_program = shim_program(flags)?;
        let docker = Docker::new(flags, description::memory_bytes())?;
        let directory = WorkDirectory::open(&flags.work_dir)?;
        let token_key = security.token_key(&flags.security, &directory)?;
        log_if_not_traversable(flags, &directory);
        let listener = listen(flags).await?;
        let bound = listener.local_addr()?;
        let host_facts = directory.host_fact_files()?;
        let description = AgentDescription::new(flags, bound, directory.root(), &host_facts)?;
        let offered_gpus = description.resources.scalar("gpus");
        let gpus = flags
            .nvidia_gpu_devices
            .clone()
            .map(|devices| GpuAllocator::new(devices, offered_gpus, directory.paths()))
            .transpose()?;
        let isolators = isolation::IsolatorSelection::new(&flags.isolation, &host_facts)?;
        let (log, epoch, mut durable) = open_checkpoints(&directory)?;
        let boot = process::boot_id().context("the kernel does not tell its boot id")?;
        // The wall clock may have been stepped since the start times of the tasks were checkpointed.
        clock::correct_starts(&mut durable, boot, ClockReading::read());
        let cpus = description.resources.scalar("cpus");
        let isolation = Isolation::new(isolators, &flags.isolation, epoch, cpus)
            .context("cannot make control groups (--isolation)")?;
        let context = Arc::new(LaunchContext {
            fork_server: ForkServer::new(flags.fork_server_timeout),
            paths: directory.paths(),
            work_dir_id: mountinfo::directory_id(directory.root())
                .context("cannot find the mount of --work-dir")?,
            faults: Arc::default(),
            self_test: SelfTest::default(),
            steps: Arc::default(),
            unwritten_files: Arc::new(UnwrittenFiles::listen(epoch)),
            discovery: DiscoveryClient::new(flags.upstreams_timeout),
            shim_program,
            epoch,
            boot,
            address: description.address,
            switch_user: flags.switch_user,
            environment: flags.executor_environment_variables.list(),
            shutdown_grace: flags.executor_shutdown_grace_period,
            recovery_timeout: flags.recovery_timeout,
            backoff_max: flags
                .executor_reregistration_timeout
                .min(RESUBSCRIBE_BACKOFF_MAX),
            token_key,
            requires_tokens: flags.security.authenticate_http_executors,
            docker,
            output_limits: flags.output.limits(),
            volume_rules: Arc::new(VolumeRules::from_flags(&flags.volumes)),
            capabilities: flags.isolation.allowed_capabilities,
            disk_usages: Arc::default(),
            disk_full: Arc::default(),
            isolation: Arc::new(isolation),
            gpus,
        });
        Ok(Self {
            directory,
            security,
            listener,
            description,
            log,
            durable,
            context,
        })
    }
}

fn register_metrics() {
    metrics::CATALOGUE
        .iter()
        .copied()
        .for_each(catalogue::register);
}

fn log_if_not_traversable(flags: &AgentFlags, directory: &WorkDirectory) {
    if flags.switch_user
        && nix::unistd::geteuid().is_root()
        && let Some(closed) = files::find_untraversable_ancestor(directory.root())
    {
        tracing::info!(
            directory = %closed.display(),
            "directory not traversable: tasks of other users cannot open files of their sandboxes by \
             path (chmod a+x)"
        );
    }
}

async fn listen(flags: &AgentFlags) -> anyhow::Result<TcpListener> {
    let bind = SocketAddr::new(flags.ip, flags.port);
    TcpListener::bind(bind)
        .await
        .with_context(|| format!("cannot listen on {bind} (--ip, --port)"))
}

fn open_checkpoints(directory: &WorkDirectory) -> anyhow::Result<(Log, AgentEpoch, DurableState)> {
    let opened = Log::open(&directory.checkpoint_log(), RandomIds.agent_epoch())?;
    if let Some(torn) = opened.torn {
        tracing::warn!(
            offset = torn.offset,
            bytes = torn.bytes,
            "last checkpoint record is incomplete and was cut off; nothing had been done because of it"
        );
    }
    if opened.log.is_outdated() {
        tracing::info!(
            "checkpoints of an earlier release; the first write upgrades them, and that release cannot \
             read them afterwards"
        );
    }
    Ok((opened.log, opened.epoch, opened.durable))
}

/// Kills stray processes, finds the shims of the checkpointed launches, and removes leftovers of the last run.
async fn recover_tasks(
    flags: &AgentFlags,
    context: &Arc<LaunchContext>,
    durable: &DurableState,
    resources: regency_resources::Resources,
) -> anyhow::Result<(BTreeMap<LaunchId, RecoveredProcess>, Vec<(LaunchId, Shim)>)> {
    let found = tokio::task::spawn_blocking({
        let context = Arc::clone(context);
        let durable = durable.clone();
        let policy = gc_policy(flags);
        move || {
            kill_strays(&context).context("cannot look for the tasks of an earlier agent")?;
            let (processes, live_shims) = tasks::recover_processes(&context, &durable)
                .context("cannot look for the tasks that ran before")?;
            if let Some(gpus) = &context.gpus {
                gpus.recover(&durable, &tasks::running_containers(&durable, &processes))?;
            }
            tasks::remove_unused_shim_folders(&context, &durable);
            // Registers the resources of the recovered containers with the isolation.
            tasks::adopt_grants(&context, &durable);
            // A full disk is freed first, because the next steps need space.
            if let Err(error) = gc::free_if_full(&context.paths, policy, &durable) {
                tracing::warn!(error = format!("{error:#}"), "cannot free the disk");
            }
            if let Err(error) = dropped_file::create(&context.paths.dropped_output()) {
                tracing::warn!(%error, "cannot count dropped output");
            }
            volumes::recover(context.paths.root(), &resources);
            anyhow::Ok((processes, live_shims))
        }
    });
    let (recovered_processes, live_shims) = found.await??;
    tracing::info!(
        agent_id = durable.agent_id.as_ref().map(tracing::field::display),
        n_tasks = durable.tasks.len(),
        n_alive = live_shims.len(),
        address = %context.address,
        "agent started"
    );
    Ok((recovered_processes, live_shims))
}

fn kill_strays(context: &LaunchContext) -> std::io::Result<()> {
    let n_strays = strays::kill_other_epochs(context)?;
    if n_strays > 0 {
        tracing::warn!(
            n_strays,
            "killed processes left by an agent with other checkpoints"
        );
        ::metrics::counter!(metrics::STRAYS_KILLED_TOTAL).increment(n_strays as u64);
    }
    Ok(())
}

/// Takes over the nested and standalone containers of the last run, and removes the cgroups that no container has.
async fn recover_containers(
    flags: &OperatorFlags,
    context: &Arc<LaunchContext>,
    fetcher: &Arc<Fetcher>,
) -> anyhow::Result<Arc<Containers>> {
    let context = Arc::clone(context);
    let fetcher = Arc::clone(fetcher);
    let limits = container_limits(flags);
    let containers = tokio::task::spawn_blocking(move || {
        let isolation = Arc::clone(&context.isolation);
        let records_dir = context.paths.operator_container_records();
        let found = Containers::recover(context, fetcher, limits)
            .context("cannot look for the containers that were launched before")?;
        // A container whose record cannot be read was not recovered, but may still run, so it keeps its cgroup.
        isolation
            .remove_unknown_cgroups(|name| records_dir.join(name).try_exists().unwrap_or(true));
        Ok(found)
    });
    containers.await?
}

/// The sending ends of the driver's [`Inbox`].
struct Senders {
    streams: mpsc::Sender<attach::StreamEvent>,
    tasks: mpsc::Sender<TaskEvent>,
    /// Requests for a view of the driver's current state.
    view_requests: mpsc::Sender<ViewRequest>,
    calls: mpsc::Sender<ExecutorCall>,
}

fn channels() -> (Senders, Inbox<PreparedShim>) {
    let (streams, streams_rx) = mpsc::channel(EVENTS_MAX);
    let (tasks, tasks_rx) = mpsc::channel(EVENTS_MAX);
    let (view_requests, view_requests_rx) = mpsc::channel(EVENTS_MAX);
    let (calls, calls_rx) = mpsc::channel(EVENTS_MAX);
    let senders = Senders {
        streams,
        tasks,
        view_requests,
        calls,
    };
    let inbox = Inbox {
        streams: streams_rx,
        tasks: tasks_rx,
        view_requests: view_requests_rx,
        calls: calls_rx,
    };
    (senders, inbox)
}

/// The host of real processes. It watches the shims that have outlived the last agent.
fn local_host(
    context: &Arc<LaunchContext>,
    description: &AgentDescription,
    fetcher: Arc<Fetcher>,
    events: &mpsc::Sender<TaskEvent>,
    live_shims: Vec<(LaunchId, Shim)>,
) -> LocalHost {
    let hostname = description.info.hostname.clone();
    let checks = Checks::new(Arc::clone(context), hostname, events.clone());
    let mut tasks = Tasks::new(Arc::clone(context), fetcher, events.clone());
    for (id, shim) in live_shims {
        tasks.adopt(id, shim);
    }
    LocalHost { tasks, checks }
}

fn constants(
    flags: &AgentFlags,
    context: &LaunchContext,
    description: &AgentDescription,
    security: &Security,
) -> AgentConstants {
    AgentConstants {
        epoch: context.epoch,
        boot: context.boot,
        info: description.info.clone(),
        address: description.address,
        security: Some(security.clone()),
        docker_stop_timeout: flags.docker.docker_stop_timeout.map(duration_ms),
        faults: Arc::clone(&context.faults),
        steps: Arc::clone(&context.steps),
        discovery: Arc::clone(&context.discovery.status),
        support: ContainerSupport {
            abilities: abilities::supported(&context.isolation, context.docker.is_some()),
            assigns_gpus: context.gpus.is_some(),
            docker_networks: context
                .docker
                .as_ref()
                .map(|it| it.networks.clone())
                .unwrap_or_default(),
        },
        waiting_status_bytes_max: flags.updates.max_waiting_status_bytes,
    }
}

/// Starts sandbox garbage collection, the watch for disk pressure and, if enabled, the measuring of sandboxes.
fn spawn_disk_watchers(
    background: &mut TaskSet,
    flags: &AgentFlags,
    context: &LaunchContext,
    senders: &Senders,
) {
    let disk_full = Arc::clone(&context.disk_full);
    let views = senders.view_requests.clone();
    let collecting = gc::run(context.paths.clone(), gc_policy(flags), views, disk_full);
    background.spawn_infallible("gc", collecting);
    let disk_watch = DiskWatch {
        paths: context.paths.clone(),
        reserve_bytes: flags.volumes.disk_reserve_bytes,
        evicts: flags.volumes.disk_eviction,
        faults: Arc::clone(&context.faults),
        view_requests: senders.view_requests.clone(),
        events: senders.tasks.clone(),
    };
    background.spawn_infallible("disk pressure", disk_watch.run());
    let quota = disk_usage::QuotaSettings {
        interval: flags.volumes.container_disk_watch_interval,
        enforced: flags.volumes.enforce_container_disk_quota,
    };
    if quota.enforced || context.isolation.has(Isolator::DiskDu) {
        let paths = context.paths.clone();
        let usages = Arc::clone(&context.disk_usages);
        let views = senders.view_requests.clone();
        let events = senders.tasks.clone();
        background.spawn_infallible("disk", disk_usage::run(paths, quota, usages, views, events));
    }
}

fn spawn_fitness_watchers(background: &mut TaskSet, context: &Arc<LaunchContext>) {
    background.spawn_infallible("self-test", self_test::run(Arc::clone(context)));
    background.spawn_infallible("steps", step_watch::run(Arc::clone(context)));
    let restarts = restart_loop::watch(context.paths.short_runs(), Arc::clone(&context.faults));
    background.spawn_infallible("restarts", restarts);
}

fn spawn_docker_watchers(
    background: &mut TaskSet,
    context: &Arc<LaunchContext>,
    senders: &Senders,
) {
    let Some(docker) = context.docker.clone() else {
        return;
    };
    let sharing = docker::shares::run(Arc::clone(context), Arc::clone(&docker));
    background.spawn_infallible("docker shares", sharing);
    let polling = docker::daemon::watch(Arc::clone(context), docker, senders.view_requests.clone());
    background.spawn_infallible("docker", polling);
}

fn spawn_http_server(
    background: &mut TaskSet,
    flags: &AgentFlags,
    security: &Security,
    listener: TcpListener,
    guard: Guard,
    routes: Router,
) {
    let limits = http_limits(&flags.operator);
    let acceptor = security.tls.acceptor(Port::AgentHttp);
    let listener = Listener::new(listener, acceptor, flags.capacity);
    let bodies = BodyLimits {
        access: security.access.clone(),
        executor_call_bytes_max: flags.updates.call_bytes_max(),
    };
    background.spawn_infallible(
        "http",
        server::serve(listener, limits, guard, bodies, routes),
    );
}

fn keep_attached(
    flags: &AgentFlags,
    directory: &WorkDirectory,
    security: &Security,
    is_new_agent: bool,
    events: mpsc::Sender<attach::StreamEvent>,
    leave_requests: mpsc::Receiver<attach::LeaveRequest>,
) -> impl Future<Output = ()> + use<> {
    let dial = attach::dial(security.tls.connector(Expected::Master));
    attach::keep_attached(
        attach::MasterList::stored(flags.master.clone(), directory.members_file(), is_new_agent),
        // One dialer is for attaching and one for watching who leads; both connect in the same way.
        dial.clone(),
        dial,
        flags.registration_backoff_factor,
        is_new_agent,
        events,
        leave_requests,
    )
}

/// Runs `work`; with `docker`, not before the containers of earlier agents are removed.
async fn after_docker_cleanup(docker: Option<Arc<Docker>>, work: impl Future<Output = ()>) {
    if let Some(docker) = docker {
        docker.predecessors_removed.wait().await;
    }
    work.await;
}

fn gc_policy(flags: &AgentFlags) -> gc::GcPolicy {
    gc::GcPolicy {
        delay: flags.gc_delay,
        headroom: flags.gc_disk_headroom,
        interval: flags.disk_watch_interval,
    }
}

fn fetcher(flags: &AgentFlags, context: &LaunchContext) -> anyhow::Result<Arc<Fetcher>> {
    let cache_dir = match &flags.fetcher_cache_dir {
        Some(folder) => folder.clone(),
        None => context.paths.fetch_cache(),
    };
    let settings = fetch::FetcherSettings {
        // Emptied at each start, so it must not be another agent's.
        cache_dir: cache_dir.join(context.epoch.to_string()),
        cache_bytes_max: flags.fetcher_cache_size,
        bytes_max: flags.fetcher_max_bytes,
        stall_timeout: flags.fetcher_stall_timeout,
        home: flags.frameworks_home.clone(),
    };
    Ok(Arc::new(Fetcher::new(
        settings,
        context.shim_program.clone(),
    )?))
}

fn container_limits(flags: &OperatorFlags) -> operator_containers::Limits {
    operator_containers::Limits {
        running_max: flags.operator_containers_max,
        attachments_max: flags.container_attachments_max,
        output_bytes: flags.container_output_buffer,
    }
}

fn http_limits(flags: &OperatorFlags) -> regency_http::server::ConnectionTimeouts {
    regency_http::server::ConnectionTimeouts {
        request: flags.http_request_timeout,
        idle: flags.http_idle_timeout,
        unread: flags.http_unread_timeout,
        closed_counter_name: metrics::HTTP_CLOSED_TOTAL,
    }
}

pub(crate) fn timing(flags: &AgentFlags) -> Timing {
    Timing {
        shutdown_grace: duration_ms(flags.executor_shutdown_grace_period),
        registration_timeout: duration_ms(flags.executor_registration_timeout),
        reregistration_timeout: duration_ms(flags.executor_reregistration_timeout),
        ..Timing::STANDARD
    }
}

fn duration_ms(duration: Duration) -> DurationMs {
    DurationMs(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

fn shim_program(flags: &AgentFlags) -> anyhow::Result<ShimProgram> {
    match &flags.task_shim {
        Some(program) => Ok(ShimProgram::at(program.clone())),
        None => ShimProgram::own().context("cannot find own executable"),
    }
}
