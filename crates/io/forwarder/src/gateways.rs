//! The gateways that agents have requested. They are stored, since containers outlive agent and discovery.
//!
//! A *gateway* is this machine's address on a bridge network of Docker. Containers there cannot reach the host's
//! loopback, so the forwarder listens on the gateway too.

use std::collections::BTreeMap;
use std::io;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use regency_runtime::files::write_atomically;

use crate::link::Gateway;
use crate::metrics;

const FILE: &str = "gateways.json";
/// A gateway is forgotten when the machine has lacked its address for this long.
const RETENTION: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on gateway {0}: --forward-max-gateways is {1}")]
pub(crate) struct TooManyGateways(Gateway, usize);

pub(crate) struct Gateways {
    path: PathBuf,
    count_max: usize,
    /// The time at which each gateway was last loaded, requested, or found among the addresses of this machine.
    last_seen: BTreeMap<Gateway, Instant>,
    /// The content of the file.
    saved: Vec<Gateway>,
    save_error: Option<io::Error>,
}

impl Gateways {
    pub(crate) fn load(work_dir: &Path, count_max: usize) -> Self {
        let path = work_dir.join(FILE);
        let saved = read(&path).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "cannot read gateways; agents will request them again");
            Vec::new()
        });
        Self {
            path,
            count_max,
            last_seen: saved.iter().map(|&it| (it, Instant::now())).collect(),
            saved,
            save_error: None,
        }
    }

    pub(crate) fn list(&self) -> Vec<Gateway> {
        self.last_seen.keys().copied().collect()
    }

    /// Adds a gateway, and returns whether it is new. It replaces those that it overlaps, whose networks Docker has
    /// removed.
    pub(crate) fn insert(&mut self, gateway: Gateway) -> Result<bool, TooManyGateways> {
        let is_new = !self.last_seen.contains_key(&gateway);
        self.last_seen.retain(|other, _| !other.overlaps(gateway));
        if is_new && self.last_seen.len() >= self.count_max {
            return Err(TooManyGateways(gateway, self.count_max));
        }
        self.last_seen.insert(gateway, Instant::now());
        Ok(is_new)
    }

    /// Forgets the gateways of removed networks, and returns whether there were any.
    pub(crate) fn remove_expired(&mut self) -> bool {
        let count = self.last_seen.len();
        self.last_seen.retain(|gateway, last_seen| {
            let probe = UdpSocket::bind((gateway.address(), 0));
            let is_address_gone =
                probe.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable);
            if !is_address_gone {
                *last_seen = Instant::now();
            }
            last_seen.elapsed() < RETENTION
        });
        ::metrics::gauge!(metrics::GATEWAYS).set(self.last_seen.len() as f64);
        self.last_seen.len() < count
    }

    /// Writes the file if it is outdated. A failure becomes the [`Self::problem`].
    pub(crate) async fn save(&mut self) {
        let gateways = self.list();
        self.save_error = None;
        if gateways != self.saved {
            match write(self.path.clone(), &gateways).await {
                Ok(()) => self.saved = gateways,
                Err(error) => self.save_error = Some(error),
            }
        }
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let error = self.save_error.as_ref()?;
        Some(format!("cannot write {}: {error}", self.path.display()))
    }
}

fn read(path: &Path) -> io::Result<Vec<Gateway>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        content => Ok(serde_json::from_slice(&content?)?),
    }
}

async fn write(path: PathBuf, gateways: &[Gateway]) -> io::Result<()> {
    let content = serde_json::to_vec(gateways)?;
    tokio::task::spawn_blocking(move || write_atomically(&path, &content, 0o600)).await?
}
