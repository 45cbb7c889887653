//! The trust store and the rules for accepting a certificate: issuer, identity, expiry with grace period, revocation.
//!
//! The *leaf* is the certificate to verify, and an *anchor* is a CA that is trusted without a signature. A CA's
//! *scopes* name the cluster and the kinds of identity that it may sign. Times are seconds since 1970.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;

use crate::Identity;
use crate::certificate::{Certificate, format_date};
use crate::chain::{Chain, ChainSearch};
use crate::revocation::RevocationList;

/// Grace period in which masters and agents accept each other's expired certificates.
pub const EXPIRY_GRACE: Duration = Duration::from_hours(30 * 24);
/// Time before a certificate's expiry at which warnings begin.
pub const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

pub(crate) static CRYPTO_PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// The identity that the peer's certificate must have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Expected {
    /// Any master.
    #[default]
    Master,
    /// The master with this node id.
    Node(u64),
    /// Any agent.
    Agent,
}

impl Expected {
    pub(crate) fn check(self, certificate: &Certificate) -> Result<(), CertificateRefusal> {
        let cluster_identity = certificate
            .cluster_identity
            .as_ref()
            .ok_or(CertificateRefusal::NoIdentity)?;
        match (self, &cluster_identity.identity) {
            (Self::Master, Identity::Master(_)) | (Self::Agent, Identity::Agent(_)) => Ok(()),
            (Self::Node(expected_node), Identity::Master(node)) if expected_node == *node => Ok(()),
            (expected, found) => Err(CertificateRefusal::WrongIdentity {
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

/// The reason for refusing a certificate. The message continues "the certificate …".
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum CertificateRefusal {
    #[error("{0}")]
    Invalid(String),
    #[error("has no URI regency://CLUSTER/KIND/NAME; make one with `regency tls cert`")]
    NoIdentity,
    #[error("is that of {found}; one of {expected} is needed here")]
    WrongIdentity { expected: Expected, found: Identity },
    #[error("is for cluster '{theirs}'; one for cluster '{own}' is needed here")]
    WrongCluster { theirs: String, own: String },
    #[error("is not signed by a CA that is trusted for its kind: {0}; check --tls-ca")]
    UntrustedIssuer(String),
    #[error("is revoked: {subject} is on a revocation list since {}; make a new one", format_date(*at))]
    Revoked { subject: String, at: u64 },
    #[error("expired at {}; make a new one with `regency tls cert`", format_date(*.0))]
    Expired(u64),
    #[error("has a CA that expired at {}; change the CA", format_date(*.0))]
    IssuerExpired(u64),
    #[error("is not valid before {}; check the clocks", format_date(*.0))]
    NotYetValid(u64),
}

impl CertificateRefusal {
    /// Whether to report this refusal instead of that of an earlier chain. A revocation explains the most, and an
    /// untrusted issuer the least.
    fn explains_more_than(&self, earlier: Option<&Self>) -> bool {
        matches!(self, Self::Revoked { .. })
            || matches!(earlier, None | Some(Self::UntrustedIssuer(_)))
    }

    pub(crate) const fn metric_label(&self) -> &'static str {
        match self {
            Self::Invalid(_) | Self::UntrustedIssuer(_) => "untrusted",
            Self::Revoked { .. } => "revoked",
            Self::NoIdentity | Self::WrongIdentity { .. } | Self::WrongCluster { .. } => "identity",
            Self::Expired(_) | Self::IssuerExpired(_) | Self::NotYetValid(_) => "date",
        }
    }
}

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CertificateUsage {
    Server,
    Client,
}

/// Its name in `extendedKeyUsage`.
impl fmt::Display for CertificateUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "serverAuth",
            Self::Client => "clientAuth",
        })
    }
}

/// The CAs that a process trusts, and their revocation lists.
#[derive(Debug)]
pub(crate) struct TrustStore {
    /// The trust anchors, latest expiry first, so that a renewed CA takes precedence over its expired certificate.
    anchors: Vec<Certificate>,
    /// Trusted CAs that another trusted CA has signed: they stay subject to that CA's constraints and revocations.
    intermediates: Vec<Certificate>,
    pub(crate) revocations: Vec<RevocationList>,
    /// The cluster; unknown only to a client that has no certificate and whose CAs do not identify it.
    pub(crate) cluster: Option<String>,
    /// Whether this process is a master or an agent.
    pub(crate) is_master_or_agent: bool,
}

impl TrustStore {
    pub(crate) fn new(
        mut cas: Vec<Certificate>,
        revocations: Vec<RevocationList>,
        own: Option<&Certificate>,
        is_master_or_agent: bool,
    ) -> Self {
        cas.sort_by_key(|ca| std::cmp::Reverse(ca.not_after));
        let own_identity = own.and_then(|own| own.cluster_identity.as_ref());
        let own_cluster = own_identity.map(|identity| &identity.cluster);
        let cluster = only_cluster_in_scopes(&cas).or(own_cluster).cloned();
        let is_anchor =
            |ca: &Certificate| ca.is_self_issued() || !cas.iter().any(|other| other.has_issued(ca));
        let (anchors, intermediates) = cas.iter().cloned().partition(is_anchor);
        Self {
            anchors,
            intermediates,
            revocations,
            cluster,
            is_master_or_agent,
        }
    }

