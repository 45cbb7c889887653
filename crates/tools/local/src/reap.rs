//! Cleanup of the processes and containers that a local cluster leaves behind: tasks survive their agents on purpose, and a master
//! or agent may have been restarted by hand.
//!
//! Processes are identified by their command lines, which name directories of the cluster. No others are
//! touched.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The subcommand of a *shim*, the process that an agent starts for each task. It must equal the agent's own constant.
pub const SHIM_SUBCOMMAND: &str = "task-shim";
/// Timeout for killed processes to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two scans of the process table.
const PAUSE: Duration = Duration::from_millis(5);
/// The subcommands of members, each with a spelling of the required flag that names its directory.
const MEMBER_DIR_FLAGS: [(&str, &str); 3] = [
    ("master", "--data-dir"),
    ("agent", "--work-dir"),
    ("agent", "--work_dir"),
];

/// Kills the tasks, with everything they started, of all agents whose work directory is `root` or
/// inside of it.
pub fn destroy_tasks(root: &Path) {
    kill_matching(root, is_shim);
}

/// Kills every task, agent and master that works in `root` or below. Returns the pids of processes that could
/// not be killed.
pub(crate) fn destroy_all(root: &Path) -> Vec<i32> {
    // Agents first, so that no new tasks start.
    let mut survivors = kill_matching(root, is_member);
    survivors.extend(kill_matching(root, is_shim));
    survivors
}

/// Removes the Docker containers of the stopped agent with this command line, which alone knows their daemon.
pub(crate) async fn remove_docker_containers(argv: &[String]) -> anyhow::Result<()> {
    let (program, args) = argv.split_first().context("empty command line")?;
    let may_use_docker = std::env::var_os("MESOS_CONTAINERIZERS").is_some()
        || args.iter().any(|it| it.starts_with("--containerizers"));
    if !may_use_docker {
        return Ok(());
    }
    let mut command = tokio::process::Command::new(program);
    let output = command
        .args(args)
        .arg("--remove-docker-containers")
        .output()
        .await?;
    let message = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{}", message.trim_end());
    Ok(())
}

/// Selects the processes that belong to a directory.
type ProcessFilter = fn(&ProcessEntry, &Path) -> bool;

/// Kills the matching processes, each after its descendants: a shim adopts orphans of its task, so none
/// escapes while it is alive.
///
/// Returns the pids of the matching processes that are left after `KILL_TIMEOUT`.
fn kill_matching(root: &Path, belongs: ProcessFilter) -> Vec<i32> {
    let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
    let deadline = Instant::now() + KILL_TIMEOUT;
    loop {
        let table = ProcessTable::read();
        let found = table.all().filter(|process| belongs(process, &root));
        let found: Vec<i32> = found.map(|process| process.pid).collect();
        if found.is_empty() || Instant::now() >= deadline {
            return found;
        }
        for &pid in &found {
            let descendants = table.descendants(pid);
            // A process with descendants is spared until a later scan finds it without any.
            let victims = if descendants.is_empty() {
                vec![pid]
            } else {
                descendants
            };
            for victim in victims {
                // An error means that it has already exited.
                let _ = kill(Pid::from_raw(victim), Signal::SIGKILL);
            }
        }
        thread::sleep(PAUSE);
    }
}

/// Whether it is a shim, the process that an agent starts for each task, with its directory at or below `root`.
fn is_shim(process: &ProcessEntry, root: &Path) -> bool {
    process.args.windows(2).any(|pair| {
        pair[0].as_bytes() == SHIM_SUBCOMMAND.as_bytes() && Path::new(&pair[1]).starts_with(root)
    })
}

/// Whether it is a master or an agent whose own directory is at or below `root`.
fn is_member(process: &ProcessEntry, root: &Path) -> bool {
    // The program may have any name. The arguments of a wrapper and global flags may come before the subcommand.
    let args = process.args.get(1..).unwrap_or_default();
    MEMBER_DIR_FLAGS.iter().any(|(subcommand, flag)| {
        args.iter()
            .position(|arg| arg.as_bytes() == subcommand.as_bytes())
            .is_some_and(|start| has_path_flag(&args[start..], flag, root))
    })
}

/// Whether `args` have `FLAG PATH` or `FLAG=PATH` with a path at or below `root`.
fn has_path_flag(args: &[OsString], flag: &str, root: &Path) -> bool {
    let prefix = format!("{flag}=");
    let joined = args
        .iter()
        .filter_map(|arg| arg.as_bytes().strip_prefix(prefix.as_bytes()));
    let separate = args
        .windows(2)
        .filter(|pair| pair[0].as_bytes() == flag.as_bytes())
        .map(|pair| pair[1].as_bytes());
    joined
        .chain(separate)
        .any(|path| Path::new(OsStr::from_bytes(path)).starts_with(root))
}

