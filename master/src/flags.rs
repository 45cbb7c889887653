//! Command-line flags of `regency master`.

mod admission;
mod autopilot;
mod clusters;
mod credentials;
pub(crate) mod duration;
mod effective;
mod events;
mod http;
mod jobs;
mod limits;
mod offers;
mod registry;
mod scaling;
mod security;
mod services;
mod shared;
mod timing;
mod ui;
mod zk_facade;

use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{anyhow, bail};
use regency_raft_store::{EngineKind, PeerSpec};
use regency_runtime::{address, text};
use regency_types::NodeId;

pub use self::admission::AdmissionFlags;
pub use self::autopilot::AutopilotFlags;
pub use self::clusters::PeerClusterFlags;
pub use self::credentials::CredentialFlags;
pub use self::duration::AbortTimeout;
use self::duration::duration;
pub use self::effective::EffectiveFlags;
pub use self::events::EventFlags;
pub use self::http::HttpFlags;
pub use self::jobs::JobFlags;
pub use self::limits::LimitFlags;
pub use self::offers::{Allocator, OfferFlags};
pub use self::registry::RegistryFlags;
pub use self::scaling::ScalingFlags;
pub use self::services::ServiceFlags;
pub(crate) use self::shared::{SharedFlags, shared_flags};
pub use self::timing::TimingFlags;
pub use self::ui::{UiFlags, UiMode};
pub use self::zk_facade::ZkFacadeFlags;
pub use security::SecurityFlags;

/// Flags of `regency master`. Durations take units: `50ms`, `15secs`, `1mins`.
#[derive(Debug, Clone, clap::Args)]
pub struct MasterFlags {
    /// The value of every flag as text. It must be the first field; see [`EffectiveFlags`].
    #[command(flatten)]
    pub effective: EffectiveFlags,

    /// Node id of this master in `--peers`. Never reuse the id of a master whose data directory was lost.
    #[arg(long, value_name = "N")]
    pub id: u64,

    /// Directory for the Raft log, snapshots and this master's identity; created if missing.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Advertised addresses of all masters of the cluster, including this one:
    /// `ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT`, separated by commas.
    #[arg(long, value_name = "LIST", value_delimiter = ',', required = true)]
    pub peers: Vec<Peer>,

    /// Allow the masters in `--peers` to form a new cluster. Ignored once any of them belongs to a cluster.
    #[arg(long)]
    pub bootstrap: bool,

    /// IP address to listen on.
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    pub ip: IpAddr,

    /// HTTP port for the Mesos APIs, metrics and health checks; by default this master's HTTP_PORT in `--peers`.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,

    /// gRPC port for Raft traffic between masters; by default this master's RAFT_PORT in `--peers`.
    #[arg(long, value_name = "PORT")]
    pub raft_port: Option<u16>,

    /// gRPC port for agents; by default this master's AGENT_PORT in `--peers`.
    #[arg(long, value_name = "PORT")]
    pub agent_port: Option<u16>,

    /// Advertised host name; by default this master's HOST in `--peers`.
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,

    /// IP address advertised to clients that do not use host names; by default the address that this master's HOST in
    /// `--peers` resolves to.
    #[arg(long, alias = "advertise_ip", value_name = "ADDRESS")]
    pub advertise_ip: Option<IpAddr>,

    /// Name of the cluster, for people and for its peer clusters.
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,

    /// Heartbeat and election timing.
    #[command(flatten, next_help_heading = "Failure detection")]
    pub timing: TimingFlags,

    /// Storage engine of the Raft log: `sled` or `segment`. Fixed when the data directory is first used.
    #[arg(help_heading = "Log on disk", long, default_value_t = EngineKind::Sled, value_name = "ENGINE")]
    pub log_engine: EngineKind,

