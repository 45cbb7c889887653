//! Discovery, creation and removal of cgroup directories.
//!
//! In cgroups v1 each controller has its own hierarchy, in v2 they share one; a host can have both (Linux,
//! `admin-guide/cgroup-v1` and `cgroup-v2.rst`).

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::os::cgroup::{PROCESSES, child_groups, kill_group, write};

/// The file that lists the controllers of a cgroup (v2).
const CONTROLLERS: &str = "cgroup.controllers";
/// The file that enables controllers for the children of a cgroup (v2).
const SUBTREE_CONTROL: &str = "cgroup.subtree_control";

/// The child cgroup to which the processes of a delegated cgroup are moved.
const AGENT_GROUP: &str = "agent";

/// How long a cgroup may take to become empty after all its processes were killed.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two attempts to remove a cgroup.
const EMPTY_INTERVAL: Duration = Duration::from_millis(10);

/// The directory of a cgroup in one hierarchy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct CgroupDir {
    pub(super) path: PathBuf,
    /// Whether the hierarchy is cgroups v2.
    #[serde(default)]
    pub(super) unified: bool,
}

impl CgroupDir {
    pub(super) fn child(&self, name: &str) -> Self {
        Self {
            path: self.path.join(name),
            unified: self.unified,
        }
    }

    pub(super) fn parent(&self) -> Option<Self> {
        Some(Self {
            path: self.path.parent()?.to_owned(),
            unified: self.unified,
        })
    }

    /// # Errors
    /// Any I/O error, with the name of the file.
    pub(super) fn write(&self, file: &str, value: impl Display) -> anyhow::Result<()> {
        let path = self.path.join(file);
        let result = write(&path, &value.to_string());
        result.with_context(|| format!("cannot write {value} to {}", path.display()))
    }

    /// # Errors
    /// Any I/O error, with the name of the file.
    pub(super) fn read(&self, file: &str) -> anyhow::Result<String> {
        let path = self.path.join(file);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    pub(super) fn has(&self, file: &str) -> bool {
        self.path.join(file).exists()
    }

    /// The value of `name` in a flat-keyed file such as `cpu.stat`.
    pub(super) fn keyed_value(text: &str, name: &str) -> Option<u64> {
        let mut lines = text.lines().filter_map(|line| line.split_once(' '));
        let (_, value) = lines.find(|(key, _)| *key == name)?;
        value.trim().parse().ok()
    }

    /// Moves this cgroup's processes into a child cgroup, and returns whether there were any. In v2 only the root can
    /// have both processes and children with controllers ("No Internal Process Constraint"); a delegated cgroup, or
    /// that of a container, initially holds the agent.
    ///
    /// # Errors
    /// When a cgroup cannot be created or written.
    pub(super) fn move_processes_to_leaf(&self) -> anyhow::Result<bool> {
        // The root has no such file.
        if !self.has("cgroup.type") {
            return Ok(false);
        }
        let leaf = self.child(AGENT_GROUP);
        let begun = Instant::now();
        let mut has_moved = false;
        // The list is read again each time, since processes may fork.
        while let Some(pid) = self.read(PROCESSES)?.lines().next() {
            fs::create_dir_all(&leaf.path)
                .with_context(|| format!("cannot make control group {}", leaf.path.display()))?;
            // The write fails if the process has just exited, which is harmless. So errors are ignored until the
            // timeout; then the error of the last write, if any, is reported as the cause.
            let result = leaf.write(PROCESSES, pid);
            if begun.elapsed() > EMPTY_TIMEOUT {
                result?;
                anyhow::bail!(
                    "processes stay in the control group {}",
                    self.path.display()
                );
            }
            has_moved = true;
        }
        Ok(has_moved)
    }

    /// Removes the directory and its descendants, which must have no processes.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn remove_empty(&self) -> io::Result<()> {
        remove_tree(&self.path)
    }

