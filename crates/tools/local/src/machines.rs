//! The machine program of a local cluster: the example in `deploy/`, with the cluster's directory and binary.
//!
//! Masters call a *machine program* to start and stop the machines of an agent group. This one starts agents on the
//! local machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use anyhow::Context as _;

use crate::flags::has_flag;

const EXAMPLE: &str = include_str!("../../../../deploy/local-machines");
const SETTINGS: &str = r#"#!/bin/sh
MACHINES_DIR=$(dirname "$0")/machines
MACHINES_REGENCY=$(readlink "$(dirname "$0")/regency")
"#;

/// Writes the program into the directory of a cluster. Returns the flags with which masters use it, except those that
/// the user has already set in `user_flags`.
pub(crate) fn install(
    dir: &Path,
    regency: &Path,
    user_flags: &[String],
) -> anyhow::Result<Vec<String>> {
    let path = dir.join("machine-program");
    symlink(regency, dir.join("regency"))
        .and_then(|()| fs::write(&path, [SETTINGS, EXAMPLE].concat()))
        .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o755)))
        .with_context(|| format!("cannot write {}", path.display()))?;
    let flags = [
        ("--machine-program", &*path.to_string_lossy()),
        ("--cluster", "local"),
        ("--agent-group-interval", "1s"),
    ];
    let missing = flags
        .into_iter()
        .filter(|(flag, _)| !has_flag(user_flags, flag));
    Ok(missing
        .map(|(flag, value)| format!("{flag}={value}"))
        .collect())
}
