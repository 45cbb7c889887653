//! The peer clusters of a master. The rules of placed runs are in [`regency_jobs::federation`].
//!
//! A *peer* is another cluster that `--peer-clusters` lists. `home` is this cluster's own name, from `--cluster`. A
//! *link* holds the connections to one peer.
//!
//! | file | runs on | job |
//! |---|---|---|
//! | `file` | | pure: the text of `--peer-clusters` |
//! | `link` | every master | requests to one peer, and its last summary |
//! | `rounds` | the leader | the exchanges about runs |

mod file;
mod link;
mod rounds;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use regency_api::clusters::validate_name;
use regency_auth::Access;
use regency_runtime::sockets::SocketShare;
use regency_runtime::text;
use tokio::sync::watch;

pub(crate) use self::link::PeerLink;
pub(crate) use self::rounds::PeerRounds;
use crate::flags::{MasterFlags, PeerClusterFlags};

const RELOAD_INTERVAL: Duration = Duration::from_millis(500);

/// Failure to read the file. It is comparable, so that two polls can agree on it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum ReadError {
    #[error("is not a regular file")]
    NotAFile,
    #[error("has {bytes} bytes; raise --access-file-bytes-max ({bytes_max})")]
    TooLarge { bytes: u64, bytes_max: u64 },
    #[error("cannot be read: {0}")]
    Io(String),
}

/// The contents of the file that one poll hands to the next.
struct FileContents {
    last_read: Result<String, ReadError>,
    /// The last content that was passed to `apply_content`, even if it was invalid.
    last_applied: Result<String, ReadError>,
}

/// The peers that this master can call.
#[derive(Debug)]
pub(crate) struct PeerClusters {
    pub(crate) home: Option<String>,
    pub(crate) flags: PeerClusterFlags,
    file_bytes_max: u64,
    access: Access,
    sockets: SocketShare,
    links: watch::Sender<BTreeMap<String, Arc<PeerLink>>>,
    /// Set while the file is invalid, and an earlier one is in force.
    file_error: watch::Sender<Option<String>>,
}

impl PeerClusters {
    /// Reads the file, if there is one, and follows its changes.
    pub(crate) fn start(
        flags: &MasterFlags,
        access: &Access,
        sockets: SocketShare,
    ) -> anyhow::Result<Arc<Self>> {
        let clusters = Arc::new(Self {
            home: text::non_blank(flags.cluster.as_deref()).map(str::to_owned),
            flags: flags.clusters.clone(),
            file_bytes_max: flags.security.access.access_file_bytes_max,
            access: access.clone(),
            sockets,
            links: watch::Sender::default(),
            file_error: watch::Sender::default(),
        });
        if let Some(path) = &flags.clusters.peer_clusters {
            let home = clusters.home.as_deref().context(
                "--peer-clusters needs --cluster, the name by which the peers know this one",
            )?;
            validate_name(home)
                .map_err(|reason| anyhow!("with --peer-clusters, --cluster {reason}"))?;
            ensure!(
                !flags.clusters.peer_timeout.is_zero(),
                "--peer-timeout must be above zero"
            );
            let content = clusters.read_file(path);
            clusters.apply_content(path, &content)?;
            regency_runtime::spawn(
                Arc::clone(&clusters).reload_periodically(path.clone(), content),
            );
        }
        Ok(clusters)
    }

    pub(crate) fn link(&self, name: &str) -> Option<Arc<PeerLink>> {
        self.links.borrow().get(name).cloned()
    }

    /// The links to all peers, sorted by name.
    pub(crate) fn links(&self) -> Vec<Arc<PeerLink>> {
        self.links.borrow().values().cloned().collect()
    }

    /// The names of this cluster and of the peers that it can call.
    pub(crate) fn names(&self) -> Vec<String> {
        self.home
            .iter()
            .chain(self.links.borrow().keys())
            .cloned()
            .collect()
    }

