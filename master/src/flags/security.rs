//! Flags of TLS, authentication and authorization.

use std::net::IpAddr;

use anyhow::ensure;
use clap::ArgAction::Set;
use regency_auth::{Access, AccessFlags, ServerKind};
use regency_tls::{Mode, Tls, TlsFlags};

/// Flags of TLS, authentication and authorization.
#[derive(Debug, Clone, clap::Args)]
pub struct SecurityFlags {
    /// Certificates.
    #[command(flatten, next_help_heading = "TLS")]
    pub tls: TlsFlags,

    /// Maximum number of connections to the agent port that have not yet presented a certificate.
    #[arg(long, default_value_t = regency_rpc::HANDSHAKES_MAX, value_name = "N", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=1 << 20))]
    pub agent_handshakes_max: usize,

    /// Authentication and authorization flags that agents have too.
    #[command(flatten, next_help_heading = "Authentication and authorization")]
    pub access: AccessFlags,

    /// File of the OpenID providers at which people and pipelines log in, and of the rules that give them principals.
    /// Reloaded when it changes.
    #[arg(long, value_name = "FILE")]
    pub sign_on: Option<String>,

    /// Require authentication for the scheduler API.
    #[arg(long, alias = "authenticate_http_frameworks", action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_http_frameworks: bool,

    /// Same as --authenticate-http-frameworks. In Mesos it applies to the native driver; here all frameworks use the
    /// scheduler API.
    #[arg(long, alias = "authenticate_frameworks", action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_frameworks: bool,

    /// Refuse agents without a certificate, even with --tls=offer.
    #[arg(long, alias = "authenticate_agents", action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_agents: bool,

    /// Authenticator of the scheduler API; accepted for compatibility with Mesos command lines.
    #[arg(long, alias = "http_framework_authenticators", default_value = "basic", value_parser = ["basic"], value_name = "NAME")]
    pub http_framework_authenticators: String,
}

impl SecurityFlags {
    /// Reads all files, for the master with this id that listens on `ip`.
    pub(crate) fn load(&self, id: u64, ip: IpAddr) -> anyhow::Result<(Tls, Access)> {
        let tls = self.tls.for_master(id)?;
        ensure!(
            !self.authenticate_agents || tls.mode() != Mode::Off,
            "--authenticate-agents is set, and agents authenticate by certificate; add --tls-cert, --tls-key and --tls-ca"
        );
        let authenticate_frameworks =
            self.authenticate_http_frameworks || self.authenticate_frameworks;
        let access = Access::start(
            &AccessFlags {
                sign_on_file: self.sign_on.clone(),
                ..self.access.clone()
            },
            ServerKind::Master {
                authenticate_frameworks,
            },
            ip,
            tls.mode(),
        )?;
        Ok((tls, access))
    }
}
