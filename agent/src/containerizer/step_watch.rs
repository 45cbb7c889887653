//! The periodic look at the steps in progress, for the log and the metrics.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::launcher::LaunchContext;
use crate::metrics;

const INTERVAL: Duration = Duration::from_secs(5);

/// Keeps the gauge of overdue steps current, and makes room for the datagrams of shims. Runs until the agent exits.
pub(crate) async fn run(context: Arc<LaunchContext>) {
    let mut n_before = 0;
    loop {
        sleep(INTERVAL).await;
        if let Err(error) = context.unwritten_files.receive() {
            tracing::warn!(%error, "cannot receive from shims");
        }
        let overdue = context.steps.overdue();
        ::metrics::gauge!(metrics::STEPS_OVERDUE).set(overdue.len() as f64);
        if overdue.len() > n_before {
            tracing::warn!(
                n_overdue = overdue.len(),
                newest = overdue.last(),
                "step is overdue"
            );
        }
        n_before = overdue.len();
    }
}
