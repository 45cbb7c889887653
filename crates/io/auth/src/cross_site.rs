//! Detection of cross-site request forgery (CSRF) from the headers that browsers send.
//!
//! Browsers send `Sec-Fetch-Site` to HTTPS and loopback only (Fetch Metadata Request Headers, 2.3), and `Origin` with
//! every method but GET and HEAD (Fetch Standard, "append a request `Origin` header"). Other clients send neither.

use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;

/// Whether another site would write with this request, or read with the credentials that the browser holds, as JSONP
/// can. A link from another site may be followed.
pub(crate) fn is_forged(head: &Parts, is_authenticated: bool) -> bool {
    // The one route of Mesos that writes by GET.
    let writes = !head.method.is_safe() || head.uri.path().contains("/logging/toggle");
    let is_link = head
        .headers
        .get("sec-fetch-mode")
        .is_some_and(|mode| mode == "navigate");
    let reads_with_credentials = is_authenticated && !is_link;
    is_cross_site(head) && (writes || reads_with_credentials)
}

fn is_cross_site(head: &Parts) -> bool {
    if let Some(site) = head.headers.get("sec-fetch-site") {
        // `none` means that the user entered the address or chose a bookmark.
        // `same-site` is not trusted: a task may serve pages on another port or host of the same domain.
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = head.headers.get(ORIGIN) else {
        return false;
    };
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.or_else(|| Some(head.uri.authority()?.as_str()));
    let origin = origin
        .to_str()
        .ok()
        .and_then(|origin| origin.split_once("://"));
    match (origin, host) {
        (Some((_scheme, origin_host)), Some(host)) => !origin_host.eq_ignore_ascii_case(host),
        _ => true,
    }
}
