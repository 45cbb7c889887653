//! Stopping of all tasks of a work directory without their agent (`regency stop-tasks`).
//!
//! Each task is supervised by a process of its own, its *shim*. Shims are found in `/proc` by their environment
//! variables, and stop their tasks when they are signalled.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Serialize;

use crate::AgentFlags;
use crate::containerizer::docker;
use crate::containerizer::gc::sandboxes;
use crate::containerizer::launcher::markers::{CONTAINER, WORK_DIR, WORK_DIR_ID};
use crate::containerizer::launcher::strays::Environment;
use crate::os::mountinfo;
use crate::shim::protocol::constants::{CHECK_FLAG, DESTROY_SIGNAL, SHIM_MARK};

/// How long shims may take to kill their commands.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A task, executor or launched container that runs.
#[derive(Debug, Serialize)]
pub struct RunningTask {
    /// Its shim, which passes SIGTERM on.
    pub pid: i32,
    /// The id of the task or executor; `-` for a container nested in an executor.
    pub executor: String,
    /// The id of its container.
    pub container: String,
}

/// Lists the running tasks of a work directory.
///
/// # Errors
/// When the directory cannot be read.
pub fn running_tasks(work_dir: &Path) -> anyhow::Result<Vec<RunningTask>> {
    let sandboxes = sandboxes::find(work_dir).with_context(|| unreadable_message(work_dir))?;
    // …/executors/EXECUTOR/runs/CONTAINER
    let executors = sandboxes.into_iter().filter_map(|sandbox| {
        let executor = sandbox.path.ancestors().nth(2)?.file_name()?;
        Some((sandbox.container, executor.to_string_lossy().into_owned()))
    });
    let executors: BTreeMap<String, String> = executors.collect();
    let tasks = find_shims(work_dir)?
        .into_iter()
        .map(|(pid, container)| RunningTask {
            pid,
            executor: executors
                .get(&container)
                .map_or("-", String::as_str)
                .to_owned(),
            container,
        });
    Ok(tasks.collect())
}

/// Asks all tasks of a work directory to terminate, kills them after `grace`, and waits for them to exit.
///
/// # Errors
/// When some are still running.
pub fn stop_tasks(work_dir: &Path, grace: Duration) -> anyhow::Result<()> {
    // A shim passes SIGTERM on to its task, and kills the task on `DESTROY_SIGNAL`. SIGKILL ends the shim itself.
    signal_and_wait(work_dir, Signal::SIGTERM, grace)?;
    let remaining = signal_and_wait(work_dir, DESTROY_SIGNAL, KILL_TIMEOUT)?;
    // Remaining shims wait for a Docker daemon that is gone, and would hold up a shutdown of the host.
    signal_and_wait(work_dir, Signal::SIGKILL, KILL_TIMEOUT)?;
    ensure!(
        remaining.is_empty(),
        "the end of these containers was not seen; look for them with 'docker ps' and 'ps': {}",
        remaining.into_values().collect::<Vec<_>>().join(", ")
    );
    Ok(())
}

/// Removes the Docker containers of an agent with these flags, whose work directory is about to be deleted.
///
/// # Errors
/// When some may be left.
pub fn remove_docker_containers(flags: &AgentFlags) -> anyhow::Result<()> {
    let work_dir = &flags.work_dir;
    let unreadable = || unreadable_message(work_dir);
    if !flags.docker.is_on() || !work_dir.try_exists().with_context(unreadable)? {
        return Ok(());
    }
    let root = work_dir.canonicalize().with_context(unreadable)?;
    let work_dir_id = mountinfo::directory_id(&root).with_context(unreadable)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let removal = runtime.block_on(docker::remove_containers(flags, &work_dir_id));
    removal.context("Docker containers may be left; look for them with 'docker ps --all'")
}

/// Signals all shims, and returns those that still run after `timeout`.
fn signal_and_wait(
    work_dir: &Path,
    signal: Signal,
    timeout: Duration,
) -> anyhow::Result<BTreeMap<i32, String>> {
    let begun = Instant::now();
    let mut remaining = find_shims(work_dir)?;
    for pid in remaining.keys() {
        // A shim that cannot be signalled is reported as remaining.
        let _ = kill(Pid::from_raw(*pid), signal);
    }
    while !remaining.is_empty() && begun.elapsed() < timeout {
        std::thread::sleep(POLL_INTERVAL);
        remaining = find_shims(work_dir)?;
    }
    Ok(remaining)
}

/// The container id of each shim, by pid.
fn find_shims(work_dir: &Path) -> anyhow::Result<BTreeMap<i32, String>> {
    let unreadable = || unreadable_message(work_dir);
    if !work_dir.try_exists().with_context(unreadable)? {
        return Ok(BTreeMap::new());
    }
    let root = work_dir.canonicalize().with_context(unreadable)?;
    let work_dir_id = mountinfo::directory_id(&root).with_context(unreadable)?;
    let mut shims = BTreeMap::new();
    for (pid, environment) in Environment::read_all().context("cannot read /proc")? {
        let container = supervised_container(pid, &environment, &root, &work_dir_id);
        shims.extend(container.map(|it| (pid, it)));
    }
    Ok(shims)
}

/// The container id of the process `pid`, if it is the shim of a task of the work directory `root`.
fn supervised_container(
    pid: i32,
    environment: &Environment,
    root: &Path,
    work_dir_id: &str,
) -> Option<String> {
    environment.get(SHIM_MARK)?;
    let is_ours = match environment.get(WORK_DIR_ID) {
        Some(shim_dir_id) => shim_dir_id == work_dir_id,
        // Shims of releases before 0.3.0 have only the path.
        None => Path::new(environment.get(WORK_DIR)?) == root,
    };
    // The command of a health check has a shim too, but is not a task.
    let command_line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let is_check = command_line
        .split(|byte| *byte == 0)
        .any(|word| word.trim_ascii_end() == CHECK_FLAG.as_bytes());
    let container = environment.get(CONTAINER)?.to_owned();
    (is_ours && !is_check).then_some(container)
}

fn unreadable_message(work_dir: &Path) -> String {
    format!("cannot read --work-dir {}", work_dir.display())
}
