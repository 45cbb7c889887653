//! Validated TLS material (own certificate, key, trusted CAs), and the rustls configurations built from it.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DistinguishedName, RootCertStore, ServerConfig};

use crate::certificate::Certificate;
use crate::files::{OwnPems, PemContents, PemFile};
use crate::name::ClusterIdentity;
use crate::revocation::RevocationList;
use crate::trust::{CRYPTO_PROVIDER, CertificateRefusal, CertificateUsage, Expected, TrustStore};
use crate::verifier::Verifier;
use crate::{Identity, TlsError};

/// The certificates and key that handshakes use until the files change.
#[derive(Debug)]
pub(crate) struct TlsMaterial {
    pub(crate) trust: TrustStore,
    /// Sent to clients, so that browsers do not ask people to choose among unrelated certificates.
    pub(crate) ca_subjects: Vec<DistinguishedName>,
    pub(crate) own: Option<OwnCertificate>,
}

/// The certificate of this process.
#[derive(Debug)]
pub(crate) struct OwnCertificate {
    pub(crate) certificate: Certificate,
    /// Expiry time of the issuing CA, which a client need not know.
    pub(crate) ca_not_after: Option<u64>,
    key: Arc<SingleCertAndKey>,
}

impl TlsMaterial {
    /// Validates the files. `required_identity` is what the own certificate of a master or an agent must name; it is
    /// `None` for clients.
    pub(crate) fn new(
        contents: &PemContents,
        required_identity: Option<Expected>,
        now: u64,
    ) -> Result<Self, TlsError> {
        let is_master_or_agent = required_identity.is_some();
        let mut roots = RootCertStore::empty();
        let cas = trusted_cas(contents, is_master_or_agent, &mut roots)?;
        let chain = match &contents.own {
            Some(own) => chain_with_leaf_first(&own.cert)?,
            None => Vec::new(),
        };
        let issuers: Vec<_> = cas.iter().chain(&chain).collect();
        let revocations = revocation_lists(contents, &issuers)?;
        let trust = TrustStore::new(cas, revocations, chain.first(), is_master_or_agent);
        let own = match &contents.own {
            Some(OwnPems { cert, key }) => Some(OwnCertificate {
                ca_not_after: verify_own_chain(&trust, &chain, required_identity, now)
                    .map_err(|refusal| cert.error(format!("the certificate {refusal}")))?,
                key: Arc::new(load_matching_key(&chain, cert, key)?.into()),
                certificate: chain[0].clone(),
            }),
            None => None,
        };
        let material = Self {
            trust,
            ca_subjects: roots.subjects(),
            own,
        };
        if is_master_or_agent && let Some(kind) = material.kind_without_ca() {
            return Err(contents.cas[0].error(format!(
                "no CA for {kind}s in it; give the bundle of all CAs, such as ca.pem"
            )));
        }
        Ok(material)
    }

    pub(crate) fn own_identity(&self) -> Option<&ClusterIdentity> {
        self.own.as_ref()?.certificate.cluster_identity.as_ref()
    }

