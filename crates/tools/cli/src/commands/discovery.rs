//! The `regency discovery` command, which serves names, stable ports and routes on this machine.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::TryFutureExt as _;
use regency_discovery::{Discovery, DiscoveryFlags, InheritedSockets, Masters};
use regency_runtime::stop_signal;

use super::connection::ConnectionFlags;
use crate::LogFlags;
use crate::parent::ParentFlags;

/// The lookup of a host name cannot be cancelled, and must not delay a restart.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Addresses of all masters, as comma-separated `HOST:HTTP_PORT`. Only these are followed.
    #[arg(long, required = true, value_name = "LIST", value_delimiter = ',', value_parser = super::parse_master_address, env = "REGENCY_MASTERS")]
    masters: Vec<String>,
    #[command(flatten)]
    discovery: DiscoveryFlags,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(flatten)]
    parent: ParentFlags,
}

/// Runs a discovery until it is stopped.
pub(crate) fn run(flags: Flags, logs: &LogFlags) -> anyhow::Result<ExitCode> {
    regency_telemetry::init_tracing(logs.log_format, &logs.log_filter)?;
    let inherited = InheritedSockets::take();
    flags.parent.exit_with_parent(|| {})?;
    regency_telemetry::install_metrics()?;
    super::version::BUILD.export("discovery");
    let addresses = flags.connection.addresses(&flags.masters)?;
    ensure!(!addresses.is_empty(), "--masters has no address");
    let masters = Masters {
        addresses,
        client: Box::new(flags.connection.into_client_factory()),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(flags.discovery.threads.into())
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(async {
        let discovery = Discovery::start(flags.discovery, masters, inherited).await?;
        if let Err(error) = crate::program_pages::release() {
            tracing::warn!(%error, "cannot release unused pages of the program");
        }
        regency_telemetry::systemd::notify_ready();
        let stop = stop_signal().map_ok(|signal| tracing::info!(%signal, "stopping"));
        tokio::select! {
            result = discovery.run(stop) => result,
            never = crate::heap::trim_periodically() => match never {},
        }
    });
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result.map(|()| ExitCode::SUCCESS)
}
