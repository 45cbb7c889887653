//! The path of a connection: a `port` admits it within the `limits`, the `balancer` connects to a backend, and the
//! `relay` copies its data.

mod balancer;
mod delivery;
mod limits;
mod port;
mod relay;

#[cfg(test)]
pub(crate) use delivery::until_delivered;
pub(crate) use limits::Limits;
pub(crate) use port::StablePort;
pub(crate) use relay::set_socket_options;

use crate::metrics;

/// The reason that a connection is reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ResetReason {
    #[error("--forward-max-connections or the limit of open files is reached")]
    TotalLimit,
    #[error("it has --forward-max-connections-per-port, or half of all that are allowed")]
    PortLimit,
    #[error("the client is not in the network of the gateway")]
    ForeignClient,
    #[error("no instance accepted it within --forward-backend-timeout")]
    NoBackend,
    #[error("no data for --forward-idle-timeout")]
    Idle,
    #[error("client or instance failed: {0}")]
    Peer(std::io::ErrorKind),
}

impl ResetReason {
    fn record(self) {
        let label = match self {
            Self::TotalLimit => "total_limit",
            Self::PortLimit => "port_limit",
            Self::ForeignClient => "foreign_client",
            Self::NoBackend => "no_backend",
            Self::Idle => "idle",
            Self::Peer(_) => "peer",
        };
        ::metrics::counter!(metrics::RESETS, metrics::REASON => label).increment(1);
        tracing::debug!(reason = %self, "connection to stable port reset");
    }
}

impl From<std::io::Error> for ResetReason {
    fn from(error: std::io::Error) -> Self {
        Self::Peer(error.kind())
    }
}
