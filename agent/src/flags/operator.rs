//! Flags of the operator API: history, file access, container attachments and HTTP timeouts.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::values::{byte_size, interval};

/// Limits of the operator API.
#[derive(Debug, Clone, Args)]
pub struct OperatorFlags {
    /// Number of completed tasks, and of completed executors, that the API lists. The lists are empty after a restart.
    #[arg(
        long,
        alias = "max_completed_tasks",
        default_value_t = 1000,
        value_name = "NUMBER"
    )]
    pub max_completed_tasks: usize,

    /// Maximum number of apps and jobs that /metrics/workloads names; further ones are summed as `other`.
    #[arg(long, default_value_t = 1000, value_name = "N")]
    pub workload_series_max: usize,

    /// File to which another program writes this agent's log; served as /slave/log. Default: no log is served.
    #[arg(long, alias = "external_log_file", value_name = "FILE")]
    pub external_log_file: Option<PathBuf>,

    /// Maximum size of the data in one response to READ_FILE or /files/read.
    #[arg(
        long,
        alias = "files_read_max",
        default_value = "64KB",
        value_name = "BYTES",
        value_parser = byte_size
    )]
    pub files_read_max: u64,

    /// Maximum number of concurrent file downloads; more get 503.
    #[arg(
        long,
        alias = "files_downloads_max",
        default_value_t = 32,
        value_name = "NUMBER"
    )]
    pub files_downloads_max: usize,

    /// Maximum number of running nested and standalone containers launched by operators and executors; more are
    /// refused.
    #[arg(
        long,
        alias = "operator_containers_max",
        default_value_t = 256,
        value_name = "NUMBER"
    )]
    pub operator_containers_max: usize,

    /// Maximum number of concurrent connections to the input or output of containers, sessions included.
    #[arg(
        long,
        alias = "container_attachments_max",
        default_value_t = 128,
        value_name = "NUMBER"
    )]
    pub container_attachments_max: usize,

    /// Maximum container output buffered for one connection. When it is full, a session blocks its command; any other
    /// connection is closed.
    #[arg(
        long,
        alias = "container_output_buffer",
        default_value = "1MB",
        value_name = "BYTES",
        value_parser = byte_size
    )]
    pub container_output_buffer: u64,

    /// Time limit for an HTTP client to send the request headers, and for a pause within the body.
    #[arg(
        long,
        alias = "http_request_timeout",
        default_value = "30s",
        value_name = "TIME",
        value_parser = interval
    )]
    pub http_request_timeout: Duration,

    /// Time for which an idle HTTP connection is kept open for its next request.
    #[arg(
        long,
        alias = "http_idle_timeout",
        default_value = "1hour",
        value_name = "TIME",
        value_parser = interval
    )]
    pub http_idle_timeout: Duration,

    /// Time for which an HTTP client may read nothing of a response or event stream while more data is waiting.
    #[arg(
        long,
        alias = "http_unread_timeout",
        default_value = "5min",
        value_name = "TIME",
        value_parser = interval
    )]
    pub http_unread_timeout: Duration,
}
