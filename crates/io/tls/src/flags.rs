//! The `--tls*` flags of masters and agents, with defaults from Mesos' `LIBPROCESS_SSL_*` variables.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::handle::{HANDSHAKE_TIMEOUT, Settings};
use crate::mesos_variables::MesosVariables;
use crate::{Expected, Files, KeyFiles, Mode, Tls, TlsError};

/// The permission bit `S_IROTH`.
const WORLD_READABLE: u32 = 0o004;

/// TLS settings of a master or agent.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "TLS")]
pub struct TlsFlags {
    /// TLS mode of all ports and connections. Default: if LIBPROCESS_SSL_ENABLED is true, offer with
    /// LIBPROCESS_SSL_SUPPORT_DOWNGRADE and require without; else require if a --tls-* file is given; else off.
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

    /// Certificate revocation lists, in PEM or DER; reloaded when they change. They may also be in --tls-ca.
    #[arg(long, value_name = "FILE")]
    pub tls_crl: Option<PathBuf>,

    /// Refuse TLS connections to the HTTP port that have no client certificate. Default:
    /// LIBPROCESS_SSL_REQUIRE_CLIENT_CERT or LIBPROCESS_SSL_REQUIRE_CERT, else false.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    pub tls_require_client_cert: Option<bool>,

    /// Timeout of a TLS handshake.
    #[arg(long, default_value = "5secs", value_parser = parse_positive_duration, value_name = "TIME")]
    pub tls_handshake_timeout: Duration,
}

impl Default for TlsFlags {
    fn default() -> Self {
        Self {
            tls: None,
            tls_cert: None,
            tls_key: None,
            tls_ca: None,
            tls_crl: None,
            tls_require_client_cert: None,
            tls_handshake_timeout: HANDSHAKE_TIMEOUT,
        }
    }
}

fn parse_positive_duration(text: &str) -> Result<Duration, &'static str> {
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

    fn load(&self, required_identity: Expected) -> Result<Tls, TlsError> {
        let variables = MesosVariables {
            lookup: |name: &str| std::env::var(name).ok(),
        };
        let Some(settings) = self.resolve(required_identity, &variables)? else {
            return Ok(Tls::default());
        };
        let own = settings.files.own.clone();
        let tls = Tls::load(settings)?;
        if let Some(KeyFiles { key, .. }) = own
            && key
                .metadata()
                .is_ok_and(|it| it.permissions().mode() & WORLD_READABLE != 0)
        {
            tracing::warn!(file = %key.display(), "TLS key is world-readable; chmod 600 it");
        }
        Ok(tls)
    }

    /// The mode of `--tls`, else that of Mesos' variables, else `require` if a file is given.
    fn resolve_mode(
        &self,
        variables: &MesosVariables<impl Fn(&str) -> Option<String>>,
    ) -> Result<Mode, TlsError> {
        if let Some(mode) = self.tls {
            return Ok(mode);
        }
        if variables.is_true("ENABLED")? {
            return Ok(if variables.is_true("SUPPORT_DOWNGRADE")? {
                Mode::Offer
            } else {
                Mode::Require
            });
        }
        let files = [&self.tls_cert, &self.tls_key, &self.tls_ca, &self.tls_crl];
        if files.iter().any(|file| file.is_some()) {
            return Ok(Mode::Require);
        }
        variables.check_deprecated_prefix()?;
        Ok(Mode::Off)
    }

    /// Combines the flags and the variables into settings; `None` if TLS is off.
    fn resolve(
        &self,
        required_identity: Expected,
        variables: &MesosVariables<impl Fn(&str) -> Option<String>>,
    ) -> Result<Option<Settings>, TlsError> {
        let mode = self.resolve_mode(variables)?;
        if mode == Mode::Off {
            return match self.tls_require_client_cert {
                Some(true) => Err(TlsError::Setting(
                    "--tls-require-client-cert needs TLS; add --tls-cert, --tls-key and --tls-ca"
                        .to_owned(),
                )),
                Some(false) | None => Ok(None),
            };
        }
        variables.check_restrictions()?;
        let files = self.resolve_files(mode, variables)?;
        let requires_client_certificate = match self.tls_require_client_cert {
            Some(value) => value,
            None => {
                variables.is_true("REQUIRE_CLIENT_CERT")? || variables.is_true("REQUIRE_CERT")?
            }
        };
        Ok(Some(Settings {
            mode,
            files,
            crl: self.tls_crl.clone(),
            required_identity: Some(required_identity),
            requires_client_certificate,
            handshake_timeout: self.tls_handshake_timeout,
        }))
    }

    /// Takes each path from its flag, or else from the first of its variables that is set.
    fn resolve_files(
        &self,
        mode: Mode,
        variables: &MesosVariables<impl Fn(&str) -> Option<String>>,
    ) -> Result<Files, TlsError> {
        let required_path = |value: &Option<PathBuf>, flag: &str, names: &[&str]| {
            if let Some(path) = value {
                return Ok(path.clone());
            }
            if let Some(path) = names.iter().find_map(|name| variables.value(name)) {
                return Ok(PathBuf::from(path));
            }
            let variable = names[0];
            Err(TlsError::Setting(format!(
                "--tls={mode} needs {flag} (or LIBPROCESS_SSL_{variable}); `regency tls` makes the files"
            )))
        };
        let own = Some(KeyFiles {
            cert: required_path(&self.tls_cert, "--tls-cert", &["CERT_FILE"])?,
            key: required_path(&self.tls_key, "--tls-key", &["KEY_FILE"])?,
        });
        let ca = required_path(&self.tls_ca, "--tls-ca", &["CA_FILE", "CA_DIR"])?;
        Ok(Files { ca, own })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves `flags` and the variables in `env`, and returns the effective settings as flags.
    fn resolved(flags: &TlsFlags, env: &str) -> String {
        let variable = |name: &str| {
            let name = format!("{}=", name.trim_start_matches("LIBPROCESS_SSL_"));
            env.split(' ')
                .find_map(|it| it.strip_prefix(&name))
                .map(str::to_owned)
        };
        match flags.resolve(Expected::Agent, &MesosVariables { lookup: variable }) {
            Ok(Some(settings)) if settings.requires_client_certificate => "certificates".to_owned(),
            Ok(Some(settings)) => format!("{} {}", settings.mode, settings.files.flags().join(" ")),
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
            ("ENABLED=1 CA_FILE=a REQUIRE_CERT=1", "certificates"),
            (
                "ENABLED=1 CA_FILE=a REQUIRE_CLIENT_CERT=true",
                "certificates",
            ),
            (
                "ENABLED=1 CA_FILE=a ECDH_CURVES=auto ENABLE_TLS_V1_2=1",
                "require",
            ),
            (
                "ENABLED=1 CIPHERS=AES256-SHA",
                "LIBPROCESS_SSL_CIPHERS is not supported",
            ),
            (
                "ENABLED=1 ENABLE_TLS_V1_2=0",
                "LIBPROCESS_SSL_ENABLE_TLS_V1_2 is not",
            ),
            ("SSL_ENABLED=true", "SSL_ENABLED is set"),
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
