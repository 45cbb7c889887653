//! A JWT, and the check of its signature, issuer, audience and times.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation, get_current_timestamp};
use serde_json::{Map, Value};

/// The difference that the clocks of a provider and a master may have.
const LEEWAY_SECONDS: u64 = 60;

/// The payload of a token.
pub type Claims = Map<String, Value>;

/// The reason why a token is refused. The text completes a sentence that begins with "the token".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenFault {
    /// It is something else, such as an access token.
    #[error("is no JWT: expected three parts in base64url, with dots between them")]
    Malformed,
    /// This includes `none`, and the algorithms with a shared secret.
    #[error("has the algorithm {0:.40}; only RS256 and ES256 are accepted")]
    Algorithm(String),
    /// No key of the provider verifies it.
    #[error("has a signature that fits none of its provider's keys")]
    Signature,
    /// `iss`.
    #[error("has the issuer {0:.200}, which is no provider of this cluster")]
    Issuer(String),
    /// `aud`.
    #[error("has the audience {0:.200}, which no rule for its provider accepts")]
    Audience(String),
    /// `exp`.
    #[error("expired {0} s ago")]
    Expired(u64),
    /// `nbf`.
    #[error("becomes valid only in {0} s; check the clocks")]
    Early(u64),
    /// One of those that every token needs.
    #[error("lacks a valid claim '{0}'")]
    MissingClaim(String),
}

/// A token whose content must not be trusted yet.
pub struct UnverifiedToken<'a> {
    text: &'a str,
    pub(crate) algorithm: Algorithm,
    pub(crate) key_id: Option<String>,
    claims: Claims,
}

impl std::fmt::Debug for UnverifiedToken<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UnverifiedToken").finish_non_exhaustive()
    }
}

impl<'a> UnverifiedToken<'a> {
    /// Reads the parts. `jsonwebtoken` would report an algorithm that it does not know as an error of syntax.
    ///
    /// # Errors
    /// If it is no JWT, or its algorithm is not accepted.
    pub fn parse(text: &'a str) -> Result<Self, TokenFault> {
        let [header, payload, _signature] = text.splitn(4, '.').collect::<Vec<_>>()[..] else {
            return Err(TokenFault::Malformed);
        };
        let object = |part: &str| {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(part).ok();
            bytes
                .and_then(|it| serde_json::from_slice::<Claims>(&it).ok())
                .ok_or(TokenFault::Malformed)
        };
        let header = object(header)?;
        let algorithm = match header.get("alg").unwrap_or_default() {
            name if name == "RS256" => Algorithm::RS256,
            name if name == "ES256" => Algorithm::ES256,
            other => return Err(TokenFault::Algorithm(other.to_string())),
        };
        Ok(Self {
            text,
            algorithm,
            key_id: header.get("kid").and_then(Value::as_str).map(str::to_owned),
            claims: object(payload)?,
        })
    }

    /// What it claims under this name; null if nothing.
    #[must_use]
    pub fn claim(&self, name: &str) -> &Value {
        self.claims.get(name).unwrap_or_default()
    }

    pub(crate) fn verify(
        &self,
        key: &DecodingKey,
        issuer: &str,
        audiences: &[&str],
    ) -> Result<Claims, TokenFault> {
        crate::signature::install();
        let mut validation = Validation::new(self.algorithm);
        // By default it requires only `exp`, and skips `nbf` (`Validation::new_impl`).
        validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);
        validation.validate_nbf = true;
        validation.leeway = LEEWAY_SECONDS;
        validation.set_issuer(&[issuer]);
        validation.set_audience(audiences);
        let seconds_from_now = |name| {
            let time = self.claim(name).as_f64().unwrap_or_default() as u64;
            time.abs_diff(get_current_timestamp())
        };
        let verified = jsonwebtoken::decode(self.text, key, &validation);
        verified
            .map(|it| it.claims)
            .map_err(|error| match error.into_kind() {
                ErrorKind::InvalidSignature => TokenFault::Signature,
                ErrorKind::InvalidIssuer => TokenFault::Issuer(self.claim("iss").to_string()),
                ErrorKind::InvalidAudience => TokenFault::Audience(self.claim("aud").to_string()),
                ErrorKind::ExpiredSignature => TokenFault::Expired(seconds_from_now("exp")),
                ErrorKind::ImmatureSignature => TokenFault::Early(seconds_from_now("nbf")),
                ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
                    TokenFault::MissingClaim(name)
                }
                _ => TokenFault::Malformed,
            })
    }
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    fn key_pair() -> EcdsaKeyPair {
        let random = SystemRandom::new();
        let stored = EcdsaKeyPair::generate_pkcs8(&P256, &random).unwrap();
        EcdsaKeyPair::from_pkcs8(&P256, stored.as_ref(), &random).unwrap()
    }

    fn signed(key: &EcdsaKeyPair, algorithm: &str, claims: &Value) -> String {
        let parts = [&json!({"alg": algorithm}), claims]
            .map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string()));
        let message = parts.join(".");
        let signature = key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }

    #[test]
    fn each_fault_is_refused_with_its_reason() {
        let key = key_pair();
        let public_key = DecodingKey::from_ec_der(key.public_key().as_ref());
        let verify = |text: &str| {
            UnverifiedToken::parse(text)?.verify(&public_key, "https://id", &["regency"])
        };
        let now = get_current_timestamp();
        let valid = json!({"iss": "https://id", "aud": ["other", "regency"], "sub": "ann", "exp": now + 600, "nbf": now + 30});
        assert_eq!(
            verify(&signed(&key, "ES256", &valid)).map(Value::Object),
            Ok(valid.clone())
        );

        for (claim, value, reason) in [
            (
                "iss",
                json!("https://id/"),
                "has the issuer \"https://id/\"",
            ),
            ("aud", json!("other"), "has the audience \"other\""),
            ("aud", json!([]), "has the audience []"),
            ("exp", json!(now - 600), "expired 60"),
            ("nbf", json!(now + 600), "becomes valid only in"),
            ("nbf", json!("soon"), "lacks a valid claim 'nbf'"),
            ("exp", Value::Null, "lacks a valid claim 'exp'"),
            ("aud", Value::Null, "lacks a valid claim 'aud'"),
            ("sub", json!(7), "lacks a valid claim 'sub'"),
        ] {
            let mut claims = valid.clone();
            claims[claim] = value;
            let fault = verify(&signed(&key, "ES256", &claims)).unwrap_err();
            assert!(fault.to_string().starts_with(reason), "{claims}: {fault}");
        }
        for algorithm in ["none", "HS256", "ES384"] {
            let fault = TokenFault::Algorithm(format!("\"{algorithm}\""));
            assert_eq!(verify(&signed(&key, algorithm, &valid)), Err(fault));
        }
        for text in [
            signed(&key_pair(), "ES256", &valid),
            signed(&key, "RS256", &valid),
        ] {
            assert_eq!(verify(&text), Err(TokenFault::Signature));
        }
        for text in ["", "opaque", "a.b.c", "e30.e30.e30.e30"] {
            assert_eq!(verify(text), Err(TokenFault::Malformed), "{text}");
        }
    }
}
