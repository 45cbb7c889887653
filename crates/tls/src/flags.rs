//! The flags of masters and agents, and the environment variables of Mesos that stand in for them.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::handle::HANDSHAKE_TIMEOUT;
use crate::{Expected, Files, KeyFiles, Mode, Tls, TlsError};

/// How a master or agent uses TLS.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "TLS")]
pub struct TlsFlags {
    /// TLS on all ports and connections. Default: as LIBPROCESS_SSL_ENABLED and LIBPROCESS_SSL_SUPPORT_DOWNGRADE say
    /// if enabled there, else require when a --tls-* file is given, else off.
    #[arg(long, value_name = "MODE")]
    pub tls: Option<Mode>,

    /// Certificate of this process, in PEM; reloaded when it changes. Default: LIBPROCESS_SSL_CERT_FILE.
    #[arg(long, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,

    /// Private key of that certificate. Default: LIBPROCESS_SSL_KEY_FILE.
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,

    /// Certificates of the trusted CAs, a file or a directory; reloaded when they change. Default:
    /// LIBPROCESS_SSL_CA_FILE, else LIBPROCESS_SSL_CA_DIR.
    #[arg(long, value_name = "PATH")]
    pub tls_ca: Option<PathBuf>,

    /// How long a TLS handshake may take.
    #[arg(long, default_value = "5secs", value_parser = positive, value_name = "TIME")]
    pub tls_handshake_timeout: Duration,
}

impl Default for TlsFlags {
    fn default() -> Self {
        Self {
            tls: None,
            tls_cert: None,
            tls_key: None,
            tls_ca: None,
            tls_handshake_timeout: HANDSHAKE_TIMEOUT,
        }
    }
}

fn positive(text: &str) -> Result<Duration, &'static str> {
    let time = humantime::parse_duration(text)
        .ok()
        .filter(|time| !time.is_zero());
    time.ok_or("expected a time above zero, such as 5secs")
}

impl TlsFlags {
    /// The flags for `mode` with these files.
    #[must_use]
    pub fn new(mode: Mode, files: Files) -> Self {
        let (tls_cert, tls_key) = files.own.map(|own| (own.cert, own.key)).unzip();
        Self {
            tls: Some(mode),
            tls_cert,
            tls_key,
            tls_ca: Some(files.ca),
            ..Self::default()
        }
    }

    /// Loads the TLS of the master with this node id.
    ///
    /// # Errors
    /// When a file is missing or cannot be used, or other masters would refuse the certificate.
    pub fn for_master(&self, node: u64) -> Result<Tls, TlsError> {
        self.load(Expected::Node(node))
    }

    /// Loads the TLS of an agent.
    ///
    /// # Errors
    /// When a file is missing or cannot be used, or masters would refuse the certificate.
    pub fn for_agent(&self) -> Result<Tls, TlsError> {
        self.load(Expected::Agent)
    }

    fn load(&self, role: Expected) -> Result<Tls, TlsError> {
        let Some((mode, files)) = self.resolve(|name| std::env::var(name).ok())? else {
            return Ok(Tls::default());
        };
        let tls = Tls::load(mode, files.clone(), Some(role), self.tls_handshake_timeout)?;
        if let Some(KeyFiles { key, .. }) = files.own
            && key
                .metadata()
                .is_ok_and(|it| it.permissions().mode() & 0o004 != 0)
        {
            tracing::warn!(file = %key.display(), "TLS key is world-readable; chmod 600 it");
        }
        Ok(tls)
    }

    /// The variables are those of Mesos' `3rdparty/libprocess/src/openssl.cpp`. `None` is off.
    fn resolve(
        &self,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<(Mode, Files)>, TlsError> {
        let variable = |name: &str| {
            let value = env(&format!("LIBPROCESS_SSL_{name}"));
            regency_runtime::text::given(value.as_deref()).map(str::to_owned)
        };
        let is_set = |name| match variable(name).as_deref() {
            Some("true" | "1") => Ok(true),
            Some("false" | "0") | None => Ok(false),
            Some(other) => Err(TlsError::Setting(format!(
                "LIBPROCESS_SSL_{name} is '{other}'; set it to true or false"
            ))),
        };
        let mode = match self.tls {
            Some(mode) => mode,
            None if is_set("ENABLED")? => match is_set("SUPPORT_DOWNGRADE")? {
                true => Mode::Offer,
                false => Mode::Require,
            },
            None if self.tls_cert.is_some() || self.tls_key.is_some() || self.tls_ca.is_some() => {
                Mode::Require
            }
            None => Mode::Off,
        };
        if mode == Mode::Off {
            return Ok(None);
        }
        let path = |given: &Option<PathBuf>, flag: &str, names: &[&str]| {
            let from_env = || {
                names
                    .iter()
                    .find_map(|name| variable(name))
                    .map(PathBuf::from)
            };
            given.clone().or_else(from_env).ok_or_else(|| {
                TlsError::Setting(format!("--tls={mode} needs {flag} (or LIBPROCESS_SSL_{}); `regency tls` makes the files", names[0]))
            })
        };
        let own = Some(KeyFiles {
            cert: path(&self.tls_cert, "--tls-cert", &["CERT_FILE"])?,
            key: path(&self.tls_key, "--tls-key", &["KEY_FILE"])?,
        });
        let ca = path(&self.tls_ca, "--tls-ca", &["CA_FILE", "CA_DIR"])?;
        Ok(Some((mode, Files { ca, own })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `flags` and the variables in `env` amount to, as flags.
    fn resolved(flags: &TlsFlags, env: &str) -> String {
        let variable = |name: &str| {
            let name = format!("{}=", name.strip_prefix("LIBPROCESS_SSL_")?);
            env.split(' ')
                .find_map(|it| it.strip_prefix(&name))
                .map(str::to_owned)
        };
        match flags.resolve(variable) {
            Ok(Some((mode, files))) => format!("{mode} {}", files.flags().join(" ")),
            Ok(None) => "off".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_variables_of_mesos_are_defaults() {
        for (env, expected) in [
            ("CA_FILE=a", "off"),
            (
                "ENABLED=1 CA_FILE=a",
                "require --tls-cert=c --tls-key=k --tls-ca=a",
            ),
            (
                "ENABLED=true SUPPORT_DOWNGRADE=true CA_DIR=d",
                "offer --tls-cert=c --tls-key=k --tls-ca=d",
            ),
            ("ENABLED=1 CA_FILE=", "--tls=require needs --tls-ca"),
            ("ENABLED=yes", "LIBPROCESS_SSL_ENABLED is 'yes'"),
        ] {
            let got = resolved(
                &TlsFlags::default(),
                &format!("CERT_FILE=c KEY_FILE=k {env}"),
            );
            assert!(got.starts_with(expected), "{env}: {got}");
        }
    }

    #[test]
    fn a_file_without_a_mode_never_means_plain() {
        let mut flags = TlsFlags {
            tls_cert: Some("c".into()),
            ..TlsFlags::default()
        };
        assert!(resolved(&flags, "ENABLED=false").starts_with("--tls=require needs --tls-key"));
        flags.tls = Some(Mode::Off);
        assert_eq!(resolved(&flags, "ENABLED=true"), "off");
    }
}
