//! Parsing of the `Authorization` header: bearer tokens and basic authentication.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::policy_files::Policy;
use crate::secrets::SecretDigest;

/// A token or password that a caller presented.
#[derive(Debug, Clone)]
pub(crate) enum Credential {
    Token(SecretDigest),
    /// The digest of `user:password`.
    Password(SecretDigest),
    /// A token that is in no policy file, and that has the prefix of the tokens that the cluster issues.
    Issued(SecretDigest),
}

pub(crate) fn has_basic_scheme(headers: &HeaderMap) -> bool {
    let scheme = headers
        .get(AUTHORIZATION)
        .and_then(|header| header.as_bytes().split(|byte| *byte == b' ').next());
    scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"basic"))
}

impl Credential {
    pub(crate) fn from_headers(headers: &HeaderMap, policy: &Policy) -> Option<Self> {
        let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
        // The form of DC/OS (`DCOSAcsAuth` in `http.py` of its package `dcos`).
        if let Some(token) = header.strip_prefix("token=") {
            return Some(Self::token(token.as_bytes(), policy));
        }
        let (scheme, value) = header.split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Self::token(value.as_bytes(), policy)),
            "basic" => {
                let pair = BASE64_STANDARD.decode(value.trim()).ok()?;
                let password = Self::Password(SecretDigest::new(&pair));
                if password.principal(policy).is_some() {
                    return Some(password);
                }
                // The login dialog of a browser has no field for a token, so the password may be one.
                let after_colon = pair.splitn(2, |byte| *byte == b':').nth(1)?;
                Some(Self::token(after_colon, policy))
            }
            _ => None,
        }
    }

    fn token(presented: &[u8], policy: &Policy) -> Self {
        let token = presented.trim_ascii();
        let digest = SecretDigest::new(token);
        let has_prefix = token.starts_with(crate::ISSUED_TOKEN_PREFIX.as_bytes());
        if has_prefix && policy.tokens.principal(&digest).is_none() {
            Self::Issued(digest)
        } else {
            Self::Token(digest)
        }
    }

    /// The principal that it proves under this policy. Issued tokens are not in the policy; the caller looks them up
    /// in the cluster's token store.
    pub(crate) fn principal<'a>(&self, policy: &'a Policy) -> Option<&'a str> {
        match self {
            Self::Token(digest) => policy.tokens.principal(digest),
            Self::Password(digest) => policy.credentials.principal(digest),
            Self::Issued(_) => None,
        }
    }
}
