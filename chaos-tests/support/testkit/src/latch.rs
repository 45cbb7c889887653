//! A latch at which tasks wait, so that the test sets the order of events and not the speed of a task.

use tempfile::{NamedTempFile, TempPath};

/// Holds tasks until it is released or dropped. They may run as any user, but must see the host's files.
#[derive(Debug)]
pub struct Latch(TempPath);

impl Latch {
    /// A latch that holds.
    ///
    /// # Panics
    /// When the temporary directory is not writable.
    #[must_use]
    pub fn closed() -> Self {
        Self(
            NamedTempFile::new()
                .expect("a temporary file")
                .into_temp_path(),
        )
    }

    /// A shell command that ends when the latch is released.
    #[must_use]
    pub fn wait_command(&self) -> String {
        format!("while [ -e '{}' ]; do sleep 0.05; done", self.0.display())
    }

    /// Lets all tasks continue, also those that arrive later.
    ///
    /// # Panics
    /// When something else removed the latch's file.
    pub fn release(self) {
        self.0.close().expect("the file of the latch");
    }
}
