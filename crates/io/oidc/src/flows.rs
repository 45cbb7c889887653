//! The flows by which a person gets an ID token: with a device code (RFC 8628), or with a code and PKCE (RFC 7636).

use std::fmt::Display;
use std::sync::Arc;

use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, DeviceAuthorizationUrl,
    ErrorResponse, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, StandardDeviceAuthorizationResponse, StandardRevocableToken,
    StandardTokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::http::ProviderError;
use crate::providers::{Provider, Providers};
use crate::token::UnverifiedToken;

#[derive(Clone, Serialize, Deserialize)]
struct IdTokenField {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdTokenField {}

impl std::fmt::Debug for IdTokenField {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdTokenField").finish_non_exhaustive()
    }
}

type TokenResponse = StandardTokenResponse<IdTokenField, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    TokenResponse,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// What a person needs to confirm a device flow.
#[derive(Debug, Clone)]
pub struct DevicePrompt {
    /// The page to open.
    pub url: String,
    /// The code to enter or compare there.
    pub code: String,
}

/// What the end of a code flow needs from its beginning. Only the browser that began it may have them.
#[derive(Clone, Serialize, Deserialize)]
pub struct CodeSecrets {
    /// The parameter that the callback must have.
    pub state: String,
    nonce: String,
    verifier: String,
}

impl std::fmt::Debug for CodeSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CodeSecrets").finish_non_exhaustive()
    }
}

/// A client that is registered at a provider.
#[derive(Debug)]
pub struct OAuthClient {
    issuer: String,
    provider: Arc<Provider>,
    client: Client,
    scopes: Vec<Scope>,
}

impl OAuthClient {
    /// Reads the endpoints of the provider.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn new(
        providers: &Providers,
        issuer: &str,
        id: &str,
        secret: Option<&str>,
        scopes: &[String],
    ) -> Result<Self, ProviderError> {
        let mut client = Client::new(ClientId::new(id.to_owned()));
        if let Some(secret) = secret {
            client = client.set_client_secret(ClientSecret::new(secret.to_owned()));
        }
        Ok(Self {
            issuer: issuer.to_owned(),
            provider: providers.get(issuer).await?,
            client,
            scopes: scopes.iter().cloned().map(Scope::new).collect(),
        })
    }

    fn endpoint(&self, url: Option<&Url>, name: &str) -> Result<Url, ProviderError> {
        let url = url.ok_or_else(|| ProviderError(format!("{} has no {name}", self.issuer)))?;
        self.provider.http.check_url(url)?;
        Ok(url.clone())
    }

    fn token_url(&self) -> Result<TokenUrl, ProviderError> {
        self.endpoint(
            self.provider.metadata.token_endpoint.as_ref(),
            "token_endpoint",
        )
        .map(TokenUrl::from_url)
    }

    /// Calls `prompt`, waits until the person has decided, and returns the ID token.
    ///
    /// # Errors
    /// If the provider or the person refuses, or the code expires.
    pub async fn log_in_by_device(
        &self,
        prompt: impl FnOnce(DevicePrompt),
    ) -> Result<String, ProviderError> {
        let Provider { http, metadata, .. } = &*self.provider;
        let url = self.endpoint(
            metadata.device_authorization_endpoint.as_ref(),
            "device_authorization_endpoint",
        )?;
        let client = self
            .client
            .clone()
            .set_device_authorization_url(DeviceAuthorizationUrl::from_url(url));
        let client = client.set_token_uri(self.token_url()?);
        let request = client
            .exchange_device_code()
            .add_scopes(self.scopes.clone());
        let grant: StandardDeviceAuthorizationResponse = request
            .request_async(http)
            .await
            .map_err(|it| self.describe(it))?;
        let with_code = grant
            .verification_uri_complete()
            .map(|it| it.secret().clone());
        prompt(DevicePrompt {
            url: with_code.unwrap_or_else(|| grant.verification_uri().to_string()),
            code: grant.user_code().secret().clone(),
        });
        let polling = client.exchange_device_access_token(&grant).request_async(
            http,
            tokio::time::sleep,
            None,
        );
        self.id_token(&polling.await.map_err(|it| self.describe(it))?)
    }

    /// Returns the address to which a browser is sent, and from which it returns to `callback`.
    ///
    /// # Errors
    /// If the provider has no such page.
    pub fn begin_code_flow(&self, callback: &Url) -> Result<(Url, CodeSecrets), ProviderError> {
        let url = self.endpoint(
            self.provider.metadata.authorization_endpoint.as_ref(),
            "authorization_endpoint",
        )?;
        let client = self.client.clone().set_auth_uri(AuthUrl::from_url(url));
        let client = client.set_redirect_uri(RedirectUrl::from_url(callback.clone()));
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random().into_secret();
        let (url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.scopes.clone())
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
        let secrets = CodeSecrets {
            state: state.into_secret(),
            nonce,
            verifier: verifier.into_secret(),
        };
        Ok((url, secrets))
    }

    /// Exchanges the `code` of a callback for an ID token, whose signature is still to be checked. `named_issuer` is the
    /// callback's parameter `iss`.
    ///
    /// # Errors
    /// If the provider refuses, or the callback or the token belongs to another login.
    pub async fn finish_code_flow(
        &self,
        callback: &Url,
        secrets: CodeSecrets,
        code: &str,
        named_issuer: Option<&str>,
    ) -> Result<String, ProviderError> {
        // RFC 9207, section 2.4.
        let is_from_provider = named_issuer
            .map_or(!self.provider.metadata.names_itself_in_callbacks, |it| {
                it == self.issuer
            });
        if !is_from_provider {
            return Err(ProviderError(format!(
                "the answer does not come from {}",
                self.issuer
            )));
        }
        let client = self.client.clone().set_token_uri(self.token_url()?);
        let client = client.set_redirect_uri(RedirectUrl::from_url(callback.clone()));
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let response = request
            .set_pkce_verifier(PkceCodeVerifier::new(secrets.verifier))
            .request_async(&self.provider.http)
            .await;
        let text = self.id_token(&response.map_err(|it| self.describe(it))?)?;
        let token = UnverifiedToken::parse(&text)
            .map_err(|fault| ProviderError(format!("the ID token {fault}")))?;
        if *token.claim("nonce") != secrets.nonce || *token.claim("iss") != self.issuer {
            return Err(ProviderError(
                "the ID token belongs to another login".to_owned(),
            ));
        }
        Ok(text)
    }

    fn id_token(&self, response: &TokenResponse) -> Result<String, ProviderError> {
        let token = response.extra_fields().id_token.clone();
        token.ok_or_else(|| {
            ProviderError(format!(
                "{} has sent no ID token; check the scopes of its client",
                self.issuer
            ))
        })
    }

    fn describe<E: ErrorResponse + Display>(
        &self,
        error: RequestTokenError<ProviderError, E>,
    ) -> ProviderError {
        let issuer = &self.issuer;
        match error {
            RequestTokenError::Request(error) => error,
            RequestTokenError::ServerResponse(refusal) => {
                ProviderError(format!("{issuer} refuses: {:.300}", refusal.to_string()))
            }
            // The message of the parser may quote a token.
            RequestTokenError::Parse(error, _) => ProviderError(format!(
                "the response of {issuer} is invalid at '{}'",
                error.path()
            )),
            RequestTokenError::Other(reason) => ProviderError(format!(
                "the response of {issuer} is invalid: {reason:.300}"
            )),
        }
    }
}
