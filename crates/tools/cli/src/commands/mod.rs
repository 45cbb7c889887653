//! The commands of the program: those that run a component, and those that query a cluster or read its files.

pub(crate) mod agent;
pub(crate) mod agents;
pub(crate) mod application;
pub(crate) mod audit;
pub(crate) mod chaos;
pub(crate) mod clusters;
pub(crate) mod completions;
mod confirmation;
mod connection;
mod data_owner;
pub(crate) mod debug;
mod definitions;
pub(crate) mod discovery;
pub(crate) mod events;
mod execute;
mod exit_status;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod frameworks;
pub(crate) mod job;
mod leader_changes;
pub(crate) mod local;
pub(crate) mod login;
pub(crate) mod master;
pub(crate) mod members;
mod output_file;
mod plan;
pub(crate) mod pools;
pub(crate) mod raft;
mod records;
pub(crate) mod recover;
mod request;
pub(crate) mod roles;
pub(crate) mod run;
mod saved_login;
pub(crate) mod secret;
mod security;
pub(crate) mod service;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod stop_tasks;
pub(crate) mod store;
mod table;
pub(crate) mod tasks;
mod terminal;
pub(crate) mod tls;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod version;
pub(crate) mod volume;

use anyhow::{Context as _, anyhow};
use regency_operator::OperatorClient;
use regency_runtime::address::{self, AddressError};

use self::connection::ConnectionFlags;
use crate::LogFlags;
use crate::mesos_variables::MesosVariables;

/// Default address of a master on this machine.
const DEFAULT_MASTER: &str = "127.0.0.1:5050";

/// Flags that select a cluster: addresses of masters, TLS and credentials.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ClusterFlags {
    /// Addresses of masters, as comma-separated `HOST:HTTP_PORT`. One running master is enough.
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        value_parser = parse_master_address,
        default_value = DEFAULT_MASTER,
        env = "REGENCY_MASTERS"
    )]
    masters: Vec<String>,

    /// Act on this peer cluster, through the masters. Lists and `status` also take `all`; they, `apply` and `plan` take
    /// several names with commas. Secrets, tokens, snapshots, `run` and `debug` need the peer's own masters.
    #[arg(long = "cluster", value_name = "NAME", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    cluster_names: Vec<String>,

    #[command(flatten)]
    connection: ConnectionFlags,
}

impl ClusterFlags {
    /// Builds a client for the selected cluster.
    pub(crate) fn client(&self) -> anyhow::Result<OperatorClient> {
        let home = self.home_client()?;
        match &self.cluster_names[..] {
            [] => Ok(home),
            [name] if clusters::is_home(name) => Ok(home),
            [name] => Ok(home.for_cluster(name)),
            _ => anyhow::bail!("--cluster takes one name here"),
        }
    }

    fn names_several_clusters(&self) -> bool {
        self.cluster_names.len() > 1
    }

    /// These flags with another `--cluster`.
    fn for_cluster(&self, name: &str) -> Self {
        Self {
            cluster_names: vec![name.to_owned()],
            ..self.clone()
        }
    }

    /// Builds a client for the *home* cluster, the one at `--masters`, reading the TLS and credential files. Empty list
    /// entries are ignored; an empty list means the default address.
    fn home_client(&self) -> anyhow::Result<OperatorClient> {
        let masters = self.addresses()?;
        let http = self.connection.http_or_logged_in(&masters)?;
        Ok(OperatorClient::new(masters, http))
    }

    fn addresses(&self) -> anyhow::Result<Vec<String>> {
        let mut masters = self.connection.addresses(&self.masters)?;
        if masters.is_empty() {
            masters.push(DEFAULT_MASTER.to_owned());
        }
        Ok(masters)
    }
}

/// Flags of every command that queries a cluster and prints a result.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct QueryFlags {
    #[command(flatten)]
    pub(crate) masters: ClusterFlags,

    /// Print JSON instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}

/// A time in whole seconds, rounded up.
fn parse_seconds(text: &str) -> anyhow::Result<u32> {
    humantime::parse_duration(text)?
        .as_millis()
        .div_ceil(1000)
        .try_into()
        .context("expected less than 136 years")
}

/// One master of a list, which may have empty entries from extra commas.
fn parse_master_address(text: &str) -> anyhow::Result<String> {
    // An address is accepted with or without TLS, because whether its scheme fits is known only with all flags.
    let without_tls = address::for_client(text, false);
    let with_tls = || address::for_client(text, true);
    let parsed = match without_tls {
        Err(AddressError::Empty) => return Ok(String::new()),
        Err(AddressError::NoTls(_)) => with_tls(),
        parsed => parsed,
    };
    parsed
        .map(|_| text.to_owned())
        .map_err(|error| anyhow!("{error}; expected HOST:HTTP_PORT, such as m1.example:5050"))
}

/// Runs a component in its own async runtime, with logs and metrics set up, until it returns.
fn run_component(
    name: &'static str,
    logs: &LogFlags,
    variables: &MesosVariables,
    component: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    regency_telemetry::init_tracing(logs.log_format, &logs.log_filter)?;
    variables.log();
    // Installed before the first measurement; the component serves the metrics.
    regency_telemetry::install_metrics()?;
    version::BUILD.export(name);
    regency_runtime::heap::set_release(crate::heap::release_of_thread);
    tokio::runtime::Builder::new_multi_thread()
        .on_thread_park(regency_runtime::heap::release_if_due)
        .enable_all()
        .build()
        .context("cannot start the runtime")?
        .block_on(component)
}
