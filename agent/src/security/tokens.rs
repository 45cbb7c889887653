//! Authentication tokens of executors: JSON Web Tokens (RFC 7519), signed with HS256.
//!
//! Their claims are those of Mesos (slave/http.cpp, `verifyExecutorClaims`). They have no expiry: a token names one
//! container, and is of no use after its end.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use regency_agent_core::{ContainerId, InstanceId};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};

use crate::os::files;
use crate::store::work_dir::container_name;

/// The environment variable with an executor's token (Mesos).
pub(crate) const VARIABLE: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";
/// The only header that is issued, and so the only one that is accepted: a token never chooses its algorithm.
const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;
/// The size of the hash (RFC 7518, 3.2). An executor could brute-force a shorter key against its own token.
const KEY_BYTES_MIN: usize = 32;
/// Bounds the read of a wrong file, such as a device.
const KEY_BYTES_MAX: usize = 64 * 1024;

/// The claims of a token, which name one instance of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claims {
    #[serde(rename = "fid")]
    pub(crate) framework: String,
    #[serde(rename = "eid")]
    pub(crate) executor: String,
    #[serde(rename = "cid")]
    pub(crate) container: String,
}

impl Claims {
    pub(crate) fn new(id: &InstanceId, container: ContainerId) -> Self {
        Self {
            framework: id.key.framework.to_string(),
            // Executors share the id type of tasks, with the executor id in place of the task id.
            executor: id.key.task.to_string(),
            container: container_name(container),
        }
    }
}

/// Signs and verifies tokens. `Debug` does not show the key.
#[derive(Debug, Clone)]
pub(crate) struct TokenKey(hmac::Key);

impl TokenKey {
    /// Uses the raw bytes of a file as the key, as in Mesos.
    ///
    /// # Errors
    /// When it cannot be read, or is too short or too long.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let file = File::open(path)?;
        let mut bytes = Vec::new();
        (&file)
            .take(KEY_BYTES_MAX as u64 + 1)
            .read_to_end(&mut bytes)?;
        ensure!(
            (KEY_BYTES_MIN..=KEY_BYTES_MAX).contains(&bytes.len()),
            "a key has {KEY_BYTES_MIN} to {KEY_BYTES_MAX} bytes; make one with 'head -c {KEY_BYTES_MIN} /dev/urandom'"
        );
        if file.metadata()?.permissions().mode() & 0o077 != 0 {
            tracing::warn!(file = %path.display(), "key of executor tokens is accessible to other users (chmod 600)");
        }
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// As [`Self::read`]; a file that is missing is made first, with a random key.
    ///
    /// # Errors
    /// When it cannot be made or read.
    pub(crate) fn read_or_create(path: &Path) -> anyhow::Result<Self> {
        let is_truncated = path
            .metadata()
            .is_ok_and(|it| it.len() < KEY_BYTES_MIN as u64);
        if is_truncated {
            tracing::warn!(file = %path.display(), "key of executor tokens is damaged; running executors lose their access");
        }
        if is_truncated || !path.try_exists()? {
            let mut bytes = [0; KEY_BYTES_MIN];
            let result = SystemRandom::new().fill(&mut bytes);
            result.map_err(|_| anyhow!("the kernel gives no random numbers"))?;
            files::write_durably(path, &bytes).context("cannot create it")?;
        }
        Self::read(path)
    }

    pub(crate) fn issue(&self, claims: &Claims) -> String {
        self.sign(HEADER, claims)
    }

    fn sign(&self, header: &str, claims: &Claims) -> String {
        let claims = serde_json::to_vec(claims).expect("three texts are JSON");
        let signing_input = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        let signature = BASE64.encode(hmac::sign(&self.0, signing_input.as_bytes()));
        format!("{signing_input}.{signature}")
    }

    /// Returns the claims of a token, if it was signed with this key. The claims are parsed only after the signature is
    /// verified.
    pub(crate) fn verify(&self, token: &str) -> Option<Claims> {
        let (signing_input, signature) = token.rsplit_once('.')?;
        hmac::verify(
            &self.0,
            signing_input.as_bytes(),
            &BASE64.decode(signature).ok()?,
        )
        .ok()?;
        let claims = signing_input
            .strip_prefix(&BASE64.encode(HEADER))?
            .strip_prefix('.')?;
        serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> TokenKey {
        TokenKey(hmac::Key::new(hmac::HMAC_SHA256, &[byte; 32]))
    }

    fn claims() -> Claims {
        Claims {
            framework: "f".to_owned(),
            executor: "e".to_owned(),
            container: "c".to_owned(),
        }
    }

    #[test]
    fn a_token_is_what_the_hmac_of_python_makes_of_the_same_claims() {
        let token = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJmaWQiOiJmIiwiZWlkIjoiZSIsImNpZCI6ImMifQ.\
                     9lm2GFP2G4vMHxFGtMpNudlyBgBR9xF8H0gGBmRLKVw";
        assert_eq!(key(b'k').issue(&claims()), token);
        assert_eq!(key(b'k').verify(token), Some(claims()));
    }

    #[test]
    fn nothing_but_an_unchanged_token_of_this_key_is_accepted() {
        let token = key(1).issue(&claims());
        assert_eq!(key(2).verify(&token), None);
        for at in 0..token.len() {
            let mut changed = token.clone();
            changed.replace_range(at..=at, if &token[at..=at] == "A" { "B" } else { "A" });
            assert_eq!(key(1).verify(&changed), None, "{changed}");
            assert_eq!(key(1).verify(&token[..at]), None);
        }
        for algorithm in ["none", "RS256"] {
            let other = key(1).sign(&HEADER.replace("HS256", algorithm), &claims());
            assert_eq!(key(1).verify(&other), None);
            assert_eq!(key(1).verify(other.trim_end_matches(|c| c != '.')), None);
        }
    }
}
