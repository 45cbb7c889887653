//! Certificates for mutual TLS between the members of a measured cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use regency_tls::Identity;
use regency_tls::issue::{Authority, Validity};
use serde::{Deserialize, Serialize};

const VALID_DAYS: u16 = 365;

/// The PEM files of one member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct MemberCertificate {
    pub(crate) ca: PathBuf,
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
}

/// Creates a CA in `dir`, and a certificate for the member at each address.
pub(crate) fn issue(dir: &Path, members: &[SocketAddr]) -> anyhow::Result<Vec<MemberCertificate>> {
    let authority = Authority::create(dir, "bench", Validity::days(VALID_DAYS))?;
    let mut certificates = Vec::new();
    for (node, address) in (1..).zip(members) {
        let hosts = [address.ip().to_string()];
        let files = authority.issue(&Identity::Master(node), &hosts, Validity::days(VALID_DAYS))?;
        let own = files.own.context("no key was issued")?;
        certificates.push(MemberCertificate {
            ca: files.ca,
            cert: own.cert,
            key: own.key,
        });
    }
    Ok(certificates)
}
