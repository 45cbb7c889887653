//! The thread that reloads changed TLS files, updates the TLS metrics, and warns of expiring certificates.
//!
//! The files are polled by content: that also sees a swapped symbolic link, and works on every file system.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::files::PemContents;
use crate::handle::{SharedTlsState, now_seconds};
use crate::material::TlsMaterial;
use crate::{TlsError, metrics};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const EXPIRY_LOG_INTERVAL: Duration = Duration::from_hours(1);

struct Reloader {
    in_use: PemContents,
    last_read: Result<PemContents, TlsError>,
    expiry_warned_at: Option<Instant>,
}

pub(crate) fn start(shared: &Arc<SharedTlsState>, contents: PemContents) -> io::Result<()> {
    let mut reloader = Reloader {
        last_read: Ok(contents.clone()),
        in_use: contents,
        expiry_warned_at: None,
    };
    let shared = Arc::downgrade(shared);
    let poll_until_dropped = move || {
        loop {
            thread::sleep(POLL_INTERVAL);
            let Some(shared) = shared.upgrade() else {
                return;
            };
            reloader.poll(&shared);
            shared.certified_peers.forget_closed();
            if shared.settings.is_master_or_agent() {
                reloader.report_metrics_and_expiry(&shared);
            }
        }
    };
    thread::Builder::new()
        .name("tls-reload".to_owned())
        .spawn(poll_until_dropped)
        .map(drop)
}

impl Reloader {
    fn poll(&mut self, shared: &SharedTlsState) {
        let read = shared.settings.files.read(shared.settings.crl.as_deref());
        // Load only content that was the same in two polls: a half-written bundle may be valid too.
        if read != self.last_read {
            self.last_read = read;
            return;
        }
        let reload_error = match read {
            Ok(contents) => self.load_if_changed(shared, contents).err(),
            Err(error) => Some(error),
        };
        let previous_error =
            std::mem::replace(&mut shared.loaded().reload_error, reload_error.clone());
        if reload_error != previous_error
            && let Some(error) = reload_error
        {
            tracing::warn!(%error, "cannot reload TLS files; keeping the previous ones");
        }
    }

    fn load_if_changed(
        &mut self,
        shared: &SharedTlsState,
        contents: PemContents,
    ) -> Result<(), TlsError> {
        if contents == self.in_use {
            return Ok(());
        }
        let old = shared.material();
        let new = TlsMaterial::new(&contents, shared.settings.required_identity, now_seconds())?;
        if let Some(identity) = old.own_identity()
            && let Some(own) = &contents.own
            && new.own_identity() != Some(identity)
        {
            return Err(own.cert.error(format!(
                "the certificate is no longer for {}; another identity needs a restart",
                identity.uri()
            )));
        }
        shared.loaded().material = Arc::new(new);
        self.in_use = contents;
        self.expiry_warned_at = None;
        ::metrics::counter!(metrics::RELOADS).increment(1);
        tracing::info!("reloaded TLS files");
        let n_connections = shared
            .certified_peers
            .close_revoked(&shared.material().trust);
        if n_connections > 0 {
            tracing::warn!(n_connections, "closed connections of revoked certificates");
        }
        Ok(())
    }

    fn report_metrics_and_expiry(&mut self, shared: &SharedTlsState) {
        let status = shared.status();
        metrics::report(&status, shared.settings.is_master_or_agent());
        let is_warning_due = self
            .expiry_warned_at
            .is_none_or(|at| at.elapsed() > EXPIRY_LOG_INTERVAL);
        if is_warning_due && let Some(warning) = status.expiry_warning(now_seconds() * 1000) {
            self.expiry_warned_at = Some(Instant::now());
            tracing::warn!("TLS {warning}");
        }
    }
}
