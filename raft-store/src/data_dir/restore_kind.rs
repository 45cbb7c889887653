//! The file `restore-kind`, by which an offline command tells the first leader how its cluster was made.
//!
//! It is no line of `identity`, because earlier releases refuse unknown lines there.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use regency_log_engine::durable;
use regency_state::model::RestoreKind;
use regency_types::ClusterId;

use super::identity::{IdentityError, io_error};

const FILE: &str = "restore-kind";

fn line(cluster: ClusterId, kind: RestoreKind) -> String {
    let command = match kind {
        RestoreKind::Restore => "restore",
        RestoreKind::RestoreWithoutHold => "restore --no-hold",
        RestoreKind::Recover => "recover",
    };
    format!("{cluster} {command}\n")
}

/// Writes and syncs the file. The caller writes the identity next, which syncs the directory.
pub(crate) fn write(
    dir: &Path,
    cluster: ClusterId,
    kind: RestoreKind,
) -> Result<(), IdentityError> {
    let path = dir.join(FILE);
    let mut file = File::create(&path).map_err(io_error("make", &path))?;
    file.write_all(line(cluster, kind).as_bytes())
        .and_then(|()| durable::sync_all(&file))
        .map_err(io_error("write", &path))
}

/// Reads the kind. Without a line for this cluster, as after the commands of earlier releases, it is the most cautious
/// one, `Restore`.
pub(crate) fn read(dir: &Path, cluster: Option<ClusterId>) -> Result<RestoreKind, IdentityError> {
    let path = dir.join(FILE);
    let content = match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        result => result.map_err(io_error("read", &path))?,
    };
    if let Some(cluster) = cluster {
        for kind in [RestoreKind::RestoreWithoutHold, RestoreKind::Recover] {
            if content == line(cluster, kind).as_bytes() {
                return Ok(kind);
            }
        }
    }
    Ok(RestoreKind::Restore)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_counts_only_for_its_cluster() {
        let dir = tempfile::tempdir().expect("a folder");
        let kind_of = |id| read(dir.path(), Some(ClusterId(id))).expect("readable");
        assert_eq!(kind_of(1), RestoreKind::Restore);
        for kind in [RestoreKind::RestoreWithoutHold, RestoreKind::Recover] {
            write(dir.path(), ClusterId(1), kind).expect("writable");
            assert_eq!([1, 2].map(kind_of), [kind, RestoreKind::Restore]);
        }
    }
}
