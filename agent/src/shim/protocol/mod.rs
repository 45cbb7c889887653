//! The protocol between the agent and its shims: a spec and a handshake on a socket, and files in the shim's folder.
//!
//! The two may be of different releases: a new agent finds the shims of any old one, and an agent of the previous
//! release whose executable was replaced starts new shims. So no format here changes, see
//! [`crate::store::format_version`].
//!
//! * [`spec`]: the line that describes what to run. That of a Docker container is [`super::docker::spec`].
//! * [`constants`]: flags of the subcommand, handshake messages, signals, file names.
//! * [`confinement`]: cgroups, namespaces and limits of a command. [`confinement_file`]: their record, for later
//!   commands.
//! * [`exit_file`]: how the command ended. [`limit_file`]: the limit that it was killed for. [`termination`]: both
//!   together. [`status_file`]: their way to the agent.
//! * [`command_file`]: its process. [`dropped_file`]: counters of dropped output.
//! * [`offsets`]: the index of a rotated output. [`sandbox_path`]: the working directory.
//! * [`frame`]: input and output of a container with pipes or a terminal.
//! * [`fork_request`]: the request for a new shim, which only processes of the same release exchange.

pub(crate) mod command_file;
pub(crate) mod confinement;
pub(crate) mod confinement_file;
pub(crate) mod constants;
pub(crate) mod dropped_file;
pub(crate) mod exit_file;
pub(crate) mod fork_request;
pub(crate) mod frame;
pub(crate) mod limit_file;
pub(crate) mod offsets;
pub(crate) mod sandbox_path;
pub(crate) mod spec;
pub(crate) mod status_file;
pub(crate) mod termination;
