//! Bodies of [`TOKENS`](crate::routes::TOKENS) and [`AGENT_CERTIFICATES`](crate::routes::AGENT_CERTIFICATES).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request for a token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// The principal that it proves. For a join token it is optional, and the name in the agent's certificate.
    pub principal: Option<String>,
    /// Whether agents get certificates for it. Such a token authenticates nothing else.
    #[serde(default)]
    pub join: bool,
    /// Its lifetime.
    pub ttl_seconds: u32,
    /// Its purpose, for people.
    #[serde(default)]
    pub description: String,
}

/// A token without its text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenStatus {
    /// The beginning of its digest.
    pub id: String,
    /// As in the request.
    pub principal: Option<String>,
    /// As in the request.
    pub join: bool,
    /// As in the request.
    pub description: String,
    /// The end of its life.
    pub expires_ms: u64,
    /// The principal that created it.
    pub author: Option<String>,
    /// Who has logged in, if it comes from a login.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<crate::login::LoginIdentity>,
}

/// The sender of a request, as the masters see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CallerIdentity {
    /// Absent without valid credentials.
    pub principal: Option<String>,
    /// Absent with a certificate, a password, or a token from a file of the masters.
    pub token: Option<TokenStatus>,
}

/// A new token.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// Its text, which is never returned again.
    pub token: String,
    /// A hint that it may not work as intended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Its record.
    #[serde(flatten)]
    pub status: TokenStatus,
}

/// The tokens that have not expired.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenList {
    /// In the order of their ids.
    pub tokens: Vec<TokenStatus>,
}

/// An agent's request for a certificate.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRequest {
    /// A signing request in PEM. Only its key and its host names count.
    pub csr: String,
    /// A join token. Without one, the certificate of the connection is renewed.
    pub token: Option<String>,
}

/// An agent's new certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedCertificate {
    /// In PEM.
    pub certificate: String,
}