    /// Returns `master` or `agent` if no trusted CA may sign for that kind: both must be able to verify each other.
    fn kind_without_ca(&self) -> Option<&'static str> {
        let cluster = self.trust.cluster.as_ref()?;
        // The id and the empty name are placeholders for any master and any agent.
        [Identity::Master(0), Identity::Agent(String::new())]
            .map(|identity| ClusterIdentity {
                cluster: cluster.clone(),
                identity,
            })
            .iter()
            .find(|name| !self.trust.cas().any(|ca| ca.may_sign(Some(name))))
            .map(|name| name.identity.kind())
    }

    /// The configuration for one incoming handshake. Neither servers nor clients resume sessions: that would skip the
    /// verification against the current CAs. A client must present a certificate if an identity is `expected`, or with
    /// `requires_certificate`.
    pub(crate) fn server_config(
        self: Arc<Self>,
        expected: Option<Expected>,
        requires_certificate: bool,
    ) -> Result<ServerConfig, rustls::Error> {
        let key = self.own.as_ref().map(|own| Arc::clone(&own.key));
        let key =
            key.ok_or_else(|| rustls::Error::General("a server needs a certificate".to_owned()))?;
        let mut config = ServerConfig::builder_with_provider(CRYPTO_PROVIDER.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::new(Verifier {
                material: self,
                expected,
                is_certificate_optional: expected.is_none() && !requires_certificate,
            }))
            .with_cert_resolver(key);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    pub(crate) fn client_config(
        self: Arc<Self>,
        expected: Expected,
    ) -> Result<ClientConfig, rustls::Error> {
        let key = self.own.as_ref().map(|own| Arc::clone(&own.key));
        let builder = ClientConfig::builder_with_provider(CRYPTO_PROVIDER.clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                material: self,
                expected: Some(expected),
                is_certificate_optional: false,
            }));
        let mut config = match key {
            Some(key) => builder.with_client_cert_resolver(key),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

/// Parses this process's certificate file. Exports from key stores often begin with the root, so the leaf is moved to
/// the front.
fn chain_with_leaf_first(file: &PemFile) -> Result<Vec<Certificate>, TlsError> {
    let mut chain = file.certificates()?;
    if let Some(leaf_index) = chain.iter().position(|it| it.cluster_identity.is_some()) {
        chain[..=leaf_index].rotate_right(1);
    }
    Ok(chain)
}

/// Parses the certificates of `--tls-ca`, and adds each to `roots`.
fn trusted_cas(
    contents: &PemContents,
    is_master_or_agent: bool,
    roots: &mut RootCertStore,
) -> Result<Vec<Certificate>, TlsError> {
    let mut cas = Vec::new();
    for file in &contents.cas {
        // If `--tls-ca` is a directory, some of its files may hold only revocation lists.
        if contents.cas.len() > 1 && file.has_only_revocation_lists() {
            continue;
        }
        for ca in file.certificates()? {
            // If the certificate of, say, an agent were trusted as a CA, that agent could sign for any identity.
            if let Some(name) = &ca.cluster_identity {
                return Err(file.error(format!(
                    "holds the certificate of {}; --tls-ca takes only those of CAs, such as ca.pem",
                    name.identity
                )));
            }
            let is_root = true;
            if is_master_or_agent && let Some(reason) = ca.constraints.ca_defect(is_root) {
                tracing::warn!(
                    file = %file.path.display(),
                    "{} in --tls-ca {reason}; nothing that it signed is trusted",
                    ca.subject.quoted_name
                );
            }
            let added = roots.add(ca.der.clone());
            added
                .map_err(|error| file.error(format!("not usable as a CA ({error}); replace it")))?;
            cas.push(ca);
        }
    }
    Ok(cas)
}

fn revocation_lists(
    contents: &PemContents,
    issuers: &[&Certificate],
) -> Result<Vec<RevocationList>, TlsError> {
    let mut lists = Vec::new();
    for file in contents.cas.iter().chain(&contents.crl) {
        for (der, number) in file.revocation_lists()?.iter().zip(1..) {
            let list = RevocationList::parse(der, issuers).map_err(|reason| {
                file.error(format!(
                    "revocation list {number} {reason}; get it again from its CA"
                ))
            });
            lists.push(list?);
        }
    }
    Ok(lists)
}

/// Verifies this process's certificate as its peers will, and returns when its CA expires; `None` for a client that
/// does not know that CA.
fn verify_own_chain(
    trust: &TrustStore,
    chain: &[Certificate],
    required_identity: Option<Expected>,
    now: u64,
) -> Result<Option<u64>, CertificateRefusal> {
    let leaf = &chain[0];
    let intermediates = &chain[1..];
    if let Some(required_identity) = required_identity {
        required_identity.check(leaf)?;
        trust.verify(leaf, intermediates, CertificateUsage::Server, now)?;
    }
    match trust.verify(leaf, intermediates, CertificateUsage::Client, now) {
        // A client need not trust the CA of its own certificate.
        Err(CertificateRefusal::UntrustedIssuer(_)) if required_identity.is_none() => Ok(None),
        verified => verified.map(Some),
    }
}

pub(crate) fn load_matching_key(
    chain: &[Certificate],
    cert: &PemFile,
    key: &PemFile,
) -> Result<CertifiedKey, TlsError> {
    let algorithm = &chain[0].key_algorithm.name;
    let chain = chain.iter().map(|it| it.der.clone()).collect();
    CertifiedKey::from_der(chain, key.key()?, &CRYPTO_PROVIDER).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => key.error(format!(
            "not the key of the certificate {}; give the two files that were made together",
            cert.path.display()
        )),
        _ => key.error(format!(
            "unusable key; that of the certificate is {algorithm}; use ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits"
        )),
    })
}
