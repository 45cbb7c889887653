//! Building and verification of certificate chains from a leaf to a trusted CA.
//!
//! webpki verifies signatures and name constraints. It knows a trust anchor only by name and key (`TrustAnchor` in
//! rustls-pki-types) and ignores `keyUsage` (`check_issuer_independent_properties`), so the rest is checked here.
//!
//! The *leaf* is the certificate to verify, and an *anchor* is a CA that is trusted without a signature. Times are
//! seconds since 1970.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use webpki::{EndEntityCert, Error, KeyUsage, VerifiedPath};

use crate::algorithm::{RSA_PSS, SUPPORTED_ALGORITHMS};
use crate::certificate::{Certificate, format_date};
use crate::trust::{CRYPTO_PROVIDER, CertificateRefusal, CertificateUsage};

/// webpki takes no more (`MAX_SUB_CA_COUNT`).
const INTERMEDIATES_MAX: usize = 6;
/// Bounds on the work that an untrusted peer's certificates can cause.
const CHAINS_MAX: usize = 16;
const STEPS_MAX: usize = 256;

/// Certificates of which each names the next as its issuer.
#[derive(Debug)]
pub(crate) struct Chain<'a> {
    leaf: &'a Certificate,
    intermediates: Vec<&'a Certificate>,
    anchor: &'a Certificate,
}

/// A depth-first search for chains.
pub(crate) struct ChainSearch<'a> {
    leaf: &'a Certificate,
    anchors: &'a [Certificate],
    /// The CAs that may serve as intermediates.
    candidates: Vec<&'a Certificate>,
    /// The intermediates of the chain that is being built, beginning with the issuer of the leaf.
    path: Vec<&'a Certificate>,
    steps: usize,
    pub(crate) chains: Vec<Chain<'a>>,
    /// The certificate that was reached last: if no chain is found, its issuer is missing.
    pub(crate) last_reached: &'a Certificate,
}

impl<'a> ChainSearch<'a> {
    /// Candidates that expire last are tried first, so that a renewed CA counts and not its predecessor.
    pub(crate) fn run(
        leaf: &'a Certificate,
        mut candidates: Vec<&'a Certificate>,
        anchors: &'a [Certificate],
    ) -> Self {
        candidates.sort_by_key(|it| std::cmp::Reverse(it.not_after));
        let mut search = Self {
            leaf,
            anchors,
            candidates,
            path: Vec::new(),
            steps: 0,
            chains: Vec::new(),
            last_reached: leaf,
        };
        search.search_issuers(leaf);
        search
    }

    /// Completes a chain with each anchor that `head` names as its issuer, then continues through each such candidate.
    fn search_issuers(&mut self, head: &'a Certificate) {
        self.steps += 1;
        self.last_reached = head;
        let is_issuer = |it: &&Certificate| head.issuer.matches(&it.subject);
        let chains = self.anchors.iter().filter(is_issuer).map(|anchor| Chain {
            leaf: self.leaf,
            intermediates: self.path.clone(),
            anchor,
        });
        let n_free = CHAINS_MAX - self.chains.len();
        self.chains.extend(chains.take(n_free));
        let issuers = self.candidates.iter().copied().filter(is_issuer);
        for issuer in issuers.collect::<Vec<_>>() {
            let is_loop = self.path.iter().any(|it| it.der == issuer.der);
            if !is_loop && self.path.len() < INTERMEDIATES_MAX && self.steps < STEPS_MAX {
                self.path.push(issuer);
                self.search_issuers(issuer);
                self.path.pop();
            }
        }
    }
}

