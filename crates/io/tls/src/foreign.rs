//! TLS towards other people's servers: file servers, Prometheus, and tasks that are checked.
//!
//! It accepts what curl accepts. webpki alone refuses the certificate of a plain `openssl req -x509`, which is marked as
//! a CA and has its host only as its common name (`check_basic_constraints` in its `verify_cert.rs`).

use std::io;
use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use crate::trust::CRYPTO_PROVIDER;

/// The reason why a server's certificate is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the server's certificate {0}")]
pub struct ServerRefusal(String);

impl ServerRefusal {
    /// The refusal among the causes of an error.
    #[must_use]
    pub fn find<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        if let Some(Error::InvalidCertificate(CertificateError::Other(other))) =
            error.downcast_ref()
        {
            return other.0.downcast_ref();
        }
        // The `source` of an I/O error skips the error that it wraps.
        match error.downcast_ref::<io::Error>() {
            Some(wrapper) => Self::find(wrapper.get_ref()?),
            None => Self::find(error.source()?),
        }
    }
}

/// The settings of a client that trusts the machine's certificates, or those of `$SSL_CERT_FILE` and `$SSL_CERT_DIR`.
#[must_use]
pub fn client_config() -> ClientConfig {
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!(%error, "cannot read the certificates that this machine trusts");
    }
    config(ForeignVerifier(Some(TrustedCertificates::new(found.certs))))
}

/// Begins TLS with a server that may have any certificate.
///
/// # Errors
/// If `host` is no name or address, or the handshake fails.
pub async fn connect_unverified<S: AsyncRead + AsyncWrite + Unpin>(
    host: &str,
    stream: S,
) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<S>> {
    static CONNECTOR: LazyLock<TlsConnector> =
        LazyLock::new(|| Arc::new(config(ForeignVerifier(None))).into());
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    CONNECTOR.connect(name, stream).await
}

fn config(verifier: ForeignVerifier) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&CRYPTO_PROVIDER))
        .with_safe_default_protocol_versions()
        .expect("ring has ciphers for them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config
}

#[derive(Debug)]
struct TrustedCertificates {
    all: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl TrustedCertificates {
    fn new(all: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(all.iter().cloned());
        Self { all, roots }
    }

    /// The error continues the words "the server's certificate".
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), String> {
        let (_, fields) =
            X509Certificate::from_der(leaf).map_err(|error| format!("cannot be read: {error}"))?;
        let parsed = ParsedCertificate::try_from(leaf).map_err(|error| match fields.version.0 {
            0 => "is of X.509 version 1; issue it again with a subjectAltName".to_owned(),
            _ => format!("cannot be used: {error}"),
        })?;
        let validity = fields.validity();
        let now_secs = now.as_secs().cast_signed();
        if now_secs < validity.not_before.timestamp() {
            return Err(format!(
                "is valid only from {}; check the clocks",
                validity.not_before
            ));
        }
        if now_secs > validity.not_after.timestamp() {
            return Err(format!("has expired on {}", validity.not_after));
        }
        let is_self_signed = fields.subject() == fields.issuer();
        let is_trusted_itself = is_self_signed && self.all.iter().any(|it| it == leaf);
        if !is_trusted_itself {
            let algorithms = CRYPTO_PROVIDER.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                algorithms,
            )
            .map_err(|error| explain_distrust(&error, &fields))?;
        }
        let name = host.to_str();
        let has_only_common_name = matches!(fields.subject_alternative_name(), Ok(None));
        let mut common_names = fields
            .subject()
            .iter_common_name()
            .flat_map(|it| it.as_str());
        let is_named = verify_server_name(&parsed, host).is_ok()
            || (is_trusted_itself
                && has_only_common_name
                && common_names.any(|it| it.eq_ignore_ascii_case(&name)));
        if !is_named {
            return Err(format!("does not have '{name}' as a subjectAltName"));
        }
        Ok(())
    }
}

