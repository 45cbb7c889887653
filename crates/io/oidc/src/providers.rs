//! The discovery documents and keys of providers, which are fetched when a login needs them and kept for a while.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;
use url::Url;

use crate::http::{ProviderError, ProviderHttp};
use crate::token::{Claims, TokenFault, UnverifiedToken};

/// After this time, a key that the provider has withdrawn is no longer accepted.
const KEYS_AGE_MAX: Duration = Duration::from_mins(10);
/// The least time between two fetches for tokens that fit no key, which anybody can send.
const UNKNOWN_KEY_INTERVAL: Duration = Duration::from_mins(1);
/// For this time after a failed fetch, logins fail without another.
const FAILURE_INTERVAL: Duration = Duration::from_secs(2);

/// What is used of a discovery document (OpenID Connect Discovery 1.0, section 3).
#[derive(Debug, Deserialize)]
pub(crate) struct Metadata {
    issuer: String,
    jwks_uri: Url,
    pub(crate) authorization_endpoint: Option<Url>,
    pub(crate) token_endpoint: Option<Url>,
    pub(crate) device_authorization_endpoint: Option<Url>,
    /// RFC 9207, section 3.
    #[serde(default, rename = "authorization_response_iss_parameter_supported")]
    pub(crate) names_itself_in_callbacks: bool,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// A provider as it described itself at one time.
#[derive(Debug)]
pub(crate) struct Provider {
    pub(crate) http: ProviderHttp,
    pub(crate) metadata: Metadata,
    keys: Vec<(Option<String>, DecodingKey)>,
    fetched: Instant,
}

impl Provider {
    async fn fetch(issuer: &str) -> Result<Self, ProviderError> {
        let address = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let url = Url::parse(&address)
            .map_err(|error| ProviderError(format!("{issuer} is no URL: {error}")))?;
        let http = ProviderHttp::new(&url)?;
        let metadata: Metadata = http.get(&url).await?;
        if metadata.issuer != issuer {
            return Err(ProviderError(format!(
                "{issuer} calls itself {:.200}; write its issuer exactly so",
                metadata.issuer.escape_debug().to_string()
            )));
        }
        let set: KeySet = http.get(&metadata.jwks_uri).await?;
        // Keys of unknown kinds are to be ignored (RFC 7517, section 5).
        let keys = set.keys.iter().filter_map(|key| {
            let key = Jwk::deserialize(key).ok()?;
            let signs = key
                .common
                .public_key_use
                .as_ref()
                .is_none_or(|it| *it == PublicKeyUse::Signature);
            let decoded = DecodingKey::from_jwk(&key).ok().filter(|_| signs)?;
            Some((key.common.key_id, decoded))
        });
        Ok(Self {
            http,
            metadata,
            keys: keys.collect(),
            fetched: Instant::now(),
        })
    }

    fn verify(
        &self,
        token: &UnverifiedToken<'_>,
        audiences: &[&str],
    ) -> Result<Claims, TokenFault> {
        let candidates = self.keys.iter().filter(|(id, key)| {
            key.family() == token.algorithm.family()
                && (token.key_id.is_none() || token.key_id == *id)
        });
        let mut results =
            candidates.map(|(_, key)| token.verify(key, &self.metadata.issuer, audiences));
        let with_fitting_key = results.find(|it| *it != Err(TokenFault::Signature));
        with_fitting_key.unwrap_or(Err(TokenFault::Signature))
    }
}

#[derive(Debug, Default)]
struct CacheEntry {
    provider: Option<Arc<Provider>>,
    last_failure: Option<(Instant, ProviderError)>,
    last_fetch_for_unknown_key: Option<Instant>,
}

impl CacheEntry {
    async fn current(&mut self, issuer: &str) -> Result<Arc<Provider>, ProviderError> {
        match &self.provider {
            Some(provider) if provider.fetched.elapsed() < KEYS_AGE_MAX => Ok(Arc::clone(provider)),
            _ => self.fetch(issuer).await,
        }
    }

    async fn fetch(&mut self, issuer: &str) -> Result<Arc<Provider>, ProviderError> {
        if let Some((time, error)) = &self.last_failure
            && time.elapsed() < FAILURE_INTERVAL
        {
            return Err(error.clone());
        }
        match Provider::fetch(issuer).await {
            Ok(provider) => Ok(Arc::clone(self.provider.insert(provider.into()))),
            Err(error) => {
                tracing::warn!(issuer, %error, "cannot read the keys of a provider, so logins there fail");
                self.last_failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }
}

/// The reason why a token has not been accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerificationError {
    /// It is invalid.
    #[error("the token {0}")]
    Token(#[from] TokenFault),
    /// It may be valid.
    #[error("the provider's keys cannot be read: {0}")]
    Provider(#[from] ProviderError),
}

/// The providers that this process has asked. The caller must trust each issuer that it names.
#[derive(Debug, Default)]
pub struct Providers(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<CacheEntry>>>>);

impl Providers {
    fn entry(&self, issuer: &str) -> Arc<tokio::sync::Mutex<CacheEntry>> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(entries.entry(issuer.to_owned()).or_default())
    }

    pub(crate) async fn get(&self, issuer: &str) -> Result<Arc<Provider>, ProviderError> {
        self.entry(issuer).lock().await.current(issuer).await
    }

    /// Returns the claims of a token that `issuer` has signed for one of the `audiences`, and that is valid now.
    ///
    /// # Errors
    /// If it is not such a token, or the keys cannot be fetched.
    pub async fn verify(
        &self,
        token: &UnverifiedToken<'_>,
        issuer: &str,
        audiences: &[&str],
    ) -> Result<Claims, VerificationError> {
        let began = Instant::now();
        let entry = self.entry(issuer);
        let mut entry = entry.lock().await;
        let provider = entry.current(issuer).await?;
        let result = provider.verify(token, audiences);
        let may_have_new_key = result == Err(TokenFault::Signature) && provider.fetched < began;
        let may_fetch = entry
            .last_fetch_for_unknown_key
            .is_none_or(|it| it.elapsed() >= UNKNOWN_KEY_INTERVAL);
        if !may_have_new_key || !may_fetch {
            return Ok(result?);
        }
        let provider = entry.fetch(issuer).await?;
        entry.last_fetch_for_unknown_key = Some(Instant::now());
        Ok(provider.verify(token, audiences)?)
    }
}
