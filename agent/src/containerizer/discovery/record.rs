//! The unbound ports that were last reported, as JSON; `null` or no file without a discovery. A restarted agent
//! attaches with them, so that its record at the masters stays as it is, even if the discovery restarts too.

use std::io;
use std::path::{Path, PathBuf};

use crate::os::files;

pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u16>>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        content => Ok(serde_json::from_slice(&content?)?),
    }
}

pub(super) async fn write(path: PathBuf, unbound_ports: Option<&[u16]>) -> io::Result<()> {
    let content = serde_json::to_vec(&unbound_ports)?;
    tokio::task::spawn_blocking(move || files::write_durably(&path, &content)).await?
}
