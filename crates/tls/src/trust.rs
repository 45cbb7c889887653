//! Whether a certificate is accepted. Signatures and chains are verified by rustls; this decides which CAs count
//! for which name, and until when.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, RootCertStore};

use crate::Identity;
use crate::certificate::{Certificate, date};

/// How long masters and agents accept each other's expired certificates.
pub const EXPIRY_GRACE: Duration = Duration::from_hours(30 * 24);
/// How long before a certificate expires the warnings begin.
pub const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// Whose certificate the other side must have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Expected {
    /// That of any master.
    #[default]
    Master,
    /// That of the master with this node id.
    Node(u64),
    /// That of any agent.
    Agent,
}

impl Expected {
    pub(crate) fn check(self, certificate: &Certificate) -> Result<(), Refusal> {
        let name = certificate.name.as_ref().ok_or(Refusal::Unnamed)?;
        match (self, &name.identity) {
            (Self::Master, Identity::Master(_)) | (Self::Agent, Identity::Agent(_)) => Ok(()),
            (Self::Node(wanted), Identity::Master(node)) if wanted == *node => Ok(()),
            (expected, found) => Err(Refusal::Identity {
                expected,
                found: found.clone(),
            }),
        }
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master => f.write_str("a master"),
            Self::Node(node) => write!(f, "master {node}"),
            Self::Agent => f.write_str("an agent"),
        }
    }
}

/// Why a certificate is not accepted. Continues "the certificate …".
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}; replace it")]
    Invalid(String),
    #[error("has no URI regency://CLUSTER/KIND/NAME; make one with `regency tls cert`")]
    Unnamed,
    #[error("is that of {found}; one of {expected} is needed here")]
    Identity { expected: Expected, found: Identity },
    #[error("is for cluster '{theirs}'; one for cluster '{own}' is needed here")]
    Cluster { theirs: String, own: String },
    #[error("is not signed by a CA that is trusted for its kind; check --tls-ca")]
    Issuer,
    #[error("expired at {}; make a new one with `regency tls cert`", date(*.0))]
    Expired(u64),
    #[error("has a CA that expired at {}; change the CA", date(*.0))]
    IssuerExpired(u64),
    #[error("is not valid before {}; check the clocks", date(*.0))]
    Early(u64),
}

impl Refusal {
    /// The label of a metric.
    pub(crate) const fn reason(&self) -> &'static str {
        match self {
            Self::Invalid(_) | Self::Issuer => "untrusted",
            Self::Unnamed | Self::Identity { .. } | Self::Cluster { .. } => "identity",
            Self::Expired(_) | Self::IssuerExpired(_) | Self::Early(_) => "date",
        }
    }
}

/// At which end of a connection a certificate is shown.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// Whom a process trusts.
#[derive(Debug)]
pub(crate) struct Trust {
    /// Those that expire last come first, so that a renewed CA counts and not its expired self.
    cas: Vec<Certificate>,
    /// Unknown only to a client without a certificate whose CAs do not tell.
    pub(crate) cluster: Option<String>,
    /// Whether this process is a master or an agent.
    pub(crate) member: bool,
}

impl Trust {
    pub(crate) fn new(mut cas: Vec<Certificate>, own: Option<&Certificate>, member: bool) -> Self {
        cas.sort_by_key(|ca| std::cmp::Reverse(ca.not_after));
        let mut named = cas.iter().flat_map(|ca| &ca.scopes).map(|it| &it.cluster);
        let of_cas = named.next().filter(|first| named.all(|it| it == *first));
        let own = own.and_then(|own| own.name.as_ref()).map(|it| &it.cluster);
        let cluster = of_cas.or(own).cloned();
        Self {
            cas,
            cluster,
            member,
        }
    }

    pub(crate) fn cas(&self) -> &[Certificate] {
        &self.cas
    }

    /// Verifies `leaf` at `now`, and returns when the first of its CAs expires.
    pub(crate) fn verify(
        &self,
        leaf: &Certificate,
        intermediates: &[Certificate],
        usage: Usage,
        now: u64,
    ) -> Result<u64, Refusal> {
        let name = leaf.name.as_ref();
        if let (Some(name), Some(own)) = (name, &self.cluster)
            && name.cluster != *own
        {
            return Err(Refusal::Cluster {
                theirs: name.cluster.clone(),
                own: own.clone(),
            });
        }
        let grace = match name.map(|name| &name.identity) {
            Some(Identity::Master(_) | Identity::Agent(_)) if self.member => EXPIRY_GRACE.as_secs(),
            _ => 0,
        };
        if now < leaf.not_before {
            return Err(Refusal::Early(leaf.not_before));
        }
        if now > leaf.not_after + grace {
            return Err(Refusal::Expired(leaf.not_after));
        }
        let between = intermediates
            .iter()
            .filter(|it| it.may_sign(name) && now <= it.not_after + grace);
        let between_end = between
            .clone()
            .map(|it| it.not_after)
            .min()
            .unwrap_or(u64::MAX);
        let between: Vec<_> = between.map(|it| it.der.clone()).collect();
        // Within the grace period the chain is verified as of its last valid second.
        let at = now.min(leaf.not_after).min(between_end);
        let mut refusal = Refusal::Issuer;
        for ca in self.cas.iter().filter(|ca| ca.may_sign(name)) {
            match signed_by(ca, &leaf.der, &between, usage, at) {
                // To rustls a trust anchor has no dates (`TrustAnchor` in rustls-pki-types).
                Ok(()) if now > ca.not_after + grace => {
                    return Err(Refusal::IssuerExpired(ca.not_after));
                }
                Ok(()) => return Ok(ca.not_after.min(between_end)),
                Err(rustls::Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                )) => {}
                Err(rustls::Error::InvalidCertificate(error)) => {
                    refusal = Refusal::Invalid(format!("is invalid ({error})"))
                }
                Err(error) => refusal = Refusal::Invalid(format!("cannot be verified ({error})")),
            }
        }
        Err(refusal)
    }
}

fn signed_by(
    ca: &Certificate,
    leaf: &CertificateDer<'_>,
    between: &[CertificateDer<'_>],
    usage: Usage,
    at: u64,
) -> Result<(), rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add(ca.der.clone())?;
    let at = UnixTime::since_unix_epoch(Duration::from_secs(at));
    match usage {
        Usage::Server => {
            let leaf = ParsedCertificate::try_from(leaf)?;
            let algorithms = PROVIDER.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&leaf, &roots, between, at, algorithms)
        }
        Usage::Client => {
            WebPkiClientVerifier::builder_with_provider(roots.into(), PROVIDER.clone())
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?
                .verify_client_cert(leaf, between, at)
                .map(drop)
        }
    }
}
