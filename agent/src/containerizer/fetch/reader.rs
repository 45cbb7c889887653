//! Reading of host files for the fetcher, with the permissions of the task's user.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::Context;
use tokio::sync::mpsc::Sender;

use crate::containerizer::launcher::ShimProgram;
use crate::os::file_attributes::FileAttributes;
use crate::os::process::run_as;
use crate::shim::protocol::constants::COPY_FLAG;

/// Bytes per read when copying a file.
const COPY_BYTES: usize = 1 << 16;

/// A file that the agent has opened itself, or a child process that reads it as another user.
pub(super) enum HostFileReader {
    Direct(File),
    ChildProcess(Child),
}

impl HostFileReader {
    /// A file that the agent's own user reads.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub(super) fn open_as_agent(path: &Path) -> anyhow::Result<Self> {
        let metadata = std::fs::metadata(path).context("it cannot be opened")?;
        // Opening a FIFO would block.
        anyhow::ensure!(metadata.is_file(), "it is no file");
        let file = File::open(path).context("it cannot be opened")?;
        Ok(Self::Direct(file))
    }

    /// A file that the task's user reads: root must not read for others what they may not.
    ///
    /// # Errors
    /// When no process of that user can be started.
    pub(super) fn open_as_user(
        shim: &ShimProgram,
        path: &Path,
        owner: (u32, u32),
    ) -> anyhow::Result<Self> {
        let mut command = shim.command();
        command
            .arg(COPY_FLAG)
            .arg(path)
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .current_dir("/");
        let child = run_as(&mut command, owner).and_then(|()| command.spawn());
        let child = child.with_context(|| format!("cannot start {shim} as user {}", owner.0))?;
        Ok(Self::ChildProcess(child))
    }

    /// Sends the whole file to `chunks`, and returns its attributes. Blocks.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(super) fn read_all(self, chunks: &Sender<Vec<u8>>) -> anyhow::Result<FileAttributes> {
        match self {
            Self::Direct(mut file) => {
                send_chunks(&mut file, chunks)?;
                Ok(FileAttributes::from_metadata(&file.metadata()?))
            }
            Self::ChildProcess(child) => read_from_child(child, chunks),
        }
    }
}

/// The child prints the file's attributes as one line of JSON, and then its content.
fn read_from_child(mut child: Child, chunks: &Sender<Vec<u8>>) -> anyhow::Result<FileAttributes> {
    let mut attributes_json = String::new();
    let copy_result = child.stdout.take().map_or(Ok(()), |output| {
        let mut output = BufReader::new(output);
        output.read_line(&mut attributes_json)?;
        send_chunks(&mut output, chunks)
    });
    // The child's stdout is closed now, so the child ends even if the receiver of `chunks` stopped early.
    let mut stderr = String::new();
    if let Some(errors) = child.stderr.take() {
        errors.take(1024).read_to_string(&mut stderr)?;
    }
    let status = child.wait()?;
    copy_result?;
    anyhow::ensure!(
        status.success(),
        "the task's user cannot read it: {}",
        stderr.trim()
    );
    serde_json::from_str(&attributes_json).context("nothing is known of its mode")
}

fn send_chunks(from: &mut dyn Read, chunks: &Sender<Vec<u8>>) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    loop {
        let n_read = from.read(&mut buffer)?;
        if n_read == 0 || chunks.blocking_send(buffer[..n_read].to_vec()).is_err() {
            return Ok(());
        }
    }
}
