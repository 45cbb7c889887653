//! Prometheus metrics of TLS: mode, certificate expiry, reloads, plaintext peers, refused connections.

use std::sync::atomic::{AtomicBool, Ordering};

use metrics::gauge;

use crate::{Mode, Status};

regency_telemetry::catalogue! {
    /// The metrics of this crate.
    pub const METRICS;

    /// The flag `--tls`: 0 for off, 1 for offer, 2 for require.
    MODE = "regency_tls_mode", FromZero, Process;
    /// When the certificate of this process expires, and the CA that signed it; 0 without TLS.
    EXPIRY = "regency_tls_expiry_timestamp_seconds", FromZero, Process, ["certificate" => ["own", "ca"]];
    /// Handshakes with a master or agent whose certificate expired less than 30 days ago.
    EXPIRED_ACCEPTED = "regency_tls_expired_accepted_total", Counter, Process;
    /// 1 while changed certificate files cannot be loaded and the previous ones stay in use.
    FILES_INVALID = "regency_tls_files_invalid", FromZero, Process;
    /// Changes of certificate files that were loaded.
    RELOADS = "regency_tls_reloads_total", Counter, Process;
    /// Peers that speak without TLS under `--tls=offer`; the status lists them.
    PLAIN_PEERS = "regency_tls_plain_peers", FromZero, Process;
    /// Incoming connections that were refused: for being plain, for their certificate, for taking longer than
    /// `--tls-handshake-timeout`, or for another failure of the handshake.
    REFUSED = "regency_tls_refused_total", Counter, Process,
        ["reason" => ["plain", "no_certificate", "untrusted", "revoked", "identity", "date", "timeout", "handshake"]];
}

/// Sets the gauges. A master is also a client of its peer clusters, so once a server has reported, reports of clients
/// are ignored.
pub(crate) fn report(status: &Status, is_server: bool) {
    static HAS_SERVER: AtomicBool = AtomicBool::new(false);
    let has_server_reported = HAS_SERVER.fetch_or(is_server, Ordering::Relaxed);
    if has_server_reported && !is_server {
        return;
    }
    gauge!(MODE).set(match status.mode {
        Mode::Off => 0.0,
        Mode::Offer => 1.0,
        Mode::Require => 2.0,
    });
    for (which, at_ms) in [("own", status.expires_ms), ("ca", status.ca_expires_ms)] {
        gauge!(EXPIRY, "certificate" => which).set((at_ms.unwrap_or(0) / 1000) as f64);
    }
    gauge!(FILES_INVALID).set(f64::from(status.files_invalid.is_some()));
    gauge!(PLAIN_PEERS).set(status.plain_peers.len() as f64);
}
