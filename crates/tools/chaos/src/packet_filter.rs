//! A firewall rule in the network namespace of a master that drops large packets, like a tunnel with a wrong MTU.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

use crate::namespaces::NetworkLink;

/// Longer IP packets are dropped. A full one has 1,500 bytes.
const PACKET_BYTES_MAX: u32 = 1400;
/// The table of nftables that has the rule.
const TABLE: &str = "ip chaos";

/// Drops large incoming packets, until it is removed or dropped.
#[derive(Debug)]
pub struct LargePacketFilter {
    namespace: PathBuf,
    is_installed: bool,
}

impl LargePacketFilter {
    /// Filters what `receiver` gets from `senders`. At a sender, the kernel would report each loss to TCP.
    ///
    /// # Errors
    /// Without `nft`, or if the kernel lacks nftables.
    pub fn install(receiver: &NetworkLink, senders: &[IpAddr]) -> anyhow::Result<Self> {
        let mut script = format!(
            "add table {TABLE}; add counter {TABLE} lost; \
             add chain {TABLE} input {{ type filter hook input priority 0; }}"
        );
        for sender in senders {
            script.push_str(&format!(
                "; add rule {TABLE} input ip saddr {sender} meta length > {PACKET_BYTES_MAX} counter name lost drop"
            ));
        }
        let mut filter = Self {
            namespace: receiver.namespace().to_owned(),
            is_installed: false,
        };
        filter
            .nft(&script)
            .context("cannot filter packets; needs nftables")?;
        filter.is_installed = true;
        Ok(filter)
    }

    /// Returns the number of packets that it dropped.
    ///
    /// # Errors
    /// When the namespace is gone.
    pub fn remove(mut self) -> anyhow::Result<u64> {
        let listing = self.nft(&format!("list counter {TABLE} lost"))?;
        self.nft(&format!("delete table {TABLE}"))?;
        self.is_installed = false;
        // The format is that of libnftables-json(5).
        let json: Value = serde_json::from_str(&listing).context("invalid output of nft")?;
        let mut objects = json["nftables"].as_array().into_iter().flatten();
        let packets = objects.find_map(|object| object["counter"]["packets"].as_u64());
        packets.with_context(|| format!("nft lists no counter: {listing}"))
    }

    fn nft(&self, script: &str) -> anyhow::Result<String> {
        let output = Command::new("nsenter")
            .arg(format!("--net={}", self.namespace.display()))
            .args(["nft", "--json", script])
            .output()
            .context("cannot run 'nsenter'")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "nft {script}: {}", errors.trim());
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for LargePacketFilter {
    fn drop(&mut self) {
        if self.is_installed {
            // The run is being aborted, and the rule goes with its namespace at the latest.
            let _ = self.nft(&format!("delete table {TABLE}"));
        }
    }
}
