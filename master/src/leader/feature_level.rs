//! The leader's duty that raises the feature level when all members support a higher one.

use std::sync::Arc;
use std::time::Duration;

use regency_state::{Command, RaiseFeatureLevel};
use regency_telemetry::ClusterEvent;

use super::Leader;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut previous_level = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let level = leader.consensus.feature_level_to_raise();
        // Two consecutive checks must agree, in case a member is just being restarted with an older release.
        if let Some(level) = level
            && previous_level == Some(level)
        {
            let command = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
            if let Ok(Ok(_)) = leader.propose(command).await {
                let feature_level = u64::from(level);
                ClusterEvent::FeatureLevelRaised { feature_level }.log();
            }
        }
        previous_level = level;
    }
}