    /// A notice for operators, with the name of its runbook.
    pub(crate) fn notice(&self) -> Option<(&'static str, String)> {
        let error = self.file_error.borrow().clone()?;
        Some((
            "peer-clusters-invalid",
            format!("{error}; the last valid file stays in force"),
        ))
    }

    /// The notices about the certificates that are used for peers.
    pub(crate) fn tls_notices(&self, wall_ms: u64) -> Vec<(&'static str, String)> {
        self.links()
            .iter()
            .flat_map(|link| link.tls_notices(wall_ms))
            .collect()
    }

    fn read_file(&self, path: &Path) -> Result<String, ReadError> {
        match path.metadata() {
            Ok(file) if !file.is_file() => Err(ReadError::NotAFile),
            Ok(file) if file.len() > self.file_bytes_max => Err(ReadError::TooLarge {
                bytes: file.len(),
                bytes_max: self.file_bytes_max,
            }),
            _ => text::read_file(path).map_err(|error| ReadError::Io(error.to_string())),
        }
    }

    /// Applies the file's content if all of it is valid. A peer whose entry is unchanged keeps its connections.
    fn apply_content(
        &self,
        path: &Path,
        content: &Result<String, ReadError>,
    ) -> anyhow::Result<()> {
        let home = self.home.as_deref().unwrap_or_default();
        let invalid = |reason: String| anyhow!("--peer-clusters {}: {reason}", path.display());
        let folder = path.parent().unwrap_or(path);
        let text = content
            .as_ref()
            .map_err(|error| invalid(error.to_string()))?;
        let entries =
            file::parse(text, home, folder).map_err(|error| invalid(error.to_string()))?;
        let mut links = BTreeMap::new();
        // A peer without addresses gets no link: it may call this cluster, but cannot be called.
        for entry in entries.iter().filter(|it| !it.masters.is_empty()) {
            let link = match self.link(&entry.name).filter(|link| link.entry == *entry) {
                Some(link) => link,
                None => PeerLink::open(entry, home, &self.flags, self.sockets.clone())
                    .map_err(|error| invalid(format!("peer '{}': {error:#}", entry.name)))?,
            };
            links.insert(entry.name.clone(), link);
        }
        self.access
            .set_peer_clusters(entries.into_iter().map(|it| it.name).collect());
        self.links.send_replace(links);
        Ok(())
    }

    async fn reload_periodically(
        self: Arc<Self>,
        path: PathBuf,
        content: Result<String, ReadError>,
    ) {
        let mut contents = FileContents {
            last_read: content.clone(),
            last_applied: content,
        };
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let clusters = Arc::clone(&self);
            let path = path.clone();
            let poll = regency_runtime::spawn_blocking(move || clusters.poll_file(&path, contents));
            match poll.await {
                Ok(updated) => contents = updated,
                Err(error) => {
                    return self.record_reload(Err(anyhow!(
                        "--peer-clusters is no longer reloaded: {error}"
                    )));
                }
            }
        }
    }

    /// Polls the file. New content is loaded once two polls agree on it, since it may be partly written. Invalid
    /// content is retried, because a certificate that it names may appear later.
    fn poll_file(&self, path: &Path, mut contents: FileContents) -> FileContents {
        let content = self.read_file(path);
        let is_stable = content == contents.last_read;
        let has_file_error = || self.file_error.borrow().is_some();
        if is_stable && (content != contents.last_applied || has_file_error()) {
            self.record_reload(self.apply_content(path, &content));
            contents.last_applied = contents.last_read;
        }
        contents.last_read = content;
        contents
    }

    fn record_reload(&self, result: anyhow::Result<()>) {
        let error = result.err().map(|it| it.to_string());
        let is_new = self.file_error.send_replace(error.clone()) != error;
        match error {
            None => tracing::info!("peer clusters reloaded"),
            Some(error) if is_new => tracing::warn!(error, "cannot reload peer clusters"),
            // The same error was logged before.
            Some(_) => {}
        }
    }
}
