//! The TLS of one process.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustls::pki_types::UnixTime;

use crate::material::Material;
use crate::plain::PlainPeers;
use crate::{Acceptor, Connector, Expected, Files, Identity, Mode, Port, Status, TlsError, reload};

/// How long a handshake may take unless a flag says otherwise.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Failed handshakes of one kind are logged this often at most: strangers must not fill the log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Mode, certificate and CAs of a process. The default is off. Clones share everything; a thread follows
/// changes of the files until the last one is dropped.
#[derive(Debug, Clone, Default)]
pub struct Tls(pub(crate) Option<Arc<Shared>>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) mode: Mode,
    pub(crate) handshake_timeout: Duration,
    pub(crate) plain: PlainPeers,
    loaded: Mutex<Loaded>,
    logged: Mutex<Vec<(&'static str, Instant)>>,
}

#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) material: Arc<Material>,
    /// Why the files as they are now are not in use.
    pub(crate) invalid: Option<TlsError>,
}

impl Tls {
    /// TLS of a framework or tool.
    ///
    /// # Errors
    /// When a file cannot be used.
    pub fn client(mode: Mode, files: Files) -> Result<Self, TlsError> {
        Self::load(mode, files, None, HANDSHAKE_TIMEOUT)
    }

    pub(crate) fn load(
        mode: Mode,
        files: Files,
        role: Option<Expected>,
        handshake_timeout: Duration,
    ) -> Result<Self, TlsError> {
        if mode == Mode::Off {
            return Ok(Self::default());
        }
        let contents = files.read()?;
        let material = Arc::new(Material::new(&contents, role, now())?);
        let shared = Arc::new(Shared {
            mode,
            handshake_timeout,
            plain: PlainPeers::default(),
            loaded: Mutex::new(Loaded {
                material,
                invalid: None,
            }),
            logged: Mutex::default(),
        });
        reload::start(&shared, files, role, contents).map_err(TlsError::internal)?;
        Ok(Self(Some(shared)))
    }

    /// Whether TLS is off, offered or required.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.0.as_ref().map_or(Mode::Off, |shared| shared.mode)
    }

    /// Whom the own certificate names.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        Some(self.0.as_ref()?.material().name()?.identity.clone())
    }

    /// What operators are shown.
    #[must_use]
    pub fn status(&self) -> Status {
        self.0.as_deref().map(Shared::status).unwrap_or_default()
    }

    /// For the connections that are made to `port`.
    #[must_use]
    pub fn acceptor(&self, port: Port) -> Acceptor {
        Acceptor {
            tls: self.clone(),
            port,
        }
    }

    /// For connections to whoever is `expected`.
    #[must_use]
    pub fn connector(&self, expected: Expected) -> Connector {
        Connector {
            tls: self.clone(),
            expected,
        }
    }

    /// Lists a plain caller of [`Port::AgentHttp`], where only a request tells whether it may stay plain.
    pub fn note_plain(&self, peer: IpAddr) {
        if let Some(shared) = &self.0 {
            drop(shared.plain.incoming(Port::AgentHttp, peer));
        }
    }
}

impl Shared {
    pub(crate) fn loaded(&self) -> MutexGuard<'_, Loaded> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn material(&self) -> Arc<Material> {
        Arc::clone(&self.loaded().material)
    }

    pub(crate) fn status(&self) -> Status {
        let loaded = self.loaded();
        let own = loaded.material.own.as_ref();
        Status {
            mode: self.mode,
            identity: loaded.material.name().map(|name| name.uri()),
            expires_ms: own.map(|own| own.certificate.not_after * 1000),
            ca_expires_ms: own.and_then(|own| Some(own.ca_not_after? * 1000)),
            trusted_cas: loaded.material.trust.cas().len(),
            files_invalid: loaded.invalid.as_ref().map(ToString::to_string),
            plain_peers: self.plain.list(Instant::now()),
        }
    }

    /// Whether a failure of this kind is due to be logged again.
    pub(crate) fn may_log(&self, kind: &'static str) -> bool {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|(_, at)| at.elapsed() < LOG_INTERVAL);
        let due = logged.iter().all(|(known, _)| *known != kind);
        if due {
            logged.push((kind, Instant::now()));
        }
        due
    }
}

/// Seconds since 1970, by the clock that rustls uses.
pub(crate) fn now() -> u64 {
    UnixTime::now().as_secs()
}
