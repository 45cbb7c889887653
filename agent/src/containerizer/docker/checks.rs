//! Support for check commands in Docker containers. They run through the daemon and outlive the client that started
//! them, so they must be killed separately.

use std::time::Duration;

use crate::containerizer::launcher::strays;
use crate::shim::docker::follow::inspect;
use crate::shim::docker::inspect::Phase;
use crate::shim::docker::spec::DockerSpec;

/// The environment variable that distinguishes the processes of a check from those of its task.
pub(crate) const MARK: &str = "REGENCY_CHECK_ID";
/// A daemon that takes longer may have been restarting: systemd holds calls back during that.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Kills every process with `$1` in its environment. It needs only a shell in the image.
const KILL_SCRIPT: &str = r#"for p in /proc/[0-9]*; do
    while read -r line || [ -n "$line" ]; do
        case $line in *"$1"*) kill -9 "${p#/proc/}" ;; esac
        line=
    done <"$p/environ"
done 2>/dev/null; true"#;

/// Whether the daemon confirms that the container runs. Otherwise a failed check says nothing about the task.
pub(crate) async fn is_container_running(spec: &DockerSpec) -> bool {
    let inspection = tokio::time::timeout(ANSWER_TIMEOUT, inspect(spec)).await;
    matches!(inspection, Ok(Ok(Some(container))) if container.phase == Phase::Running)
}

/// Kills the processes that a timed-out check left in the container: those whose variable [`MARK`] is `mark`.
pub(crate) async fn kill(spec: &DockerSpec, mark: &str) {
    let inspection = tokio::time::timeout(ANSWER_TIMEOUT, inspect(spec)).await;
    let Ok(Ok(Some(container))) = inspection else {
        // The processes are killed with the next check that times out, which has the same mark.
        return;
    };
    // `cgroups` is `None` if the agent cannot see the container's processes, as when it runs in a container itself.
    let can_kill_from_host = nix::unistd::geteuid().is_root() && container.cgroups().is_some();
    let result = if can_kill_from_host {
        let mark = mark.to_owned();
        let kill_task =
            tokio::task::spawn_blocking(move || strays::kill_children_first(MARK, &mark));
        kill_task.await.map_err(anyhow::Error::from)
    } else {
        let variable = format!("{MARK}={mark}");
        let call = [
            "exec",
            &spec.container,
            "/bin/sh",
            "-c",
            KILL_SCRIPT,
            "sh",
            &variable,
        ];
        spec.client
            .call(call)
            .await
            .map(drop)
            .map_err(anyhow::Error::from)
    };
    if let Err(error) = result {
        tracing::warn!(container = spec.container, %error, "cannot kill a check that timed out");
    }
}
