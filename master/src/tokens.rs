//! Tokens that expire. Their documents, `tokens/ID`, hold only digests, and are a stored format.
//!
//! A token's *id* is the beginning of its digest. A *join token* lets agents get certificates, and authenticates
//! nothing else.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use regency_api::login::LoginIdentity;
use regency_api::tokens::{TokenRequest, TokenStatus};
use regency_auth::{IssuedTokens, SecretDigest};
use regency_raft_store::Consensus;
use regency_runtime::Clock;
use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_types::WallTime;
use regency_workload::document::DocumentKind;
use regency_workload::store::Store;
use regency_workload::{Error, Violations, document};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "tokens/";
pub(crate) const KIND: DocumentKind =
    DocumentKind::new::<StoredToken>(PREFIX, Store::Tokens, FEATURE_LEVEL_FLOOR);
const ID_CHARS: usize = 12;
const TEXT_BYTES_MAX: usize = 200;
/// Expired tokens that one creation removes.
const REMOVALS_MAX: usize = 100;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredToken {
    digest: String,
    pub(crate) principal: Option<String>,
    pub(crate) join: bool,
    description: String,
    expires_ms: u64,
    author: Option<String>,
    /// Set for the token of a login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) login: Option<LoginIdentity>,
}

impl StoredToken {
    pub(crate) fn new(
        request: TokenRequest,
        digest: &SecretDigest,
        author: &str,
        ttl_max: Duration,
        now: WallTime,
    ) -> Result<Self, Error> {
        let TokenRequest {
            principal,
            join,
            ttl_seconds,
            description,
        } = request;
        let mut violations = Violations::default();
        for (field, text) in [
            ("/principal", principal.as_deref().unwrap_or_default()),
            ("/description", &description),
        ] {
            if text.len() > TEXT_BYTES_MAX || text.contains(char::is_control) {
                violations.add(
                    field,
                    format!(
                        "has {} bytes, expected one line of up to {TEXT_BYTES_MAX}",
                        text.len()
                    ),
                );
            }
        }
        let is_principal_valid = match &principal {
            Some(name) => !name.is_empty() && name.trim() == name,
            // Only a join token may omit the principal.
            None => join,
        };
        if !is_principal_valid {
            violations.add("/principal", "must be a name, without blanks around it");
        }
        let max = ttl_max.as_secs();
        if !(1..=max).contains(&ttl_seconds.into()) {
            violations.add(
                "/ttl_seconds",
                format!("got {ttl_seconds}, expected 1 to {max} (--token-ttl-max)"),
            );
        }
        violations.into_result()?;
        Ok(Self {
            digest: digest.to_hex(),
            principal,
            join,
            description,
            expires_ms: now.0 + 1000 * u64::from(ttl_seconds),
            author: Some(format!("{author:.TEXT_BYTES_MAX$}")),
            login: None,
        })
    }

    /// Records who has logged in.
    pub(crate) fn with_login(self, issuer: &str, subject: &str) -> Self {
        let clip = |text: &str| {
            text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
        };
        let identity = LoginIdentity {
            issuer: clip(issuer),
            subject: clip(subject),
        };
        Self {
            author: Some(identity.subject.clone()),
            login: Some(identity),
            ..self
        }
    }

    /// Checks that a token from a login is within the `share` of its rule. All logins together leave a tenth of
    /// `n_max` to administrators and agents.
    pub(crate) fn check_login_share(
        &self,
        state: &State,
        now: WallTime,
        share: usize,
        n_max: usize,
    ) -> Result<(), Error> {
        let issuer = |token: &Self| token.login.as_ref().map(|it| it.issuer.clone());
        let logins = Vec::from_iter(valid(state, now).filter(|it| it.login.is_some()));
        let is_of_same_rule =
            |it: &&Self| it.principal == self.principal && issuer(it) == issuer(self);
        let limit = if logins.iter().filter(is_of_same_rule).count() >= share {
            format!(
                "its principal has {share} tokens from this provider, as many as tokens_max of its rule allows"
            )
        } else if logins.len() >= n_max - n_max / 10 {
            format!(
                "there are {} tokens from logins, nine tenths of --tokens-max",
                logins.len()
            )
        } else {
            return Ok(());
        };
        Err(Error::Forbidden(format!(
            "the login is refused: {limit}; wait for one to expire, or end pipelines with 'regency logout'"
        )))
    }