fn explain_distrust(error: &Error, certificate: &X509Certificate<'_>) -> String {
    const ADVICE: &str = "to the machine's certificates or to $SSL_CERT_FILE, and restart";
    if certificate.subject() == certificate.issuer() {
        return format!("is self-signed and not trusted; add it {ADVICE}");
    }
    if certificate.is_ca() {
        return "is marked as a CA; issue it again with CA:FALSE".to_owned();
    }
    match error {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            let issuer = certificate.issuer().to_string();
            format!(
                "was issued by {issuer:?}, which is not trusted; let the server send its whole chain, or add that CA {ADVICE}"
            )
        }
        Error::InvalidCertificate(reason) => format!("is refused: {reason}"),
        other => format!("is refused: {other}"),
    }
}

/// Without certificates to trust, it accepts all.
#[derive(Debug)]
struct ForeignVerifier(Option<TrustedCertificates>);

impl ServerCertVerifier for ForeignVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.0 {
            let refusal = |why| CertificateError::Other(OtherError(Arc::new(ServerRefusal(why))));
            trusted
                .verify(leaf, intermediates, host, now)
                .map_err(refusal)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // A certificate that is not verified may also be one that webpki cannot read.
        match self.0 {
            Some(_) => verify_tls12_signature(
                message,
                cert,
                signed,
                &CRYPTO_PROVIDER.signature_verification_algorithms,
            ),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.0 {
            Some(_) => verify_tls13_signature(
                message,
                cert,
                signed,
                &CRYPTO_PROVIDER.signature_verification_algorithms,
            ),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = CRYPTO_PROVIDER
            .signature_verification_algorithms
            .supported_schemes();
        if self.0.is_none() {
            use SignatureScheme::{
                ECDSA_NISTP521_SHA512, ECDSA_SHA1_Legacy, ED448, RSA_PKCS1_SHA1,
            };
            schemes.extend([
                ECDSA_NISTP521_SHA512,
                ED448,
                RSA_PKCS1_SHA1,
                ECDSA_SHA1_Legacy,
            ]);
        }
        schemes
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
    };

    use super::*;

    /// As `openssl req -x509` makes them.
    fn marked_as_ca(common_name: &str, names: &[&str]) -> CertificateParams {
        let names: Vec<String> = names.iter().map(|it| (*it).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    #[test]
    fn a_certificate_must_be_trusted_valid_and_for_the_host() {
        let key = KeyPair::generate().unwrap();
        let own = |params: CertificateParams| params.self_signed(&key).unwrap().der().clone();
        let ca = own(marked_as_ca("CA", &[]));
        let issuer = Issuer::new(marked_as_ca("CA", &[]), &key);
        let issued = CertificateParams::new(["files".to_owned()]).unwrap();
        let issued = issued.signed_by(&key, &issuer).unwrap().der().clone();
        let with_name = own(marked_as_ca("other", &["files"]));
        let with_common_name = own(marked_as_ca("files", &[]));
        let for_other_host = own(marked_as_ca("files", &["other"]));
        let mut expired = marked_as_ca("files", &[]);
        expired.not_after = date_time_ymd(2001, 1, 1);
        let expired = own(expired);
        for (leaf, trusted, refusal) in [
            (&with_name, &with_name, None),
            (&with_common_name, &with_common_name, None),
            (&issued, &ca, None),
            (&with_name, &ca, Some("is self-signed and not trusted")),
            (&issued, &with_name, Some("was issued by \"CN=CA\"")),
            (
                &for_other_host,
                &for_other_host,
                Some("does not have 'files'"),
            ),
            (&ca, &ca, Some("does not have 'files'")),
            (&expired, &expired, Some("has expired")),
        ] {
            let trusted = TrustedCertificates::new(vec![trusted.clone()]);
            let host = ServerName::try_from("files").unwrap();
            let result = trusted.verify(leaf, &[], &host, UnixTime::now());
            match refusal {
                Some(words) => {
                    assert!(result.clone().unwrap_err().starts_with(words), "{result:?}")
                }
                None => assert_eq!(result, Ok(())),
            }
        }
    }
}
