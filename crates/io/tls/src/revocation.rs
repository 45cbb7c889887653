//! Certificate revocation lists (RFC 5280, section 5).
//!
//! They are read here and not by webpki, which refuses version 1: `openssl ca -gencrl` writes that by default.

use std::collections::BTreeMap;

use x509_parser::x509::ReasonCode;

use crate::algorithm::Algorithm;
use crate::certificate::{Certificate, NameAndKeyId, unix_seconds};

/// The certificates that one CA has revoked. Times are seconds since 1970.
#[derive(Debug)]
pub(crate) struct RevocationList {
    pub(crate) issuer: NameAndKeyId,
    /// The revocation time of each serial number.
    pub(crate) revoked: BTreeMap<Vec<u8>, u64>,
    pub(crate) next_update: Option<u64>,
}

/// The reason that a revocation list is refused. The message continues "the revocation list …".
#[derive(Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("is not a valid CRL ({0})")]
    Malformed(x509_parser::nom::Err<x509_parser::error::X509Error>),
    #[error("is not signed by the key of {issuer}")]
    Signature { issuer: String },
    #[error("is signed with {0}, which is not supported")]
    Algorithm(String),
}

impl RevocationList {
    /// Parses a list, and verifies its signature if the issuer is among `cas`. Otherwise it is accepted
    /// unverified: the certificate of an intermediate CA may arrive only in the handshakes of peers.
    pub(crate) fn parse(der: &[u8], cas: &[&Certificate]) -> Result<Self, ParseError> {
        let (_, list) = x509_parser::parse_x509_crl(der).map_err(ParseError::Malformed)?;
        let issuer = NameAndKeyId::issuer(list.issuer(), list.extensions());
        let mut issuers = cas.iter().filter(|ca| issuer.matches(&ca.subject));
        let message = list.tbs_cert_list.as_ref();
        let signature = &list.signature_value.data;
        let is_issuer_known = issuers.clone().next().is_some();
        if is_issuer_known && !issuers.any(|ca| ca.has_signed(message, signature)) {
            let algorithm = Algorithm::from_signature(&list.signature_algorithm);
            return Err(if algorithm.is_supported {
                ParseError::Signature {
                    issuer: issuer.quoted_name.clone(),
                }
            } else {
                ParseError::Algorithm(algorithm.name)
            });
        }
        // An entry with the reason `removeFromCRL` is not a revocation.
        let revoked = list
            .iter_revoked_certificates()
            .filter(|entry| {
                entry.reason_code().map(|(_, reason)| reason) != Some(ReasonCode::RemoveFromCRL)
            })
            .map(|entry| {
                (
                    entry.serial().to_bytes_be(),
                    unix_seconds(entry.revocation_date),
                )
            });
        Ok(Self {
            revoked: revoked.collect(),
            next_update: list.next_update().map(unix_seconds),
            issuer,
        })
    }

    /// Returns the time at which this list revoked the certificate, if it did.
    pub(crate) fn revoked_at(&self, certificate: &Certificate) -> Option<u64> {
        let at = self.revoked.get(&certificate.serial)?;
        if !self.issuer.matches(&certificate.issuer) {
            return None;
        }
        Some(*at)
    }
}
