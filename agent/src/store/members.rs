//! The file with the addresses of the masters that the agent learnt from its leader.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::os::files;

/// The content of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredMembers {
    /// The value of `--master` when the agent learnt `members`.
    pub(crate) configured: Vec<String>,
    /// The addresses of the masters.
    pub(crate) members: Vec<String>,
}

impl StoredMembers {
    /// Empty if there is no file.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        match files::read_if_exists(path)? {
            Some(text) => Ok(serde_json::from_str(&text)?),
            None => Ok(Self::default()),
        }
    }

    pub(crate) fn write(&self, path: &Path) -> io::Result<()> {
        files::write_durably(path, &serde_json::to_vec(self)?)
    }
}
