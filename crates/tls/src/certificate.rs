//! What a certificate says. Whether it is true is decided in `trust`.

use std::time::{Duration, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use crate::name::{self, Name, Scope, Uri};

/// The last second of the year 9999, after which X.509 has no dates.
const DATE_MAX: u64 = 253_402_300_799;

/// A parsed certificate. Times are seconds since 1970.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) name: Option<Name>,
    /// What it may sign if it is a CA; everything when empty.
    pub(crate) scopes: Vec<Scope>,
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
}

impl Certificate {
    /// The error continues "the certificate …".
    pub(crate) fn parse(der: &CertificateDer<'_>) -> Result<Self, String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der)
            .map_err(|error| format!("is not valid X.509 ({error})"))?;
        let names = parsed
            .subject_alternative_name()
            .map_err(|error| format!("has invalid subject alternative names ({error})"))?;
        let seconds = |time: i64| u64::try_from(time).unwrap_or(0);
        let mut certificate = Self {
            der: der.clone().into_owned(),
            name: None,
            scopes: Vec::new(),
            not_before: seconds(parsed.validity().not_before.timestamp()),
            not_after: seconds(parsed.validity().not_after.timestamp()),
        };
        for general in names.iter().flat_map(|names| &names.value.general_names) {
            match general {
                GeneralName::URI(uri) if uri.starts_with(name::SCHEME) => certificate.add(uri)?,
                _ => {}
            }
        }
        Ok(certificate)
    }

    fn add(&mut self, uri: &str) -> Result<(), String> {
        match name::parse(uri) {
            Some(Uri::Scope(scope)) => self.scopes.push(scope),
            Some(Uri::Name(name)) if self.name.is_none() => self.name = Some(name),
            Some(Uri::Name(_)) => return Err("names more than one identity".to_owned()),
            None => {
                let uri: String = uri.chars().take(200).collect();
                return Err(format!(
                    "has the URI {uri:?}, which is not regency://CLUSTER/master/ID, /agent/NAME or /client/PRINCIPAL"
                ));
            }
        }
        Ok(())
    }

    /// Whether this CA may sign a certificate with that name. A CA with scopes signs none without a name.
    pub(crate) fn may_sign(&self, name: Option<&Name>) -> bool {
        self.scopes.is_empty() || name.is_some_and(|name| self.scopes.contains(&name.scope()))
    }
}

/// Seconds since 1970 as RFC 3339.
pub(crate) fn date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(DATE_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}
