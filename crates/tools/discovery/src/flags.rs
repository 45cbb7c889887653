//! Flags of `regency discovery`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::value_parser;
use regency_api::endpoints::HEARTBEAT_INTERVAL;
use regency_forwarder::ForwarderFlags;
use regency_http::server::HttpCapacity;

const DNS_PORT: u16 = 53;
const DURATION_MAX: Duration = Duration::from_hours(24);

/// The settings of a discovery, without those that lead to the masters.
#[derive(Debug, Clone, clap::Args)]
pub struct DiscoveryFlags {
    /// Directory for the last list of endpoints, which is served while no master is reachable.
    #[arg(long, value_name = "DIR")]
    pub(crate) work_dir: PathBuf,

    /// Comma-separated addresses to listen on. The first has DNS, HTTP and stable ports. The others have DNS, and need
    /// not exist yet, such as that of Docker's bridge. Clients are not authenticated.
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        default_value = "127.0.0.1"
    )]
    pub(crate) ip: Vec<IpAddr>,

    /// Port for DNS, over UDP and TCP.
    #[arg(long, value_name = "PORT", default_value_t = DNS_PORT, value_parser = value_parser!(u16).range(1..))]
    pub(crate) dns_port: u16,

    /// Port for `/traefik`, `/health`, `/metrics` and the HTTP routes of Mesos-DNS.
    #[arg(long, value_name = "PORT", default_value_t = 8123, value_parser = value_parser!(u16).range(1..))]
    pub(crate) http_port: u16,

    /// Time without a master after which the list is reported as stale. It is still served.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(crate) stale_after: Duration,

    /// Minimum time between two writes of the list to disk.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(crate) save_interval: Duration,

    /// Maximum size of a list from a master. An endpoint takes about 400 bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20, value_parser = value_parser!(u32).range(1024..))]
    pub(crate) list_bytes_max: u32,

    /// Number of threads for stable ports, HTTP and DNS over TCP. DNS over UDP has one more for each address.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=256))]
    pub threads: u16,

    #[command(flatten)]
    pub(crate) dns: DnsFlags,

    #[command(flatten, next_help_heading = "Stable ports and VIPs")]
    pub(crate) forwarder: ForwarderFlags,

    #[command(flatten)]
    pub(crate) http: HttpCapacity,
}

/// Settings and limits of the DNS server.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "DNS")]
pub(crate) struct DnsFlags {
    /// DNS servers for names outside the cluster, as comma-separated `IP` or `IP:PORT`. Default: such queries are refused.
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = resolver)]
    pub(crate) resolvers: Vec<SocketAddr>,

    /// Time for which clients may cache an answer, or the absence of a name.
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = value_parser!(u32).range(..=86_400))]
    pub(crate) dns_ttl: u32,

    /// Maximum size of a query.
    #[arg(long, value_name = "BYTES", default_value_t = 1232, value_parser = value_parser!(u16).range(512..))]
    pub(crate) dns_query_bytes_max: u16,

    /// Maximum size of a response over UDP to another machine or a container. A larger one is truncated, and the client repeats its query over TCP.
    #[arg(long, value_name = "BYTES", default_value_t = 1232, value_parser = value_parser!(u16).range(512..=16_384))]
    pub(crate) dns_udp_bytes_max: u16,

    /// Maximum number of UDP queries per second from one address to one of `--ip`. Further ones are dropped. Default: no limit.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) dns_client_rate_max: Option<u32>,

    /// Maximum number of TCP connections to each address of `--ip`. A further one replaces the oldest.
    #[arg(long, value_name = "N", default_value_t = 128, value_parser = value_parser!(u16).range(1..))]
    pub(crate) dns_connections_max: u16,

    /// Time in which a TCP client must send its next query, or read a response.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(crate) dns_idle_timeout: Duration,

    /// Maximum number of different queries that wait for `--resolvers`. Further ones get SERVFAIL.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = value_parser!(u16).range(1..))]
    pub(crate) dns_forwards_max: u16,

    /// Time after which the next of `--resolvers` is tried.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(crate) dns_forward_timeout: Duration,
}

impl DiscoveryFlags {
    /// The address of HTTP and stable ports.
    pub(crate) fn main_ip(&self) -> IpAddr {
        *self
            .ip
            .first()
            .expect("the flag has a default, and takes no empty list")
    }

    pub(crate) fn validate(&self) -> anyhow::Result<()> {
        ensure!(
            self.stale_after > HEARTBEAT_INTERVAL,
            "--stale-after {:?} must be longer than the {HEARTBEAT_INTERVAL:?} between a master's heartbeats",
            self.stale_after
        );
        ensure!(
            self.dns_port != self.http_port,
            "--dns-port and --http-port are both {}",
            self.dns_port
        );
        for (position, ip) in self.ip.iter().enumerate() {
            ensure!(!self.ip[..position].contains(ip), "--ip has {ip} twice");
            for resolver in &self.dns.resolvers {
                let is_own_ip =
                    resolver.ip() == *ip || (ip.is_unspecified() && resolver.ip().is_loopback());
                ensure!(
                    !is_own_ip || resolver.port() != self.dns_port,
                    "--resolvers has {resolver}, which is this server's own address"
                );
            }
        }
        Ok(())
    }
}

fn resolver(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text
        .parse()
        .or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, DNS_PORT)));
    let address = address
        .ok()
        .filter(|it| it.port() != 0 && !it.ip().is_unspecified());
    address.ok_or("expected IP or IP:PORT, such as 10.0.0.2")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let duration = humantime::parse_duration(text).ok();
    let duration = duration.filter(|it| !it.is_zero() && *it <= DURATION_MAX);
    duration.ok_or("expected a number with a unit, such as 10s, above 0 and at most 24h")
}
