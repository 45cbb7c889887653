//! Bodies of [`LOGIN`](crate::routes::LOGIN).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The beginning of each token from a login. `regency login` overwrites no file with another token.
pub const TOKEN_PREFIX: &str = "regency_login_";

/// The request to exchange the token of a provider for one of the cluster.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    /// An ID token of OpenID Connect, or another JWT of a provider.
    pub jwt: String,
    /// The choice, if the rules give it several principals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
}

/// The providers at which people log in from a terminal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LoginOptions {
    /// In the order of the masters' file.
    pub providers: Vec<DeviceLogin>,
}

/// What the device flow of OAuth needs at one provider.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeviceLogin {
    /// Its name.
    pub name: String,
    /// Its URL.
    pub issuer: String,
    /// The client, which has no secret.
    pub client_id: String,
    /// The scopes to ask for.
    pub scopes: Vec<String>,
}

/// The holder of a token from a login.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LoginIdentity {
    /// The URL of the provider.
    pub issuer: String,
    /// The claim `sub`.
    pub subject: String,
}
