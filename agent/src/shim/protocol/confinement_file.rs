//! The file that records a container's confinement, so that later commands can join it, even after the agent restarted
//! with other flags.
//!
//! The *confinement* is what a command enters before it runs: cgroups, namespaces, rlimits and capabilities. The file
//! lies in the folder of the container's shim, the process that supervises its command.

use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::confinement::Confinement;
use super::constants::CONFINEMENT_FILE;
use crate::os::files;
use crate::store::format_version::Version;

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct ConfinementFile {
    #[serde(default)]
    version: Version,
    #[serde(flatten)]
    confinement: Confinement,
}

/// Writes the file into `folder`, without a sync: no container survives a reboot either.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write(folder: &Path, confinement: &Confinement) -> io::Result<()> {
    let content = ConfinementFile {
        version: Version::default(),
        confinement: confinement.clone(),
    };
    files::create_private(&folder.join(CONFINEMENT_FILE))?.write_all(&serde_json::to_vec(&content)?)
}

/// Returns the confinement to join in the container of the shim in `folder`; empty when the container's own command is
/// unconfined.
///
/// # Errors
/// When the file cannot be read: a command started without it would be outside the container.
pub(crate) fn read_for_joining(folder: &Path) -> io::Result<Confinement> {
    let Some(text) = files::read_if_exists(&folder.join(CONFINEMENT_FILE))? else {
        return Ok(Confinement::default());
    };
    let ConfinementFile { confinement, .. } = serde_json::from_str(&text)?;
    // The new command enters the namespaces of this container or, if it has none, those that it joined itself.
    let joins = if confinement.has_namespaces() {
        Some(folder.to_owned())
    } else {
        confinement.joins
    };
    Ok(Confinement {
        groups: confinement.groups,
        memory: confinement.memory,
        rlimits: confinement.rlimits,
        sets_rlimits_as_user: confinement.sets_rlimits_as_user,
        no_new_privileges: confinement.no_new_privileges,
        capabilities: confinement.capabilities,
        joins,
        ..Confinement::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_later_joins_the_namespaces_of_the_first() {
        let folder = tempfile::tempdir().expect("a folder");
        let folder = folder.path();
        assert_eq!(
            read_for_joining(folder).expect("nothing"),
            Confinement::default()
        );
        let first = Confinement {
            groups: vec!["/g".into()],
            pid_namespace: true,
            no_new_privileges: true,
            ..Confinement::default()
        };
        write(folder, &first).expect("a writable disk");
        let second = read_for_joining(folder).expect("a file");
        let expect = Confinement {
            groups: vec!["/g".into()],
            no_new_privileges: true,
            joins: Some(folder.to_owned()),
            ..Confinement::default()
        };
        assert_eq!(second, expect);
        // One in that one has no namespaces of its own to be joined.
        let nested = folder.join("nested");
        std::fs::create_dir(&nested).expect("a folder");
        write(&nested, &second).expect("a writable disk");
        assert_eq!(read_for_joining(&nested).expect("a file"), expect);
        std::fs::write(folder.join(CONFINEMENT_FILE), "{").expect("a writable disk");
        read_for_joining(folder).expect_err("half of it");
    }
}
