//! The built-in certificate authority of `regency tls`: CAs and certificates of a cluster, as files in one directory.
//!
//! | file | content |
//! |---|---|
//! | `master-ca.pem`, `master-ca.key` | the CA of masters and clients |
//! | `agent-ca.pem`, `agent-ca.key` | the CA of agents |
//! | `ca.pem` | both certificates: what everybody trusts |
//! | `crl.pem` | what the CAs have revoked |
//! | `KIND-NAME.pem`, `KIND-NAME.key` | one master, agent or client |

mod agent;
mod renewal;
mod revoke;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use regency_runtime::files::{OWNER_DIR, OWNER_FILE, write_atomically};
use rustls::pki_types::ServerName;

pub use self::agent::{AgentSigner, SigningRequest, SigningRequestError};
pub use self::renewal::{OwnCertificate, RenewalReason};
use crate::certificate::{Certificate, format_date};
use crate::files::PemFile;
use crate::name::{self, AGENT, CLIENT, ClusterIdentity, IssuerScope, MASTER};
use crate::{Files, Identity, KeyFiles, TlsError};

const DAY: Duration = Duration::from_hours(24);
/// Certificates and revocation lists are valid from this long before they are made, for clocks that are behind.
const BACKDATING: Duration = DAY;
const PUBLIC_FILE_MODE: u32 = 0o644;
/// RFC 5280, `ub-common-name`.
const COMMON_NAME_MAX: usize = 64;

/// The validity period of a certificate.
#[derive(Debug, Clone, Copy)]
pub struct Validity {
    /// Its first second.
    pub not_before: SystemTime,
    /// Its last second.
    pub not_after: SystemTime,
}

impl Validity {
    /// From yesterday, for clocks that are behind, until `days` from now.
    #[must_use]
    pub fn days(days: u16) -> Self {
        let now = SystemTime::now();
        Self {
            not_before: now - BACKDATING,
            not_after: now + DAY * u32::from(days),
        }
    }
}

/// The directory with the CAs of one cluster.
#[derive(Debug, Clone)]
pub struct Authority {
    dir: PathBuf,
}

/// A CA with its key.
struct SigningCa {
    cluster: String,
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Makes new CAs in `dir`.
    ///
    /// # Errors
    /// When `cluster` is not a word, `dir` has CAs already, or cannot be written.
    pub fn create(dir: &Path, cluster: &str, validity: Validity) -> Result<Self, TlsError> {
        if !name::is_valid_cluster_name(cluster) {
            return Err(TlsError::Setting(format!(
                "invalid cluster name {cluster:?}; use 1 to 63 letters, digits, '-', '.' and '_'"
            )));
        }
        let authority = Self::at(dir);
        let paths = [
            authority.bundle(),
            authority.ca_files(MASTER).key,
            authority.ca_files(AGENT).key,
        ];
        if let Some(path) = paths.iter().find(|path| path.exists()) {
            return Err(TlsError::file(
                path,
                "exists already; make new CAs in another directory",
            ));
        }
        let result = DirBuilder::new()
            .recursive(true)
            .mode(OWNER_DIR)
            .create(dir);
        result.map_err(|error| TlsError::file(dir, format!("cannot create directory: {error}")))?;
        let mut bundle = String::new();
        // Each CA signs for a list of kinds, and is named after the first.
        for kinds in [&[MASTER, CLIENT][..], &[AGENT]] {
            let (cert, key) = make_ca(cluster, kinds, validity).map_err(TlsError::internal)?;
            write_pair(&authority.ca_files(kinds[0]), &cert, &key)?;
            bundle.push_str(&cert);
        }
        write_file(&authority.bundle(), &bundle, PUBLIC_FILE_MODE)?;
        Ok(authority)
    }

