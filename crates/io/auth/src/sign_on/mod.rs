//! The file of `--sign-on`: the OpenID providers that the masters trust, and the rules that give their tokens a principal.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::Deserialize;
use url::{Host, Url};

pub use self::rules::{LoginRule, RuleMismatch};

/// The content of the file. The default trusts no provider.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignOn {
    /// The address at which browsers reach the masters. Without it the pages have no login.
    pages_url: Option<String>,
    /// In the order of the file.
    pub providers: Vec<Provider>,
    rules: Vec<LoginRule>,
}

/// An OpenID provider.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Provider {
    /// By which rules and people name it.
    pub name: String,
    /// Exactly as in its tokens.
    pub issuer: String,
    /// The client by which people log in. A provider for pipelines has none.
    pub client_id: Option<String>,
    client_secret: Option<ClientSecret>,
    device_client_id: Option<String>,
    #[serde(default)]
    scopes: Vec<String>,
}

/// Read as any value, because serde's error for a wrong type would repeat it.
#[derive(Clone, Deserialize)]
struct ClientSecret(serde_json::Value);

impl std::fmt::Debug for ClientSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[removed]")
    }
}

impl Provider {
    /// The secret of [`Self::client_id`], which only masters use.
    #[must_use]
    pub fn client_secret(&self) -> Option<&str> {
        self.client_secret.as_ref()?.0.as_str()
    }

    /// The client of `regency login`, which can keep no secret.
    #[must_use]
    pub fn device_client_id(&self) -> Option<&str> {
        let public_client = self
            .client_id
            .as_deref()
            .filter(|_| self.client_secret.is_none());
        self.device_client_id.as_deref().or(public_client)
    }

    /// The scopes to ask for, always with `openid`.
    #[must_use]
    pub fn scopes(&self) -> Vec<String> {
        let others = self.scopes.iter().filter(|it| *it != "openid").cloned();
        ["openid".to_owned()].into_iter().chain(others).collect()
    }

    fn client_ids(&self) -> impl Iterator<Item = &str> {
        self.client_id
            .iter()
            .chain(&self.device_client_id)
            .map(String::as_str)
    }

    fn check(&self) -> Result<(), String> {
        let is_name_character = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        if self.name.is_empty() || !self.name.chars().all(is_name_character) {
            return Err(format!(
                "name is {:?}; use letters, digits, '.', '_' and '-'",
                self.name
            ));
        }
        secure_url(&self.issuer).map_err(|error| format!("issuer {error}"))?;
        if self.client_ids().any(str::is_empty) {
            return Err("client_id or device_client_id is empty".to_owned());
        }
        if self.client_secret.is_some()
            && (self.client_id.is_none() || self.client_secret().is_none_or(str::is_empty))
        {
            return Err(
                "client_secret must be a text that is not empty, beside a client_id".to_owned(),
            );
        }
        Ok(())
    }
}

/// Keys that come without TLS could be anybody's, and browsers keep a secure cookie only from such an address.
fn secure_url(text: &str) -> Result<Url, String> {
    let is_loopback = |url: &Url| match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        host => host == Some(Host::Domain("localhost")),
    };
    let url = Url::parse(text).ok().filter(|url| {
        let is_secure = url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url));
        is_secure && url.query().is_none() && url.fragment().is_none() && text.trim() == text
    });
    url.ok_or_else(|| format!("is {text:?}; expected https://HOST, or http:// on loopback"))
}

impl SignOn {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut reader = serde_json::Deserializer::from_str(text);
        let sign_on: Self =
            serde_path_to_error::deserialize(&mut reader).map_err(|error| error.to_string())?;
        reader.end().map_err(|error| error.to_string())?;
        if let Some(text) = &sign_on.pages_url {
            let url = secure_url(text).map_err(|error| format!("pages_url {error}"))?;
            if url.path() != "/" {
                return Err(format!("pages_url is {text:?}; leave out the path"));
            }
            if sign_on.page_providers().next().is_none() {
                return Err("pages_url needs a provider with a client_id".to_owned());
            }
        }
        let mut names = BTreeSet::new();
        let mut issuers = BTreeSet::new();
        for (n, provider) in sign_on.providers.iter().enumerate() {
            provider
                .check()
                .map_err(|error| format!("providers[{n}].{error}"))?;
            if !names.insert(&provider.name) || !issuers.insert(&provider.issuer) {
                return Err(format!(
                    "providers[{n}] repeats the name or the issuer of an earlier one"
                ));
            }
        }
        for (n, rule) in sign_on.rules.iter().enumerate() {
            rule.check(&sign_on.providers)
                .map_err(|error| format!("rules[{n}].{error}"))?;
        }
        Ok(sign_on)
    }

    /// The address at which browsers reach the masters, if the pages have a login.
    #[must_use]
    pub fn pages_url(&self) -> Option<Url> {
        Url::parse(self.pages_url.as_ref()?).ok()
    }

    /// The providers at which a browser can log in.
    pub fn page_providers(&self) -> impl Iterator<Item = &Provider> {
        self.providers.iter().filter(|it| it.client_id.is_some())
    }

    pub(crate) fn has_secrets(&self) -> bool {
        self.providers.iter().any(|it| it.client_secret.is_some())
    }
}
