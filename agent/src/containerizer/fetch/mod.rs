//! The fetcher: downloads or copies the `uris` of a command into its sandbox.
//!
//! * `source`: parses a URI into its source and its file name.
//! * `reader`: reads files of the host. `target`: writes a file within the size limit.
//! * `cache`: keeps files for later tasks.
//! * `archive`: extracts archives. `sandbox`: creates files in the sandbox and sets their owner.
//!
//! Progress is logged to the sandbox's `stderr`, as Mesos' fetcher does.

mod archive;
mod cache;
mod reader;
mod sandbox;
mod source;
mod target;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use cap_std::fs::{Dir, Permissions, PermissionsExt};
use regency_tls::foreign::{self, ServerRefusal};
use regency_wire::v1::command_info::Uri;

use crate::containerizer::launcher::ShimProgram;
use crate::metrics;
use crate::os::file_attributes::{FileAttributes, umask};
use crate::shim::protocol::sandbox_path::SandboxPath;
use crate::state::steps::StepPermits;
use archive::Unpacking;
use cache::{Cache, CacheKey};
use reader::HostFileReader;
use sandbox::{chown_all, create, log_to_stderr};
use source::{FetchItem, FetchSource};
use target::DownloadFile;

/// Limit of tasks whose files are fetched concurrently; more would only share the same network and disk.
const FETCHING_MAX: usize = 16;
/// A task whose files take longer lets the next begin.
const PERMIT_TIME_MAX: Duration = Duration::from_secs(30);
/// The timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Mode of an executable.
const EXECUTABLE_MODE: u32 = 0o755;

/// The settings of the fetcher.
#[derive(Debug, Clone)]
pub(crate) struct FetcherSettings {
    /// The directory of cached files.
    pub(crate) cache_dir: PathBuf,
    /// Most bytes of all cached files.
    pub(crate) cache_bytes_max: u64,
    /// Most bytes of one file, and of what one archive holds.
    pub(crate) bytes_max: u64,
    /// A download without a single byte for this long has failed.
    pub(crate) stall_timeout: Duration,
    /// Relative paths begin here.
    pub(crate) home: Option<PathBuf>,
}

/// The sandbox that files are fetched into, and their owner.
#[derive(Debug, Clone)]
pub(crate) struct Destination {
    pub(crate) sandbox: SandboxPath,
    /// User and group, when they are not the agent's.
    pub(crate) owner: Option<(u32, u32)>,
}

/// Fetches for all tasks of this agent.
#[derive(Debug)]
pub(crate) struct Fetcher {
    settings: FetcherSettings,
    /// The program that reads files in the name of other users.
    shim: ShimProgram,
    http: reqwest::Client,
    cache: Arc<Cache>,
    permits: StepPermits,
}

impl Fetcher {
    /// # Errors
    /// When the cache directory cannot be used, or there is no TLS.
    pub(crate) fn new(settings: FetcherSettings, shim: ShimProgram) -> anyhow::Result<Self> {
        let folder = settings.cache_dir.clone();
        let cache = Cache::open(folder, settings.cache_bytes_max).with_context(|| {
            format!(
                "cannot use --fetcher-cache-dir {}",
                settings.cache_dir.display()
            )
        })?;
        let http = reqwest::Client::builder()
            .use_preconfigured_tls(foreign::client_config())
            // The server may close an idle connection just as it is used again.
            .pool_max_idle_per_host(0)
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(settings.stall_timeout)
            .build()
            .context("cannot make a client for downloads")?;
        Ok(Self {
            settings,
            shim,
            http,
            cache: Arc::new(cache),
            permits: StepPermits::new(FETCHING_MAX, PERMIT_TIME_MAX),
        })
    }

