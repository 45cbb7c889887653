//! The files that a shim writes in its folder besides the exit file: the command's pid, the mark of a SIGTERM, and the
//! exceeded limit. The output file of the command is synced with them.
//!
//! The *exit file* records how the command ended. It is written last, so that an agent that finds it finds the others
//! too.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};
use nix::unistd::Pid;
use regency_agent_core::Limitation;

use super::oom::OomWatcher;
use super::output::log_line;
use super::protocol::constants::{OUTPUT_FILE, TERMINATED_FILE};
use super::protocol::{command_file, limit_file, status_file};
use crate::os::files;
use crate::os::process::start_ticks;

/// Records the command's process, for those that signal it or enter its namespaces.
pub(super) fn write_command_pid(folder: &Path, command: Pid) {
    let pid = command.as_raw().unsigned_abs();
    // A process that already exited cannot be signalled; a start time of 0 marks that.
    let write = |start: Option<u64>| command_file::write(folder, pid, start.unwrap_or(0));
    // A full disk must not fail the command, which can still be killed without this file.
    if let Err(error) = start_ticks(pid).and_then(write) {
        log_line(&format!("only SIGKILL reaches the command: {error}"));
    }
}

/// Records that the command got SIGTERM. Must precede the exit file.
pub(super) fn mark_terminated(folder: &Path) {
    let path = folder.join(TERMINATED_FILE);
    // Tried only once, since the kill waits for this.
    if let Err(error) = files::create_private(&path)
        && status_file::send_to_agent(&path, "").is_err()
    {
        log_line(&format!(
            "cannot record that the command was terminated: {error}"
        ));
    }
}

/// Records the memory limit, if the container was killed for it. Must precede the exit file.
pub(super) fn write_oom_limitation(folder: &Path, oom_watcher: &mut Option<OomWatcher>) {
    if let Some(limitation) = oom_watcher.as_mut().and_then(OomWatcher::detect_limitation) {
        write_limitation(folder, &limitation);
    }
}

/// Records the limitation that ended the container. Must precede the exit file.
pub(super) fn write_limitation(folder: &Path, limitation: &Limitation) {
    // A failure is only logged, so that the exit file is still written.
    if let Err(error) = limit_file::write(folder, limitation) {
        log_line(&format!("cannot write '{}': {error}", limitation.message));
    }
}

/// Syncs the file `$REGENCY_OUTPUT`. Must precede the exit file, or a power failure could leave a success without its
/// output.
pub(super) fn sync_output_file(sandbox: &Path) {
    let path = sandbox.join(OUTPUT_FILE);
    // Only a regular file is synced; the agent refuses any other kind when it reads the output.
    let has_content = path
        .symlink_metadata()
        .is_ok_and(|file| file.is_file() && file.len() > 0);
    if !has_content {
        return;
    }
    let file = File::options()
        .read(true)
        .custom_flags(O_NOFOLLOW | O_NONBLOCK)
        .open(&path);
    if let Err(error) = file
        .and_then(|it| it.sync_all())
        .and_then(|()| File::open(sandbox)?.sync_all())
    {
        log_line(&format!("cannot sync $REGENCY_OUTPUT: {error}"));
    }
}
