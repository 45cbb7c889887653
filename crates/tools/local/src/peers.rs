//! The layout of several local clusters that are peers of each other: each can forward requests to the others.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::json;

use crate::cluster::Cluster;
use crate::config::Config;
use crate::ports::PORTS_PER_BLOCK;

/// The names of the clusters, in their order.
pub const CLUSTER_NAMES: [&str; 4] = ["east", "west", "north", "south"];

/// Lays out the first `count` of [`CLUSTER_NAMES`], each with a folder in `dir` and the next block of ports.
pub fn lay_out_peers(dir: &Path, config: &Config, count: u16) -> anyhow::Result<Vec<Cluster>> {
    ensure!(!config.tls, "--clusters cannot be combined with --tls");
    for flag in config
        .master_flags
        .iter()
        .filter_map(|arg| arg.split('=').next())
    {
        ensure!(
            !matches!(flag, "--cluster" | "--peer-clusters"),
            "--clusters sets {flag} of the masters; leave it out of --master-flag"
        );
    }
    ensure!(
        config
            .port_base
            .checked_add(PORTS_PER_BLOCK.saturating_mul(count))
            .is_some(),
        "--port-base {} is too high: each cluster takes {PORTS_PER_BLOCK} ports",
        config.port_base
    );
    let file = dir.join("peer-clusters.json");
    let mut clusters = Vec::new();
    let mut peers = Vec::new();
    for (position, name) in (0..count).zip(CLUSTER_NAMES) {
        let mut config = config.clone();
        // With 0, each cluster finds free ports itself.
        if config.port_base != 0 {
            config.port_base += position * PORTS_PER_BLOCK;
        }
        // The first cluster offers the usual ports to its tasks, so the others must not.
        config.has_neighbour = position > 0;
        // Only the first cluster runs the discovery: two would compete for the stable ports of apps.
        config.has_discovery &= position == 0;
        config.master_flags.extend([
            format!("--cluster={name}"),
            format!("--peer-clusters={}", file.display()),
        ]);
        let folder = dir.join(name);
        fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let cluster = Cluster::new(&folder, &config).with_context(|| format!("cluster {name}"))?;
        let masters: Vec<_> = cluster.masters.iter().map(|master| &master.http).collect();
        peers.push(json!({"name": name, "masters": masters}));
        clusters.push(cluster);
    }
    fs::write(&file, format!("{:#}\n", json!({"peers": peers})))
        .with_context(|| format!("cannot write {}", file.display()))?;
    Ok(clusters)
}
