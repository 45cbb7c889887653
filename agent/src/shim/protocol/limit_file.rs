//! The file in which a shim records the limit that its container was killed for, beside the exit file.

use std::io;
use std::path::Path;

use prost::Message;
use regency_agent_core::{Limitation, LimitationKind};
use regency_wire::v1;
use serde::{Deserialize, Serialize};

use super::constants::LIMIT_FILE;
use super::status_file;
use crate::os::files;
use crate::store::format_version::Version;

/// Most bytes of a message: with the rest of the file they fit into the block that is reserved.
const MESSAGE_BYTES_MAX: usize = 3 * 1024;

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct LimitFile {
    #[serde(default)]
    version: Version,
    kind: Kind,
    message: String,
    /// The resources whose limits were exceeded.
    #[serde(default)]
    resources: Vec<v1::Resource>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Memory,
    Disk,
    Other,
    Setup,
}

/// A limitation with the resources that were exceeded.
pub(crate) fn limitation(
    kind: LimitationKind,
    message: String,
    resources: Vec<v1::Resource>,
) -> Limitation {
    let resources = if resources.is_empty() {
        Vec::new()
    } else {
        v1::TaskResourceLimitation { resources }.encode_to_vec()
    };
    Limitation {
        kind,
        message,
        resources: resources.into(),
    }
}

/// Reserves space for the limit file, so that a full disk cannot hide why a container was killed.
///
/// # Errors
/// Any I/O error.
pub(crate) fn reserve(folder: &Path) -> io::Result<()> {
    files::reserve(&folder.join(LIMIT_FILE))
}

/// Writes the file durably. Call this before writing the exit file, so that a reader who finds that file also finds
/// this one. Blocks while the disk is full, as writing the exit file does.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write(folder: &Path, limitation: &Limitation) -> io::Result<()> {
    let kind = match limitation.kind {
        LimitationKind::Memory => Kind::Memory,
        LimitationKind::Disk => Kind::Disk,
        LimitationKind::Other => Kind::Other,
        LimitationKind::Setup => Kind::Setup,
    };
    let resources = v1::TaskResourceLimitation::decode(limitation.resources.clone());
    let end = limitation.message.floor_char_boundary(MESSAGE_BYTES_MAX);
    let content = LimitFile {
        version: Version::default(),
        kind,
        message: limitation.message[..end].to_owned(),
        resources: resources.map_err(io::Error::other)?.resources,
    };
    status_file::deliver(&folder.join(LIMIT_FILE), &serde_json::to_string(&content)?)
}

/// Parses the file; `None` if it is damaged.
pub(crate) fn parse(text: &str) -> Option<Limitation> {
    let content: LimitFile = serde_json::from_str(text)
        .inspect_err(|error| tracing::warn!(%error, "cannot read why a container was killed"))
        .ok()?;
    let kind = match content.kind {
        Kind::Memory => LimitationKind::Memory,
        Kind::Disk => LimitationKind::Disk,
        Kind::Other => LimitationKind::Other,
        Kind::Setup => LimitationKind::Setup,
    };
    Some(limitation(kind, content.message, content.resources))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_read_as_it_was_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let read = |folder: &Path| parse(&std::fs::read_to_string(folder.join(LIMIT_FILE)).ok()?);
        reserve(folder.path()).expect("a writable disk");
        assert_eq!(read(folder.path()), None, "only space");
        let mem = v1::Resource {
            name: "mem".to_owned(),
            r#type: v1::value::Type::Scalar as i32,
            scalar: Some(v1::value::Scalar { value: 32.5 }),
            ..v1::Resource::default()
        };
        for one in [
            limitation(LimitationKind::Memory, "too\nmuch".to_owned(), vec![mem]),
            limitation(LimitationKind::Setup, "no group".to_owned(), Vec::new()),
        ] {
            write(folder.path(), &one).expect("a writable disk");
            assert_eq!(read(folder.path()), Some(one));
        }
        // Cut within a character it would be no text.
        let long = limitation(LimitationKind::Other, "ä".repeat(4096), Vec::new());
        write(folder.path(), &long).expect("a writable disk");
        let found = read(folder.path()).expect("a limit").message;
        assert!(long.message.starts_with(&found) && found.len() > 3000);
    }
}
