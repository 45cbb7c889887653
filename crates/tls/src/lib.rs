//! TLS of all listeners and clients, and the identities in certificates.

mod identity;
mod mode;

pub use identity::{Identity, Transport};
pub use mode::Mode;
