//! An agent's own certificate: the reasons to renew it, and its replacement.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::ServerName;
use x509_parser::extensions::GeneralName;

use super::{BACKDATING, PUBLIC_FILE_MODE, write_file};
use crate::certificate::{Certificate, format_date};
use crate::files::PemFile;
use crate::trust::{CertificateRefusal, CertificateUsage, TrustStore};
use crate::{Files, KeyFiles, TlsError};

/// The reason why an agent needs a new certificate. The message continues "the certificate …".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenewalReason {
    /// Its CA, of this name, was removed or has expired.
    #[error("is signed by {0}, which is no valid CA of --tls-ca")]
    Untrusted(String),
    /// Its end has passed.
    #[error("has expired")]
    Expired,
    /// A change of the CAs has begun, to the one of this name.
    #[error("is not signed by {0}, the newest CA of agents in --tls-ca")]
    NewerCa(String),
    /// The agent has a new name or address.
    #[error("lacks the host {0}")]
    MissingHost(String),
    /// Half of its life is over; with its end in seconds since 1970.
    #[error("expires at {}", format_date(*.0))]
    Age(u64),
}

impl RenewalReason {
    /// Whether masters may refuse the certificate as authentication for its renewal.
    #[must_use]
    pub fn is_untrusted_or_expired(&self) -> bool {
        matches!(self, Self::Untrusted(_) | Self::Expired)
    }
}

/// An agent's certificate, with the CAs that the agent trusts.
#[derive(Debug)]
pub struct OwnCertificate {
    /// Never empty; the agent's certificate comes first, then its intermediate CAs.
    chain: Vec<Certificate>,
    /// In the order of their files.
    cas: Vec<Certificate>,
    /// Its host names and addresses.
    pub hosts: Vec<String>,
}

impl OwnCertificate {
    fn new(file: &PemFile, own: &KeyFiles, ca: &Path) -> Result<Self, TlsError> {
        let mut chain = file.certificates()?;
        // Move the agent's certificate, the one with an identity, to the front.
        chain.sort_by_key(|it| it.cluster_identity.is_none());
        let files = Files {
            ca: ca.to_owned(),
            // Named so that they are skipped if they are in the directory of the CAs.
            own: Some(own.clone()),
        };
        let mut cas = Vec::new();
        let revocation_list_path = None;
        for file in files.read(revocation_list_path)?.cas {
            if !file.has_only_revocation_lists() {
                cas.extend(file.certificates()?);
            }
        }
        Ok(Self {
            hosts: certificate_hosts(&chain[0])?,
            chain,
            cas,
        })
    }

    /// The most urgent reason to renew it at `now`, for an agent that is reached as `hosts`.
    #[must_use]
    pub fn renewal_reason(&self, hosts: &[String], now: SystemTime) -> Option<RenewalReason> {
        let own = &self.chain[0];
        let renew_at = middle_of_lifetime(own);
        let expires_at = UNIX_EPOCH + Duration::from_secs(own.not_after);
        if expires_at < now {
            return Some(RenewalReason::Expired);
        }
        if let Some(untrusted) = self.untrusted_reason() {
            return Some(untrusted);
        }
        if renew_at <= now {
            return Some(RenewalReason::Age(own.not_after));
        }
        if let Some(ca) = self.newer_ca() {
            return Some(RenewalReason::NewerCa(ca.subject.quoted_name.clone()));
        }
        self.missing_hosts(hosts)
            .pop()
            .map(RenewalReason::MissingHost)
    }

    /// The `hosts` that the certificate lacks. Texts that are neither a DNS name nor an IP address are left out.
    #[must_use]
    pub fn missing_hosts(&self, hosts: &[String]) -> Vec<String> {
        let parse = |host: &String| ServerName::try_from(host.clone()).ok();
        let present: Vec<_> = self.hosts.iter().filter_map(parse).collect();
        let is_missing = |host: &&String| parse(host).is_some_and(|it| !present.contains(&it));
        hosts.iter().filter(is_missing).cloned().collect()
    }

    /// Returns [`RenewalReason::Untrusted`] if no valid trusted CA has signed it.
    ///
    /// The validity of the CAs is checked against the system clock, not the `now` that `renewal_reason` was given.
    fn untrusted_reason(&self) -> Option<RenewalReason> {
        let (own, intermediates) = self.chain.split_first()?;
        // Only the issuer matters here, so revocations are not checked. The trust store takes the name of the cluster
        // from `own`, unless the CAs name exactly one cluster.
        let revocation_lists = Vec::new();
        let is_master_or_agent = true;
        let trust = TrustStore::new(
            self.cas.clone(),
            revocation_lists,
            Some(own),
            is_master_or_agent,
        );
        let refusal = trust
            .verify(
                own,
                intermediates,
                CertificateUsage::Client,
                crate::handle::now_seconds(),
            )
            .err()?;
        match refusal {
            CertificateRefusal::UntrustedIssuer(_)
            | CertificateRefusal::IssuerExpired(_)
            | CertificateRefusal::WrongCluster { .. } => {
                Some(RenewalReason::Untrusted(own.issuer.quoted_name.clone()))
            }
            _ => None,
        }
    }

    /// The newest CA that signs only agents, unless the issuer of this certificate is that CA or a newer one.
    fn newer_ca(&self) -> Option<&Certificate> {
        let own = &self.chain[0];
        let is_issuer = |ca: &Certificate| own.issuer.matches(&ca.subject);
        // A scope is a kind of identity that a CA may sign. If its only scope covers this agent, it is a CA of agents.
        let signs_only_agents =
            |ca: &Certificate| ca.scopes.len() == 1 && ca.may_sign(own.cluster_identity.as_ref());
        let all = self.chain[1..].iter().chain(&self.cas);
        let candidates = all.filter(|it| is_issuer(it) || signs_only_agents(it));
        candidates
            .max_by_key(|it| it.not_before)
            .filter(|it| !is_issuer(it))
    }
}