    pub(crate) fn cas(&self) -> impl Iterator<Item = &Certificate> {
        self.anchors.iter().chain(&self.intermediates)
    }

    /// Verifies `leaf` at `now`, and returns when the first of its CAs expires.
    pub(crate) fn verify(
        &self,
        leaf: &Certificate,
        sent_intermediates: &[Certificate],
        usage: CertificateUsage,
        now: u64,
    ) -> Result<u64, CertificateRefusal> {
        self.check_cluster(leaf)?;
        let grace = self.grace_seconds(leaf);
        if now < leaf.not_before {
            return Err(CertificateRefusal::NotYetValid(leaf.not_before));
        }
        if now > leaf.not_after + grace {
            return Err(CertificateRefusal::Expired(leaf.not_after));
        }
        let not_in_store = sent_intermediates
            .iter()
            .filter(|sent| self.cas().all(|ca| ca.der != sent.der));
        let candidates = not_in_store.chain(&self.intermediates).collect();
        let search = ChainSearch::run(leaf, candidates, &self.anchors);
        self.verify_chains(&search, usage, now, grace)
    }

    fn check_cluster(&self, leaf: &Certificate) -> Result<(), CertificateRefusal> {
        if let (Some(theirs), Some(own)) = (&leaf.cluster_identity, &self.cluster)
            && theirs.cluster != *own
        {
            return Err(CertificateRefusal::WrongCluster {
                theirs: theirs.cluster.clone(),
                own: own.clone(),
            });
        }
        Ok(())
    }

    /// The time for which `leaf` and its CAs are still accepted after they expire.
    fn grace_seconds(&self, leaf: &Certificate) -> u64 {
        match leaf.cluster_identity.as_ref().map(|it| &it.identity) {
            Some(Identity::Master(_) | Identity::Agent(_)) if self.is_master_or_agent => {
                EXPIRY_GRACE.as_secs()
            }
            _ => 0,
        }
    }

    /// Verifies each chain of CAs that leads from the leaf to an anchor, and returns when the first CA of the
    /// accepted chain expires. A chain without an expired CA is accepted immediately. Otherwise, of the chains that
    /// are valid only because of `grace`, the one that expired last is accepted. If no chain is valid, the error is
    /// the refusal that explains the most.
    fn verify_chains(
        &self,
        search: &ChainSearch<'_>,
        usage: CertificateUsage,
        now: u64,
        grace: u64,
    ) -> Result<u64, CertificateRefusal> {
        let mut expiry_in_grace = None;
        let mut refusal: Option<CertificateRefusal> = None;
        for chain in &search.chains {
            let result = chain.verify(usage, now, grace);
            match result.and_then(|()| self.check_revocations(chain)) {
                Ok(()) if now <= chain.ca_not_after() => return Ok(chain.ca_not_after()),
                Ok(()) => expiry_in_grace = expiry_in_grace.max(Some(chain.ca_not_after())),
                Err(reason) if reason.explains_more_than(refusal.as_ref()) => {
                    refusal = Some(reason)
                }
                Err(_) => {}
            }
        }
        if let Some(expiry) = expiry_in_grace {
            return Ok(expiry);
        }
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        Err(CertificateRefusal::UntrustedIssuer(format!(
            "{} is neither among the trusted CAs nor an intermediate CA in the certificate's file",
            search.last_reached.issuer.quoted_name
        )))
    }

    fn check_revocations(&self, chain: &Chain<'_>) -> Result<(), CertificateRefusal> {
        for certificate in chain.certificates() {
            if let Some(at) = self.revoked_at(certificate) {
                let subject = certificate.subject.quoted_name.clone();
                return Err(CertificateRefusal::Revoked { subject, at });
            }
        }
        Ok(())
    }

    fn revoked_at(&self, certificate: &Certificate) -> Option<u64> {
        let mut lists = self.revocations.iter();
        lists.find_map(|list| list.revoked_at(certificate))
    }

    /// Whether a handshake with these certificates at that time would be refused because of a revocation.
    pub(crate) fn is_revoked(
        &self,
        peer_certificates: &[CertificateDer<'_>],
        usage: CertificateUsage,
        at: u64,
    ) -> bool {
        if self.revocations.is_empty() {
            return false;
        }
        let parsed = peer_certificates.iter().map(Certificate::parse);
        let peer_certificates: Vec<_> = parsed.map_while(Result::ok).collect();
        let is_listed =
            (peer_certificates.iter().chain(self.cas())).any(|it| self.revoked_at(it).is_some());
        let Some((leaf, intermediates)) = peer_certificates.split_first() else {
            return false;
        };
        // A listed CA need not be in this peer's chain, so only the verification decides.
        is_listed
            && matches!(
                self.verify(leaf, intermediates, usage, at),
                Err(CertificateRefusal::Revoked { .. })
            )
    }
}

/// The cluster that the scopes of these CAs name; `None` if they name none, or several.
fn only_cluster_in_scopes(cas: &[Certificate]) -> Option<&String> {
    let mut scopes = cas.iter().flat_map(|ca| &ca.scopes);
    let first = scopes.next()?;
    if scopes.any(|scope| scope.cluster != first.cluster) {
        return None;
    }
    Some(&first.cluster)
}
