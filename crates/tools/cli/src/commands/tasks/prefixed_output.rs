//! The output of one task among several: whole lines, each behind the name of the task.

use std::io::{self, IsTerminal, Write};

use regency_operator::OperatorClient;
use regency_telemetry::printable;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::watch;

use super::sandbox::{CopyError, Sandbox, SandboxReader};
use crate::commands::execute::print_to_stderr;

/// An unfinished line of this length is printed as if it had ended.
const LINE_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 64 << 10;

pub(crate) struct PrefixedOutput {
    pub(crate) client: OperatorClient,
    pub(crate) sandbox: Sandbox,
    pub(crate) name: String,
    /// The number of existing lines to begin with; all without it.
    pub(crate) tail: Option<usize>,
}

impl PrefixedOutput {
    /// Copies stdout and stderr to those of this process, until there is nothing new after `has_ended` is true.
    /// Returns false, after a warning, if the sandbox cannot be read.
    pub(crate) async fn copy(self, has_ended: watch::Receiver<bool>) -> anyhow::Result<bool> {
        let result = tokio::try_join!(
            self.copy_file("stdout", io::stdout, has_ended.clone()),
            self.copy_file("stderr", io::stderr, has_ended)
        );
        if let Err(error @ CopyError::Unreadable { .. }) = result {
            print_to_stderr(format!("warning: {}: {error}", self.name))?;
            return Ok(false);
        }
        result?;
        Ok(true)
    }

    async fn copy_file<W: Write + IsTerminal + 'static>(
        &self,
        file: &str,
        stream: fn() -> W,
        has_ended: watch::Receiver<bool>,
    ) -> Result<(), CopyError> {
        let reader = SandboxReader::new(&self.client, &self.sandbox, file);
        let reader = reader
            .skip_to_last_lines(self.tail)
            .await?
            .filtered_if_terminal(&stream());
        let (sink, source) = tokio::io::duplex(LINE_BYTES_MAX);
        let writing = async {
            self.write_lines(source, stream)
                .await
                .map_err(CopyError::Closed)
        };
        tokio::try_join!(reader.copy(has_ended, sink), writing).map(drop)
    }

    async fn write_lines<W: Write + 'static>(
        &self,
        mut source: impl AsyncRead + Unpin,
        stream: fn() -> W,
    ) -> io::Result<()> {
        let prefix = format!("{} | ", printable(&self.name));
        let mut pending = Vec::new();
        loop {
            pending.reserve(READ_BYTES);
            let is_end = source.read_buf(&mut pending).await? == 0;
            let lines = take_lines(&mut pending, &prefix, is_end);
            // One call holds the lock of the stream, so the lines of tasks do not mix.
            tokio::task::spawn_blocking(move || stream().write_all(&lines)).await??;
            if is_end {
                return Ok(());
            }
        }
    }
}

/// Removes the complete lines from `pending`, and returns each behind the prefix.
fn take_lines(pending: &mut Vec<u8>, prefix: &str, is_end: bool) -> Vec<u8> {
    let mut output = Vec::new();
    for line in std::mem::take(pending).split_inclusive(|byte| *byte == b'\n') {
        let ends_anyway = is_end || line.len() >= LINE_BYTES_MAX;
        match line.strip_suffix(b"\n") {
            Some(text) => output.extend([prefix.as_bytes(), text, b"\n"].concat()),
            None if ends_anyway => output.extend([prefix.as_bytes(), line, b"\n"].concat()),
            None => pending.extend(line),
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_line_waits_for_its_end_or_that_of_the_task() {
        let mut pending = b"a\n\nb".to_vec();
        assert_eq!(take_lines(&mut pending, "> ", false), b"> a\n> \n");
        pending.push(0xff);
        assert_eq!(take_lines(&mut pending, "> ", true), b"> b\xff\n");
        assert_eq!(take_lines(&mut pending, "> ", true), b"");
    }
}