    pub(crate) fn id(&self) -> &str {
        &self.digest[..ID_CHARS]
    }

    pub(crate) fn status(self) -> TokenStatus {
        TokenStatus {
            id: self.id().to_owned(),
            principal: self.principal,
            join: self.join,
            description: self.description,
            expires_ms: self.expires_ms,
            author: self.author,
            login: self.login,
        }
    }

    /// The writes that store this token and remove expired tokens.
    pub(crate) fn creation_writes(
        &self,
        state: &State,
        now: WallTime,
        n_max: usize,
    ) -> Result<Vec<DocumentWrite>, Error> {
        if valid(state, now).count() >= n_max {
            return Err(Error::Forbidden(format!(
                "there are {n_max} tokens, as many as --tokens-max allows; revoke one"
            )));
        }
        let removals = all(state)
            .filter(|it| it.expires_ms <= now.0)
            .take(REMOVALS_MAX)
            .map(|it| it.removal(state));
        // With `expected_version: None`, the write is refused if a token with this id exists.
        let creation = DocumentWrite {
            expected_version: None,
            ..document::put(state, format!("{PREFIX}{}", self.id()), self, None)
        };
        Ok(removals.chain([creation]).collect())
    }

    pub(crate) fn removal(&self, state: &State) -> DocumentWrite {
        document::remove(state, format!("{PREFIX}{}", self.id()))
    }
}

/// The text of a new token.
pub(crate) fn generate(prefix: &str) -> String {
    // rand's default generator is a cryptographic one, seeded by the kernel (documentation of `rand::rngs::ThreadRng`).
    format!(
        "{prefix}{:032x}{:032x}",
        rand::random::<u128>(),
        rand::random::<u128>()
    )
}

/// All stored tokens, including expired ones. Unreadable documents are skipped, so they authenticate no caller.
fn all(state: &State) -> impl Iterator<Item = StoredToken> {
    state
        .documents(PREFIX)
        .filter_map(|it| document::decode(it).ok())
}

pub(crate) fn valid(state: &State, now: WallTime) -> impl Iterator<Item = StoredToken> {
    all(state).filter(move |it| now.0 < it.expires_ms)
}

/// The token that was presented, unless it has expired.
pub(crate) fn verify(
    state: &State,
    presented: &SecretDigest,
    now: WallTime,
) -> Option<StoredToken> {
    find_by_digest(state, presented).filter(|it| now.0 < it.expires_ms)
}

fn find_by_digest(state: &State, presented: &SecretDigest) -> Option<StoredToken> {
    let digest = presented.to_hex();
    let key = format!("{PREFIX}{}", &digest[..ID_CHARS]);
    let token: StoredToken = document::decode(state.document(&key)?).ok()?;
    (token.digest == digest).then_some(token)
}

/// The only token whose id begins with `prefix`.
pub(crate) fn find(state: &State, prefix: &str) -> Result<StoredToken, Error> {
    let mut matching = all(state).filter(|it| it.id().starts_with(prefix));
    match (matching.next(), matching.next()) {
        (Some(token), None) => Ok(token),
        // Truncated, in case the caller passed the secret token instead of its id.
        (None, _) => Err(Error::unknown("Token", format!("{prefix:.ID_CHARS$}"))),
        (Some(_), Some(_)) => Err(Error::Conflict(format!(
            "the ids of several tokens begin with '{prefix}'"
        ))),
    }
}

/// The tokens in the state that this master has applied.
#[derive(Debug)]
pub(crate) struct ReplicatedTokens {
    pub(crate) consensus: Consensus,
    pub(crate) clock: Arc<dyn Clock>,
}

impl IssuedTokens for ReplicatedTokens {
    fn principal(&self, presented: &SecretDigest) -> Option<String> {
        verify(
            &self.consensus.state().get().state,
            presented,
            self.clock.wall(),
        )
        .filter(|it| !it.join)?
        .principal
    }

    fn rejection(&self, presented: &SecretDigest) -> String {
        match find_by_digest(&self.consensus.state().get().state, presented) {
            None => "is unknown, revoked or expired".to_owned(),
            Some(token) if token.join => "is only for agents that join".to_owned(),
            Some(token) => format!(
                "expired at {}",
                humantime::format_rfc3339_seconds(
                    UNIX_EPOCH + Duration::from_millis(token.expires_ms)
                )
            ),
        }
    }
}
