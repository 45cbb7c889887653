//! The requests of peer clusters. A peer is another Regency cluster that sends requests on behalf of its users: the
//! user `alice` of the peer `east` has the principal `east:alice` here.
//!
//! A request *claims* its cluster in a header, and is *certified* by a client certificate for `CLUSTER@peer-cluster`.
//! The two must agree, and the cluster must be *listed* in `--peer-clusters`.

use std::collections::BTreeSet;

use axum::http::HeaderName;
use axum::http::request::Parts;
use regency_tls::{Identity, Transport};

use crate::caller::forwarded_principal;

/// Header with the name of the cluster that sends a request. Masters keep it when they forward that to their leader.
pub const CLUSTER_HEADER: HeaderName = HeaderName::from_static("regency-cluster");
/// Follows the name of a peer in its certificate. Such a certificate is never that of an ordinary client, so a peer
/// that is taken off the list does not match `ANY` in an ACL.
pub const CERTIFICATE_SUFFIX: &str = "@peer-cluster";

/// The peer clusters of a master.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerNames {
    pub(crate) listed: BTreeSet<String>,
    /// The listed peers and the removed ones, whose callers may still have streams and definitions.
    pub(crate) ever_listed: BTreeSet<String>,
}

/// The sender of a request from another cluster.
pub(crate) struct PeerCaller {
    pub(crate) cluster: String,
    /// `None` without a certificate.
    pub(crate) principal: Option<String>,
}

/// The principal that the caller of a peer has here. An anonymous one is `CLUSTER:`.
#[must_use]
pub fn principal(cluster: &str, caller: Option<&str>) -> String {
    format!("{cluster}:{}", caller.unwrap_or_default())
}

/// The reason that the request of a peer cluster is refused, with that cluster's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerRefusal {
    #[error("the certificate is only for the masters of the cluster '{0}'")]
    MisusedCertificate(String),
    #[error("'{0:.60}' is not in the --peer-clusters of the cluster that was called")]
    Unlisted(String),
    #[error(
        "the cluster that was called has authentication or ACLs, so it must issue a client certificate for '{0}{CERTIFICATE_SUFFIX}'"
    )]
    NoCertificate(String),
}

impl PeerNames {
    /// Identifies the peer cluster that sent a request; `None` for other requests. `needs_certificate` is false
    /// if this cluster has neither authentication nor ACLs; a listed peer is then accepted without a principal.
    pub(crate) fn identify(
        &self,
        head: &Parts,
        needs_certificate: bool,
    ) -> Result<Option<PeerCaller>, PeerRefusal> {
        let identity = head.extensions.get().and_then(Transport::identity);
        let claimed_cluster = head
            .headers
            .get(CLUSTER_HEADER)
            .map(|it| it.to_str().unwrap_or_default());
        if let Some(cluster) = certified_cluster(identity)
            && claimed_cluster != Some(cluster)
        {
            return Err(PeerRefusal::MisusedCertificate(cluster.to_owned()));
        }
        let Some(cluster) = claimed_cluster else {
            return Ok(None);
        };
        if !self.listed.contains(cluster) {
            return Err(PeerRefusal::Unlisted(cluster.to_owned()));
        }
        if !needs_certificate {
            return Ok(Some(PeerCaller {
                cluster: cluster.to_owned(),
                principal: None,
            }));
        }
        let Some(principal) = proven_principal(head, identity, cluster) else {
            return Err(PeerRefusal::NoCertificate(cluster.to_owned()));
        };
        Ok(Some(PeerCaller {
            cluster: cluster.to_owned(),
            principal: Some(principal),
        }))
    }
}

/// `east` for a client certificate for `east@peer-cluster`.
fn certified_cluster(identity: Option<&Identity>) -> Option<&str> {
    match identity {
        Some(Identity::Client(name)) => name.strip_suffix(CERTIFICATE_SUFFIX),
        _ => None,
    }
}

/// The principal of a request from `cluster`, if it came with the certificate of a peer or of one of our masters.
fn proven_principal(head: &Parts, identity: Option<&Identity>, cluster: &str) -> Option<String> {
    if matches!(identity, Some(Identity::Master(_))) {
        // One of our masters has forwarded the request, so the principal already begins with `CLUSTER:`.
        let prefix = principal(cluster, None);
        forwarded_principal(head).filter(|name| name.starts_with(&prefix))
    } else if certified_cluster(identity).is_some() {
        Some(principal(cluster, forwarded_principal(head).as_deref()))
    } else {
        None
    }
}
