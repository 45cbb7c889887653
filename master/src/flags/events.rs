//! Flags of the operator API's event streams (SUBSCRIBE), and of watches for a new leader.

/// Limits of operator event streams.
#[derive(Debug, Clone, clap::Args)]
pub struct EventFlags {
    /// Maximum number of operator event streams on this master; a further one closes the oldest.
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_operator_event_stream_subscribers: u32,

    /// Number of events kept so that an operator client can resume a broken stream; a client with an older position
    /// receives the full state again.
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub operator_events_kept: u32,

    /// Maximum total size of the kept events; above it the oldest are dropped, however few remain.
    #[arg(long, default_value_t = 64 * 1024 * 1024, value_name = "BYTES")]
    pub operator_events_kept_bytes: u32,

    /// Maximum size of the unread events buffered for an operator client; above it, the stream is closed.
    #[arg(long, default_value_t = 16 * 1024 * 1024, value_name = "BYTES")]
    pub operator_event_stream_buffer_bytes: u32,

    /// Maximum number of requests that wait at this master for a new leader; further clients poll twice a second.
    #[arg(long, default_value_t = 4096, value_name = "N")]
    pub term_watches_max: u16,
}
