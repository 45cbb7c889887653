//! One HTTP request to a master: sending it, following redirects, and waiting out rate limits.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use regency_api::members::MemberChange;
use regency_http::client::redirected_to;
use regency_http::{Answer, Denial, Http, RequestError};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::client::CONSISTENT;
use crate::search::RequestKind;

/// Path of the v1 operator API.
pub(crate) const V1_PATH: &str = "/api/v1";
pub(crate) const JSON: &str = "application/json";
/// The longest total wait for a rate limit.
const RATE_LIMIT_WAIT_MAX: Duration = Duration::from_secs(20);

/// A request that can be sent to any master.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    method: Method,
    path: &'a str,
    headers: Vec<(&'static str, &'a str)>,
    body: Bytes,
    /// The timeout of each single attempt.
    timeout: Duration,
    waits_for_rate_limit: bool,
}

/// The end of a chain of redirects.
#[derive(Debug)]
pub(crate) struct Delivery {
    /// The master that was tried last.
    pub(crate) address: String,
    /// Its response. It is a redirect if that was not followed.
    pub(crate) result: Result<Answer, RequestError>,
    pub(crate) was_redirected: bool,
}

impl<'a> Request<'a> {
    pub(crate) const fn new(method: Method, path: &'a str, timeout: Duration) -> Self {
        Self {
            method,
            path,
            headers: Vec::new(),
            body: Bytes::new(),
            timeout,
            waits_for_rate_limit: false,
        }
    }

    /// A call of the v1 operator API.
    #[must_use]
    pub fn v1_call(call: &Value, timeout: Duration) -> Self {
        Self::new(Method::POST, V1_PATH, timeout).json(Some(call))
    }

    /// A change of the members or of the leader.
    #[must_use]
    pub fn member_change(change: &MemberChange, timeout: Duration) -> Self {
        Self::new(Method::POST, change.route(), timeout).json(Some(&json!(change)))
    }

    pub(crate) fn json(mut self, body: Option<&Value>) -> Self {
        self.body = body.map(Value::to_string).unwrap_or_default().into();
        self.header("content-type", JSON)
    }

    pub(crate) fn header(mut self, name: &'static str, value: &'a str) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Makes [`Self::send`] use [`retry_rate_limited`].
    pub(crate) const fn wait_for_rate_limit(mut self) -> Self {
        self.waits_for_rate_limit = true;
        self
    }

    pub(crate) const fn path(&self) -> &str {
        self.path
    }

    /// Whether it only reads. All v1 calls are POSTs, so one counts as a read only if it has `?consistent=true`.
    pub(crate) fn is_read(&self) -> bool {
        self.method == Method::GET || self.path.strip_prefix(V1_PATH) == Some(CONSISTENT)
    }

    pub(crate) fn kind(&self) -> RequestKind {
        if self.is_read() {
            RequestKind::Read
        } else {
            RequestKind::Write
        }
    }

    /// Sends it to one master, and follows no redirect.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn send(&self, http: &Http, address: &str) -> Result<Answer, RequestError> {
        let send = || {
            let method = self.method.clone();
            let body = self.body.clone();
            http.request(
                method,
                address,
                self.path,
                &self.headers,
                body,
                self.timeout,
            )
        };
        if self.waits_for_rate_limit {
            retry_rate_limited(send).await
        } else {
            send().await
        }
    }

    /// Sends it to `first`, and then to each target of a redirect that `accepts` agrees to, up to `redirects_max`
    /// times. This is safe for any request: a master that redirects has not carried it out.
    pub(crate) async fn follow_redirects(
        &self,
        http: &Http,
        first: &str,
        redirects_max: usize,
        mut accepts: impl FnMut(&str) -> bool,
    ) -> Delivery {
        let mut address = first.to_owned();
        let mut n_redirects = 0;
        loop {
            let result = self.send(http, &address).await;
            match result.as_ref().ok().and_then(redirect_target) {
                Some(target) if accepts(&target) && n_redirects < redirects_max => {
                    address = target;
                    n_redirects += 1;
                }
                _ => {
                    return Delivery {
                        address,
                        result,
                        was_redirected: n_redirects > 0,
                    };
                }
            }
        }
    }
}

pub(crate) fn is_success(result: &Result<Answer, RequestError>) -> bool {
    result
        .as_ref()
        .is_ok_and(|response| response.status.is_success())
}

/// The `host:port` that a response redirects to, if it is a 307 that names one.
pub(crate) fn redirect_target(response: &Answer) -> Option<String> {
    if response.status != StatusCode::TEMPORARY_REDIRECT {
        return None;
    }
    redirected_to(&response.headers)
}

/// Sends a request again after each 429, as `Retry-After` specifies. Returns the 429 if the total wait would exceed 20
/// seconds.
///
/// # Errors
/// When there is no response.
pub async fn retry_rate_limited<F>(send: impl Fn() -> F) -> Result<Answer, RequestError>
where
    F: Future<Output = Result<Answer, RequestError>>,
{
    let start = Instant::now();
    loop {
        let response = send().await?;
        let seconds = response
            .headers
            .get("retry-after")
            .and_then(|value| value.to_str().ok()?.parse().ok());
        let pause = Duration::from_secs(seconds.unwrap_or(1).max(1));
        if response.denial() != Some(Denial::RateLimited)
            || pause > RATE_LIMIT_WAIT_MAX.saturating_sub(start.elapsed())
        {
            return Ok(response);
        }
        sleep(pause).await;
    }
}