/// Regency dates `not_before` back, for clocks that are behind. That time is no part of the lifetime, unless the
/// certificate is too short-lived to have been backdated.
fn middle_of_lifetime(certificate: &Certificate) -> SystemTime {
    let after_backdating = certificate.not_before + BACKDATING.as_secs();
    let issued_at = if after_backdating < certificate.not_after {
        after_backdating
    } else {
        certificate.not_before
    };
    UNIX_EPOCH + Duration::from_secs(issued_at.midpoint(certificate.not_after))
}

fn certificate_hosts(own: &Certificate) -> Result<Vec<String>, TlsError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(&own.der).map_err(TlsError::internal)?;
    let names = parsed
        .subject_alternative_name()
        .map_err(TlsError::internal)?;
    let hosts = names
        .iter()
        .flat_map(|it| &it.value.general_names)
        .filter_map(|name| match *name {
            GeneralName::DNSName(name) => Some(name.to_owned()),
            GeneralName::IPAddress(bytes) => Some(ip_address(bytes)?.to_string()),
            _ => None,
        });
    Ok(hosts.collect())
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
    v4.or(v6).ok()
}

impl KeyFiles {
    /// Reads the certificate, and the trusted CAs in `ca`.
    ///
    /// # Errors
    /// When the certificate or the CAs in `ca` cannot be read.
    pub fn read_certificate(&self, ca: &Path) -> Result<OwnCertificate, TlsError> {
        OwnCertificate::new(&PemFile::read(&self.cert)?, self, ca)
    }

    /// Writes the certificate in one step.
    ///
    /// # Errors
    /// When it cannot be written, or if a certificate exists and `ca` lacks the CA of the new one: the agent could not
    /// start again.
    pub fn write_certificate(&self, pem: &str, ca: &Path) -> Result<(), TlsError> {
        let file = PemFile {
            path: self.cert.clone(),
            text: pem.to_owned(),
        };
        if self.cert.exists()
            && let Some(reason) = OwnCertificate::new(&file, self, ca)?.untrusted_reason()
        {
            return Err(file.error(format!(
                "not replaced, because the new certificate {reason}"
            )));
        }
        write_file(&self.cert, pem, PUBLIC_FILE_MODE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issue::{AgentSigner, Authority, DAY, SigningRequest, Validity};
    use crate::{Identity, Mode, RenewalStatus, TlsFlags};

    fn agent_files(dir: &Path) -> Files {
        let authority = Authority::create(dir, "test", Validity::days(100)).unwrap();
        authority
            .issue(
                &Identity::Agent("a".into()),
                &["a.example".into()],
                Validity::days(4),
            )
            .unwrap()
    }

    #[test]
    fn age_and_a_new_host_are_reasons() {
        let dir = tempfile::tempdir().unwrap();
        let files = agent_files(dir.path());
        let own = files.own.unwrap().read_certificate(&files.ca).unwrap();
        let reason = |host: &str, days: u32| {
            own.renewal_reason(&[host.into()], SystemTime::now() + DAY * days)
        };
        assert_eq!(reason("A.example", 1), None);
        assert_eq!(reason("no host", 1), None);
        assert_eq!(
            reason("::1", 1),
            Some(RenewalReason::MissingHost("::1".into()))
        );
        assert!(matches!(
            reason("a.example", 3),
            Some(RenewalReason::Age(_))
        ));
        assert_eq!(reason("a.example", 5), Some(RenewalReason::Expired));
    }

    #[test]
    fn a_certificate_follows_a_change_of_the_cas() {
        let dir = tempfile::tempdir().unwrap();
        let old = agent_files(&dir.path().join("old"));
        let new = agent_files(&dir.path().join("new"));
        let both = dir.path().join("both.pem");
        std::fs::write(
            &both,
            [&old.ca, &new.ca]
                .map(|it| std::fs::read(it).unwrap())
                .concat(),
        )
        .unwrap();
        let own = old.own.unwrap();
        let reason = |ca: &Path| {
            own.read_certificate(ca)
                .unwrap()
                .renewal_reason(&[], SystemTime::now())
        };
        assert!(matches!(reason(&both), Some(RenewalReason::NewerCa(_))));
        assert!(matches!(reason(&new.ca), Some(RenewalReason::Untrusted(_))));

        let request = SigningRequest::parse(&own.signing_request(&[]).unwrap()).unwrap();
        let signer = AgentSigner::open(&dir.path().join("new")).unwrap();
        let renewed = signer.sign(&request, "a", DAY, [1; 16]).unwrap();
        assert!(own.write_certificate(&renewed, &old.ca).is_err());
        assert_eq!(reason(&old.ca), None);
        own.write_certificate(&renewed, &both).unwrap();
        assert_eq!([reason(&both), reason(&new.ca)], [None, None]);
    }

    #[test]
    fn a_renewed_certificate_is_a_problem_only_when_it_is_overdue() {
        let dir = tempfile::tempdir().unwrap();
        let tls = TlsFlags::new(Mode::Require, agent_files(dir.path()))
            .for_agent()
            .unwrap();
        let notices = || tls.status().notices(crate::handle::now_seconds() * 1000);
        assert_eq!(notices().len(), 1);
        tls.set_renewal(RenewalStatus::Automatic);
        assert_eq!(notices(), []);
        tls.set_renewal(RenewalStatus::Overdue("why".into()));
        assert_eq!(notices(), [("certificate-expires", "why".to_owned())]);
    }
}
