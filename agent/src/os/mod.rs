//! Linux primitives that the rest of the agent builds on. Imports no other module of the crate.
//!
//! * [`files`]: crash-safe writes, file modes, reserved space. [`file_attributes`]: mode and modification time.
//! * [`removal`]: recursive removal that stops at mount points. [`mountinfo`]: the mount table.
//! * [`process`]: `/proc`, pidfds, switching users. [`capabilities`]: capability numbers.
//! * [`cgroup`]: listing and killing the processes of a cgroup.
//! * [`clock`]: the wall clock beside the boot clock. [`descriptors`]: inherited file descriptors.

pub(crate) mod capabilities;
pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod descriptors;
pub(crate) mod file_attributes;
pub(crate) mod files;
pub(crate) mod mountinfo;
pub(crate) mod process;
pub(crate) mod removal;
