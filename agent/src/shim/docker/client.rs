//! Calls of Docker's command-line client, each with a time limit and a filtered environment.

use std::ffi::OsStr;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::process::Command;

use super::spec::DockerClient;
use crate::os::process::PATH_DEFAULT;

/// Time limit of a short call, such as `inspect` or `kill`.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Size limit of the client's error output in messages.
const ERROR_BYTES_MAX: usize = 4096;

/// The reason that a call of the client failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// There is no client.
    #[error("cannot run the Docker client {program} (--docker)")]
    Client {
        program: String,
        source: std::io::Error,
    },
    /// It takes too long.
    #[error("'docker {call}' did not end within {limit:?}")]
    Timeout { call: String, limit: Duration },
    /// The call was refused or the daemon is unreachable; the exit status does not show which.
    #[error("'docker {call}' failed: {message}")]
    Failed { call: String, message: String },
}

/// Variables of the agent that every call gets. Only pulls get its other variables, because a task could copy them into
/// its container with a parameter such as `env=NAME`.
const INHERITED: [&str; 7] = [
    "HOME",
    "XDG_RUNTIME_DIR",
    "DOCKER_CONFIG",
    "DOCKER_API_VERSION",
    "DOCKER_DEFAULT_PLATFORM",
    "CONTAINERS_CONF",
    "CONTAINERS_STORAGE_CONF",
];
/// Inherited variables that list directories. Relative ones are dropped, because the client runs in a task's sandbox.
const SEARCH_PATHS: [&str; 2] = ["PATH", "LD_LIBRARY_PATH"];
/// Variables that are never passed on: they would select another daemon than `--docker-socket`, or let the client
/// notify systemd in the agent's name.
const WITHHELD: [&str; 7] = [
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "DOCKER_TLS",
    "DOCKER_TLS_VERIFY",
    "CONTAINER_HOST",
    "CONTAINER_CONNECTION",
    "NOTIFY_SOCKET",
];

/// The variables of every call: a few of the agent's, and `--executor-environment-variables`, since in Mesos an
/// executor calls the client.
pub(crate) fn environment(
    agent_variables: impl Iterator<Item = (String, String)>,
    executor_variables: Vec<(String, String)>,
) -> Vec<(String, String)> {
    let agent_variables = agent_variables.filter(|(name, _)| {
        INHERITED
            .iter()
            .chain(&SEARCH_PATHS)
            .any(|inherited| inherited == name)
    });
    let variables = agent_variables
        .chain(executor_variables)
        .filter(|(name, _)| !WITHHELD.contains(&name.as_str()));
    let variables = variables.map(|(name, mut value)| {
        if SEARCH_PATHS.contains(&name.as_str()) {
            value = absolute_directories(&value);
        }
        (name, value)
    });
    variables.filter(|(_, value)| !value.is_empty()).collect()
}

/// Drops the relative directories from a search path: `/bin:.:lib` becomes `/bin`.
fn absolute_directories(search_path: &str) -> String {
    let directories = search_path.split(':');
    let absolute: Vec<_> = directories.filter(|it| it.starts_with('/')).collect();
    absolute.join(":")
}

impl DockerClient {
    /// All variables of a call; later ones replace earlier ones of the same name.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let path = ("PATH".to_owned(), PATH_DEFAULT.to_owned());
        std::iter::once(path).chain(self.environment.iter().cloned())
    }

    /// As [`Self::command`], with all of the agent's environment, in which credential helpers find their keys (Mesos,
    /// `Docker::__pull`).
    pub(crate) fn command_for_pull(&self) -> Command {
        let mut command = self.command();
        let agent_variables = std::env::vars_os()
            .filter(|(name, _)| !WITHHELD.iter().any(|withheld| name == withheld));
        command.envs(agent_variables).envs(self.variables());
        command
    }

    /// A command for the client, still without a subcommand. The child is killed when its handle is dropped.
    pub(crate) fn command(&self) -> Command {
        let mut socket = std::ffi::OsString::from("unix://");
        socket.push(&self.socket);
        let mut command = Command::new(&self.program);
        command
            .env_clear()
            .envs(self.variables())
            .arg("--host")
            .arg(socket)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// Runs a client command against the daemon, and returns its standard output.
    ///
    /// # Errors
    /// When the call gets no response, or fails.
    pub(crate) async fn call<S: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = S>,
    ) -> Result<Vec<u8>, CallError> {
        let mut command = self.command();
        command.args(arguments).stdout(Stdio::piped());
        self.run_to_completion(command, CALL_TIMEOUT).await
    }

    /// Runs a client command to completion. Returns its standard output, if that is piped.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub(crate) async fn run_to_completion(
        &self,
        mut command: Command,
        limit: Duration,
    ) -> Result<Vec<u8>, CallError> {
        // Errors name only the subcommand, after `--host SOCKET`: its arguments may be secret or long.
        let call = command.as_std().get_args().nth(2);
        let call = call.unwrap_or_default().to_string_lossy().into_owned();
        let child = command.stderr(Stdio::piped()).spawn();
        let completion = async { child?.wait_with_output().await };
        let result = match tokio::time::timeout(limit, completion).await {
            Ok(result) => result,
            Err(_) => return Err(CallError::Timeout { call, limit }),
        };
        let output = result.map_err(|source| CallError::Client {
            program: self.program.display().to_string(),
            source,
        })?;
        if output.status.success() {
            Ok(output.stdout)
        } else {
            Err(CallError::Failed {
                call,
                message: error_text(&output),
            })
        }
    }
}

/// The client's error output, as one line.
fn error_text(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut message = lines.collect::<Vec<_>>().join("; ");
    message.truncate(message.floor_char_boundary(ERROR_BYTES_MAX));
    if message.is_empty() {
        output.status.to_string()
    } else {
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_get_no_secret_of_the_agent_and_search_no_sandbox() {
        let pairs = |variables: &[(&str, &str)]| -> Vec<(String, String)> {
            variables
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect()
        };
        let agent_variables = pairs(&[
            ("PATH", "/opt/bin::.:/bin"),
            ("LD_LIBRARY_PATH", ":"),
            ("CLOUD_KEY", "x"),
            ("HOME", "/root"),
        ]);
        let given = pairs(&[("DOCKER_HOST", "tcp://other"), ("A", "b")]);
        let expected = pairs(&[("PATH", "/opt/bin:/bin"), ("HOME", "/root"), ("A", "b")]);
        assert_eq!(environment(agent_variables.into_iter(), given), expected);
    }
}
