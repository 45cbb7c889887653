//! The agent's TLS configuration, credentials and ACLs, and the key of executor [`tokens`]. May import `os`, `store`
//! and `flags`.
//!
//! They are applied to requests in `api`.

pub(crate) mod enrollment;
pub(crate) mod tokens;

use std::path::Path;

use anyhow::{Context as _, ensure};
use regency_auth::{Access, ServerKind};
use regency_rpc::proto::regency::agent::v1::Notice;
use regency_runtime::{Clock as _, SystemClock};
use regency_tls::{Mode, Tls};

use crate::flags::{AgentFlags, SecurityFlags};
use crate::store::work_dir::WorkDirectory;
use tokens::TokenKey;

/// Certificates, principals and ACLs, each reloaded when its files change. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Security {
    pub(crate) tls: Tls,
    pub(crate) access: Access,
}

impl Security {
    /// Security problems that the leader lists among those of the cluster.
    pub(crate) fn notices(&self) -> impl Iterator<Item = Notice> + use<> {
        let tls_notices = self.tls.status().notices(SystemClock::default().wall().0);
        let notices = tls_notices.into_iter().chain(self.access.status().notice());
        notices.map(|(kind, text)| Notice {
            kind: kind.to_owned(),
            text,
        })
    }

    /// # Errors
    /// If the security flags conflict, or their files cannot be used.
    pub(crate) fn start(flags: &AgentFlags) -> anyhow::Result<Self> {
        ensure!(
            flags.security.credential.is_none(),
            "--credential is not supported: agents authenticate with a certificate; make one with 'regency tls cert \
             --agent NAME', and give --tls-cert, --tls-key and --tls-ca instead"
        );
        let tls = flags.security.tls.for_agent()?;
        let access = Access::start(
            &flags.security.access,
            ServerKind::Agent,
            flags.ip,
            tls.mode(),
        )?;
        Ok(Self { tls, access })
    }

    /// Returns the key for executor tokens, unless the agent allows every caller everything.
    ///
    /// # Errors
    /// When the key cannot be read or created.
    pub(crate) fn token_key(
        &self,
        flags: &SecurityFlags,
        directory: &WorkDirectory,
    ) -> anyhow::Result<Option<TokenKey>> {
        if let Some(key_path) = &flags.jwt_secret_key {
            let key = TokenKey::read(Path::new(
                key_path.strip_prefix("file://").unwrap_or(key_path),
            ));
            return key
                .map(Some)
                .with_context(|| format!("cannot use --jwt-secret-key {key_path}"));
        }
        // With any of these an executor needs a token, at least to launch nested containers.
        let is_needed = flags.authenticate_http_executors
            || flags.access.authenticate_http_readwrite
            || flags.access.acls.is_some()
            || self.tls.mode() != Mode::Off;
        if !is_needed {
            return Ok(None);
        }
        let path = directory.token_key_file();
        let key = TokenKey::read_or_create(&path).map(Some);
        key.with_context(|| format!("cannot use the key of executor tokens {}", path.display()))
    }
}
