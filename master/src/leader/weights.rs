//! The leader's duty that stores the role weights of `--weights` in a cluster that never had any.

use std::sync::Arc;
use std::time::Duration;

use regency_resources::Milli;
use regency_state::{Command, State, UpdateWeights};

use super::Leader;
use crate::flags::RoleWeight;

/// Delay after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Stores the weights if needed, and then idles until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    // Each state is dropped at once, so that the idle task does not keep an old version in memory.
    while needs_initial_weights(&leader.state().state, &leader.config.weights) {
        match leader.propose(command(&leader.config.weights)).await {
            Ok(Ok(_)) => tracing::info!("applied weights from --weights"),
            // A retry would be refused too.
            Ok(Err(refusal)) => {
                tracing::warn!(%refusal, "weights from --weights rejected");
                break;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot apply weights from --weights yet");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
    std::future::pending().await
}

/// Whether the flags have weights and the state has none.
fn needs_initial_weights(state: &State, weights: &[RoleWeight]) -> bool {
    !weights.is_empty() && state.role_configs().all(|config| config.weight.is_none())
}

fn command(weights: &[RoleWeight]) -> Command {
    let weights = weights.iter();
    Command::UpdateWeights(UpdateWeights {
        weights: weights
            .map(|weight| {
                let milli = i64::try_from(weight.weight_milli).unwrap_or(i64::MAX);
                (weight.role.clone(), Milli(milli))
            })
            .collect(),
        only_if_none_set: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn flags_give_weights_to_a_cluster_that_never_had_any() {
        let mut cluster = Cluster::new();
        let flags: Vec<RoleWeight> = ["a=2", "b/c=0.5"]
            .iter()
            .map(|text| text.parse().expect("a weight"))
            .collect();
        assert!(!needs_initial_weights(&cluster.state, &[]));
        assert!(needs_initial_weights(&cluster.state, &flags));
        cluster.ok(command(&flags));
        assert_eq!(cluster.state.weight_of("b/c"), Milli(500));
        assert!(!needs_initial_weights(&cluster.state, &flags));
        // Another leader may have other flags; they come too late.
        let others: Vec<RoleWeight> = vec!["a=7".parse().expect("a weight")];
        cluster.ok(command(&others));
        assert_eq!(cluster.state.weight_of("a"), Milli(2000));
    }
}
