//! The policy files (credentials, tokens, ACLs, sign-on): loaded at start and reloaded when they change.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use metrics::gauge;
use regency_acl::Acls;
use regency_runtime::files::is_open_to_all;
use regency_runtime::text;
use ring::digest::{SHA256, digest};

use crate::flags::AccessFlags;
use crate::metrics::{ACLS_DIGEST, FILE_BYTES, FILES_INVALID, FLAG};
use crate::secrets::Secrets;
use crate::sign_on::SignOn;

/// Invalid access control flags or files. One line that names flag, file, entry and remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(pub(crate) String);

/// The credentials, tokens and ACLs in force.
#[derive(Debug, Clone, Default)]
pub(crate) struct Policy {
    pub(crate) credentials: Secrets,
    pub(crate) tokens: Secrets,
    pub(crate) acls: Option<Acls>,
    pub(crate) sign_on: Option<Arc<SignOn>>,
    /// A digest of the ACLs. It has 48 bits, so that the `f64` of a gauge holds it exactly.
    pub(crate) acls_digest: Option<u64>,
    /// The names of the peer clusters, which do not come from the policy files.
    pub(crate) peers: crate::peer::PeerNames,
    /// The number of changes to this copy of the policy. There are two copies, which count separately. The one in
    /// `PolicyFiles` counts loads, so that a poll can detect a change. The one that requests use is replaced through
    /// `next_revision`, after a reload or a change of the peers.
    pub(crate) revision: u64,
}

/// The kind of a policy file, one for each flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PolicyFileKind {
    Credentials,
    Tokens,
    Acls,
    SignOn,
}

impl PolicyFileKind {
    const fn flag(self) -> &'static str {
        match self {
            Self::Credentials => "credentials",
            Self::Tokens => "tokens",
            Self::Acls => "acls",
            Self::SignOn => "sign-on",
        }
    }
}

impl Policy {
    /// The next revision of this policy, with `peers` and with the credentials, tokens and ACLs of `loaded`.
    pub(crate) fn next_revision(&self, loaded: &Self, peers: crate::peer::PeerNames) -> Self {
        let mut next = Self {
            peers,
            revision: self.revision + 1,
            ..loaded.clone()
        };
        if let Some(acls) = &mut next.acls {
            // Rules for `ANY` do not cover callers from other clusters. That includes removed peers, whose callers may
            // still have open streams.
            acls.set_peer_clusters(next.peers.ever_listed.clone());
        }
        next
    }

    /// Replaces one part and logs its warnings; changes nothing if the text is invalid.
    fn load(&mut self, kind: PolicyFileKind, source: &str, text: &str) -> Result<(), LoadError> {
        let invalid = |reason: &dyn std::fmt::Display| LoadError(format!("{source}: {reason}"));
        let warnings;
        match kind {
            PolicyFileKind::Credentials => {
                (self.credentials, warnings) =
                    Secrets::from_credentials(text).map_err(|error| invalid(&error))?
            }
            PolicyFileKind::Tokens => {
                (self.tokens, warnings) =
                    Secrets::from_tokens(text).map_err(|error| invalid(&error))?
            }
            PolicyFileKind::Acls => {
                let (acls, problems) = Acls::parse(text).map_err(|problem| invalid(&problem))?;
                let digest = json_digest(text).map_err(|error| invalid(&error))?;
                gauge!(ACLS_DIGEST).set(digest as f64);
                self.acls = Some(acls);
                self.acls_digest = Some(digest);
                warnings = problems.iter().map(ToString::to_string).collect();
            }
            PolicyFileKind::SignOn => {
                self.sign_on = Some(SignOn::parse(text).map_err(|error| invalid(&error))?.into());
                warnings = Vec::new();
            }
        }
        for warning in warnings {
            tracing::warn!("{source}: {warning}");
        }
        gauge!(FILE_BYTES, FLAG => kind.flag()).set(text.len() as f64);
        self.revision += 1;
        Ok(())
    }
}