    /// Rebuild a `sled` log online when its file exceeds this multiple of the size of its entries; 0 disables rebuilds.
    #[arg(
        help_heading = "Log on disk",
        long,
        default_value_t = 4,
        value_name = "FACTOR"
    )]
    pub log_rebuild_factor: u64,

    /// Minimum file size of a `sled` log for a rebuild by `--log-rebuild-factor`.
    #[arg(help_heading = "Log on disk", long, default_value_t = 64 * 1024 * 1024, value_name = "BYTES")]
    pub log_rebuild_min_bytes: u64,

    /// Duration of one log write after which the disk counts as stalled and the leader transfers leadership; after
    /// twice this time it stops serving.
    #[arg(help_heading = "Log on disk", long, default_value = "1secs", value_parser = duration)]
    pub disk_stall_timeout: Duration,

    /// Abort the process, so that its supervisor restarts it, when replication or one log write is stalled for this
    /// long; `off` disables the abort.
    #[arg(help_heading = "Log on disk", long, default_value = "30secs", value_name = "DURATION|off", value_parser = AbortTimeout::parse)]
    pub stall_abort_timeout: AbortTimeout,

    /// Abort the process, so that its supervisor restarts it, when start-up reads and applies no log entry for this
    /// long; `off` disables the abort. A start-up that makes progress may take longer.
    #[arg(help_heading = "Log on disk", long, default_value = "10mins", value_name = "DURATION|off", value_parser = AbortTimeout::parse)]
    pub start_abort_timeout: AbortTimeout,

    /// Nice value of the replication threads, which keeps heartbeats on time on a busy host; applied if the system
    /// permits it. 0 is normal priority.
    #[arg(
        help_heading = "Log on disk",
        long,
        default_value_t = -10,
        value_name = "NICE",
        allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(-20..=0)
    )]
    pub raft_nice: i32,

    /// Health thresholds of masters, and automatic membership changes.
    #[command(flatten, next_help_heading = "Members")]
    pub autopilot: AutopilotFlags,

    /// Memory and disk limits of replication.
    #[command(flatten)]
    pub limits: LimitFlags,

    /// Interval between periodic allocations; events can trigger additional ones.
    #[arg(help_heading = "Offers", long, default_value = "1secs", value_parser = duration)]
    pub allocation_interval: Duration,

    /// Time after which an offer is rescinded if another framework waits for resources; 30secs by default. While no
    /// framework waits, offers do not time out.
    #[arg(help_heading = "Offers", long, value_parser = duration)]
    pub offer_timeout: Option<Duration>,

    /// Initial role weights of a new cluster, as `role=1.5` separated by commas; other roles have weight 1. Once any
    /// weight is stored, only UPDATE_WEIGHTS changes weights.
    #[arg(
        help_heading = "Offers",
        long,
        value_delimiter = ',',
        value_name = "ROLE=WEIGHT"
    )]
    pub weights: Vec<RoleWeight>,

    /// Minimum resources of an offer: alternative sets separated by `|`, resources within a set by `;`.
    #[arg(
        help_heading = "Offers",
        long,
        default_value = "cpus:0.01|mem:32",
        value_name = "SETS"
    )]
    pub min_allocatable_resources: String,

    /// Allocator settings.
    #[command(flatten, next_help_heading = "Offers")]
    pub offers: OfferFlags,

    /// Fault domain of this master, as Mesos' `DomainInfo` in JSON, or file://PATH. Agents in other regions are offered
    /// only to REGION_AWARE frameworks. Without this flag, agents that have a domain are refused. Use the same region
    /// on all masters.
    #[arg(help_heading = "Offers", long, value_name = "JSON", value_parser = domain)]
    pub domain: Option<regency_wire::v1::DomainInfo>,

    /// Time without a response from an agent after which a ping counts as missed.
    #[arg(help_heading = "Agents and frameworks", long, default_value = "15secs", value_parser = duration)]
    pub agent_ping_timeout: Duration,

    /// Number of missed pings after which an agent is marked unreachable.
    #[arg(
        help_heading = "Agents and frameworks",
        long,
        default_value_t = 5,
        value_name = "N"
    )]
    pub max_agent_ping_timeouts: u32,

    /// Concurrency limits for agents.
    #[command(flatten, next_help_heading = "Agents and frameworks")]
    pub admission: AdmissionFlags,

    /// Retention of gone and unreachable agents.
    #[command(flatten, next_help_heading = "Agents and frameworks")]
    pub registry: RegistryFlags,

    /// Time that a framework has to resubscribe after a leader change before its offers are rescinded.
    #[arg(help_heading = "Agents and frameworks", long, default_value = "30secs", value_parser = duration)]
    pub offer_grace: Duration,

    /// Time that a framework has to resubscribe after a leader change before it counts as disconnected and its failover
    /// timeout starts.
    #[arg(help_heading = "Agents and frameworks", long, default_value = "75secs", value_parser = duration)]
    pub framework_grace: Duration,

    /// Maximum size of the unread events buffered for a framework; above it, the stream is closed.
    #[arg(help_heading = "Agents and frameworks", long, default_value_t = 64 * 1024 * 1024, value_name = "BYTES")]
    pub max_stream_buffer_bytes: usize,

    /// Maximum size of an HTTP request body, in bytes.
    #[arg(help_heading = "Connections of clients", long, default_value_t = 32 * 1024 * 1024, value_name = "BYTES")]
    pub max_request_bytes: usize,

    /// Timeouts and limits of HTTP connections.
    #[command(flatten, next_help_heading = "Connections of clients")]
    pub http: HttpFlags,

    /// File to which this master's standard error is redirected; served as `/master/log`. The master does not write
    /// this file itself.
    #[arg(help_heading = "Connections of clients", long, value_name = "FILE")]
    pub external_log_file: Option<PathBuf>,

    /// Limits of operator event streams.
    #[command(flatten, next_help_heading = "Event streams of operators")]
    pub events: EventFlags,

    /// Services and the Marathon API.
    #[command(flatten, next_help_heading = "Services")]
    pub services: ServiceFlags,

    /// Jobs and the Metronome API.
    #[command(flatten, next_help_heading = "Jobs")]
    pub jobs: JobFlags,

    /// Peer clusters.
    #[command(flatten, next_help_heading = "Peer clusters")]
    pub clusters: PeerClusterFlags,

    /// Autoscaling and agent groups.
    #[command(flatten, next_help_heading = "Scaling")]
    pub scaling: ScalingFlags,

    /// Secrets, tokens and certificates of agents.
    #[command(flatten, next_help_heading = "Secrets and tokens")]
    pub credentials: CredentialFlags,

    /// Web UI.
    #[command(flatten, next_help_heading = "Web pages")]
    pub ui: UiFlags,

    /// ZooKeeper facade for leader discovery.
    #[command(flatten, next_help_heading = "ZooKeeper facade")]
    pub zk_facade: ZkFacadeFlags,

    /// TLS, authentication and authorization.
    #[command(flatten)]
    pub security: SecurityFlags,
}

