//! The token that `regency login` keeps for later commands.
//!
//! There is a file for each address of a master, with and without TLS, so that no token is sent to another cluster or in
//! the clear.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::tokens::CreatedToken;

use super::execute::print_to_stderr;
use super::job::format_time;
use super::output_file::partial_file;

const FILE_NAME_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b':');

/// The files for the masters of one cluster; none for a user without a home.
pub(super) struct SavedLogin(Vec<PathBuf>);

/// As in the XDG Base Directory Specification, which has relative paths ignored.
fn directory() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|it| it.is_absolute())
    };
    let state =
        variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
    Some(state.join("regency/logins"))
}

impl SavedLogin {
    pub(super) fn new(masters: &[String], has_tls: bool) -> Self {
        let scheme = if has_tls { "https" } else { "http" };
        let file = |master: &String| {
            Some(directory()?.join(format!(
                "{scheme}-{}",
                utf8_percent_encode(master, FILE_NAME_ESCAPES)
            )))
        };
        Self(masters.iter().filter_map(file).collect())
    }

    /// The token of the latest login. One that has expired is removed, with a note.
    pub(super) fn token(&self) -> anyhow::Result<Option<String>> {
        let mut logins = Vec::new();
        // With `sudo`, the home may be one that cannot be entered. Such a user has no login.
        for file in self.0.iter().filter(|it| it.exists()) {
            let advice = || {
                format!(
                    "cannot read {}; remove it, and log in again",
                    file.display()
                )
            };
            let text = fs::read_to_string(file).with_context(advice)?;
            // The error of the parser may quote the token.
            let login: CreatedToken = serde_json::from_str(&text).ok().with_context(advice)?;
            logins.push((file.metadata()?.modified()?, login));
        }
        let Some((_, login)) = logins.into_iter().max_by_key(|(time, _)| *time) else {
            return Ok(None);
        };
        if SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis()
            < login.status.expires_ms.into()
        {
            return Ok(Some(login.token));
        }
        let time = format_time(login.status.expires_ms);
        print_to_stderr(format!("your login expired at {time}; run 'regency login'"))?;
        self.remove().map(|()| None)
    }

    /// Fails if there is no place for it.
    pub(super) fn prepare(&self) -> anyhow::Result<()> {
        ensure!(
            !self.0.is_empty(),
            "$HOME is not set; give --token-file for the token"
        );
        for directory in self.0.iter().filter_map(|it| it.parent()) {
            let created = DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory);
            created.with_context(|| {
                format!(
                    "cannot create {}; give --token-file for the token",
                    directory.display()
                )
            })?;
        }
        Ok(())
    }

    pub(super) fn save(&self, login: &CreatedToken) -> anyhow::Result<()> {
        let text = serde_json::to_string(login)?;
        self.0
            .iter()
            .try_for_each(|file| replace_privately(file, &text))
    }

    pub(super) fn remove(&self) -> anyhow::Result<()> {
        for file in &self.0 {
            match fs::remove_file(file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result.with_context(|| format!("cannot remove {}", file.display()))?,
            }
        }
        Ok(())
    }
}

/// Replaces a file in one step, by one that only its owner reads.
pub(super) fn replace_privately(file: &Path, text: &str) -> anyhow::Result<()> {
    let directory = file
        .parent()
        .filter(|it| *it != Path::new(""))
        .unwrap_or(Path::new("."));
    let mut partial = partial_file(directory)?;
    let failure = || format!("cannot write {}", file.display());
    writeln!(partial, "{text}").with_context(failure)?;
    partial.persist(file).map(drop).with_context(failure)
}
