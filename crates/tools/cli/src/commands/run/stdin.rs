//! Standard input for `regency run --stdin`. The task reads a named pipe, which a command inside it fills.
//!
//! The task holds the pipe open until a second command says that the input is complete. So input that breaks off never
//! looks like input that has ended.
//!
//! There are two pipes: `$pipe` carries the data, and a line in `$pipe-end` says that it is complete.

use anyhow::ensure;
use regency_operator::OperatorClient;

use crate::commands::tasks::session::{self, InputMode};

/// The exit status of a writer whose task has closed its input.
const SIGPIPE_STATUS: u8 = 141;

/// The pipes of one task.
#[derive(Debug, Clone, Copy)]
pub(super) struct InputPipe {
    /// In Docker the pipes are in `/dev/shm`, because the user of an image may be unable to write to the sandbox.
    pub(super) is_in_docker: bool,
}

impl InputPipe {
    /// A command that makes the pipes and then runs `script`. Reader and writer both make them, since either may start
    /// first.
    fn shell_command_with_pipes(self, script: &str) -> Vec<String> {
        let directory = if self.is_in_docker {
            "/dev/shm"
        } else {
            "$MESOS_SANDBOX"
        };
        let setup = format!(
            r#"pipe="{directory}/.stdin"; mkfifo -m 600 "$pipe" "$pipe-end" 2>/dev/null; [ -p "$pipe" ] || {{ echo "cannot make $pipe" >&2; exit 126; }}"#
        );
        // "regency" becomes `$0`, so that appended arguments become `$@`.
        ["/bin/sh", "-c", &format!("{setup}; {script}"), "regency"]
            .map(str::to_owned)
            .into()
    }

    /// Wraps a task's command so that it reads `$pipe`. A background shell keeps that pipe open for writing until it
    /// gets a line from `$pipe-end`.
    pub(super) fn wrap_command(self, command: Vec<String>) -> Vec<String> {
        [
            self.shell_command_with_pipes(
                r#"( (read end <"$pipe-end") >"$pipe" & ); exec "$@" <"$pipe""#,
            ),
            command,
        ]
        .concat()
    }

    /// Copies the standard input of this process to the task, which must be running.
    pub(super) async fn copy_stdin_to_task(
        self,
        client: &OperatorClient,
        framework: &str,
        task: &str,
    ) -> anyhow::Result<()> {
        let copy_data = (r#"exec cat >"$pipe""#, InputMode::Pipe);
        let mark_complete = (r#"echo >"$pipe-end""#, InputMode::Empty);
        for (script, mode) in [copy_data, mark_complete] {
            let status = session::run(
                client,
                framework,
                task,
                self.shell_command_with_pipes(script),
                mode,
            )
            .await?;
            ensure!(
                matches!(status, 0 | SIGPIPE_STATUS),
                "the copy ended with status {status}"
            );
        }
        Ok(())
    }
}
