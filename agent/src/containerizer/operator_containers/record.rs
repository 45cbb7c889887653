//! The files that record a nested or standalone container across restarts of the agent:
//!
//! ```text
//! meta/containers/<root>/container.json                 its configuration
//!                       /process                        its shim's process
//!                       /started, /command, /exit, /shim.log   written by the shim
//!                       /containers/<nested>/…          the same for a nested one
//! ```
//!
//! Such containers are launched through the agent's operator API. A *shim* is the process that supervises one.

use std::io;
use std::path::{Path, PathBuf};

use regency_agent_core::ProcessRef;
use regency_types::{AgentEpoch, BootId};
use serde::{Deserialize, Serialize};

use super::name::ContainerName;
use crate::os::{files, removal};
use crate::store::format_version::Version;

const RECORD_FILE: &str = "container.json";
const PROCESS_FILE: &str = "process";
/// The subdirectory for the records of nested containers.
const NESTED: &str = "containers";

/// The stored configuration of a container, from which its nested containers inherit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(default)]
    pub(crate) version: Version,
    pub(crate) name: ContainerName,
    /// The id of the checkpoint log of the agent that launched it. An agent with another epoch kills the container.
    pub(crate) epoch: AgentEpoch,
    /// Whether its I/O goes through the agent, so that it ends with the agent or with its connection.
    pub(crate) tied: bool,
    /// Its JSON key is the name that the first release used.
    #[serde(rename = "ground")]
    pub(crate) config: ContainerConfig,
    /// The container's resources, as JSON of Mesos' `Resource`s.
    pub(crate) resources: String,
}

/// The container's shim, in [`PROCESS_FILE`].
#[derive(Serialize, Deserialize)]
struct Process {
    #[serde(default)]
    version: Version,
    pid: u32,
    start_ticks: u64,
    boot: BootId,
}

/// The directory, user and environment of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerConfig {
    pub(crate) environment: Vec<(String, String)>,
    /// The command's uid and gid; `None` for the agent's user.
    pub(crate) owner: Option<(u32, u32)>,
    /// A trusted directory, which no task can have replaced.
    pub(crate) base: PathBuf,
    /// The working directory relative to `base`; "." for `base` itself.
    pub(crate) within: PathBuf,
    /// Whether the working directory was created for this container, and is removed with it.
    pub(crate) own: bool,
}

impl ContainerConfig {
    /// The working directory.
    pub(crate) fn directory(&self) -> PathBuf {
        if self.within == Path::new(".") {
            self.base.clone()
        } else {
            self.base.join(&self.within)
        }
    }
}

/// A container's files as read at the start of the agent.
#[derive(Debug)]
pub(crate) struct RecoveredRecord {
    pub(crate) record: Record,
    pub(crate) process: Option<ProcessRef>,
}

/// Makes the folder of a container, with its configuration.
pub(crate) fn create(folder: &Path, record: &Record) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    let json = serde_json::to_vec(record)?;
    files::write_durably(&folder.join(RECORD_FILE), &json)
}

/// Records the process of the container's shim, before the command may run.
pub(crate) fn write_process(folder: &Path, process: ProcessRef) -> io::Result<()> {
    let ProcessRef {
        pid,
        start_ticks,
        boot,
    } = process;
    let json = serde_json::to_vec(&Process {
        version: Version::default(),
        pid,
        start_ticks,
        boot,
    })?;
    files::write_durably(&folder.join(PROCESS_FILE), &json)
}

/// Returns all recorded containers, parents first. Unreadable records are logged and skipped.
pub(crate) fn find(root: &Path) -> Vec<RecoveredRecord> {
    let mut records = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(folders) = pending.pop() {
        for folder in std::fs::read_dir(&folders).into_iter().flatten().flatten() {
            let folder = folder.path();
            match read(&folder) {
                Ok(Some(record)) => records.push(record),
                // The container of a task or executor has no record, but may have nested containers.
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(folder = %folder.display(), %error, "cannot recover container; ignoring its record");
                }
            }
            pending.push(folder.join(NESTED));
        }
    }
    records.sort_by(|one, other| one.record.name.cmp(&other.record.name));
    records
}

fn read(folder: &Path) -> io::Result<Option<RecoveredRecord>> {
    let Some(json) = files::read_if_exists(&folder.join(RECORD_FILE))? else {
        return Ok(None);
    };
    let process = files::read_if_exists(&folder.join(PROCESS_FILE))?;
    let process: Option<Process> = process
        .map(|json| serde_json::from_str(&json))
        .transpose()?;
    Ok(Some(RecoveredRecord {
        record: serde_json::from_str(&json)?,
        process: process.map(|process| ProcessRef {
            pid: process.pid,
            start_ticks: process.start_ticks,
            boot: process.boot,
        }),
    }))
}

/// Removes the records of a container and of its nested containers.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    removal::remove(folder)
}

#[cfg(test)]
mod tests {
    use regency_wire::v1::ContainerId;

    use super::*;

    fn name(value: &str, parent: Option<ContainerId>) -> ContainerName {
        let id = ContainerId {
            value: value.to_owned(),
            parent: parent.map(Box::new),
        };
        ContainerName::from_wire("id", &id).expect("an id")
    }

    #[test]
    fn what_was_noted_is_found_again_outer_ones_first() {
        let folder = tempfile::tempdir().expect("a folder");
        let record = |name: &ContainerName| Record {
            version: Version::default(),
            name: name.clone(),
            epoch: AgentEpoch(1),
            tied: false,
            config: ContainerConfig {
                environment: vec![("A".to_owned(), "b".to_owned())],
                owner: Some((1, 2)),
                base: "/s".into(),
                within: ".".into(),
                own: true,
            },
            resources: "[]".to_owned(),
        };
        let outer = name("outer", None);
        let inner = name("inner", Some(outer.to_wire()));
        let orphan = name("x", Some(name("task", None).to_wire()));
        for one in [&inner, &outer, &orphan] {
            create(&one.folder(folder.path()), &record(one)).expect("written");
        }
        let process = ProcessRef {
            pid: 1,
            start_ticks: 2,
            boot: BootId(3),
        };
        write_process(&inner.folder(folder.path()), process).expect("written");
        let records = find(folder.path());
        let names: Vec<_> = records
            .iter()
            .map(|one| one.record.name.to_string())
            .collect();
        assert_eq!(names, ["outer", "outer.inner", "task.x"]);
        assert_eq!(records[0].record, record(&outer));
        assert_eq!(
            (records[0].process, records[1].process),
            (None, Some(process))
        );
        remove(&outer.folder(folder.path())).expect("removed");
        assert_eq!(find(folder.path()).len(), 1);
    }
}
