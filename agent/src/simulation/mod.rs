//! An agent on a simulated host, for simulations of a cluster.
//!
//! The state machine, the driver, the checkpoints and the stream to the masters are the real ones. Only processes are
//! simulated; the creator of the host decides how long each runs. There is no HTTP port, and there are no sandboxes,
//! executors, checks or volumes.

mod host;
mod machine;

use std::net::SocketAddr;
use std::sync::Arc;

use regency_agent_core::Core;
use regency_runtime::{IdGenerator as _, RandomIds, TaskSet};
use regency_types::BootId;
use tokio::sync::mpsc;

use self::host::SimulatedHost;
pub use self::machine::SimulatedMachine;
use crate::containerizer::abilities;
use crate::containerizer::isolation::Isolation;
use crate::flags::AgentFlags;
use crate::run::{EVENTS_MAX, timing};
use crate::session::attach;
use crate::session::driver::{Driver, Inbox};
use crate::state::constants::{AgentConstants, ContainerSupport};
use crate::state::description::AgentDescription;
use crate::state::history::History;
use crate::store::checkpoint::{Log, RecoveredLog};
use crate::store::work_dir::WorkDirectory;

/// Runs an agent on a simulated machine until it fails. Dropping the future is a crash: the machine's tasks keep
/// running, and the next agent with the same work directory recovers them.
///
/// # Errors
/// When the agent cannot start or continue.
pub async fn run(flags: AgentFlags, machine: SimulatedMachine) -> anyhow::Result<()> {
    let directory = WorkDirectory::open(&flags.work_dir)?;
    let listen_address = SocketAddr::new(flags.ip, flags.port);
    let stored = directory.host_fact_files()?;
    let description = AgentDescription::new(&flags, listen_address, directory.root(), &stored)?;
    let RecoveredLog {
        log,
        epoch,
        durable,
        ..
    } = Log::open(&directory.checkpoint_log(), RandomIds.agent_epoch())?;
    // The machine never reboots: only the agent's process dies.
    let boot = BootId(1);
    let has_docker = false;
    let constants = AgentConstants {
        epoch,
        boot,
        info: description.info.clone(),
        address: description.address,
        security: None,
        docker_stop_timeout: None,
        faults: Arc::default(),
        steps: Arc::default(),
        discovery: Arc::default(),
        support: ContainerSupport {
            abilities: abilities::supported(&Isolation::measuring(), has_docker),
            ..ContainerSupport::default()
        },
        waiting_status_bytes_max: flags.updates.max_waiting_status_bytes,
    };
    let (recovered_processes, alive) = machine.recover_processes(&durable);
    let (task_events, tasks) = mpsc::channel(EVENTS_MAX);
    let (stream_events, streams) = mpsc::channel(EVENTS_MAX);
    // There is no HTTP port to send on these two channels. Their senders only keep them open.
    let (_view_sender, view_requests) = mpsc::channel(1);
    let (_calls, calls) = mpsc::channel(1);
    // The driver's requests to leave the current master.
    let (leave_requests, leave_requests_rx) = mpsc::channel(EVENTS_MAX);
    let mut host = SimulatedHost::new(machine, task_events, boot);
    host.watch_recovered(alive, &durable)?;
    let is_new_agent = durable.agent_id.is_none();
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
    let mut background = TaskSet::new();
    background.spawn_infallible(
        "attach",
        attach::keep_attached(
            attach::MasterList::new(flags.master),
            // One dialer for the stream to the leader, and one for watching for a new leader.
            attach::dial(regency_tls::Connector::default()),
            attach::dial(regency_tls::Connector::default()),
            flags.registration_backoff_factor,
            is_new_agent,
            stream_events,
            leave_requests_rx,
        ),
    );
    let inbox = Inbox {
        streams,
        tasks,
        view_requests,
        calls,
    };
    tokio::select! {
        result = driver.run(inbox) => result,
        Some(ended) = background.next_ended() => Err(anyhow::anyhow!("{ended}")),
    }
}