    /// Enables controllers for the children of this cgroup (v2).
    fn enable_controllers(&self, controllers: &[&str]) -> anyhow::Result<()> {
        if !self.unified {
            return Ok(());
        }
        let enabled = self.read(SUBTREE_CONTROL)?;
        let missing = controllers.iter().filter(|name| {
            !enabled
                .split_whitespace()
                .any(|controller| controller == **name)
        });
        let missing: Vec<String> = missing.map(|name| format!("+{name}")).collect();
        if missing.is_empty() {
            return Ok(());
        }
        self.write(SUBTREE_CONTROL, missing.join(" "))
    }
}

/// One cgroup: its directory for each controller. Controllers that the host lacks are absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Cgroup {
    pub(super) cpu: Option<CgroupDir>,
    /// Only in v1, like `freezer`.
    pub(super) cpuacct: Option<CgroupDir>,
    pub(super) memory: Option<CgroupDir>,
    pub(super) pids: Option<CgroupDir>,
    pub(super) freezer: Option<CgroupDir>,
}

impl Cgroup {
    /// Finds the root cgroup of each controller below the mount point.
    pub(super) fn find(mount: &Path) -> Self {
        let is_unified = mount.join(CONTROLLERS).exists();
        let v2_hierarchy = if is_unified {
            mount.to_owned()
        } else {
            // systemd's hybrid layout.
            mount.join("unified")
        };
        let controllers = fs::read_to_string(v2_hierarchy.join(CONTROLLERS)).unwrap_or_default();
        let find = |name: &str| {
            let v1_hierarchy = mount.join(name);
            if !is_unified && v1_hierarchy.join(PROCESSES).exists() {
                // Some controllers share a hierarchy, and have links to it.
                let path = v1_hierarchy.canonicalize().unwrap_or(v1_hierarchy);
                return Some(CgroupDir {
                    path,
                    unified: false,
                });
            }
            let is_available = controllers.split_whitespace().any(|it| it == name);
            is_available.then(|| CgroupDir {
                path: v2_hierarchy.clone(),
                unified: true,
            })
        };
        Self {
            cpu: find("cpu"),
            cpuacct: find("cpuacct"),
            memory: find("memory"),
            pids: find("pids"),
            freezer: find("freezer"),
        }
    }

    /// Returns the cgroups of a process, from `text` in the format of `/proc/<pid>/cgroup`.
    pub(super) fn for_process(mount: &Path, text: &str) -> Self {
        // Paths in `text` are relative to the root of the hierarchy. `mount` may be a cgroup below that root which was
        // delegated to the agent, so the root is its outermost ancestor that is still a cgroup.
        let outermost = mount
            .ancestors()
            .take_while(|it| it.join(CONTROLLERS).exists())
            .last();
        let roots = Self::find(outermost.unwrap_or(mount));
        let descend = |root: Option<CgroupDir>, name: &str| process_directory(&root?, name, text);
        Self {
            cpu: descend(roots.cpu, "cpu"),
            cpuacct: descend(roots.cpuacct, "cpuacct"),
            memory: descend(roots.memory, "memory"),
            pids: descend(roots.pids, "pids"),
            freezer: descend(roots.freezer, "freezer"),
        }
    }

    fn all(&self) -> impl Iterator<Item = &CgroupDir> {
        let directories = [
            &self.cpu,
            &self.cpuacct,
            &self.memory,
            &self.pids,
            &self.freezer,
        ];
        directories.into_iter().flatten()
    }

    /// Every directory once.
    pub(super) fn directories(&self) -> BTreeSet<&CgroupDir> {
        self.all().collect()
    }

    /// The child cgroup `name`, which need not exist.
    pub(super) fn child(&self, name: &str) -> Self {
        let descend = |group: &Option<CgroupDir>| group.as_ref().map(|group| group.child(name));
        Self {
            cpu: descend(&self.cpu),
            cpuacct: descend(&self.cpuacct),
            memory: descend(&self.memory),
            pids: descend(&self.pids),
            freezer: descend(&self.freezer),
        }
    }

