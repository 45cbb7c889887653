//! Certificates that masters sign for agents. An agent's key never leaves its machine.

use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{
    CertificateParams, CertificateSigningRequestParams, KeyPair, PublicKeyData as _, SanType,
};
use regency_runtime::files::OWNER_FILE;
use ring::digest::{SHA256, digest};
use rustls::pki_types::ServerName;

use super::{Authority, BACKDATING, SigningCa, Validity, leaf_params, write_file};
use crate::files::PemFile;
use crate::name::{AGENT, ClusterIdentity};
use crate::{Identity, KeyFiles, TlsError};

/// The bytes of a key's digest that become part of a derived name.
const NAME_DIGEST_BYTES: usize = 12;

/// A request whose signature was verified.
#[derive(Debug)]
pub struct SigningRequest {
    key: rcgen::PublicKey,
    /// The names and addresses by which curl and browsers reach the agent.
    pub hosts: Vec<String>,
}

/// The reason why a signing request is refused.
#[derive(Debug, thiserror::Error)]
pub enum SigningRequestError {
    /// A subject alternative name is neither one host name nor an IP address.
    #[error("has the name {name:?}, which is not one host")]
    NotOneHost {
        /// That name.
        name: SanType,
    },
    /// It cannot be parsed, or its signature is wrong.
    #[error(transparent)]
    Malformed(rcgen::Error),
}

impl SigningRequest {
    /// # Errors
    /// When `pem` is no valid signing request, or has a name that is neither one host name nor an IP address.
    pub fn parse(pem: &str) -> Result<Self, SigningRequestError> {
        let request = CertificateSigningRequestParams::from_pem(pem)
            .map_err(SigningRequestError::Malformed)?;
        let hosts = request
            .params
            .subject_alt_names
            .iter()
            .map(|name| match name {
                SanType::DnsName(name) if ServerName::try_from(name.as_str()).is_ok() => {
                    Ok(name.as_str().to_owned())
                }
                SanType::IpAddress(ip) => Ok(ip.to_string()),
                other => Err(SigningRequestError::NotOneHost {
                    name: other.clone(),
                }),
            });
        Ok(Self {
            hosts: hosts.collect::<Result<_, _>>()?,
            key: request.public_key,
        })
    }

    /// A name that no holder of another key can get: its first host, and a digest of its key.
    #[must_use]
    pub fn derived_name(&self) -> String {
        let digits: String = digest(&SHA256, self.key.der_bytes()).as_ref()[..NAME_DIGEST_BYTES]
            .iter()
            .map(|it| format!("{it:02x}"))
            .collect();
        format!(
            "{}-{digits}",
            self.hosts.first().map_or(AGENT, String::as_str)
        )
    }
}

/// The CA of agents, with its key.
pub struct AgentSigner {
    ca: SigningCa,
}

impl AgentSigner {
    /// # Errors
    /// When `dir` has no usable CA of agents, or one that can sign more than agents.
    pub fn open(dir: &Path) -> Result<Self, TlsError> {
        let ca = Authority::at(dir).signing_ca(AGENT)?;
        match ca.certificate.scopes.iter().find(|it| it.kind != AGENT) {
            Some(scope) => Err(TlsError::file(
                dir,
                format!(
                    "its CA of agents also signs {}s; keep that key off the masters",
                    scope.kind
                ),
            )),
            None => Ok(Self { ca }),
        }
    }

    /// The certificate in PEM. `serial` must be random: rcgen would derive it from the key, which a renewal keeps.
    ///
    /// # Errors
    /// When it cannot be encoded.
    pub fn sign(
        &self,
        request: &SigningRequest,
        name: &str,
        lifetime: Duration,
        serial: [u8; 16],
    ) -> Result<String, TlsError> {
        let identity = ClusterIdentity {
            cluster: self.ca.cluster.clone(),
            identity: Identity::Agent(name.to_owned()),
        };
        let now = SystemTime::now();
        let mut params = leaf_params(
            &identity,
            &request.hosts,
            Validity {
                not_before: now - BACKDATING,
                not_after: now + lifetime,
            },
        )
        .map_err(TlsError::internal)?;
        params.serial_number = Some(serial.to_vec().into());
        Ok(params
            .signed_by(&request.key, &self.ca.issuer)
            .map_err(TlsError::internal)?
            .pem())
    }
}

impl KeyFiles {
    /// A signing request in PEM for the key, which is made if it is missing.
    ///
    /// # Errors
    /// When the key cannot be written or used.
    pub fn signing_request(&self, hosts: &[String]) -> Result<String, TlsError> {
        if !self.key.exists() {
            write_file(
                &self.key,
                &KeyPair::generate()
                    .map_err(TlsError::internal)?
                    .serialize_pem(),
                OWNER_FILE,
            )?;
        }
        let file = PemFile::read(&self.key)?;
        let request = KeyPair::from_pem(&file.text).and_then(|key| {
            CertificateParams::new(hosts)?
                .serialize_request(&key)?
                .pem()
        });
        request
            .map_err(|error| file.error(format!("cannot request a certificate with it: {error}")))
    }
}
