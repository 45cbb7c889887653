//! Linux processes: their identity, handles to them, and their user.
//!
//! * [`procfs`]: process data from `/proc`.
//! * [`pidfd`]: a handle to one process.
//! * [`user`]: switching to the user of a command.
//! * [`fork`]: children that run this program's code. [`title`]: the arguments and variables that they show.

mod fork;
mod pidfd;
mod procfs;
mod title;
mod user;

pub(crate) use fork::{fork_detached, is_single_threaded, spawn_with_setup};
pub(crate) use pidfd::{PidFd, check_kernel, register};
pub(crate) use procfs::{Stat, all_pids, boot_id, read_process_file, start_ticks, stat};
pub(crate) use title::{ProcessTitle, has_same_layout};
pub(crate) use user::{Identity, run_as, user_name};

/// The PATH of commands that set none (Mesos).
pub(crate) const PATH_DEFAULT: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
