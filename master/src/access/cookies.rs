//! The cookies of a login on the pages.
//!
//! Their prefix `__Host-` keeps other hosts of the domain from setting them (RFC 6265bis, 4.1.3.2). Requests that another
//! site makes with them are refused like those with any other credential.

use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::{HeaderMap, HeaderValue};
use regency_auth::Access;

/// The visitor's token.
pub(crate) const TOKEN: &str = "__Host-regency-token";
/// Followed by its `state`, a login that has begun. Each tab has its own.
pub(crate) const ATTEMPT_PREFIX: &str = "__Host-regency-login-";

pub(crate) fn get<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Cookies of other programs on this host need not be ASCII.
    let pairs = headers
        .get_all(COOKIE)
        .into_iter()
        .flat_map(|it| it.as_bytes().split(|byte| *byte == b';'));
    let mut values = pairs.filter_map(|pair| {
        pair.trim_ascii()
            .strip_prefix(name.as_bytes())?
            .strip_prefix(b"=")
    });
    str::from_utf8(values.next()?).ok()
}

/// The value of `Set-Cookie`. With 0 seconds it removes the cookie.
pub(crate) fn set(name: &str, value: &str, seconds: u64) -> String {
    // `Strict` would withhold it from the redirect by which a provider ends a login.
    format!("{name}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Lax")
}

/// Turns the cookie into a bearer token, which is what authentication and forwarding know. It comes before a password
/// that the browser remembers.
pub(super) fn use_token(access: &Access, headers: &mut HeaderMap) {
    let token = get(headers, TOKEN).filter(|_| access.sign_on().is_some());
    if let Some(Ok(mut value)) = token.map(|it| HeaderValue::try_from(format!("Bearer {it}"))) {
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
}
