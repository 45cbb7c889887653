//! The URIs in certificates: `regency://CLUSTER/KIND/NAME`, and `regency://CLUSTER/issuer/KIND` in those of CAs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::Identity;

pub(crate) const SCHEME: &str = "regency://";
const ISSUER: &str = "issuer";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'@');

pub(crate) const MASTER: &str = "master";
pub(crate) const AGENT: &str = "agent";
pub(crate) const CLIENT: &str = "client";

/// An identity within its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterIdentity {
    pub(crate) cluster: String,
    pub(crate) identity: Identity,
}

/// One kind of certificate that a CA may sign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IssuerScope {
    pub(crate) cluster: String,
    pub(crate) kind: &'static str,
}

/// A parsed `regency://` URI.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Uri {
    Identity(ClusterIdentity),
    Scope(IssuerScope),
}

impl Identity {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Master(_) => MASTER,
            Self::Agent(_) => AGENT,
            Self::Client(_) => CLIENT,
        }
    }

    /// Its name as one segment of a URI or of a path.
    pub(crate) fn percent_encoded_name(&self) -> String {
        match self {
            Self::Master(node) => node.to_string(),
            Self::Agent(name) | Self::Client(name) => utf8_percent_encode(name, ESCAPED).collect(),
        }
    }
}

impl ClusterIdentity {
    pub(crate) fn uri(&self) -> String {
        let kind = self.identity.kind();
        let name = self.identity.percent_encoded_name();
        format!("{SCHEME}{}/{kind}/{name}", self.cluster)
    }

    /// Returns the scope that the issuing CA must be allowed to sign for.
    pub(crate) fn scope(&self) -> IssuerScope {
        IssuerScope {
            cluster: self.cluster.clone(),
            kind: self.identity.kind(),
        }
    }
}

impl IssuerScope {
    pub(crate) fn uri(&self) -> String {
        format!("{SCHEME}{}/{ISSUER}/{}", self.cluster, self.kind)
    }
}

pub(crate) fn is_valid_cluster_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..=63).contains(&name.len()) && name.bytes().all(allowed)
}

pub(crate) fn parse(uri: &str) -> Option<Uri> {
    let (cluster, rest) = uri.strip_prefix(SCHEME)?.split_once('/')?;
    let (kind, name) = rest.split_once('/')?;
    let name = percent_decode_str(name).decode_utf8().ok()?;
    if !is_valid_cluster_name(cluster) || name.is_empty() || name.contains(char::is_control) {
        return None;
    }
    let cluster = cluster.to_owned();
    let identity = match kind {
        MASTER => Identity::Master(name.parse().ok()?),
        AGENT => Identity::Agent(name.into_owned()),
        CLIENT => Identity::Client(name.into_owned()),
        ISSUER => {
            let kind = [MASTER, AGENT, CLIENT].into_iter().find(|it| *it == name)?;
            return Some(Uri::Scope(IssuerScope { cluster, kind }));
        }
        _ => return None,
    };
    Some(Uri::Identity(ClusterIdentity { cluster, identity }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_any_text() {
        for principal in ["ops", "../master/1", "Zoë 100%", "a@b.example"] {
            let name = ClusterIdentity {
                cluster: "prod".to_owned(),
                identity: Identity::Client(principal.to_owned()),
            };
            assert!(!name.identity.percent_encoded_name().contains('/'));
            assert_eq!(parse(&name.uri()), Some(Uri::Identity(name)));
        }
    }

    #[test]
    fn malformed_uris_are_rejected() {
        for rest in [
            "prod",
            "/master/1",
            "prod/master/one",
            "prod/agent/",
            "prod/root/1",
            "prod/issuer/all",
            "prod/client/a%0Ab",
        ] {
            assert_eq!(parse(&format!("{SCHEME}{rest}")), None, "{rest}");
        }
    }
}
