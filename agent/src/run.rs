//! From the flags to a running agent.
//!
//! The order matters: the directory is taken before anything is read from it, strays are killed
//! and what ran is found before any master is talked to.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::{Core, Timing};
use regency_http::server::Listener;
use regency_runtime::net::TcpListener;
use regency_runtime::{IdMint, RandomIds, TaskSet};
use regency_telemetry::catalogue;
use regency_tls::{Expected, Port};
use regency_types::{AgentEpoch, DurationMs};
use tokio::sync::mpsc;

use crate::abilities;
use crate::attach;
use crate::checkpoint::{Log, Opened};
use crate::checks::Checks;
use crate::clock::{self, Now};
use crate::constants::Constants;
use crate::containers::{self, Containers};
use crate::description::{self, Description};
use crate::directory::WorkDirectory;
use crate::disk_pressure::DiskWatch;
use crate::docker::{self, Docker};
use crate::driver::{Driver, Inbox};
use crate::executors;
use crate::fetch::{self, Fetcher};
use crate::files;
use crate::flags::{AgentFlags, OperatorFlags};
use crate::gc;
use crate::history::History;
use crate::host::LocalHost;
use crate::http;
use crate::isolation::{self, Isolation, Isolator};
use crate::launcher::{LaunchContext, ShimProgram, strays};
use crate::metrics;
use crate::mountinfo;
use crate::operator;
use crate::process;
use crate::protocol::dropped_file;
use crate::quota;
use crate::security::Security;
use crate::security::body::BodyLimits;
use crate::security::guard::Guard;
use crate::tasks::{self, Tasks};
use crate::volumes;

/// Executors try at least this often to subscribe again, or those that come back in time would be
/// taken for dead (Mesos).
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Events that may wait for the driver; whoever has more to say waits.
pub(crate) const EVENTS_MAX: usize = 1024;

