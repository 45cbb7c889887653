//! Parsing of X.509 certificates: identity, validity, constraints. They are verified in `trust`.
//!
//! Regency's certificates have URIs among their alternative names. `regency://CLUSTER/KIND/NAME` is the *identity* of
//! a master, agent or client. In a CA, `regency://CLUSTER/issuer/KIND` is a *scope*: a kind that the CA may sign.

use std::time::{Duration, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::time::ASN1Time;
use x509_parser::x509::{X509Name, X509Version};

use crate::algorithm::Algorithm;
use crate::name::{self, ClusterIdentity, IssuerScope, Uri};
use crate::trust::{CRYPTO_PROVIDER, CertificateUsage};

/// The last second of the year 9999, after which X.509 has no dates.
const DATE_MAX: u64 = 253_402_300_799;
/// Maximum number of characters of a name that an error message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// A parsed certificate. Times are seconds since 1970.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) cluster_identity: Option<ClusterIdentity>,
    /// The scopes that the certificate may sign for if it is a CA; unrestricted if empty.
    pub(crate) scopes: Vec<IssuerScope>,
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
    pub(crate) subject: NameAndKeyId,
    pub(crate) issuer: NameAndKeyId,
    /// Big-endian, without leading zeros.
    pub(crate) serial: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    pub(crate) key_algorithm: Algorithm,
    pub(crate) signature_algorithm: Algorithm,
    pub(crate) constraints: Constraints,
}

/// The distinguished name and key identifier of a subject or an issuer.
#[derive(Debug, Clone)]
pub(crate) struct NameAndKeyId {
    name: Vec<u8>,
    key_id: Option<Vec<u8>>,
    /// The name for people, in quotes.
    pub(crate) quoted_name: String,
}

/// The constraints in the extensions of a certificate. `None`: that extension is absent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Constraints {
    pub(crate) is_version_1: bool,
    pub(crate) is_ca: Option<bool>,
    pub(crate) path_length_max: Option<u32>,
    pub(crate) signs_certificates: Option<bool>,
    server_auth: Option<bool>,
    client_auth: Option<bool>,
    /// The OID of a critical extension that is not known.
    pub(crate) unknown_critical_oid: Option<String>,
}

impl NameAndKeyId {
    fn new(name: &X509Name<'_>, key_id: Option<&[u8]>) -> Self {
        let text: String = name.to_string().chars().take(QUOTED_CHARS_MAX).collect();
        Self {
            name: name.as_raw().to_vec(),
            key_id: key_id.map(<[u8]>::to_vec),
            quoted_name: format!("'{}'", regency_telemetry::printable(&text)),
        }
    }

    /// The issuer of a certificate or revocation list, from its issuer name and its extensions.
    pub(crate) fn issuer(name: &X509Name<'_>, extensions: &[X509Extension<'_>]) -> Self {
        let key_id = extensions
            .iter()
            .find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0),
                _ => None,
            });
        Self::new(name, key_id)
    }

    fn subject(certificate: &X509Certificate<'_>) -> Self {
        let mut extensions = certificate.iter_extensions();
        let key_id = extensions.find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        });
        Self::new(certificate.subject(), key_id)
    }

    /// Whether both have the same name, and no different key identifiers.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let key_ids_differ =
            matches!((&self.key_id, &other.key_id), (Some(own), Some(theirs)) if own != theirs);
        self.name == other.name && !key_ids_differ
    }
}

impl Constraints {
    fn from_certificate(certificate: &X509Certificate<'_>) -> Self {
        let mut constraints = Self {
            is_version_1: certificate.version() == X509Version::V1,
            ..Self::default()
        };
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::BasicConstraints(basic) => {
                    constraints.is_ca = Some(basic.ca);
                    constraints.path_length_max = basic.path_len_constraint;
                }
                ParsedExtension::KeyUsage(usage) => {
                    constraints.signs_certificates = Some(usage.key_cert_sign());
                }
                ParsedExtension::ExtendedKeyUsage(usage) => {
                    constraints.server_auth = Some(usage.server_auth);
                    constraints.client_auth = Some(usage.client_auth);
                }
                ParsedExtension::UnsupportedExtension { .. }
                | ParsedExtension::ParseError { .. }
                    if extension.critical =>
                {
                    constraints.unknown_critical_oid = Some(extension.oid.to_id_string());
                }
                _ => {}
            }
        }
        constraints
    }

    pub(crate) fn allows(&self, usage: CertificateUsage) -> bool {
        let allowed = match usage {
            CertificateUsage::Server => self.server_auth,
            CertificateUsage::Client => self.client_auth,
        };
        allowed != Some(false)
    }

    /// Returns the reason why this certificate may not sign others, as in `check_ca` of OpenSSL's
    /// `crypto/x509/v3_purp.c`: only a root may omit basic constraints.
    pub(crate) fn ca_defect(&self, is_root: bool) -> Option<&'static str> {
        if self.is_ca == Some(false) {
            return Some("is not a CA (basicConstraints CA:FALSE)");
        }
        if self.signs_certificates == Some(false) {
            return Some("may not sign certificates (keyUsage lacks keyCertSign)");
        }
        let may_omit_basic_constraints =
            is_root && (self.is_version_1 || self.signs_certificates == Some(true));
        if self.is_ca.is_none() && !may_omit_basic_constraints {
            return Some("is not a CA (no basicConstraints)");
        }
        None
    }
}

