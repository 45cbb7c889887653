//! The error for requests that fail on TLS, authentication, ACLs or a rate limit.

use regency_http::{Answer, Denial};

/// A request that a master did not admit. The message names the flags that help.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {message}")]
pub struct Denied {
    address: String,
    denial: Denial,
    message: String,
}

impl Denied {
    /// A denial by the master at `address`.
    #[must_use]
    pub fn new(address: &str, mut denial: Denial) -> Self {
        if let Denial::Forbidden(reason) = &mut denial
            && let Some(message) = json_message(reason.as_bytes())
        {
            *reason = message;
        }
        Self {
            address: address.to_owned(),
            message: format!("{denial}{}", advice(&denial)),
            denial,
        }
    }

    /// Adds the master's reason, if it has rejected an issued token.
    pub(crate) fn with_response(mut self, response: Option<&Answer>) -> Self {
        if self.denial == Denial::Unauthenticated
            && let Some(reason) = response.and_then(|it| json_message(&it.body))
        {
            self.message = format!(
                "401 Unauthorized: {reason}; 'regency token create' makes a new one, and so does 'regency login'"
            );
        }
        self
    }

    /// Whether the credentials are missing, wrong or no longer valid.
    #[must_use]
    pub const fn is_unauthenticated(&self) -> bool {
        matches!(self.denial, Denial::Unauthenticated)
    }

    pub(crate) const fn is_about_tls(&self) -> bool {
        matches!(self.denial, Denial::NeedsTls | Denial::Tls(_))
    }

    /// Succeeds if there is no denial, or only a temporary one.
    ///
    /// # Errors
    /// For every denial except a rate limit.
    pub fn check(address: &str, denial: Option<Denial>) -> Result<(), Self> {
        match denial {
            None | Some(Denial::RateLimited) => Ok(()),
            Some(denial) => Err(Self::new(address, denial)),
        }
    }
}

fn json_message(body: &[u8]) -> Option<String> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    Some(body["message"].as_str()?.replace(char::is_control, " "))
}

const fn advice(denial: &Denial) -> &'static str {
    match denial {
        Denial::NeedsTls => "; give --tls-ca",
        Denial::Unauthenticated => {
            "; give --tls-cert and --tls-key, --token-file, or --credential; a token may have expired; with sign-on, run 'regency login'"
        }
        Denial::RateLimited => "; try again later",
        Denial::Tls(_) | Denial::Forbidden(_) => "",
    }
}