    /// Creates the child cgroup `name`, unless it exists.
    ///
    /// # Errors
    /// When it cannot be created.
    pub(super) fn create_child(&self, name: &str) -> anyhow::Result<Self> {
        let controllers = [
            ("cpu", &self.cpu),
            ("memory", &self.memory),
            ("pids", &self.pids),
        ];
        let unified = controllers
            .into_iter()
            .filter(|(_, group)| group.as_ref().is_some_and(|group| group.unified));
        let v2_controllers: Vec<&str> = unified.map(|(name, _)| name).collect();
        for group in self.directories() {
            group.enable_controllers(&v2_controllers)?;
        }
        let cgroup = self.child(name);
        for group in cgroup.directories() {
            match fs::create_dir(&group.path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    let path = group.path.display();
                    return Err(error).with_context(|| format!("cannot make control group {path}"));
                }
                _ => {}
            }
        }
        Ok(cgroup)
    }

    /// Creates the cgroup and its ancestors again, if somebody has removed them while they were empty.
    ///
    /// # Errors
    /// When they cannot be created.
    pub(super) fn restore(&self) -> anyhow::Result<()> {
        let missing = self
            .all()
            .find(|group| matches!(group.path.try_exists(), Ok(false)));
        let Some(name) = missing.and_then(|group| group.path.file_name()?.to_str()) else {
            return Ok(());
        };
        tracing::warn!(name, "control group was removed; creating it again");
        let mut parent = self.clone();
        let Self {
            cpu,
            cpuacct,
            memory,
            pids,
            freezer,
        } = &mut parent;
        for group in [cpu, cpuacct, memory, pids, freezer].into_iter().flatten() {
            group.path.pop();
        }
        parent.restore()?;
        parent.create_child(name).map(drop)
    }

    /// Returns the directory through which all processes of the cgroup can be killed together, if there is one.
    pub(super) fn kill_directory(&self) -> Option<&CgroupDir> {
        let unified = self.all().find(|group| group.unified);
        self.freezer.as_ref().or(unified)
    }

    /// Kills all processes of the cgroup, and removes it and its descendants. Blocks.
    ///
    /// # Errors
    /// When it does not become empty.
    pub(super) fn remove(&self) -> anyhow::Result<()> {
        let begun = Instant::now();
        for group in self.directories() {
            // The kernel refuses to remove a cgroup that has processes. After each refusal they are killed, and the
            // removal is tried again.
            while let Err(error) = remove_tree(&group.path) {
                if begun.elapsed() > EMPTY_TIMEOUT {
                    let path = group.path.display();
                    return Err(error)
                        .with_context(|| format!("cannot remove control group {path}"));
                }
                // The first kill also catches processes that are forking. The second is needed because the outer loop
                // may have removed `kill_directory` already, in which case the first does nothing.
                kill_group(self.kill_directory().unwrap_or(group).path.as_path());
                kill_group(&group.path);
                std::thread::sleep(EMPTY_INTERVAL);
            }
        }
        Ok(())
    }
}

/// The directory below `root` that the text of `/proc/<pid>/cgroup` names for `controller`. Its lines are
/// `ID:CONTROLLERS:PATH`, such as `4:cpu,cpuacct:/a` in v1, and `0::/a` in v2.
fn process_directory(root: &CgroupDir, controller: &str, text: &str) -> Option<CgroupDir> {
    text.lines().find_map(|line| {
        let (_id, controllers_and_path) = line.split_once(':')?;
        let (controllers, path) = controllers_and_path.split_once(':')?;
        let is_match = if root.unified {
            controllers.is_empty()
        } else {
            controllers.split(',').any(|it| it == controller)
        };
        is_match.then(|| root.child(path.trim_start_matches('/')))
    })
}

/// Removes a cgroup directory and its descendants. Control files need no removal.
fn remove_tree(path: &Path) -> io::Result<()> {
    for child in child_groups(path) {
        remove_tree(&child)?;
    }
    match fs::remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
