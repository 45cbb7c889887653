//! The launcher: starts and stops commands through shims, in the same way for tasks, executors and operator containers.
//!
//! 1. [`command`] determines the program and its user, and [`environment`] its variables.
//! 2. [`start`] spawns a shim (`crate::shim`), or has the [`ForkServer`] fork it, and returns when it is ready. The
//!    caller now records its process durably.
//! 3. [`ShimSocket::go`] lets the command run; [`ShimSocket::running`] returns once it does.
//! 4. [`Shim`] terminates or kills the command and reports its end. It is recovered after a restart of the agent.
//!
//! Processes that lost their shim are found by their [`markers`], and killed by [`strays`].

pub(crate) mod command;
mod context;
pub(crate) mod environment;
mod error;
mod folder;
mod fork_server;
pub(crate) mod markers;
mod program;
mod shim;
mod start;
pub(crate) mod strays;
mod unwritten_files;

pub(crate) use context::LaunchContext;
pub(crate) use error::SetupError;
pub(crate) use folder::ShimFolder;
pub(crate) use fork_server::ForkServer;
pub(crate) use markers::EnvMarkers;
pub(crate) use program::ShimProgram;
pub(crate) use shim::{RecoveredShim, Shim, ShimSocket};
pub(crate) use start::{PreparedShim, START_TIMEOUT, start, start_check};
pub(crate) use unwritten_files::UnwrittenFiles;
