//! A Regency cluster on this machine: the library behind `regency local`.
//!
//! Masters and agents are processes of a given `regency` binary on loopback, with their data in one directory. This
//! crate uses only their command lines and public APIs, and links neither the master nor the agent.
//!
//! - [`Cluster`] lays out, starts and stops the processes of a [`Config`].
//! - [`run()`] also supervises them: it restarts members, kills or freezes leaders, measures each [`Failover`], and runs
//!   a demo framework that checks that no task is lost. A [`Reporter`] receives its [`Event`]s.
//! - [`LocalProcess`] runs `regency local` of any release as a child process, and reads its JSON output.
//!
//! ```no_run
//! use regency_local::{Cluster, Config, RunDir};
//!
//! # async fn example() -> anyhow::Result<()> {
//! let dir = RunDir::create()?;
//! let mut cluster = Cluster::new(dir.path(), &Config::new("target/debug/regency"))?;
//! cluster.start(&cluster.info().admin_http()?).await?;
//! println!("a master is at {}", cluster.masters[0].http);
//! cluster.stop().await?;
//! dir.remove()
//! # }
//! ```

mod cluster;
mod config;
mod demo;
mod event;
mod failover;
mod flags;
mod layout;
mod machines;
mod member;
mod monitor;
mod netns;
mod peers;
mod polling;
mod ports;
mod process;
mod reap;
mod run;
mod run_dir;
mod security_files;
mod subprocess;
mod supervisor;

pub use cluster::{Cluster, ClusterInfo};
pub use config::{Config, DEFAULT_AGENT_RESOURCES};
pub use demo::accounts::{DemoResult, OfferCounts, Totals};
pub use event::{Event, Summary};
pub use failover::Failover;
pub use member::{Member, MemberExit, MemberInfo, MemberKind};
pub use monitor::{Monitor, Reporter, RunState};
pub use netns::{Namespace, Netns};
pub use peers::{CLUSTER_NAMES, lay_out_peers};
pub use ports::{AGENTS_MAX, MASTERS_MAX};
pub use reap::{SHIM_SUBCOMMAND, destroy_tasks};
pub use run::{RunOptions, Verdict, run};
pub use run_dir::RunDir;
pub use security_files::quoted_tls_file;
pub use subprocess::{DISCOVERY_VARIABLE, LocalProcess};
pub use supervisor::{FaultSchedule, LeaderFault, Timeout};