impl<'a> Chain<'a> {
    /// From the leaf to the anchor.
    pub(crate) fn certificates(&self) -> impl Iterator<Item = &'a Certificate> {
        [self.leaf].into_iter().chain(self.cas())
    }

    fn cas(&self) -> impl Iterator<Item = &'a Certificate> {
        self.intermediates.iter().copied().chain([self.anchor])
    }

    /// Returns the earliest expiry time of the chain's CAs.
    pub(crate) fn ca_not_after(&self) -> u64 {
        self.cas().map(|ca| ca.not_after).min().unwrap_or(u64::MAX)
    }

    /// Verifies all but revocations and the dates of the leaf. CAs may have expired up to `grace` seconds ago.
    pub(crate) fn verify(
        &self,
        usage: CertificateUsage,
        now: u64,
        grace: u64,
    ) -> Result<(), CertificateRefusal> {
        // webpki's errors say little, so the checks with more specific messages report first.
        let webpki_result = self.verify_signatures(usage, now);
        if webpki_result.is_err() {
            self.check_algorithms()?;
        }
        // The names in the chain match, but a signature does not. In the message, "there" means among the trusted CAs.
        if let Err(Error::InvalidSignatureForPublicKey | Error::UnknownIssuer) = webpki_result {
            return Err(CertificateRefusal::UntrustedIssuer(format!(
                "the CA {} there has another key",
                self.anchor.subject.quoted_name
            )));
        }
        self.check_leaf(usage)?;
        // A self-signed certificate that is trusted itself needs no CA.
        if self.anchor.der != self.leaf.der {
            self.check_cas(usage, now, grace)?;
        }
        webpki_result.map_err(|error| self.refusal_from_webpki(&error))
    }

    fn verify_signatures(&self, usage: CertificateUsage, now: u64) -> Result<(), Error> {
        let leaf = EndEntityCert::try_from(&self.leaf.der)?;
        let anchors = [webpki::anchor_from_trusted_cert(&self.anchor.der)?];
        let intermediates: Vec<_> = self.intermediates.iter().map(|it| it.der.clone()).collect();
        // Within the grace period the chain is verified as of its last valid second.
        let expiries = self.intermediates.iter().map(|it| it.not_after);
        let verification_time = expiries.fold(now.min(self.leaf.not_after), u64::min);
        // webpki could find another way through the same certificates, which was not checked here.
        let is_this_chain = |path: &VerifiedPath<'_>| {
            let used = path.intermediate_certificates().map(webpki::Cert::der);
            let is_same = used.eq(intermediates.iter().cloned());
            if is_same {
                Ok(())
            } else {
                Err(Error::UnknownIssuer)
            }
        };
        let usage = match usage {
            CertificateUsage::Server => KeyUsage::server_auth(),
            CertificateUsage::Client => KeyUsage::client_auth(),
        };
        leaf.verify_for_usage(
            CRYPTO_PROVIDER.signature_verification_algorithms.all,
            &anchors,
            &intermediates,
            UnixTime::since_unix_epoch(Duration::from_secs(verification_time)),
            usage,
            None,
            Some(&is_this_chain),
        )
        .map(drop)
    }

    fn check_algorithms(&self) -> Result<(), CertificateRefusal> {
        for (certificate, ca) in self.certificates().zip(self.cas()) {
            let key = &ca.key_algorithm;
            let signature = &certificate.signature_algorithm;
            let cause = if !key.is_supported {
                format!("has the key type {}", key.name)
            } else if !signature.is_supported {
                format!("signed with {}", signature.name)
            } else {
                continue;
            };
            return Err(CertificateRefusal::Invalid(format!(
                "has a CA, {}, that {cause}, which is not supported; add an intermediate CA to --tls-ca that uses {SUPPORTED_ALGORITHMS}",
                ca.subject.quoted_name
            )));
        }
        Ok(())
    }

    fn check_leaf(&self, usage: CertificateUsage) -> Result<(), CertificateRefusal> {
        let constraints = &self.leaf.constraints;
        let defect = if constraints.is_version_1 {
            "is of X.509 version 1".to_owned()
        } else if constraints.is_ca == Some(true) {
            "is that of a CA (basicConstraints CA:TRUE)".to_owned()
        } else if !constraints.allows(usage) {
            format!("lacks {usage} in extendedKeyUsage")
        } else if let Some(oid) = &constraints.unknown_critical_oid {
            format!("has the unknown critical extension {oid}")
        } else {
            return Ok(());
        };
        Err(CertificateRefusal::Invalid(format!(
            "{defect}; issue it again"
        )))
    }

    fn check_cas(
        &self,
        usage: CertificateUsage,
        now: u64,
        grace: u64,
    ) -> Result<(), CertificateRefusal> {
        // The number of CAs between the leaf and `ca`. Self-issued ones do not count against `pathlen`.
        let mut n_below = 0;
        for ca in self.cas() {
            let subject = &ca.subject.quoted_name;
            // A CA can be restricted to one cluster and to certain kinds of identity, such as masters or agents.
            if !ca.may_sign(self.leaf.cluster_identity.as_ref()) {
                return Err(CertificateRefusal::UntrustedIssuer(format!(
                    "{subject} signs other kinds"
                )));
            }
            if now > ca.not_after + grace {
                return Err(CertificateRefusal::IssuerExpired(ca.not_after));
            }
            if let Some(defect) = self.defect_of_ca(ca, n_below, usage, now) {
                return Err(CertificateRefusal::Invalid(format!(
                    "depends on {subject}, which {defect}; use another CA"
                )));
            }
            n_below += u32::from(!ca.is_self_issued());
        }
        Ok(())
    }

    fn defect_of_ca(
        &self,
        ca: &Certificate,
        n_below: u32,
        usage: CertificateUsage,
        now: u64,
    ) -> Option<String> {
        let constraints = &ca.constraints;
        let is_root = ca.der == self.anchor.der;
        let defect = if let Some(reason) = constraints.ca_defect(is_root) {
            reason.to_owned()
        } else if let Some(max) = constraints.path_length_max.filter(|max| n_below > *max) {
            format!("allows {max} CAs below itself (pathlen), not {n_below}")
        } else if !constraints.allows(usage) {
            format!("lacks {usage} in extendedKeyUsage")
        } else if let Some(oid) = &constraints.unknown_critical_oid {
            format!("has the unknown critical extension {oid}")
        } else if now < ca.not_before {
            format!("is not valid before {}", format_date(ca.not_before))
        } else {
            return None;
        };
        Some(defect)
    }

    fn refusal_from_webpki(&self, error: &Error) -> CertificateRefusal {
        let invalid = |reason: &str| CertificateRefusal::Invalid(reason.to_owned());
        match error {
            // The leaf was issued after an intermediate CA had expired.
            Error::CertNotValidYet { .. } => CertificateRefusal::IssuerExpired(self.ca_not_after()),
            Error::NameConstraintViolation => invalid(
                "has a name that the nameConstraints of its CA exclude, or these \
                 restrict URIs or directory names, which is not supported; use other names or another CA",
            ),
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                CertificateRefusal::Invalid(self.unsupported_signature_message())
            }
            Error::UnsupportedCriticalExtension => invalid(
                "has a critical extension in its chain that is not supported, \
                 such as certificatePolicies; issue it again without 'critical'",
            ),
            other => CertificateRefusal::Invalid(format!("is invalid ({other}); replace it")),
        }
    }

    fn unsupported_signature_message(&self) -> String {
        let has_pss = self
            .certificates()
            .any(|it| it.signature_algorithm.name == RSA_PSS);
        if has_pss {
            "is signed with RSA-PSS parameters that are not supported; sign with a salt as long as the \
             hash (rsa_pss_saltlen:digest)".to_owned()
        } else {
            format!("has an unsupported signature in its chain; use {SUPPORTED_ALGORITHMS}")
        }
    }
}