fn domain(value: &str) -> anyhow::Result<regency_wire::v1::DomainInfo> {
    let json = text::value_or_file(value)?;
    Ok(regency_wire::flags::domain(&json)?)
}

/// One master in `--peers`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Node id.
    pub id: u64,
    /// Host name or address, the same for all three ports.
    pub host: String,
    /// Port for other masters.
    pub raft: u16,
    /// Port for clients.
    pub http: u16,
    /// Port for agents.
    pub agent: u16,
}

impl Peer {
    /// The addresses in the form that replication uses.
    #[must_use]
    pub fn spec(&self) -> PeerSpec {
        // An IPv6 address needs its brackets back.
        let host = if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        };
        PeerSpec {
            id: NodeId(self.id),
            raft: format!("{host}:{}", self.raft),
            http: format!("{host}:{}", self.http),
            agent: format!("{host}:{}", self.agent),
        }
    }
}

impl FromStr for Peer {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let invalid = || {
            anyhow!(
                "'{text}' is not of the form ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT, \
                 such as 1=master1:5060:5050:5061"
            )
        };
        if text.trim().is_empty() {
            bail!("an empty entry; is there a comma too many?");
        }
        let (id, rest) = text.trim().split_once('=').ok_or_else(invalid)?;
        // Split from the right, because an IPv6 host contains colons.
        let mut parts = rest.rsplitn(4, ':');
        let mut port = || {
            parts
                .next()
                .and_then(|p| p.parse::<u16>().ok())
                .ok_or_else(invalid)
        };
        let agent = port()?;
        let http = port()?;
        let raft = port()?;
        let host = parts.next().ok_or_else(invalid)?;
        if !address::is_host(host) && host.parse::<std::net::Ipv6Addr>().is_err() {
            return Err(invalid());
        }
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let id = id.parse().map_err(|_| invalid())?;
        Ok(Self {
            id,
            host: host.to_owned(),
            raft,
            http,
            agent,
        })
    }
}

/// The weight of one role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleWeight {
    /// The role.
    pub role: String,
    /// Its weight in thousandths, above 0.
    pub weight_milli: u64,
}

impl FromStr for RoleWeight {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let invalid = || anyhow!("'{text}' is not of the form ROLE=WEIGHT with a weight above 0");
        let (role, weight) = text.trim().split_once('=').ok_or_else(invalid)?;
        regency_resources::role::validate(role)?;
        let weight: f64 = weight.parse().map_err(|_| invalid())?;
        let milli = (weight * 1000.0).round();
        if !(1.0..=1e12).contains(&milli) {
            return Err(invalid());
        }
        Ok(Self {
            role: role.to_owned(),
            weight_milli: milli as u64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_read_and_bad_ones_named() {
        let peer: Peer = "2=h.example:5060:5050:5061".parse().expect("a peer");
        assert_eq!(peer.spec().http, "h.example:5050");
        let peer: Peer = "3=[::1]:1:2:3".parse().expect("a peer");
        assert_eq!(peer.spec().raft, "[::1]:1");
        for bad in [
            "1",
            "x=h:1:2:3",
            "1=h:1:2",
            "1=:1:2:3",
            "1=h:1:2:99999",
            "1=http://h:1:2:3",
            "\"1=h:1:2:3\"",
        ] {
            let error = bad.parse::<Peer>().expect_err(bad).to_string();
            assert!(error.contains(&format!("'{bad}'")), "{error}");
        }
    }

    #[test]
    fn weights_must_be_above_zero() {
        let weight: RoleWeight = "a/b=1.5".parse().expect("a weight");
        assert_eq!(weight.weight_milli, 1500);
        for bad in ["a", "a=0", "a=-1", "a=NaN", "a b=1", "a=1e30"] {
            assert!(bad.parse::<RoleWeight>().is_err(), "{bad}");
        }
    }
}
