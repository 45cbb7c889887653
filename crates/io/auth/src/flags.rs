//! Command-line flags of access control, shared by masters and agents.

use std::num::NonZeroU32;

use clap::ArgAction::Set;
use clap::builder::RangedU64ValueParser;
use regency_runtime::memory::BUDGET_BYTES;

/// Authentication, authorization and request limits.
#[derive(Debug, Clone, clap::Args)]
pub struct AccessFlags {
    /// File of principals and their secrets for HTTP basic authentication, as in Mesos:
    /// `{"credentials": [{"principal": "…", "secret": "…"}]}`. Reloaded when it changes.
    #[arg(long, aliases = ["http-credentials", "http_credentials"], value_name = "FILE")]
    pub credentials: Option<String>,

    /// File of principals and their bearer tokens: `{"tokens": [{"principal": "…", "token": "…"}]}`. Reloaded when it
    /// changes.
    #[arg(long, value_name = "FILE")]
    pub tokens: Option<String>,

    /// Access control lists in the format of Mesos: inline JSON, or a file, which is reloaded when it changes.
    #[arg(long, value_name = "FILE")]
    pub acls: Option<String>,

    /// The file of `--sign-on`, a flag that only masters have.
    #[arg(skip)]
    pub sign_on_file: Option<String>,

    /// Handling of requests that --acls does not allow.
    #[arg(long, value_enum, default_value_t = Authorization::Enforce, requires = "acls", value_name = "MODE")]
    pub authorization: Authorization,

    /// Maximum size of a file of credentials, tokens or ACLs.
    #[arg(long, default_value_t = 4 << 20, value_name = "BYTES")]
    pub access_file_bytes_max: u64,

    /// Require authentication for read-only endpoints and the web pages.
    #[arg(long, alias = "authenticate_http_readonly", action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_http_readonly: bool,

    /// Require authentication for /api/v1 and all other endpoints that can change state.
    #[arg(long, alias = "authenticate_http_readwrite", action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_http_readwrite: bool,

    /// Require authentication for /metrics.
    #[arg(long, action = Set, num_args = 0..=1, default_value_t = false, default_missing_value = "true", value_name = "BOOL")]
    pub authenticate_http_metrics: bool,

    /// Maximum requests per second for each principal, or for each address without a principal; 0 for no limit. Above
    /// it, scheduler calls are delayed and other requests get status 429.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub request_rate_max: u32,

    /// Maximum burst of requests before --request-rate-max applies.
    #[arg(long, default_value = "100", value_name = "N")]
    pub request_burst_max: NonZeroU32,

    /// Maximum memory of all requests in progress, including their decoded form. One request or caller may use a third
    /// of it.
    #[arg(long, default_value_t = BUDGET_BYTES, value_name = "BYTES", value_parser = RangedU64ValueParser::<usize>::new().range(3 << 20..))]
    pub request_memory_bytes_max: usize,

    /// Acknowledge that this process listens beyond loopback without TLS and authentication; suppresses the warning and
    /// the alert.
    #[arg(long)]
    pub insecure: bool,
}

/// The handling of requests that the ACLs do not allow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Authorization {
    /// Refuse them.
    #[default]
    Enforce,
    /// Carry them out, but count, log and list them.
    Report,
}
