//! Flags for the timeouts and limits of HTTP connections, and for proxied agent files.

use std::time::Duration;

use regency_http::server::{ConnectionTimeouts, HttpCapacity};

use super::duration::positive;
use crate::files::AgentProxyLimits;
use crate::metrics::HTTP_CLOSED;

/// Timeouts and limits of HTTP connections.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connections of clients")]
pub struct HttpFlags {
    /// Time that a client has to send the headers of a request; also how long its body may pause, or lag behind a rate
    /// of 16 KiB/s.
    #[arg(long, default_value = "30secs", value_parser = positive, value_name = "TIME")]
    pub http_request_timeout: Duration,

    /// Time after which a keep-alive connection without a request is closed. Some clients lose a call when they reuse a
    /// connection that was closed.
    #[arg(long, default_value = "1hour", value_parser = positive, value_name = "TIME")]
    pub http_idle_timeout: Duration,

    /// Time after which a connection is closed if the client reads none of a pending response or event stream.
    #[arg(long, default_value = "5mins", value_parser = positive, value_name = "TIME")]
    pub http_unread_timeout: Duration,

    /// Limits on the number of connections and the size of headers.
    #[command(flatten)]
    pub capacity: HttpCapacity,

    /// Maximum number of concurrent requests for agent files that this master proxies.
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub agent_file_requests_max: u32,

    /// Maximum size of one proxied response with agent files; read larger files in parts, or from the agent.
    #[arg(
        long,
        default_value_t = 64 * 1024 * 1024,
        value_name = "BYTES",
        value_parser = clap::value_parser!(u32).range(1024 * 1024..)
    )]
    pub agent_file_bytes_max: u32,

    /// Maximum number of commands of `regency exec` at a time.
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=65_536))]
    pub exec_sessions_max: u32,
}

impl HttpFlags {
    pub(crate) fn agent_files(&self) -> AgentProxyLimits {
        let size = |value: u32| usize::try_from(value).unwrap_or(usize::MAX);
        AgentProxyLimits::new(
            size(self.agent_file_requests_max),
            size(self.agent_file_bytes_max),
            size(self.exec_sessions_max),
        )
    }

    pub(crate) fn connection_timeouts(&self) -> ConnectionTimeouts {
        ConnectionTimeouts {
            request: self.http_request_timeout,
            idle: self.http_idle_timeout,
            unread: self.http_unread_timeout,
            closed_counter_name: HTTP_CLOSED,
        }
    }
}