/// The reason that a certificate cannot be parsed. The message continues "the certificate …".
#[derive(Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("is not valid X.509 ({0})")]
    Malformed(x509_parser::nom::Err<x509_parser::error::X509Error>),
    #[error("has invalid subject alternative names ({0})")]
    AlternativeNames(x509_parser::error::X509Error),
    #[error("names more than one identity")]
    SeveralIdentities,
    #[error(
        "has the URI {0:?}, which is not regency://CLUSTER/master/ID, /agent/NAME or /client/PRINCIPAL"
    )]
    Uri(String),
}

impl Certificate {
    pub(crate) fn parse(der: &CertificateDer<'_>) -> Result<Self, ParseError> {
        let (_, parsed) =
            x509_parser::parse_x509_certificate(der).map_err(ParseError::Malformed)?;
        let names = parsed
            .subject_alternative_name()
            .map_err(ParseError::AlternativeNames)?;
        let mut certificate = Self {
            der: der.clone().into_owned(),
            cluster_identity: None,
            scopes: Vec::new(),
            not_before: unix_seconds(parsed.validity().not_before),
            not_after: unix_seconds(parsed.validity().not_after),
            subject: NameAndKeyId::subject(&parsed),
            issuer: NameAndKeyId::issuer(parsed.issuer(), parsed.extensions()),
            serial: parsed.serial.to_bytes_be(),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            key_algorithm: Algorithm::from_key(parsed.public_key()),
            signature_algorithm: Algorithm::from_signature(&parsed.signature_algorithm),
            constraints: Constraints::from_certificate(&parsed),
        };
        for general in names.iter().flat_map(|names| &names.value.general_names) {
            if let GeneralName::URI(uri) = general
                && uri.starts_with(name::SCHEME)
            {
                certificate.add_uri(uri)?;
            }
        }
        Ok(certificate)
    }

    fn add_uri(&mut self, uri: &str) -> Result<(), ParseError> {
        match name::parse(uri) {
            Some(Uri::Scope(scope)) => self.scopes.push(scope),
            Some(Uri::Identity(identity)) if self.cluster_identity.is_none() => {
                self.cluster_identity = Some(identity)
            }
            Some(Uri::Identity(_)) => return Err(ParseError::SeveralIdentities),
            None => {
                let uri: String = uri.chars().take(QUOTED_CHARS_MAX).collect();
                return Err(ParseError::Uri(uri));
            }
        }
        Ok(())
    }

    /// Whether this CA may sign a certificate for `identity`. A CA with scopes signs only certificates that have one.
    pub(crate) fn may_sign(&self, identity: Option<&ClusterIdentity>) -> bool {
        self.scopes.is_empty()
            || identity.is_some_and(|identity| self.scopes.contains(&identity.scope()))
    }

    /// Whether it names itself as its issuer.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.issuer.matches(&self.subject)
    }

    /// Whether its key made this signature. For the operator's files only: every algorithm is tried.
    pub(crate) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let mut algorithms = CRYPTO_PROVIDER.signature_verification_algorithms.all.iter();
        algorithms.any(|it| (it.verify_signature(&self.public_key, message, signature)).is_ok())
    }

    /// Whether it signed `other`; see [`Self::has_signed`].
    pub(crate) fn has_issued(&self, other: &Self) -> bool {
        other.issuer.matches(&self.subject)
            && x509_parser::parse_x509_certificate(&other.der).is_ok_and(|(_, parsed)| {
                self.has_signed(
                    parsed.tbs_certificate.as_ref(),
                    &parsed.signature_value.data,
                )
            })
    }
}

pub(crate) fn unix_seconds(time: ASN1Time) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or(0)
}

/// Seconds since 1970 as RFC 3339.
pub(crate) fn format_date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(DATE_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}
