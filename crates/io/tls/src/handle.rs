//! The `Tls` handle: the settings and loaded certificates that all connections of a process share.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustls::pki_types::{CertificateDer, UnixTime};

use crate::certified_peers::CertifiedPeers;
use crate::material::TlsMaterial;
use crate::plain_peers::PlainPeers;
use crate::stream::RevocationState;
use crate::trust::CertificateUsage;
use crate::{
    Acceptor, Connector, Expected, Files, Identity, Mode, Port, RenewalStatus, Status, TlsError,
    reload,
};

/// The default timeout of a handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between log lines about failed handshakes of one kind, so that peers cannot flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Mode, certificate and CAs of a process. The default is off. Clones share everything; a thread follows
/// changes of the files until the last one is dropped.
#[derive(Debug, Clone, Default)]
pub struct Tls {
    /// `None` if TLS is off.
    pub(crate) shared: Option<Arc<SharedTlsState>>,
}

/// The TLS settings, which are fixed while a process runs.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) mode: Mode,
    pub(crate) files: Files,
    pub(crate) crl: Option<PathBuf>,
    /// The identity that a master's or agent's own certificate must have; `None` for clients.
    pub(crate) required_identity: Option<Expected>,
    /// Whether HTTP ports require a client certificate.
    pub(crate) requires_client_certificate: bool,
    pub(crate) handshake_timeout: Duration,
}

impl Settings {
    pub(crate) const fn is_master_or_agent(&self) -> bool {
        self.required_identity.is_some()
    }
}

/// The state that all clones of a [`Tls`] and its reload thread share.
#[derive(Debug)]
pub(crate) struct SharedTlsState {
    pub(crate) settings: Settings,
    /// The peers that connect without TLS.
    pub(crate) plain_peers: PlainPeers,
    /// The certificates of connected peers, kept so that a revocation can close their connections.
    pub(crate) certified_peers: CertifiedPeers,
    loaded: Mutex<LoadedFiles>,
    /// The kinds of failure that were logged recently, each with the time of its log line.
    logged: Mutex<Vec<(&'static str, Instant)>>,
}

/// The certificates in use, and the outcome of the last reload.
#[derive(Debug)]
pub(crate) struct LoadedFiles {
    pub(crate) material: Arc<TlsMaterial>,
    /// The reason why the current files are not in use.
    pub(crate) reload_error: Option<TlsError>,
    renewal: RenewalStatus,
}

impl Tls {
    /// TLS of a framework or tool.
    ///
    /// # Errors
    /// When a file cannot be used.
    pub fn client(mode: Mode, files: Files) -> Result<Self, TlsError> {
        Self::load(Settings {
            mode,
            files,
            crl: None,
            required_identity: None,
            requires_client_certificate: false,
            handshake_timeout: HANDSHAKE_TIMEOUT,
        })
    }

    pub(crate) fn load(settings: Settings) -> Result<Self, TlsError> {
        if settings.mode == Mode::Off {
            return Ok(Self::default());
        }
        let contents = settings.files.read(settings.crl.as_deref())?;
        let material = Arc::new(TlsMaterial::new(
            &contents,
            settings.required_identity,
            now_seconds(),
        )?);
        let shared = Arc::new(SharedTlsState {
            settings,
            plain_peers: PlainPeers::default(),
            certified_peers: CertifiedPeers::default(),
            loaded: Mutex::new(LoadedFiles {
                material,
                reload_error: None,
                renewal: RenewalStatus::Manual,
            }),
            logged: Mutex::default(),
        });
        reload::start(&shared, contents).map_err(TlsError::internal)?;
        Ok(Self {
            shared: Some(shared),
        })
    }

    /// Whether TLS is off, offered or required.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.shared
            .as_ref()
            .map_or(Mode::Off, |shared| shared.settings.mode)
    }

    /// Returns the identity in this process' certificate.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        Some(
            self.shared
                .as_ref()?
                .material()
                .own_identity()?
                .identity
                .clone(),
        )
    }

    /// The status that is reported to operators.
    #[must_use]
    pub fn status(&self) -> Status {
        self.shared
            .as_deref()
            .map(SharedTlsState::status)
            .unwrap_or_default()
    }

    /// Sets the status of the renewal, which decides the warnings about this process's certificate.
    pub fn set_renewal(&self, renewal: RenewalStatus) {
        if let Some(shared) = &self.shared {
            shared.loaded().renewal = renewal;
        }
    }

    /// For the connections that are made to `port`.
    #[must_use]
    pub fn acceptor(&self, port: Port) -> Acceptor {
        Acceptor {
            tls: self.clone(),
            port,
        }
    }

    /// For connections to servers with the `expected` identity.
    #[must_use]
    pub fn connector(&self, expected: Expected) -> Connector {
        Connector {
            tls: self.clone(),
            expected,
        }
    }

    /// Records a plaintext peer of [`Port::AgentHttp`], where only the request shows whether plaintext is allowed.
    pub fn note_plain(&self, peer: IpAddr) {
        if let Some(shared) = &self.shared {
            // The guard stands for an open connection. The peer stays listed for a while after it is dropped.
            drop(shared.plain_peers.track_incoming(Port::AgentHttp, peer));
        }
    }
}

impl SharedTlsState {
    pub(crate) fn loaded(&self) -> MutexGuard<'_, LoadedFiles> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn material(&self) -> Arc<TlsMaterial> {
        Arc::clone(&self.loaded().material)
    }

    pub(crate) fn status(&self) -> Status {
        let loaded = self.loaded();
        let own = loaded.material.own.as_ref();
        let lists = &loaded.material.trust.revocations;
        let next_update = lists.iter().filter_map(|list| list.next_update).min();
        Status {
            mode: self.settings.mode,
            identity: loaded.material.own_identity().map(|name| name.uri()),
            expires_ms: own.map(|own| own.certificate.not_after * 1000),
            ca_expires_ms: own.and_then(|own| Some(own.ca_not_after? * 1000)),
            trusted_cas: loaded.material.trust.cas().count(),
            revoked_certificates: lists.iter().map(|list| list.revoked.len()).sum(),
            crl_next_update_ms: next_update.map(|at| at * 1000),
            files_invalid: loaded.reload_error.as_ref().map(ToString::to_string),
            plain_peers: self.plain_peers.list(Instant::now()),
            renewal: loaded.renewal.clone(),
        }
    }

    /// Starts to watch for the revocation of the certificates that a peer presented in its handshake.
    pub(crate) fn watch_revocation(
        &self,
        chain: &[CertificateDer<'static>],
        usage: CertificateUsage,
    ) -> RevocationState {
        let receiver = self.certified_peers.add(chain, usage, now_seconds());
        // The revocation lists may have been reloaded during the handshake.
        let is_revoked = self
            .material()
            .trust
            .is_revoked(chain, usage, now_seconds());
        if is_revoked {
            RevocationState::Revoked
        } else {
            RevocationState::Watched(receiver)
        }
    }

    /// Calls `log`, unless a failure of this kind was logged within [`LOG_INTERVAL`].
    pub(crate) fn log_rate_limited(&self, kind: &'static str, log: impl FnOnce()) {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|(_, at)| at.elapsed() < LOG_INTERVAL);
        let is_due = logged.iter().all(|(logged_kind, _)| *logged_kind != kind);
        if is_due {
            logged.push((kind, Instant::now()));
            drop(logged);
            log();
        }
    }
}

/// Seconds since 1970, by the clock that rustls uses.
pub(crate) fn now_seconds() -> u64 {
    UnixTime::now().as_secs()
}
