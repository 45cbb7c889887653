//! TLS and authentication flags of the commands that connect to a cluster.
//!
//! Secrets come from files, because every user of the machine can read the arguments of a process.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, anyhow, ensure};
use regency_client::{Credentials, Http};
use regency_runtime::{address, text};
use regency_tls::{Files, KeyFiles, Mode, Tls};
use serde_json::Value;

use super::saved_login::SavedLogin;

const HEADING: &str = "TLS and authentication";

/// TLS files and credentials of a client.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ConnectionFlags {
    /// Connect with TLS, and trust the CA certificates in this PEM file.
    #[arg(long, value_name = "FILE", env = "REGENCY_TLS_CA", help_heading = HEADING)]
    tls_ca: Option<PathBuf>,

    /// Authenticate with the client certificate in this PEM file. Requires `--tls-key` and `--tls-ca`.
    #[arg(long, value_name = "FILE", env = "REGENCY_TLS_CERT", help_heading = HEADING)]
    tls_cert: Option<PathBuf>,

    /// PEM file with the private key of the client certificate.
    #[arg(long, value_name = "FILE", env = "REGENCY_TLS_KEY", help_heading = HEADING)]
    tls_key: Option<PathBuf>,

    /// Authenticate with the bearer token in this file.
    #[arg(long, value_name = "FILE", env = "REGENCY_TOKEN_FILE", hide_env_values = true, help_heading = HEADING)]
    pub(super) token_file: Option<PathBuf>,

    /// Authenticate with the principal and secret in this JSON file, as in Mesos: `{"principal": "…", "secret": "…"}`.
    #[arg(long, value_name = "FILE", env = "REGENCY_CREDENTIAL", hide_env_values = true, help_heading = HEADING)]
    pub(super) credential: Option<String>,
}

impl ConnectionFlags {
    pub(crate) fn http(&self) -> anyhow::Result<Http> {
        self.http_with(&self.tls()?)
    }

    /// Like [`Self::http`]. Without a token or password, it sends the token of a login at these masters.
    pub(super) fn http_or_logged_in(&self, masters: &[String]) -> anyhow::Result<Http> {
        let http = self.http()?;
        if self.token_file.is_some() || self.credential.is_some() {
            return Ok(http);
        }
        Ok(match self.saved_login(masters).token()? {
            Some(token) => http.with_credentials(&Credentials::bearer(&token)?),
            None => http,
        })
    }

    /// A client that sends no token or password.
    pub(super) fn http_without_secret(&self) -> anyhow::Result<Http> {
        Ok(Http::new(&self.tls()?))
    }

    pub(super) fn saved_login(&self, masters: &[String]) -> SavedLogin {
        SavedLogin::new(masters, self.tls_ca.is_some())
    }

    /// Returns a function that makes clients, for a process that outlives its credentials. Each call reads the token or
    /// credential again. The TLS settings are loaded once, since they reload their files themselves.
    pub(crate) fn into_client_factory(self) -> impl Fn() -> anyhow::Result<Http> {
        let loaded = OnceLock::<Tls>::new();
        move || {
            let tls = match loaded.get() {
                Some(tls) => Tls::clone(tls),
                None => self.tls()?,
            };
            self.http_with(loaded.get_or_init(|| tls))
        }
    }

    /// `HOST:PORT` of each entry of `--masters` that is not empty.
    pub(crate) fn addresses(&self, masters: &[String]) -> anyhow::Result<Vec<String>> {
        let entries = masters.iter().filter(|master| !master.is_empty());
        let addresses: Result<_, _> = entries
            .map(|master| address::for_client(master, self.tls_ca.is_some()))
            .collect();
        addresses.map_err(|error| anyhow!("{error}; check --masters and --tls-ca"))
    }

    fn http_with(&self, tls: &Tls) -> anyhow::Result<Http> {
        let http = Http::new(tls);
        let credentials = match (&self.token_file, &self.credential) {
            (None, None) => return Ok(http),
            (Some(file), None) => {
                read_token(file).with_context(|| format!("--token-file {}", file.display()))?
            }
            (None, Some(file)) => {
                ensure!(
                    !file.contains('{'),
                    "--credential takes a file, not the JSON itself"
                );
                let path = Path::new(file.strip_prefix("file://").unwrap_or(file));
                read_credential(path).with_context(|| format!("--credential {file}"))?
            }
            (Some(_), Some(_)) => anyhow::bail!(
                "both --token-file and --credential are given (or their variables); choose one"
            ),
        };
        Ok(http.with_credentials(&credentials))
    }

    fn tls(&self) -> anyhow::Result<Tls> {
        ensure!(
            self.tls_cert.is_some() == self.tls_key.is_some(),
            "--tls-cert and --tls-key need each other; give both"
        );
        let own = self.tls_cert.clone().zip(self.tls_key.clone());
        let own = own.map(|(cert, key)| KeyFiles { cert, key });
        let Some(ca) = self.tls_ca.clone() else {
            ensure!(
                own.is_none(),
                "--tls-cert needs --tls-ca, the CAs of the cluster"
            );
            return Ok(Tls::default());
        };
        Ok(Tls::client(Mode::Require, Files { ca, own })?)
    }
}

fn read_token(file: &Path) -> anyhow::Result<Credentials> {
    Ok(Credentials::bearer(text::read_file(file)?.trim())?)
}

fn read_credential(file: &Path) -> anyhow::Result<Credentials> {
    const EXPECTED: &str = r#"expected {"principal": "…", "secret": "…"}"#;
    // It is not parsed into a struct, because serde's type errors repeat the value, which may be the secret.
    let json: Value = serde_json::from_str(&text::read_file(file)?)
        .map_err(|error| anyhow!("{error}; {EXPECTED}"))?;
    let field = |name: &str| {
        json[name]
            .as_str()
            .with_context(|| format!("no string '{name}'; {EXPECTED}"))
    };
    Ok(Credentials::basic(field("principal")?, field("secret")?)?)
}
