//! Processes of this machine: who they are, how one is held, and as whom a command runs.
//!
//! * [`identity`]: what `/proc` tells of a process.
//! * [`pidfd`]: one process, held by a file descriptor.
//! * [`user`]: the user that a command becomes.

mod identity;
mod pidfd;
mod user;

pub(crate) use identity::{all_pids, boot_id, start_ticks, stat};
pub(crate) use pidfd::{PidFd, check_kernel, register};
pub(crate) use user::{Identity, run_as, user_name};
