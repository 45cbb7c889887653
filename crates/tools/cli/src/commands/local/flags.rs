//! Flags of `regency local`.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use regency_local::{
    AGENTS_MAX, Config, DEFAULT_AGENT_RESOURCES, DISCOVERY_VARIABLE, FaultSchedule, LeaderFault,
    RunOptions,
};
use regency_master::flags::TimingFlags;

use crate::LogFlags;

/// Flags of the command. Durations take units: `500ms`, `10s`, `2m`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LocalFlags {
    /// Number of masters: 1 tolerates no failure, 3 tolerate one, 5 tolerate two.
    #[arg(long, default_value_t = 3, value_name = "1|3|5", value_parser = parse_master_count)]
    pub(crate) masters: u16,

    /// Number of agents.
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = parse_agent_count)]
    pub(crate) agents: u16,

    /// Start up to 4 such clusters as peers: east, west, north and south. Each takes the next 256 ports, and only east
    /// runs the discovery. With `--json`, the first object is that of east and lists the others as `peers`, and every
    /// object has a `cluster`.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4), conflicts_with = "tls")]
    pub(crate) clusters: Option<u16>,

    /// Kill the leader with `kill -9` and restart it at this interval, such as `10s`. Default: never.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) kill_leader_every: Option<Duration>,

    /// Freeze the leader with `kill -STOP` at this interval, such as `10s`, and resume it after the failover. Its
    /// connections stay open and silent, as when a machine hangs. Needs 3 or 5 masters. Default: never.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "kill_leader_every")]
    pub(crate) freeze_leader_every: Option<Duration>,

    /// Stop after this time, such as `2m`, and print a summary. Default: run until Ctrl-C.
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) run_for: Option<Duration>,

    /// Failure detection timing of all masters.
    #[command(flatten)]
    pub(crate) timing: TimingFlags,

    /// First of the 256 consecutive ports that the cluster may use; 0 selects free ports.
    #[arg(long, default_value_t = 5050, value_name = "PORT")]
    pub(crate) port_base: u16,

    /// Resources of each agent, in the syntax of `regency agent --resources`. Without `ports` each offers 31000 to 32000.
    /// With `--port-base 0` the agents divide that range among them, and a further cluster divides 200 ports of its own.
    #[arg(
        long,
        default_value = DEFAULT_AGENT_RESOURCES,
        value_name = "RESOURCES"
    )]
    pub(crate) agent_resources: String,

    /// Print JSON: first one object with addresses, pids, directories and command lines, then one object per
    /// event.
    #[arg(long)]
    pub(crate) json: bool,

    /// Require TLS and authentication everywhere, and enforce ACLs. Certificates and secrets are generated for this
    /// run.
    #[arg(long)]
    pub(crate) tls: bool,

    /// Start the cluster without the demo framework.
    #[arg(long)]
    pub(crate) no_demo: bool,

    /// Let agent groups start more agents on this machine; see `regency agents group set`.
    #[arg(long, conflicts_with = "tls")]
    pub(crate) agent_groups: bool,

    /// Start a ZooKeeper facade for leader discovery on each master. The output lists its port as `zk`.
    #[arg(long)]
    pub(crate) zk_facade: bool,

    /// Run `regency discovery`, with DNS on `--port-base` plus 8 and HTTP on `--port-base` plus 9.
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, action = clap::ArgAction::Set, env = DISCOVERY_VARIABLE)]
    pub(crate) discovery: bool,

    /// Do not restart masters and agents that were killed externally; for scripts that restart them.
    #[arg(long)]
    pub(crate) no_restart: bool,

    /// Keep the directory with data and logs even if the run succeeds.
    #[arg(long)]
    pub(crate) keep: bool,

    /// Additional flag for every master, such as `--master-flag=--offer-timeout=1m`; may be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub(crate) master_flag: Vec<String>,

    /// Additional flag for every agent; may be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub(crate) agent_flag: Vec<String>,

    /// Additional flag for `regency discovery`; may be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    pub(crate) discovery_flag: Vec<String>,
}

impl LocalFlags {
    /// The cluster that these flags describe, with members that run `program`.
    pub(super) fn config(&self, program: &Path, logs: &LogFlags) -> anyhow::Result<Config> {
        // Checked once here, instead of by each master in its own log.
        self.timing.timing()?;
        anyhow::ensure!(
            self.freeze_leader_every.is_none() || self.masters > 1,
            "--freeze-leader-every needs another master to take over, but --masters is 1; use 3 or 5"
        );
        anyhow::ensure!(
            self.discovery || self.discovery_flag.is_empty(),
            "--discovery-flag has no effect with --discovery=false"
        );
        Ok(Config {
            masters: self.masters,
            agents: self.agents,
            port_base: self.port_base,
            agent_resources: self.agent_resources.clone(),
            tls: self.tls,
            zk_facade: self.zk_facade,
            agent_groups: self.agent_groups,
            // The masters get a key for secrets, and with TLS that of the agents' CA.
            has_keys: true,
            has_discovery: self.discovery,
            log_format: logs.log_format,
            log_filter: logs.log_filter.clone(),
            timing_flags: self.timing.args(),
            master_flags: self.master_flag.clone(),
            agent_flags: self.agent_flag.clone(),
            discovery_flags: self.discovery_flag.clone(),
            ..Config::new(program)
        })
    }

    pub(super) fn run_options(&self) -> RunOptions {
        let (fault, interval) = match self.freeze_leader_every {
            Some(interval) => (LeaderFault::Freeze, Some(interval)),
            None => (LeaderFault::Kill, self.kill_leader_every),
        };
        RunOptions {
            faults: interval.map(|interval| FaultSchedule { fault, interval }),
            run_for: self.run_for,
            no_demo: self.no_demo,
            no_restart: self.no_restart,
        }
    }
}

fn parse_master_count(text: &str) -> anyhow::Result<u16> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err(anyhow!(
            "expected 1, 3 or 5: an even number tolerates no more failures"
        )),
    }
}

fn parse_agent_count(text: &str) -> anyhow::Result<u16> {
    let count = text
        .parse::<u16>()
        .ok()
        .filter(|count| *count <= AGENTS_MAX);
    count.ok_or_else(|| anyhow!("expected a number up to {AGENTS_MAX}"))
}

fn parse_duration(text: &str) -> anyhow::Result<Duration> {
    humantime::parse_duration(text)
        .map_err(|error| anyhow!("{error}; expected a number with a unit, such as 10s"))
}