    /// The CAs that were made in `dir`. Each is read when it has to sign, so the other's key may be elsewhere.
    #[must_use]
    pub fn at(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
        }
    }

    /// The file with the certificates of both CAs.
    #[must_use]
    pub fn bundle(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    /// Returns the paths to which [`Self::issue`] writes the files of `identity`.
    #[must_use]
    pub fn files(&self, identity: &Identity) -> Files {
        Files {
            ca: self.bundle(),
            own: Some(self.identity_files(identity)),
        }
    }

    /// Makes a key and a certificate for `identity`, or replaces them. `hosts` are the names and IP addresses
    /// by which curl and browsers reach it.
    ///
    /// # Errors
    /// When a name is invalid, the CA cannot be used, or the files cannot be written.
    pub fn issue(
        &self,
        identity: &Identity,
        hosts: &[String],
        validity: Validity,
    ) -> Result<Files, TlsError> {
        let is_invalid_host =
            |host: &&String| ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_err();
        if let Some(host) = hosts.iter().find(is_invalid_host) {
            return Err(TlsError::Setting(format!(
                "invalid host {host:?}; give a DNS name or an IP address, without scheme or port"
            )));
        }
        let SigningCa {
            cluster, issuer, ..
        } = self.signing_ca(identity.kind())?;
        let name = ClusterIdentity {
            cluster,
            identity: identity.clone(),
        };
        let own = self.identity_files(identity);
        // An agent named "ca" would get the files `agent-ca.pem` and `agent-ca.key`.
        let would_overwrite_ca = own == self.ca_files(AGENT);
        if name::parse(&name.uri()).is_none() || would_overwrite_ca {
            return Err(TlsError::Setting(format!(
                "invalid {} name '{}'; it cannot be empty, hold control characters, or be that of the CA",
                identity.kind(),
                identity.percent_encoded_name()
            )));
        }
        let (cert, key) = make_leaf(&name, hosts, validity, &issuer).map_err(TlsError::internal)?;
        write_pair(&own, &cert, &key)?;
        Ok(self.files(identity))
    }

    /// The CA that signs identities of this kind.
    fn signing_ca(&self, kind: &str) -> Result<SigningCa, TlsError> {
        let files = self.ca_files(if kind == AGENT { AGENT } else { MASTER });
        if !files.cert.exists() {
            return Err(TlsError::file(
                &files.cert,
                "not found; make the CAs with `regency tls ca`, or name their directory",
            ));
        }
        let cert = PemFile::read(&files.cert)?;
        let key = PemFile::read(&files.key)?;
        let chain = cert.certificates()?;
        crate::material::load_matching_key(&chain, &cert, &key)?;
        let ca = &chain[0];
        if ca.not_after < crate::handle::now_seconds() {
            return Err(cert.error(format!(
                "expired at {}; make new CAs with `regency tls ca`",
                format_date(ca.not_after)
            )));
        }
        let scope = ca.scopes.iter().find(|scope| scope.kind == kind);
        let scope = scope.ok_or_else(|| {
            cert.error(format!(
                "not a CA for {kind}s; make one with `regency tls ca`"
            ))
        })?;
        let issuer =
            KeyPair::from_pem(&key.text).and_then(|key| Issuer::from_ca_cert_der(&ca.der, key));
        let issuer = issuer.map_err(|error| key.error(format!("cannot sign with it: {error}")))?;
        Ok(SigningCa {
            cluster: scope.cluster.clone(),
            certificate: ca.clone(),
            issuer,
        })
    }

    fn ca_files(&self, kind: &str) -> KeyFiles {
        self.key_files(kind, "ca")
    }

    fn identity_files(&self, identity: &Identity) -> KeyFiles {
        self.key_files(identity.kind(), &identity.percent_encoded_name())
    }

    fn key_files(&self, kind: &str, name: &str) -> KeyFiles {
        KeyFiles {
            cert: self.dir.join(format!("{kind}-{name}.pem")),
            key: self.dir.join(format!("{kind}-{name}.key")),
        }
    }
}

fn make_ca(
    cluster: &str,
    kinds: &[&'static str],
    validity: Validity,
) -> Result<(String, KeyPair), rcgen::Error> {
    let key = KeyPair::generate()?;
    // Old and new CAs are both trusted during a rotation, and operators must be able to distinguish them.
    let key_id = CertificateParams::default().key_identifier(&key);
    let id = u32::from_be_bytes([key_id[0], key_id[1], key_id[2], key_id[3]]);
    let mut params = base_params(
        cluster,
        &format!("Regency {} CA {id:08x}", kinds[0]),
        &[],
        validity,
    )?;
    // A path length of 0: it cannot sign other CAs.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    for &kind in kinds {
        let scope = IssuerScope {
            cluster: cluster.to_owned(),
            kind,
        };
        params
            .subject_alt_names
            .push(SanType::URI(scope.uri().try_into()?));
    }
    Ok((params.self_signed(&key)?.pem(), key))
}

fn make_leaf(
    name: &ClusterIdentity,
    hosts: &[String],
    validity: Validity,
    issuer: &Issuer<'_, KeyPair>,
) -> Result<(String, KeyPair), rcgen::Error> {
    let key = KeyPair::generate()?;
    Ok((
        leaf_params(name, hosts, validity)?
            .signed_by(&key, issuer)?
            .pem(),
        key,
    ))
}

fn leaf_params(
    name: &ClusterIdentity,
    hosts: &[String],
    validity: Validity,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = base_params(&name.cluster, &name.identity.to_string(), hosts, validity)?;
    params
        .subject_alt_names
        .push(SanType::URI(name.uri().try_into()?));
    // These settings make rcgen write both key identifiers, which OpenSSL's strict mode requires.
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if name.identity.kind() != CLIENT {
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    Ok(params)
}

fn base_params(
    cluster: &str,
    subject: &str,
    hosts: &[String],
    validity: Validity,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    let subject: String = subject.chars().take(COMMON_NAME_MAX).collect();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, cluster);
    params.distinguished_name.push(DnType::CommonName, subject);
    params.not_before = time::OffsetDateTime::from(validity.not_before);
    params.not_after = time::OffsetDateTime::from(validity.not_after);
    Ok(params)
}

fn write_pair(files: &KeyFiles, cert: &str, key: &KeyPair) -> Result<(), TlsError> {
    write_file(&files.key, &key.serialize_pem(), OWNER_FILE)?;
    write_file(&files.cert, cert, PUBLIC_FILE_MODE)
}

fn write_file(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    write_atomically(path, text.as_bytes(), mode)
        .map_err(|error| TlsError::file(path, format!("cannot write: {error}")))
}
