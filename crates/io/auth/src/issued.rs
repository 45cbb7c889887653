//! Tokens that the cluster has issued. Unlike those in files they expire, and they can end without a change of the policy.

use std::time::Duration;

use crate::secrets::SecretDigest;

/// The beginning of every issued token, by which scanners for leaked secrets find it too.
pub const ISSUED_TOKEN_PREFIX: &str = "regency_";

/// A follower may get a request with a new token before the entry that creates it.
const REPLICATION_WAIT: Duration = Duration::from_secs(1);
const REPLICATION_POLL: Duration = Duration::from_millis(20);
const EXPIRY_POLL: Duration = Duration::from_secs(1);

/// The store of issued tokens.
pub trait IssuedTokens: std::fmt::Debug + Send + Sync + 'static {
    /// The principal that a token proves now.
    fn principal(&self, presented: &SecretDigest) -> Option<String>;

    /// The reason why a token is not accepted. The text completes a sentence that begins with "the token".
    fn rejection(&self, presented: &SecretDigest) -> String;
}

impl dyn IssuedTokens {
    pub(crate) async fn principal_after_replication(
        &self,
        presented: &SecretDigest,
    ) -> Option<String> {
        let deadline = tokio::time::Instant::now() + REPLICATION_WAIT;
        loop {
            match self.principal(presented) {
                None if tokio::time::Instant::now() < deadline => {
                    tokio::time::sleep(REPLICATION_POLL).await
                }
                principal => return principal,
            }
        }
    }

    /// Completes when a token has expired or was revoked.
    pub(crate) async fn wait_until_invalid(&self, presented: &SecretDigest) {
        while self.principal(presented).is_some() {
            tokio::time::sleep(EXPIRY_POLL).await;
        }
    }
}