/// Runs an agent until SIGTERM or SIGINT. Its tasks go on running: the next start with the same
/// work directory takes them over.
///
/// # Errors
/// Why it could not start, or could not go on; one line says which flag or file is to blame.
pub async fn run(flags: AgentFlags) -> anyhow::Result<()> {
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
    flags: AgentFlags,
    stop: impl Future<Output = ()> + Send,
) -> anyhow::Result<()> {
    metrics::CATALOGUE
        .iter()
        .copied()
        .for_each(catalogue::begin);
    let begun = std::time::Instant::now();
    process::check_kernel()?;
    let security = Security::start(&flags)?;
    let shim = shim_program(&flags)?;
    let docker = Docker::new(&flags, description::memory_bytes())?;
    let directory = WorkDirectory::open(&flags.work_dir)?;
    let token_key = security.token_key(&flags.security, &directory)?;
    if flags.switch_user
        && nix::unistd::geteuid().is_root()
        && let Some(closed) = files::impassable(directory.root())
    {
        tracing::info!(
            directory = %closed.display(),
            "directory not traversable: tasks of other users cannot open files of their sandboxes by \
             path (chmod a+x)"
        );
    }
    let bind = SocketAddr::new(flags.ip, flags.port);
    let listener = TcpListener::bind(bind)
        .await
        .with_context(|| format!("cannot listen on {bind} (--ip, --port)"))?;
    let bound = listener.local_addr()?;
    let remembered = directory.remembered();
    let description = Description::new(&flags, bound, directory.root(), &remembered)?;
    let choice = isolation::Choice::new(&flags.isolation, &remembered)?;
    let Opened {
        log,
        epoch,
        mut durable,
        torn,
    } = Log::open(&directory.checkpoint_log(), RandomIds.agent_epoch())?;
    if let Some(torn) = torn {
        tracing::warn!(
            offset = torn.offset,
            bytes = torn.bytes,
            "last checkpoint record is incomplete and was cut off; nothing had been done because of it"
        );
    }
    if log.is_outdated() {
        tracing::info!(
            "checkpoints of an earlier release; the first write upgrades them, and that release cannot \
             read them afterwards"
        );
    }
    let boot = process::boot_id().context("the kernel does not tell its boot id")?;
    clock::correct_starts(&mut durable, boot, Now::read());
    let cpus = description.resources.scalar("cpus");
    let isolation = Isolation::new(choice, &flags.isolation, epoch, cpus)
        .context("cannot make control groups (--isolation)")?;
    let context = Arc::new(LaunchContext {
        paths: directory.paths(),
        work_dir_id: mountinfo::location(directory.root())
            .context("cannot find the mount of --work-dir")?,
        faults: Arc::default(),
        shim,
        epoch,
        boot,
        address: description.address,
        switch_user: flags.switch_user,
        environment: flags.executor_environment_variables.list(),
        shutdown_grace: flags.executor_shutdown_grace_period,
        recovery_timeout: flags.recovery_timeout,
        backoff_max: flags.executor_reregistration_timeout.min(BACKOFF_MAX),
        token_key,
        requires_tokens: flags.security.authenticate_http_executors,
        docker,
        output: flags.output.limits(),
        volumes: Arc::new(flags.volumes.rules()),
        capabilities: flags.isolation.allowed_capabilities,
        disk: Arc::default(),
        full: Arc::default(),
        isolation: Arc::new(isolation),
    });
    let rules = gc::Rules {
        delay: flags.gc_delay,
        headroom: flags.gc_disk_headroom,
        every: flags.disk_watch_interval,
    };

    let (looked_at, looking) = (durable.clone(), Arc::clone(&context));
    let found = tokio::task::spawn_blocking(move || {
        let n_strays = strays::kill_other_epochs(&looking);
        if n_strays > 0 {
            tracing::warn!(
                n_strays,
                "killed processes left by an agent with other checkpoints"
            );
            ::metrics::counter!(metrics::STRAYS_KILLED_TOTAL).increment(n_strays as u64);
        }
        let found = tasks::find(&looking, &looked_at)
            .context("cannot look for the tasks that ran before")?;
        tasks::clean(&looking, &looked_at);
        tasks::adopt_grants(&looking, &looked_at);
        // Before anything needs space.
        if let Err(error) = gc::free_if_full(&looking.paths, rules, &looked_at) {
            tracing::warn!(error = format!("{error:#}"), "cannot free the disk");
        }
        if let Err(error) = dropped_file::create(&looking.paths.dropped_output()) {
            tracing::warn!(%error, "cannot count dropped output");
        }
        volumes::remove(&volumes::leftovers(looking.paths.root()));
        anyhow::Ok(found)
    });
    let (facts, alive) = found.await??;
    // The masters take the tasks of an earlier agent for gone as soon as this one registers.
    let awaited_docker = context
        .docker
        .clone()
        .filter(|_| durable.agent_id.is_none());
    tracing::info!(
        agent_id = durable.agent_id.as_ref().map(tracing::field::display),
        n_tasks = durable.tasks.len(),
        n_alive = alive.len(),
        address = %description.address,
        "agent started"
    );

    let fetcher = Fetcher::new(
        fetch_limits(&flags, &directory, epoch),
        context.shim.clone(),
    )?;
    let fetcher = Arc::new(fetcher);
    let (launching, fetching) = (Arc::clone(&context), Arc::clone(&fetcher));
    let limits = container_limits(&flags.operator);
    let containers = tokio::task::spawn_blocking(move || {
        let (isolation, all) = (Arc::clone(&launching.isolation), launching.paths.launched());
        let found = Containers::recover(launching, fetching, limits)
            .context("cannot look for the containers that were launched before")?;
        // Now all are known that may have control groups, but for those whose records cannot be read.
        isolation.clean(|name| all.join(name).exists());
        anyhow::Ok(found)
    });
    let containers = containers.await??;
    let launched = containers::Running(Arc::clone(&containers));

    let (task_events, tasks_rx) = mpsc::channel(EVENTS_MAX);
    let (stream_events, streams_rx) = mpsc::channel(EVENTS_MAX);
    let (view_requests, view_requests_rx) = mpsc::channel(EVENTS_MAX);
    let (calls, calls_rx) = mpsc::channel(EVENTS_MAX);
    let (leaves, leaves_rx) = mpsc::channel(EVENTS_MAX);
    let checks = Checks::new(
        Arc::clone(&context),
        description.info.hostname.clone(),
        task_events.clone(),
    )
    .context("cannot make a client for HTTP checks")?;
    let mut tasks = Tasks::new(Arc::clone(&context), fetcher, task_events.clone());
    for (id, shim) in alive {
        tasks.adopt(id, shim);
    }
    let constants = Constants {
        epoch,
        boot,
        info: description.info.clone(),
        address: description.address,
        security: Some(security.clone()),
        docker_stop_timeout: flags.docker.docker_stop_timeout.map(duration_ms),
        faults: Arc::clone(&context.faults),
        abilities: abilities::of_agent(&context.isolation, context.docker.is_some()),
        waiting_status_bytes_max: flags.updates.max_waiting_status_bytes,
    };
    let guard = Guard::new(&security, &context, &durable);
    let core = Core::new(durable, timing(&flags));
    let history = History::new(flags.operator.max_completed_tasks);
    let mut driver = Driver::new(
        core,
        log,
        LocalHost { tasks, checks },
        constants,
        history,
        leaves,
    );
    driver.recover(facts).await?;
    ::metrics::gauge!(metrics::RECOVERY_SECONDS).set(begun.elapsed().as_secs_f64());

    let mut around = TaskSet::new();
    let full = Arc::clone(&context.full);
    around.spawn_endless(
        "gc",
        gc::run(directory.paths(), rules, view_requests.clone(), full),
    );
    let disk_watch = DiskWatch {
        paths: directory.paths(),
        reserve_bytes: flags.volumes.disk_reserve_bytes,
        evicts: flags.volumes.disk_eviction,
        faults: Arc::clone(&context.faults),
        view_requests: view_requests.clone(),
        events: task_events.clone(),
    };
    around.spawn_endless("disk pressure", disk_watch.run());
    let disk_rules = quota::Rules {
        every: flags.volumes.container_disk_watch_interval,
        enforced: flags.volumes.enforce_container_disk_quota,
    };
    if disk_rules.enforced || context.isolation.has(Isolator::DiskDu) {
        let (usages, views) = (Arc::clone(&context.disk), view_requests.clone());
        let watching = quota::run(directory.paths(), disk_rules, usages, views, task_events);
        around.spawn_endless("disk", watching);
    }
    if let Some(docker) = context.docker.clone() {
        let sharing = docker::shares::run(Arc::clone(&context), Arc::clone(&docker));
        around.spawn_endless("docker shares", sharing);
        let looking = docker::daemon::watch(Arc::clone(&context), docker, view_requests.clone());
        around.spawn_endless("docker", looking);
    }
    let answers = operator::Answers::new(
        description,
        context,
        containers,
        &flags,
        security.clone(),
        view_requests,
    )?;
    let routes = operator::routes(answers).merge(executors::api::routes(calls, &flags.updates));
    let limits = http_limits(&flags.operator);
    let listener = Listener::new(
        listener,
        security.tls.acceptor(Port::AgentHttp),
        flags.capacity,
    );
    let bodies = BodyLimits {
        access: security.access.clone(),
        executor_call_bytes_max: flags.updates.call_bytes_max(),
    };
    around.spawn_endless("http", http::serve(listener, limits, guard, bodies, routes));
    let attaching = attach::keep_attached(
        flags.master,
        attach::dial(security.tls.connector(Expected::Master)),
        flags.registration_backoff_factor,
        stream_events,
        leaves_rx,
    );
    around.spawn_endless("attach", async move {
        if let Some(docker) = awaited_docker {
            docker.without_predecessors.wait().await;
        }
        attaching.await;
    });
    regency_telemetry::systemd::notify_ready();
    let inbox = Inbox {
        streams: streams_rx,
        tasks: tasks_rx,
        view_requests: view_requests_rx,
        calls: calls_rx,
    };
    let ended = tokio::select! {
        result = driver.run(inbox) => result,
        Some(ended) = around.next_ended() => Err(anyhow::anyhow!("{ended}")),
        () = stop => Ok(()),
    };
    around.stop().await;
    drop(launched);
    // Held until here: whoever takes the directory next finds nobody at work in it.
    drop(directory);
    ended
}

fn fetch_limits(flags: &AgentFlags, directory: &WorkDirectory, epoch: AgentEpoch) -> fetch::Limits {
    let cache_dir = match &flags.fetcher_cache_dir {
        Some(folder) => folder.clone(),
        None => directory.paths().fetch_cache(),
    };
    fetch::Limits {
        // Emptied at each start, so it must not be anybody else's.
        cache_dir: cache_dir.join(epoch.to_string()),
        cache_bytes_max: flags.fetcher_cache_size,
        bytes_max: flags.fetcher_max_bytes,
        stall_timeout: flags.fetcher_stall_timeout,
        home: flags.frameworks_home.clone(),
    }
}

fn container_limits(flags: &OperatorFlags) -> containers::Limits {
    containers::Limits {
        running_max: flags.operator_containers_max,
        attachments_max: flags.container_attachments_max,
        output_bytes: flags.container_output_buffer,
    }
}

fn http_limits(flags: &OperatorFlags) -> regency_http::server::Limits {
    regency_http::server::Limits {
        request: flags.http_request_timeout,
        idle: flags.http_idle_timeout,
        unread: flags.http_unread_timeout,
        closed: metrics::HTTP_CLOSED_TOTAL,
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
