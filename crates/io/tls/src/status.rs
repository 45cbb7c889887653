//! The TLS status that a process reports to operators: mode, expiry, revocations, plaintext peers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::certificate::format_date;
use crate::{EXPIRY_GRACE, EXPIRY_WARNING, Mode};

/// The TLS status of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "TlsStatus")]
pub struct Status {
    /// Off, offered or required.
    pub mode: Mode,
    /// The URI in its certificate.
    pub identity: Option<String>,
    /// Expiry time of that certificate, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Expiry time of the CA that signed the certificate.
    pub ca_expires_ms: Option<u64>,
    /// Number of trusted CAs.
    pub trusted_cas: usize,
    /// Number of certificates in the revocation lists.
    pub revoked_certificates: usize,
    /// The earliest time at which a revocation list is due to be replaced.
    pub crl_next_update_ms: Option<u64>,
    /// The reason why changed files were not loaded; the earlier ones are still in use.
    pub files_invalid: Option<String>,
    /// The peers that `require` would lock out.
    pub plain_peers: Vec<PlainPeer>,
    // Whether the process renews its own certificate, and whether that renewal is overdue.
    /// Known only to the process itself, which reports it among its notices.
    #[serde(skip)]
    pub renewal: RenewalStatus,
}

/// The renewal of a process's own certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RenewalStatus {
    /// An operator replaces it.
    #[default]
    Manual,
    /// The process renews it, so a near expiry is no problem.
    Automatic,
    /// The process fails to renew it; with the warning for operators.
    Overdue(String),
}

/// A machine that has a connection without TLS, or had one recently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlainPeer {
    /// The port it connected to, `raft`, `agent` or `http`; `outgoing` when this process connected to it.
    pub port: String,
    /// Its address; `others` for all that are beyond the length of the list.
    pub address: String,
    /// Connections that are open.
    pub connections: usize,
}

impl Status {
    /// Returns the notices for operators at `now_ms`, each with the name of its runbook.
    #[must_use]
    pub fn notices(&self, now_ms: u64) -> Vec<(&'static str, String)> {
        let mut notices = Vec::new();
        if let Some(warning) = self.expiry_warning(now_ms) {
            let is_past = |end_ms: u64| end_ms < now_ms;
            let has_expired =
                self.expires_ms.is_some_and(is_past) || self.ca_expires_ms.is_some_and(is_past);
            let runbook = if has_expired {
                "certificate-expired"
            } else {
                "certificate-expires"
            };
            notices.push((runbook, warning));
        }
        if let Some(reason) = &self.files_invalid {
            notices.push(("file-invalid", format!("TLS files not reloaded: {reason}")));
        }
        notices
    }

    /// The warning for operators at `now_ms` about a certificate or CA that expires soon or has expired, or about an
    /// outdated revocation list.
    #[must_use]
    pub fn expiry_warning(&self, now_ms: u64) -> Option<String> {
        let own = Expiry {
            subject: "certificate",
            at_ms: self.expires_ms?,
        };
        let ca = Expiry {
            subject: "CA",
            at_ms: self.ca_expires_ms?,
        };
        let first = if own.at_ms < ca.at_ms { own } else { ca };
        if let Some(warning) = first.warning_if_past(now_ms) {
            return Some(warning);
        }
        let warning = match &self.renewal {
            RenewalStatus::Manual => first.warning_if_near(now_ms),
            // The process replaces its own certificate, so only the CA needs an operator.
            RenewalStatus::Automatic => ca.warning_if_near(now_ms),
            RenewalStatus::Overdue(warning) => Some(warning.clone()),
        };
        warning.or_else(|| self.outdated_crl_warning(now_ms))
    }

    fn outdated_crl_warning(&self, now_ms: u64) -> Option<String> {
        let due = self.crl_next_update_ms.filter(|due| now_ms > *due)? / 1000;
        Some(format!(
            "revocation list is outdated since {} and still in force; install a newer one",
            format_date(due)
        ))
    }
}

/// The end of a process's certificate, or of its CA.
#[derive(Clone, Copy)]
struct Expiry {
    subject: &'static str,
    at_ms: u64,
}

impl Expiry {
    fn warning_if_past(self, now_ms: u64) -> Option<String> {
        let at_seconds = self.at_ms / 1000;
        if now_ms / 1000 <= at_seconds {
            return None;
        }
        Some(format!(
            "{} expired at {}: clients refuse it, masters and agents from {}; replace it now",
            self.subject,
            format_date(at_seconds),
            format_date(at_seconds + EXPIRY_GRACE.as_secs())
        ))
    }

    fn warning_if_near(self, now_ms: u64) -> Option<String> {
        let at_seconds = self.at_ms / 1000;
        if now_ms / 1000 + EXPIRY_WARNING.as_secs() <= at_seconds {
            return None;
        }
        Some(format!(
            "{} expires at {}; replace it",
            self.subject,
            format_date(at_seconds)
        ))
    }
}
