//! Logs and metrics of a process: set up once by the binary, used through the facades `tracing` and
//! `metrics`.
//!
//! This crate decides where they go and in which format, and has the closed list of [events](ClusterEvent).
//! Names of metrics and other log fields belong to the crates that emit them.

pub mod build_info;
pub mod catalogue;

mod direct_stderr;
mod escape;
mod events;
mod filter;
mod gauges;
mod level_override;
#[cfg(test)]
mod log_capture;
mod log_writer;
mod logs;
mod metrics;
pub mod process;
mod raft_warnings;
mod recent_durations;
mod system_stats;
pub mod systemd;
mod verbosity;
pub mod workloads;

pub use build_info::BuildInfo;
pub use direct_stderr::print_error;
pub use escape::{printable, printable_lines};
pub use events::{ClusterEvent, EVENTS, EventKind, event_table};
pub use filter::{BadFilter, DEFAULT_FILTER, log_filter};
pub use gauges::Gauges;
pub use level_override::{LogLevelError, LogLevelOverride};
pub use logs::{LogFormat, LogsError, UnknownFormat, init_tracing, log_format, set_log_format};
pub use metrics::{Metrics, MetricsError, SECONDS_BUCKETS, install_metrics};
pub use recent_durations::RecentDurations;
pub use system_stats::{SystemStats, SystemStatsError};
pub use verbosity::{LevelChange, VerbosityError, log_level, set_log_level};
