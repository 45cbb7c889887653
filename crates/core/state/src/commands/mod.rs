//! The command handlers of the replicated state machine, in one file per family; each is one arm of `apply`.

pub(crate) mod accept;
pub(crate) mod access;
pub(crate) mod adoption;
pub(crate) mod agent;
pub(crate) mod ancestry;
pub(crate) mod claim;
pub(crate) mod document;
pub(crate) mod drain;
pub(crate) mod executor;
pub(crate) mod filter;
pub(crate) mod framework;
pub(crate) mod framework_update;
pub(crate) mod inventory;
pub(crate) mod inverse_offer;
pub(crate) mod leader_change;
pub(crate) mod level;
pub(crate) mod maintenance;
pub(crate) mod offer;
pub(crate) mod operation;
pub(crate) mod outbox;
pub(crate) mod pool;
pub(crate) mod report;
pub(crate) mod role;
pub(crate) mod state_hash;
pub(crate) mod task;
pub(crate) mod term;
pub(crate) mod transaction;

#[cfg(test)]
pub(crate) mod fixture;
