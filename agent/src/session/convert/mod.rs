//! Conversion between the gRPC messages of master and agent and the types of `regency-agent-core`.
//!
//! * [`master`]: messages from a master. An invalid one ends the attachment.
//! * [`command`] and [`launch`]: its commands. A task that this agent cannot run becomes a launch with a defect, which
//!   ends in TASK_ERROR.
//! * [`agent`]: messages to the master.
//! * [`ids`]: the ids in them.

mod agent;
mod command;
mod ids;
mod launch;
mod master;

pub(crate) use agent::{complete_inventory, to_master};
pub(crate) use master::from_master;
