//! TLS of all listeners and clients, and the identities in certificates.
//!
//! A process has one [`Tls`], which follows changes of its files. It gives an [`Acceptor`] for each port and
//! [`Connector`]s for outgoing connections. [`issue`] makes certificates. Knows nothing of HTTP or gRPC.

mod accept;
mod algorithm;
mod certificate;
mod certified_peers;
mod chain;
mod connect;
mod error;
mod files;
mod flags;
pub mod foreign;
mod handle;
mod identity;
pub mod issue;
mod material;
mod mesos_variables;
pub mod metrics;
mod mode;
mod name;
mod plain_peers;
mod reload;
mod revocation;
mod status;
mod stream;
mod trust;
mod verifier;

pub use accept::{Accepted, Acceptor, Port};
pub use connect::{ConnectError, Connector};
pub use error::TlsError;
pub use files::{Files, KeyFiles};
pub use flags::TlsFlags;
pub use handle::Tls;
pub use identity::{Identity, Transport};
pub use mode::Mode;
pub use status::{PlainPeer, RenewalStatus, Status};
pub use stream::Stream;
pub use trust::{EXPIRY_GRACE, EXPIRY_WARNING, Expected};
