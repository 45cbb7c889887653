//! Nested and standalone containers, which operators and executors launch through the agent API.
//!
//! The masters do not know them, so they are not in the agent's state machine: [`Containers`] tracks them. A container
//! with output files outlives the agent and is recovered from its [`record`]; one with pipes or a terminal is tied to a
//! connection and ends with the agent. The shim of a nested container kills it when its parent ends.
//!
//! * [`name`]: container ids. [`request`]: launch requests. [`sandbox`]: working directory, user and environment.
//! * [`table`]: all containers, and the operations on them. [`entry`]: one container.
//! * [`launch`]: launching and watching one, with its [`setup`]. [`recover`]: recovery after a restart.
//! * [`limits`]: cgroups. [`switchboard`]: input and output.

mod entry;
mod launch;
mod limits;
pub(crate) mod name;
mod record;
mod recover;
mod request;
mod sandbox;
mod setup;
pub(crate) mod switchboard;
mod table;

pub(crate) use record::ContainerConfig;
pub(crate) use request::{LaunchError, LaunchOutcome, LaunchRequest, ParentContainer, Placement};
pub(crate) use table::{Attachment, ContainerError, Containers, ContainersGuard, Limits};
