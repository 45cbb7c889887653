//! gRPC between the processes of a cluster: channels, servers, and the code generated from `proto/internal`.
//!
//! Does not interpret the messages. Its timeouts trade quick detection of a dead peer against false alarms under load.

mod admission;
mod arrivals;
mod attachment;
mod call_deadline;
mod call_task;
pub mod channel;
mod codec;
mod direct;
mod incoming;
mod message_budget;
pub mod metrics;
mod preface;
pub mod proto;
pub mod server;
pub mod status;

#[cfg(test)]
mod timeout_tests;

pub use admission::AgentPort;
pub use arrivals::{Arrivals, OPENING_BYTES_MAX};
pub use attachment::{AgentMessages, AttachmentServer, MasterMessages};
pub use call_task::CallTask;
pub use channel::{AddressError, BULK_KEEPALIVE_TIMEOUT, ChannelSettings, channel, probe_port};
pub use direct::{AgentChannel, agent_channel, http2_channel};
pub use server::{BindError, HANDSHAKES_MAX, Listener, serve, transport};

/// Largest message either side accepts, in bytes. Senders stay far below it: this bound only keeps
/// a broken peer from filling memory.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
