//! The configuration of a local cluster.

use std::path::PathBuf;

use regency_telemetry::{DEFAULT_FILTER, LogFormat};

use crate::netns::Netns;
use crate::ports::HOST;

/// The resources that each agent offers by default, beside its ports.
pub const DEFAULT_AGENT_RESOURCES: &str = "cpus:4;mem:4096;disk:8192";

/// The members of a cluster and their command lines.
#[derive(Debug, Clone)]
pub struct Config {
    /// The `regency` binary that masters and agents run.
    pub program: PathBuf,
    /// Number of masters.
    pub masters: u16,
    /// Number of agents, up to [`AGENTS_MAX`](crate::AGENTS_MAX).
    pub agents: u16,
    /// The first of 256 ports; 0 finds free ones.
    pub port_base: u16,
    /// Whether another cluster on this machine offers the default port range to its tasks. If so, the agents offer
    /// ports from this cluster's own 256 instead, so that the tasks of the two clusters do not collide.
    pub has_neighbour: bool,
    /// The resources of each agent, in the syntax of `regency agent --resources`.
    pub agent_resources: String,
    /// Whether to require TLS and authentication and enforce ACLs, with certificates and secrets made for this cluster.
    pub tls: bool,
    /// Whether each master serves the ZooKeeper facade.
    pub zk_facade: bool,
    /// Whether the masters can scale agent groups. They then get the program that they call to create and destroy
    /// machines, in a version that starts agents on this machine.
    pub agent_groups: bool,
    /// Whether the masters get a key for secrets, and with TLS that of the agents' CA.
    pub has_keys: bool,
    /// Whether to run `regency discovery`. It listens on the two ports that a ninth and a
    /// tenth master would use for HTTP, so a cluster of that size must run without it.
    pub has_discovery: bool,
    /// Format of the members' logs.
    pub log_format: LogFormat,
    /// Filter of the members' logs.
    pub log_filter: String,
    /// Flags for the heartbeat and election timeouts of every master.
    pub timing_flags: Vec<String>,
    /// Further flags for every master. They replace those of `tls` with the same name.
    pub master_flags: Vec<String>,
    /// Further flags for every agent. They replace those of `tls` with the same name.
    pub agent_flags: Vec<String>,
    /// Further flags for the discovery. They replace its own with the same name.
    pub discovery_flags: Vec<String>,
    /// Ports of proxies through which masters reach each other, in the order of their ids; empty without proxies.
    pub raft_proxies: Vec<u16>,
    /// Ports of proxies through which agents reach the masters, spare ones included; empty without proxies.
    pub agent_proxies: Vec<u16>,
    /// Host names of the masters in `--peers`, in the order of their ids; empty to use their addresses.
    pub master_names: Vec<String>,
    /// Network namespaces of the masters.
    pub netns: Netns,
    /// The address on which agents listen. Masters in namespaces cannot connect to the default, which is on loopback.
    pub agent_ip: String,
    /// Number of masters that may be added later; agents know their addresses from the start.
    pub spare_masters: u16,
}

impl Config {
    /// Three masters and two agents on free ports, without TLS.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            masters: 3,
            agents: 2,
            port_base: 0,
            has_neighbour: false,
            agent_resources: DEFAULT_AGENT_RESOURCES.to_owned(),
            tls: false,
            zk_facade: false,
            agent_groups: false,
            has_keys: false,
            has_discovery: false,
            log_format: LogFormat::default(),
            log_filter: DEFAULT_FILTER.to_owned(),
            timing_flags: Vec::new(),
            master_flags: Vec::new(),
            agent_flags: Vec::new(),
            discovery_flags: Vec::new(),
            raft_proxies: Vec::new(),
            agent_proxies: Vec::new(),
            master_names: Vec::new(),
            netns: Netns::default(),
            agent_ip: HOST.to_owned(),
            spare_masters: 0,
        }
    }
}
