//! The file that records which cgroups a container was started in, since the agent may restart with other flags.

use std::io::Write;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::cgroups::Cgroup;
use crate::os::files;
use crate::store::format_version::Version;

/// In the folder of the outermost container's shim.
const GROUPS_FILE: &str = "groups";

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct CgroupsFile {
    #[serde(default)]
    version: Version,
    groups: Cgroup,
}

/// Records them, without a sync: cgroups do not survive a reboot either.
///
/// # Errors
/// Any I/O error.
pub(super) fn write(folder: &Path, groups: &Cgroup) -> anyhow::Result<()> {
    let kept = CgroupsFile {
        version: Version::default(),
        groups: groups.clone(),
    };
    let json = serde_json::to_vec(&kept)?;
    let written = std::fs::create_dir_all(folder)
        .and_then(|()| files::create_private(&folder.join(GROUPS_FILE)))
        .and_then(|mut file| file.write_all(&json));
    written.with_context(|| format!("cannot write in {}", folder.display()))
}

/// Reads the cgroups of a container; `None` if it was started without any.
pub(super) fn read(folder: &Path) -> Option<Cgroup> {
    let path = folder.join(GROUPS_FILE);
    let read = || {
        let json = files::read_if_exists(&path)?;
        anyhow::Ok(
            json.map(|it| serde_json::from_str::<CgroupsFile>(&it))
                .transpose()?,
        )
    };
    match read() {
        Ok(kept) => Some(kept?.groups),
        Err(error) => {
            tracing::warn!(file = %path.display(), %error, "cannot read control groups of container; ignoring them");
            None
        }
    }
}
