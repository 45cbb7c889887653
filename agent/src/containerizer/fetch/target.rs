//! The file that a download or copy is written to, with its size limit.

use std::fs::File;
use std::io::Write;

use super::cache::PendingFile;
use super::reader::HostFileReader;
use crate::metrics;
use crate::os::file_attributes::FileAttributes;

/// A file that is being fetched.
pub(super) struct DownloadFile {
    pub(super) file: File,
    pub(super) bytes: u64,
    pub(super) bytes_max: u64,
    /// Set if the file is in the cache.
    pub(super) cache_entry: Option<PendingFile>,
    /// Whether a write failed because the cache was full.
    pub(super) was_cache_full: bool,
}

impl DownloadFile {
    /// Fails if a file of this total size would exceed the limit.
    pub(super) fn check_size(&self, bytes: u64) -> anyhow::Result<()> {
        anyhow::ensure!(
            bytes <= self.bytes_max,
            "it has more bytes than --fetcher-max-bytes of the agent allows ({})",
            self.bytes_max
        );
        Ok(())
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let more = bytes.len() as u64;
        self.check_size(self.bytes.saturating_add(more))?;
        if let Some(cache_entry) = &mut self.cache_entry
            && !cache_entry.try_reserve(more)
        {
            self.was_cache_full = true;
            anyhow::bail!("the cache has no room for it");
        }
        self.file.write_all(bytes)?;
        self.bytes += more;
        ::metrics::counter!(metrics::FETCHED_BYTES_TOTAL).increment(more);
        Ok(())
    }

    pub(super) async fn copy(&mut self, reader: HostFileReader) -> anyhow::Result<FileAttributes> {
        // The blocking thread only reads. The file stays here, so that it can be dropped when the fetch is cancelled.
        let (chunks, mut read) = tokio::sync::mpsc::channel::<Vec<u8>>(4);
        let reading = tokio::task::spawn_blocking(move || reader.read_all(&chunks));
        while let Some(chunk) = read.recv().await {
            self.write(&chunk)?;
        }
        reading.await?
    }
}
