//! The gRPC server for agents, and the leader's sessions with them.

mod agent_sender;
mod attach;
mod authorize;
mod backlog;
mod convert;
#[cfg(test)]
mod entry_tests;
mod executor;
mod held_messages;
mod incoming;
mod inventory;
mod leader_hints;
mod notices;
mod outgoing;
mod pending_attach;
mod pings;
mod resync;
mod send_queue;
mod server;
mod session;

pub(crate) use attach::AttachService;
pub(crate) use authorize::AgentAuthorizer;
pub(crate) use server::serve;
