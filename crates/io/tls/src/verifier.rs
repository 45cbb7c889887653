//! The rustls verifiers of server and client certificates, which apply the rules of `trust`.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};

use crate::certificate::Certificate;
use crate::material::TlsMaterial;
use crate::metrics::EXPIRED_ACCEPTED;
use crate::trust::{CRYPTO_PROVIDER, CertificateRefusal, CertificateUsage, Expected};

/// Verifies the other side of a connection.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) material: Arc<TlsMaterial>,
    /// The identity that the other side must have: any master, a certain master, or any agent. `None` on HTTP ports,
    /// where a certificate may be of any kind.
    pub(crate) expected: Option<Expected>,
    /// Whether a client may connect without a certificate.
    pub(crate) is_certificate_optional: bool,
}

impl Verifier {
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: CertificateUsage,
        now: UnixTime,
    ) -> Result<Certificate, CertificateRefusal> {
        let trust = &self.material.trust;
        let invalid = |reason| CertificateRefusal::Invalid(format!("{reason}; replace it"));
        let leaf = Certificate::parse(leaf).map_err(invalid)?;
        let intermediates: Result<Vec<_>, _> =
            intermediates.iter().map(Certificate::parse).collect();
        let intermediates = intermediates.map_err(invalid)?;
        let ca_not_after = trust.verify(&leaf, &intermediates, usage, now.as_secs())?;
        // A cluster identity is a URI in the certificate that names a cluster and the holder's part in it. Masters and
        // agents insist on one. Other clients also talk to load balancers and to Mesos, whose certificates have none.
        let checks_identity = trust.is_master_or_agent || leaf.cluster_identity.is_some();
        if checks_identity && let Some(expected) = self.expected {
            expected.check(&leaf)?;
        }
        // The certificate or one of its CAs has expired, and `trust` accepted it within the grace period.
        if now.as_secs() > leaf.not_after.min(ca_not_after) {
            metrics::counter!(EXPIRED_ACCEPTED).increment(1);
        }
        Ok(leaf)
    }
}

impl From<CertificateRefusal> for Error {
    fn from(refusal: CertificateRefusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// The rustls error inside `error`, if any.
pub(crate) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The refusal that ended a handshake, if one did.
pub(crate) fn certificate_refusal(error: &io::Error) -> Option<&CertificateRefusal> {
    match tls_error(error)? {
        Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
        _ => None,
    }
}

/// The methods that both traits have: the proof that the other side holds the key of its certificate.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(
                message,
                cert,
                signed,
                &CRYPTO_PROVIDER.signature_verification_algorithms,
            )
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(
                message,
                cert,
                signed,
                &CRYPTO_PROVIDER.signature_verification_algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            CRYPTO_PROVIDER
                .signature_verification_algorithms
                .supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verify(leaf, intermediates, CertificateUsage::Server, now)?;
        // A server that has proven to belong to our cluster may have any host name. If both sides name a cluster, it
        // is the same one: otherwise `verify` would have refused the certificate.
        let is_of_our_cluster =
            verified.cluster_identity.is_some() && self.material.trust.cluster.is_some();
        if !is_of_our_cluster {
            verify_server_name(&ParsedCertificate::try_from(leaf)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_certificate_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.material.ca_subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, CertificateUsage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
