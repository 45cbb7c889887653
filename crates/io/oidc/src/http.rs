//! HTTP requests to providers, with limits of time and size.

use std::pin::Pin;
use std::time::Duration;

use oauth2::{AsyncHttpClient, HttpRequest, HttpResponse};
use regency_tls::foreign::{self, ServerRefusal};
use reqwest::redirect::Policy;
use serde::de::DeserializeOwned;
use url::{Host, Url};

/// Two requests fit into the time for which a command waits for a master.
const TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A provider cannot be reached, or does not give what it was asked for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProviderError(pub(crate) String);

#[derive(Debug, Clone)]
pub(crate) struct ProviderHttp {
    client: reqwest::Client,
    /// Whether the provider runs on this machine, and so may do without TLS.
    is_local: bool,
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

impl ProviderHttp {
    /// It uses the proxy of `$HTTPS_PROXY`, unless the provider is local. It follows no redirect, which could take a
    /// secret elsewhere (the crate `oauth2`, "Security Warning").
    pub(crate) fn new(issuer: &Url) -> Result<Self, ProviderError> {
        let is_local = is_loopback(issuer);
        let builder = reqwest::Client::builder()
            .use_preconfigured_tls(foreign::client_config())
            .redirect(Policy::none())
            .timeout(TIMEOUT);
        let builder = if is_local {
            builder.no_proxy()
        } else {
            builder
        };
        let client = builder
            .build()
            .map_err(|error| ProviderError(format!("cannot make a client: {error}")))?;
        Ok(Self { client, is_local })
    }

    pub(crate) fn check_url(&self, url: &Url) -> Result<(), ProviderError> {
        if url.scheme() == "https" || (url.scheme() == "http" && self.is_local && is_loopback(url))
        {
            return Ok(());
        }
        Err(ProviderError(format!("{url} is not an HTTPS address")))
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, url: &Url) -> Result<T, ProviderError> {
        let response = self
            .send(reqwest::Request::new(reqwest::Method::GET, url.clone()))
            .await?;
        if !response.status().is_success() {
            return Err(ProviderError(format!(
                "{url} answers with {}",
                response.status()
            )));
        }
        serde_json::from_slice(response.body())
            .map_err(|error| ProviderError(format!("{url} has unexpected content: {error}")))
    }

    async fn send(&self, request: reqwest::Request) -> Result<HttpResponse, ProviderError> {
        let url = request.url().clone();
        self.check_url(&url)?;
        let no_response = |error: reqwest::Error| {
            if let Some(refusal) = ServerRefusal::find(&error) {
                return ProviderError(format!("{url} is not trusted: {refusal}"));
            }
            let mut cause: &dyn std::error::Error = &error;
            while let Some(source) = cause.source() {
                cause = source;
            }
            ProviderError(format!("{url} does not answer: {cause}"))
        };
        let mut response = self.client.execute(request).await.map_err(no_response)?;
        let mut whole = HttpResponse::default();
        *whole.status_mut() = response.status();
        whole.headers_mut().clone_from(response.headers());
        while let Some(chunk) = response.chunk().await.map_err(no_response)? {
            whole.body_mut().extend(chunk);
            if whole.body().len() > RESPONSE_BYTES_MAX {
                return Err(ProviderError(format!(
                    "{url} answers with more than {RESPONSE_BYTES_MAX} bytes"
                )));
            }
        }
        Ok(whole)
    }
}

impl<'c> AsyncHttpClient<'c> for ProviderHttp {
    type Error = ProviderError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, ProviderError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let request = request
                .try_into()
                .map_err(|error| ProviderError(format!("invalid request: {error}")))?;
            self.send(request).await
        })
    }
}
