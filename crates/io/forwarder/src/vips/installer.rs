//! The task that keeps rules and routes of VIPs in the kernel, by the programs `nft` and `ip`.
//!
//! A *VIP* is a virtual address that an nftables table translates to a local port. The task lists that table
//! periodically, and installs it again if another program has changed it.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::process::Stdio;
use std::time::Duration;

use ipnet::Ipv4Net;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::watch;

use super::ruleset::{Ruleset, TABLE};
use crate::link::Gateway;
use crate::link::socket::{self, SocketClaim};
use crate::metrics;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Held by the one process of a network namespace that writes the table.
const LOCK: &str = "vips";

#[derive(Debug, thiserror::Error)]
pub(super) enum InstallError {
    #[error("the discovery of another cluster has --vip-range on this machine")]
    Locked,
    #[error("cannot run `{0}`: {1}")]
    Spawn(&'static str, io::Error),
    #[error("`{0}`, which needs CAP_NET_ADMIN, failed: {1}")]
    Failed(&'static str, String),
    #[error("another program flushed the table `{TABLE}`")]
    Flushed,
}

/// The outcome of the last attempt: the gateways that have rules.
pub(super) type InstallOutcome = Result<Vec<Gateway>, InstallError>;

#[derive(Default)]
struct Installer {
    lock: Option<SocketClaim>,
    installed: Option<InstalledRules>,
}

struct InstalledRules {
    ruleset: Ruleset,
    /// The table as `nft` listed it right after the installation.
    listing: String,
}

/// Runs until `rulesets` is closed.
pub(super) async fn run(
    mut rulesets: watch::Receiver<Ruleset>,
    outcome: watch::Sender<InstallOutcome>,
) {
    let mut installer = Installer::default();
    loop {
        let ruleset = rulesets.borrow_and_update().clone();
        let result = installer.ensure_installed(&ruleset).await;
        let count = result.as_ref().map_or(0, |()| ruleset.ports.len());
        ::metrics::gauge!(metrics::VIPS).set(count as f64);
        outcome.send_modify(|it| *it = result.map(|()| ruleset.gateways));
        let change = tokio::time::timeout(CHECK_INTERVAL, rulesets.changed()).await;
        let is_closed = matches!(change, Ok(Err(_)));
        if is_closed {
            return;
        }
    }
}

impl Installer {
    /// Installs the rules and routes that are missing, unless another discovery holds the lock.
    async fn ensure_installed(&mut self, ruleset: &Ruleset) -> Result<(), InstallError> {
        if !matches!(self.lock, Some(SocketClaim::Held(_))) {
            self.lock = Some(socket::claim(LOCK).await);
        }
        // The lock is a socket name, which any local user could occupy. So a failure to take it is ignored, unless its
        // holder is another `regency discovery` process, which writes the same table.
        if matches!(self.lock, Some(SocketClaim::HeldByOtherDiscovery)) {
            return Err(InstallError::Locked);
        }
        if !self.verify_installed(ruleset).await {
            self.installed = None;
            execute("nft", "-f -", &ruleset.to_string()).await?;
            let listing = list_table().await?;
            // The rules refer to the map `@vips`. Without that text, they were removed right after their installation.
            let has_rules = listing.contains("@vips");
            if !has_rules {
                return Err(InstallError::Flushed);
            }
            self.installed = Some(InstalledRules {
                ruleset: ruleset.clone(),
                listing,
            });
        }
        for &range in ruleset.ranges.list() {
            ensure_route(range).await?;
        }
        Ok(())
    }

    async fn verify_installed(&self, ruleset: &Ruleset) -> bool {
        let Some(installed) = &self.installed else {
            return false;
        };
        if installed.ruleset != *ruleset {
            return false;
        }
        let is_intact = list_table()
            .await
            .is_ok_and(|current| current == installed.listing);
        if !is_intact {
            ::metrics::counter!(metrics::VIP_REPAIRS).increment(1);
            tracing::warn!(
                table = TABLE,
                "rules of VIPs changed or removed; installing them again"
            );
        }
        is_intact
    }
}

async fn list_table() -> Result<String, InstallError> {
    execute("nft", &format!("list table {TABLE}"), "").await
}

/// Without a route, `connect` fails before any rule sees a packet (`tcp_v4_connect` in Linux).
async fn ensure_route(range: Ipv4Net) -> Result<(), InstallError> {
    // This only looks the route up, and sends nothing.
    let probe =
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|it| it.connect((range.network(), 1)));
    if let Err(error) = probe {
        execute(
            "ip",
            &format!("route replace {range} dev lo src 127.0.0.1"),
            "",
        )
        .await?;
        tracing::info!(%range, cause = %error, "added a route for VIPs");
    }
    Ok(())
}

/// Runs a program, and returns its output.
async fn execute(
    program: &'static str,
    arguments: &str,
    input: &str,
) -> Result<String, InstallError> {
    let running = async {
        let mut child = Command::new(program)
            .args(arguments.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut stdin = child.stdin.take().expect("it is piped");
        let writing = async move { stdin.write_all(input.as_bytes()).await };
        match tokio::join!(writing, child.wait_with_output()) {
            // A failure to write the input counts only if the program itself reports none.
            (Err(error), Ok(output)) if output.status.success() => Err(error),
            (_, output) => output,
        }
    };
    let output = tokio::time::timeout(COMMAND_TIMEOUT, running).await;
    let output = output.map_err(io::Error::from).flatten();
    let output = output.map_err(|error| InstallError::Spawn(program, error))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let reason = errors
            .lines()
            .next()
            .map_or_else(|| output.status.to_string(), str::to_owned);
        return Err(InstallError::Failed(program, reason));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
