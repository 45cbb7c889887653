//! Reverse proxying: forwarding of a request without its hop-by-hop headers, with a streamed response.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderName, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;

use super::{Http, RequestError, with_timeout};

/// Hop-by-hop headers, which apply to one connection only (RFC 9110, 7.6.1).
const HOP_BY_HOP_HEADERS: [HeaderName; 7] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

impl Http {
    /// Sends the request with this head and body to `address` at `path`, which may differ from the original path.
    /// `timeout` applies to the response head; the body may stream indefinitely. Redirects are returned, never
    /// followed.
    ///
    /// # Errors
    /// When there is no response; an error status is not an error here.
    pub async fn forward(
        &self,
        address: &str,
        path: &str,
        head: &Parts,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response<Incoming>, RequestError> {
        let url = format!("http://{address}{path}");
        let bad_url = |source| RequestError::BadUrl {
            url: url.clone(),
            source,
        };
        let mut request = Request::builder()
            .method(&head.method)
            .uri(&url)
            .body(Full::new(body))
            .map_err(bad_url)?;
        let host = HeaderValue::from_str(address).map_err(|error| bad_url(error.into()))?;
        let mut headers = strip_hop_by_hop(head.headers.clone());
        // The body is already complete: hyper sets its length, and there is no `100 Continue` to wait for.
        for name in [CONTENT_LENGTH, EXPECT] {
            headers.remove(name);
        }
        headers.insert(HOST, host);
        *request.headers_mut() = headers;
        let mut response =
            with_timeout(timeout, address, self.send_request(address, request)).await?;
        let headers = std::mem::take(response.headers_mut());
        *response.headers_mut() = strip_hop_by_hop(headers);
        Ok(response)
    }
}

/// Removes the hop-by-hop headers, including those that `Connection` names.
fn strip_hop_by_hop(mut headers: HeaderMap) -> HeaderMap {
    let connection_headers: Vec<HeaderName> = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|names| names.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in HOP_BY_HOP_HEADERS.iter().chain(&connection_headers) {
        headers.remove(name);
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hop_by_hop_headers_are_not_forwarded() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("connection", "keep-alive, X-Of-Hop"),
            ("x-of-hop", "1"),
            ("keep-alive", "timeout=5"),
            ("transfer-encoding", "chunked"),
            ("authorization", "Basic eA=="),
        ] {
            headers.insert(
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            );
        }
        let left = strip_hop_by_hop(headers);
        assert_eq!(left.len(), 1);
        assert!(left.contains_key("authorization"));
    }
}