    /// Fetches all `uris` into the sandbox, in order. If the future is dropped, the files fetched so far remain.
    ///
    /// # Errors
    /// If a URI cannot be fetched; the error names it.
    pub(crate) async fn fetch(
        &self,
        uris: &[Uri],
        destination: &Destination,
    ) -> anyhow::Result<()> {
        if uris.is_empty() {
            return Ok(());
        }
        let _permit = self.permits.acquire().await;
        let sandbox = destination
            .sandbox
            .open()
            .with_context(|| format!("cannot open {}", destination.sandbox.joined().display()))?;
        let sandbox = Arc::new(sandbox);
        let mut outcome = Ok(());
        for uri in uris {
            log_to_stderr(&sandbox, &format!("Fetching {}", uri.value));
            outcome = self.fetch_one(uri, &sandbox, destination).await;
            let result = result_label(&outcome);
            ::metrics::counter!(metrics::FETCHES_TOTAL, metrics::RESULT => result).increment(1);
            if let Err(error) = &outcome {
                log_to_stderr(
                    &sandbox,
                    &format!("Failed to fetch {}: {error:#}", uri.value),
                );
                break;
            }
        }
        let result = result_label(&outcome);
        ::metrics::counter!(metrics::SANDBOX_FETCHES_TOTAL, metrics::RESULT => result).increment(1);
        // The owner is set after a failure too, since people read the log as the task's user.
        if let Some(owner) = destination.owner {
            let sandbox = Arc::clone(&sandbox);
            tokio::task::spawn_blocking(move || chown_all(&sandbox, owner))
                .await?
                .context("cannot give the fetched files to the task's user")?;
        }
        outcome
    }

    async fn fetch_one(
        &self,
        uri: &Uri,
        sandbox: &Arc<Dir>,
        destination: &Destination,
    ) -> anyhow::Result<()> {
        let failure = || format!("Failed to fetch '{}'", uri.value);
        let item = FetchItem::parse(uri, self.settings.home.as_deref()).with_context(failure)?;
        let cached = if uri.cache.unwrap_or(false) {
            self.fetch_through_cache(&item, sandbox, destination)
                .await
                .with_context(failure)?
        } else {
            None
        };
        match (cached, &item.unpacking) {
            // As in Mesos, the sandbox gets no copy of a cached archive itself.
            (Some((file, _)), Some(unpacking)) => {
                self.extract(file, unpacking, &item.name, sandbox).await?;
            }
            (Some((file, attributes)), None) => {
                self.copy_from_cache(file, attributes, &item, sandbox)
                    .await
                    .with_context(failure)?;
            }
            (None, unpacking) => {
                let file = self
                    .fetch_into_sandbox(&item, sandbox, destination)
                    .await
                    .with_context(failure)?;
                if let Some(unpacking) = unpacking {
                    self.extract(file, unpacking, &item.name, sandbox).await?;
                }
            }
        }
        if uri.executable.unwrap_or(false) {
            sandbox.set_permissions(&item.name, Permissions::from_mode(EXECUTABLE_MODE))?;
        }
        Ok(())
    }

    async fn extract(
        &self,
        file: File,
        unpacking: &Unpacking,
        name: &Path,
        sandbox: &Arc<Dir>,
    ) -> anyhow::Result<()> {
        let unpacking = unpacking.clone();
        let dir = Arc::clone(sandbox);
        let bytes_max = self.settings.bytes_max;
        tokio::task::spawn_blocking(move || archive::unpack(&unpacking, file, &dir, bytes_max))
            .await?
            .with_context(|| format!("Failed to extract '{}'", name.display()))?;
        log_to_stderr(sandbox, &format!("Extracted {}", name.display()));
        Ok(())
    }

