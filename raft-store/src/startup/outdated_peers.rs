//! A startup check for peers below the floor of feature levels, before the data directory is opened.

use std::time::Duration;

use crate::config::Config;
use crate::feature_level::{BuildVersion, OutdatedMaster};
use crate::network::{Peers, identify_anonymously};

/// Peers that are down refuse immediately, so only silent ones use this up. They are checked when they respond.
const IDENTIFY_TIMEOUT: Duration = Duration::from_millis(500);

/// Fails when a configured peer does not support the floor.
pub(super) async fn check(config: &Config) -> Result<(), OutdatedMaster> {
    let peers = &Peers::new(&config.peers, config.listener.tls().clone());
    let others = peers.configured().filter(|peer| peer.id != config.node);
    let checks = others.map(|peer| async move {
        match identify_anonymously(peers, &peer.raft, IDENTIFY_TIMEOUT).await {
            Ok(response) => BuildVersion::from_response(&response).check_floor(peer.id),
            Err(_) => Ok(()),
        }
    });
    futures::future::try_join_all(checks).await.map(drop)
}
