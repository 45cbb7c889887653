//! The gRPC server for agents, on dedicated threads so that a flood of client requests cannot delay pings.

use std::sync::Arc;

use anyhow::Context as _;
use regency_rpc::{AgentPort, AttachmentServer, Listener};
use tokio::sync::watch;

use super::AttachService;
use crate::{leader, processors};

/// Serves agents until `stop` is true. The threads are not joined: a hung thread must not delay process exit.
pub(crate) fn serve(
    listener: Listener,
    port: Arc<AgentPort>,
    service: AttachService,
    mut stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let listener = listener.for_agents(Arc::clone(&port));
    let monitor = leader::monitor_load(service.leader.clone(), port);
    let service = Arc::new(service);
    let server = AttachmentServer(move |transport, incoming| {
        Arc::clone(&service).attach(&transport, incoming)
    });
    let serve = async move {
        regency_runtime::spawn(monitor);
        let shutdown = async move {
            // An error means that the master is gone, which also counts as a stop.
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let routes = tonic::service::Routes::new(server);
        if let Err(error) = regency_rpc::serve(listener, routes, shutdown).await {
            tracing::error!(%error, "cannot serve agents");
        }
    };
    if regency_runtime::simulated() {
        // The simulator has only one thread and one runtime.
        regency_runtime::spawn(serve);
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(processors::agent_threads())
        .thread_name("agents")
        .on_thread_park(regency_runtime::heap::release_if_due)
        .enable_all()
        .build()
        .context("cannot make the runtime that serves agents")?;
    // As a task, so that new connections take turns with attached agents.
    let serving = runtime.spawn(serve);
    std::thread::Builder::new()
        .name("agents".to_owned())
        .spawn(move || runtime.block_on(serving))
        .context("cannot start the thread that serves agents")?;
    Ok(())
}