/// A process that is not a zombie.
struct ProcessEntry {
    pid: i32,
    parent: i32,
    args: Vec<OsString>,
}

/// The processes of this machine at one moment, without this one.
struct ProcessTable(BTreeMap<i32, ProcessEntry>);

impl ProcessTable {
    fn read() -> Self {
        let own = Pid::this().as_raw();
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes = entries
            .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok())
            .filter(|pid| *pid != own)
            .filter_map(|pid| Some((pid, ProcessEntry::read(pid)?)));
        Self(processes.collect())
    }

    fn all(&self) -> impl Iterator<Item = &ProcessEntry> {
        self.0.values()
    }

    fn descendants(&self, ancestor: i32) -> Vec<i32> {
        let mut found = vec![ancestor];
        let mut next = 0;
        while let Some(parent) = found.get(next).copied() {
            found.extend(
                self.all()
                    .filter(|process| process.parent == parent)
                    .map(|process| process.pid),
            );
            next += 1;
        }
        found.split_off(1)
    }
}

impl ProcessEntry {
    /// `None` if the process is gone or a zombie.
    fn read(pid: i32) -> Option<Self> {
        let folder = PathBuf::from(format!("/proc/{pid}"));
        let line = std::fs::read(folder.join("cmdline")).ok()?;
        let args = line
            .strip_suffix(b"\0")
            .unwrap_or(&line)
            .split(|byte| *byte == 0);
        // `pid (name) state ppid …`, where the name may contain anything, parentheses too.
        let stat = std::fs::read_to_string(folder.join("stat")).ok()?;
        let mut fields = stat.get(stat.rfind(')')? + 1..)?.split_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?.parse().ok()?;
        (state != "Z").then(|| Self {
            pid,
            parent,
            args: args.map(|arg| OsStr::from_bytes(arg).to_owned()).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use regency_testkit::wait::eventually_blocking;

    use super::*;

    fn start(script: &str, args: &[&OsStr]) -> Child {
        let mut command = Command::new("/bin/sh");
        command
            .arg("-c")
            .arg(script)
            .args(args)
            .stdin(Stdio::null());
        command.spawn().expect("a shell")
    }

    #[test]
    fn a_shim_dies_with_its_descendants_and_others_live() {
        let root = tempfile::tempdir().expect("a directory");
        let elsewhere = tempfile::tempdir().expect("a directory");
        let shim = |root: &Path| {
            let folder = root.join("tasks/1");
            start(
                "sleep 600 & wait",
                &["task-shim".as_ref(), folder.as_os_str()],
            )
        };
        let mut ours = shim(root.path());
        let mut other = shim(elsewhere.path());
        let pid = ours.id() as i32;
        let other_pid = other.id() as i32;
        let child = eventually_blocking(|| {
            let table = ProcessTable::read();
            for pid in [pid, other_pid] {
                assert_eq!(table.descendants(pid).len(), 1);
            }
            table.descendants(pid)[0]
        });

        destroy_tasks(root.path());

        ours.wait().expect("it ended");
        eventually_blocking(|| assert!(ProcessEntry::read(child).is_none()));
        assert!(other.try_wait().expect("a child of ours").is_none());
        destroy_tasks(elsewhere.path());
        other.wait().expect("it ended");
    }

    #[test]
    fn members_are_recognized_by_subcommand_and_folder() {
        let process = |args: &[&str]| ProcessEntry {
            pid: 1,
            parent: 0,
            args: args.iter().map(Into::into).collect(),
        };
        let root = Path::new("/tmp/r");
        for (args, expected) in [
            (
                &[
                    "regency",
                    "--log-format",
                    "json",
                    "master",
                    "--data-dir",
                    "/tmp/r/m",
                ][..],
                true,
            ),
            (&["regency", "agent", "--work-dir=/tmp/r/a"], true),
            (&["regency", "agent", "--work-dir=/tmp/rr/a"], false),
            (&["tail", "-f", "/tmp/r/m"], false),
            (&["regency", "master"], false),
            (&["old", "agent", "--work_dir", "/tmp/r/a"], true),
            (
                &[
                    "ip",
                    "netns",
                    "exec",
                    "n",
                    "old",
                    "master",
                    "--data-dir=/tmp/r/m",
                ],
                true,
            ),
            (&["grep", "master", "/tmp/r/master-1.log"], false),
            (
                &["regency", "agent", "--work-dir=/a", "--ca=/tmp/r/ca"],
                false,
            ),
            (&["tool", "--data-dir=/tmp/r/m", "master"], false),
        ] {
            assert_eq!(is_member(&process(args), root), expected, "{args:?}");
        }
    }
}
