//! The `regency tls` commands, which create CAs, and issue and revoke certificates.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::value_parser;
use regency_tls::Identity;
use regency_tls::issue::{Authority, Validity};

use super::execute::print;

/// Subcommands of `regency tls`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TlsCommand {
    /// Create the two CAs of a cluster: one for masters and clients, one for agents.
    Ca {
        /// Name of the cluster. Its masters and agents accept only certificates with this name.
        #[arg(long, value_name = "NAME")]
        cluster: String,

        /// Output directory.
        #[arg(long, default_value = ".")]
        dir: PathBuf,

        /// Validity of the CAs, in days.
        #[arg(long, default_value_t = 3650, value_name = "N", value_parser = value_parser!(u16).range(1..))]
        days: u16,
    },
    /// Issue a private key and a certificate for a master, an agent or a client.
    Cert(CertFlags),
    /// Add a certificate to the revocation list of its CA.
    Revoke {
        /// Certificate file to revoke, such as `client-ops.pem`.
        #[arg(value_name = "FILE")]
        certificate: PathBuf,

        /// Directory with the CAs; `crl.pem` is written there.
        #[arg(long, default_value = ".")]
        dir: PathBuf,
    },
}

/// Flags of `regency tls cert`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("identity").required(true))]
pub(crate) struct CertFlags {
    /// Issue the certificate for the master with this node id.
    #[arg(long, value_name = "ID", group = "identity", value_parser = value_parser!(u64).range(1..))]
    master: Option<u64>,

    /// Issue the certificate for the agent with this name. Give each agent its own name, and keep it when renewing.
    #[arg(long, value_name = "NAME", group = "identity")]
    agent: Option<String>,

    /// Issue the certificate for a framework, tool or person with this principal.
    #[arg(long, value_name = "PRINCIPAL", group = "identity")]
    client: Option<String>,

    /// DNS name or IP address by which curl, browsers and other clients reach the master or agent. May be repeated or
    /// comma-separated.
    #[arg(long, value_delimiter = ',', conflicts_with = "client")]
    host: Vec<String>,

    /// Directory with the CAs; the key and the certificate are written there.
    #[arg(long, default_value = ".")]
    dir: PathBuf,

    /// Validity of the certificate, in days.
    #[arg(long, default_value_t = 365, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    days: u16,

    /// Replace an existing key and certificate.
    #[arg(long)]
    renew: bool,
}

/// Writes the files, and prints how to use them.
pub(crate) fn run(command: TlsCommand) -> anyhow::Result<ExitCode> {
    match command {
        TlsCommand::Ca { cluster, dir, days } => {
            let authority = Authority::create(&dir, &cluster, Validity::days(days))?;
            print(format_args!(
                "made the CAs of cluster '{cluster}', valid for {days} days\n\
                 give {} to everybody; keep master-ca.key and agent-ca.key off the cluster's machines",
                authority.bundle().display()
            ))?;
        }
        TlsCommand::Cert(flags) => issue_certificate(flags)?,
        TlsCommand::Revoke { certificate, dir } => {
            let authority = Authority::at(&dir);
            let identity = authority.revoke(&certificate)?;
            print(format_args!(
                "listed this certificate of {identity} in {}\n\
                 it stays valid until every master and agent has that file: as --tls-crl, or appended to --tls-ca",
                authority.revocation_lists().display()
            ))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn issue_certificate(flags: CertFlags) -> anyhow::Result<()> {
    let identity = (flags.master.map(Identity::Master))
        .or(flags.agent.map(Identity::Agent))
        .or(flags.client.map(Identity::Client))
        .context("give --master, --agent or --client")?;
    let authority = Authority::at(&flags.dir);
    if let Some(own) = authority.files(&identity).own
        && own.key.exists()
        && !flags.renew
    {
        anyhow::bail!("{} exists already; --renew replaces it", own.key.display());
    }
    let hosts = flags
        .host
        .iter()
        .map(|host| host.trim().trim_matches(['[', ']']));
    let hosts: Vec<_> = hosts
        .filter(|host| !host.is_empty())
        .map(str::to_owned)
        .collect();
    let files = authority.issue(&identity, &hosts, Validity::days(flags.days))?;
    print(format_args!(
        "made the certificate of {identity}, valid for {} days; use it with\n  {}",
        flags.days,
        files.flags().join(" ")
    ))?;
    if hosts.is_empty() && !matches!(identity, Identity::Client(_)) {
        print("without --host only Regency's own programs accept it; curl and browsers do not")?;
    }
    Ok(())
}
