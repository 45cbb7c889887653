//! Process 1 of a container's pid namespace (`task-shim --init`). All processes in the namespace end with it, so it
//! stays until the command has ended. The shim sends signals to the command itself; this process only notes that
//! termination was requested.

use std::fs::File;

use tokio::signal::unix::{SignalKind, signal};

use super::command::pid_of;
use super::descendants;
use super::exec_spec::InheritedSpec;
use super::protocol::constants::ENTER_FLAG;
use super::task::DESCENDANTS_GRACE;

/// Runs the spec at the descriptor of that number in a child, and reports how the child ended.
pub(super) fn run(descriptor: &str) -> anyhow::Result<()> {
    let mut inherited = InheritedSpec::read(descriptor)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut children = signal(SignalKind::child())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let command = pid_of(&inherited.child_command(ENTER_FLAG).spawn()?)?;
        inherited.close_descriptors()?;
        // The standard streams belong to the command. If this process kept them, their pipes would not close at its
        // exit.
        let null = File::options().read(true).write(true).open("/dev/null")?;
        nix::unistd::dup2_stdin(&null)?;
        nix::unistd::dup2_stdout(&null)?;
        nix::unistd::dup2_stderr(&null)?;
        let mut is_terminating = false;
        let exit = loop {
            if let Some(exit) = descendants::reap(command)? {
                break exit;
            }
            tokio::select! {
                _ = children.recv() => {}
                _ = terminate.recv() => is_terminating = true,
            }
        };
        if is_terminating {
            let children_exit = async {
                while descendants::has_children() {
                    children.recv().await;
                }
            };
            // The kernel kills the processes that do not exit in time.
            let _ = tokio::time::timeout(DESCENDANTS_GRACE, children_exit).await;
        }
        inherited.report_exit(exit)?;
        Ok(())
    })
}