/// Returns a digest that is independent of the text's layout and the order of its members.
fn json_digest(text: &str) -> serde_json::Result<u64> {
    let mut value: serde_json::Value = serde_json::from_str(text)?;
    value.sort_all_objects();
    let digest = digest(&SHA256, value.to_string().as_bytes());
    Ok(digest.as_ref()[..6]
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

/// The text of a file, or why there is none.
type FileContent = Result<String, ReadError>;

/// The reason that a policy file cannot be read. Comparable, so that a poll can detect a change.
#[derive(Debug, PartialEq, thiserror::Error)]
enum ReadError {
    #[error("cannot be read: {0}; check its path, owner and mode")]
    Io(String),
    #[error("is not a regular file; name one")]
    NotRegular,
    #[error("has {bytes} bytes; raise --access-file-bytes-max ({bytes_max})")]
    TooLarge { bytes: u64, bytes_max: u64 },
}

/// One policy file and its reload state.
struct PolicyFile {
    kind: PolicyFileKind,
    path: PathBuf,
    /// As read by the last poll.
    content: FileContent,
    phase: ReloadPhase,
}

/// The reload state of a policy file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReloadPhase {
    InForce,
    /// Loaded if the next poll finds the same content: a writer may still be at work.
    Changed,
    Invalid,
}

impl PolicyFile {
    fn load_into(&self, policy: &mut Policy) -> Result<(), LoadError> {
        let source = format!("--{} {}", self.kind.flag(), self.path.display());
        let text = self
            .content
            .as_ref()
            .map_err(|reason| LoadError(format!("{source}: {reason}")))?;
        let result = policy.load(self.kind, &source, text);
        let has_secrets = match self.kind {
            PolicyFileKind::Credentials | PolicyFileKind::Tokens => true,
            PolicyFileKind::Acls => false,
            PolicyFileKind::SignOn => policy.sign_on.as_deref().is_some_and(SignOn::has_secrets),
        };
        if has_secrets && is_open_to_all(&self.path) {
            tracing::warn!(
                "{source}: holds secrets and is accessible to all users; run chmod 600 on it"
            );
        }
        result
    }
}

fn read(path: &Path, bytes_max: u64) -> FileContent {
    let unreadable = |error: std::io::Error| ReadError::Io(error.to_string());
    let file = path.metadata().map_err(unreadable)?;
    if !file.is_file() {
        return Err(ReadError::NotRegular);
    }
    if file.len() > bytes_max {
        return Err(ReadError::TooLarge {
            bytes: file.len(),
            bytes_max,
        });
    }
    text::read_file(path).map_err(unreadable)
}

/// The policy files that the flags name, and the policy loaded from them.
pub(crate) struct PolicyFiles {
    files: Vec<PolicyFile>,
    bytes_max: u64,
    pub(crate) policy: Policy,
}

impl PolicyFiles {
    pub(crate) fn open(flags: &AccessFlags) -> Result<Self, LoadError> {
        let mut files = Vec::new();
        let mut policy = Policy::default();
        let bytes_max = flags.access_file_bytes_max;
        let flag_values = [
            (PolicyFileKind::Credentials, &flags.credentials),
            (PolicyFileKind::Tokens, &flags.tokens),
            (PolicyFileKind::Acls, &flags.acls),
            (PolicyFileKind::SignOn, &flags.sign_on_file),
        ];
        for (kind, value) in flag_values {
            let Some(value) = value else { continue };
            let flag = kind.flag();
            let value = value.trim();
            let is_inline_json = value.starts_with(['{', '[']);
            if value.is_empty() {
                // An unset shell variable in the command line must not disable the checks.
                return Err(LoadError(format!(
                    "--{flag} is empty; name a file, or leave the flag out"
                )));
            }
            if is_inline_json && kind != PolicyFileKind::Acls {
                return Err(LoadError(format!(
                    "--{flag} takes a file, not JSON: every user can read a command line"
                )));
            }
            if is_inline_json {
                policy.load(kind, "--acls", value)?;
            } else {
                let path = PathBuf::from(value.strip_prefix("file://").unwrap_or(value));
                let file = PolicyFile {
                    kind,
                    content: read(&path, bytes_max),
                    path,
                    phase: ReloadPhase::InForce,
                };
                file.load_into(&mut policy)?;
                files.push(file);
            }
        }
        Ok(Self {
            files,
            bytes_max,
            policy,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Polls all files, and returns whether the policy changed. Blocks.
    pub(crate) fn reload(&mut self) -> bool {
        let revision = self.policy.revision;
        for file in &mut self.files {
            let content = read(&file.path, self.bytes_max);
            if content != file.content {
                file.content = content;
                file.phase = ReloadPhase::Changed;
            } else if file.phase == ReloadPhase::Changed {
                file.phase = match file.load_into(&mut self.policy) {
                    Ok(()) => {
                        tracing::info!(file = %file.path.display(), "reloaded --{}", file.kind.flag());
                        ReloadPhase::InForce
                    }
                    Err(error) => {
                        tracing::error!(
                            "cannot reload, the previous content stays in force: {error}"
                        );
                        ReloadPhase::Invalid
                    }
                };
            }
        }
        let invalid = self
            .files
            .iter()
            .filter(|file| file.phase == ReloadPhase::Invalid);
        gauge!(FILES_INVALID).set(invalid.count() as f64);
        self.policy.revision != revision
    }
}
