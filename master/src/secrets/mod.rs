//! The secrets of apps and jobs (docs/adr/0072).
//!
//! | file | job |
//! |---|---|
//! | `keyring` | pure: keys and encryption |
//! | [`store`] | pure: the documents |
//! | [`delivery`] | pure: from names to values in a task for its agent, and back |
//! | this one | the key file |

pub(crate) mod delivery;
mod error;
mod keyring;
pub(crate) mod store;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use regency_state::State;
use tokio::sync::{Mutex, watch};

pub(crate) use self::keyring::Keyring;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The keys of `--secrets-key-file`. The default has none.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyFile {
    /// Locked during a reload, so that an earlier read never replaces a later one.
    path: Option<Arc<Mutex<PathBuf>>>,
    loaded: watch::Sender<LoadedKeys>,
}

#[derive(Debug, Default)]
struct LoadedKeys {
    keyring: Arc<Keyring>,
    /// The reason why the file's present content is not in use.
    error: Option<String>,
}

fn read_keyring(path: &Path) -> anyhow::Result<Arc<Keyring>> {
    let text = regency_runtime::text::read_file(path).map_err(anyhow::Error::from);
    let keyring = text.and_then(|it| Keyring::parse(&it).map_err(|reason| anyhow!(reason)));
    keyring
        .map(Arc::new)
        .with_context(|| format!("cannot use --secrets-key-file {}", path.display()))
}

impl KeyFile {
    /// Reads the file, and follows its changes on the current runtime.
    pub(crate) fn open(path: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = path else {
            return Ok(Self::default());
        };
        let file = Self {
            path: Some(Arc::new(Mutex::new(path.to_owned()))),
            loaded: watch::Sender::new(LoadedKeys {
                keyring: read_keyring(path)?,
                error: None,
            }),
        };
        regency_runtime::spawn(file.clone().reload_periodically());
        Ok(file)
    }

    async fn reload_periodically(self) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            self.reload().await;
        }
    }

    /// Reads the file now. If that fails, the previous keys stay, and [`Self::error`] has the reason.
    pub(crate) async fn reload(&self) {
        let Some(path) = &self.path else { return };
        let path_guard = path.lock().await;
        let path = path_guard.clone();
        let result = regency_runtime::spawn_blocking(move || read_keyring(&path))
            .await
            .map_err(anyhow::Error::from)
            .flatten();
        self.loaded.send_modify(|keys| match result {
            Ok(keyring) => {
                *keys = LoadedKeys {
                    keyring,
                    error: None,
                }
            }
            Err(error) => keys.error = Some(format!("{error:#}; the previous keys stay in use")),
        });
    }

    pub(crate) fn keyring(&self) -> Arc<Keyring> {
        Arc::clone(&self.loaded.borrow().keyring)
    }

    pub(crate) fn error(&self) -> Option<String> {
        self.loaded.borrow().error.clone()
    }

    /// The notice for operators if this master, now or after a restart, could not launch tasks with some secret.
    pub(crate) fn notice(&self, state: &State) -> Option<(&'static str, String)> {
        let keyring = self.keyring();
        let secret_error = |name: &str| {
            let result =
                store::find(state, name).and_then(|secret| keyring.check(name, &secret.value));
            result.err().map(|error| error.to_string())
        };
        let reason = self
            .error()
            .or_else(|| store::names(state).find_map(secret_error))?;
        Some(("secret-unreadable", reason))
    }
}