    /// Returns the cached file and its attributes, fetching it first if needed. `None` if it does not fit into the
    /// cache.
    async fn fetch_through_cache(
        &self,
        item: &FetchItem,
        sandbox: &Dir,
        destination: &Destination,
    ) -> anyhow::Result<Option<(File, Option<FileAttributes>)>> {
        let key = CacheKey {
            owner: destination.owner,
            uri: item.uri.value.clone(),
        };
        let lock = self.cache.entry_lock(&key);
        let _guard = lock.lock().await;
        if let Some(hit) = self.cache.find(&key) {
            log_to_stderr(sandbox, "Found it in the cache");
            return Ok(Some(hit));
        }
        let (cache_entry, file) = self
            .cache
            .create_pending(key)
            .context("cannot write in the cache")?;
        let mut target = DownloadFile {
            file,
            bytes: 0,
            bytes_max: self.settings.bytes_max,
            cache_entry: Some(cache_entry),
            was_cache_full: false,
        };
        let attributes = match self.transfer(item, &mut target, destination).await {
            Ok(attributes) => attributes,
            Err(_) if target.was_cache_full => {
                log_to_stderr(sandbox, "The cache has no room for it");
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let file = rewound(target.file)?;
        if let Some(cache_entry) = target.cache_entry {
            cache_entry.commit(attributes);
        }
        Ok(Some((file, attributes)))
    }

    /// Fetches a file directly into the sandbox.
    async fn fetch_into_sandbox(
        &self,
        item: &FetchItem,
        sandbox: &Dir,
        destination: &Destination,
    ) -> anyhow::Result<File> {
        let mut target = DownloadFile {
            file: create(sandbox, &item.name)?,
            bytes: 0,
            bytes_max: self.settings.bytes_max,
            cache_entry: None,
            was_cache_full: false,
        };
        if let Some(attributes) = self.transfer(item, &mut target, destination).await? {
            attributes.apply_to(&target.file, umask())?;
        }
        let text = format!("Fetched {} ({} bytes)", item.name.display(), target.bytes);
        log_to_stderr(sandbox, &text);
        Ok(rewound(target.file)?)
    }

    /// Copies a file from the cache into the sandbox.
    async fn copy_from_cache(
        &self,
        mut file: File,
        attributes: Option<FileAttributes>,
        item: &FetchItem,
        sandbox: &Dir,
    ) -> anyhow::Result<()> {
        let mut target = create(sandbox, &item.name)?;
        let copy = move || {
            let bytes = io::copy(&mut file, &mut target)?;
            if let Some(attributes) = attributes {
                attributes.apply_to(&target, umask())?;
            }
            io::Result::Ok(bytes)
        };
        let bytes = tokio::task::spawn_blocking(copy).await??;
        let text = format!("Copied {} ({bytes} bytes)", item.name.display());
        log_to_stderr(sandbox, &text);
        Ok(())
    }

    /// Downloads or copies a file. Returns its attributes if the source is local.
    async fn transfer(
        &self,
        item: &FetchItem,
        target: &mut DownloadFile,
        destination: &Destination,
    ) -> anyhow::Result<Option<FileAttributes>> {
        match &item.source {
            FetchSource::Web(url) => self.download(url.clone(), target).await.map(|()| None),
            FetchSource::File(path) => {
                let reader = match destination.owner {
                    None => HostFileReader::open_as_agent(path)?,
                    Some(owner) => HostFileReader::open_as_user(&self.shim, path, owner)?,
                };
                target.copy(reader).await.map(Some)
            }
        }
    }

    async fn download(&self, url: reqwest::Url, target: &mut DownloadFile) -> anyhow::Result<()> {
        let response = self.http.get(url).send().await.map_err(download_error)?;
        let mut response = response.error_for_status().map_err(download_error)?;
        if let Some(bytes) = response.content_length() {
            target.check_size(bytes)?;
        }
        while let Some(chunk) = response.chunk().await.map_err(download_error)? {
            // This blocking write goes to the page cache. A disk that blocks holds up one download and little else.
            target.write(&chunk)?;
        }
        Ok(())
    }
}

fn result_label(outcome: &anyhow::Result<()>) -> &'static str {
    if outcome.is_ok() {
        "succeeded"
    } else {
        "failed"
    }
}

/// An error of a download without the address, which the message names already.
fn download_error(error: reqwest::Error) -> anyhow::Error {
    if let Some(refusal) = ServerRefusal::find(&error) {
        return refusal.clone().into();
    }
    let is_timeout = error.is_timeout();
    let error = anyhow::Error::from(error.without_url());
    if is_timeout {
        error.context("the server said nothing for too long (--fetcher-stall-timeout)")
    } else {
        error
    }
}

fn rewound(mut file: File) -> io::Result<File> {
    io::Seek::rewind(&mut file)?;
    Ok(file)
}
