//! Gauges of bounded queues and caches (log cache, write queue, effects, proposals in flight), updated every second.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::config::{Limits, LogConfig};
use crate::log::LogGauge;
use crate::metrics;
use crate::state::EffectSink;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The task that updates the gauges.
pub(crate) struct GaugeUpdater {
    pub(crate) log: LogGauge,
    pub(crate) effects: EffectSink,
    pub(crate) in_flight: Arc<Semaphore>,
    /// Number of permits when nothing is in flight, and bytes per permit.
    pub(crate) permits: usize,
    pub(crate) permit_bytes: usize,
}

impl GaugeUpdater {
    /// Runs for as long as it is polled.
    pub(crate) async fn run(self) {
        let mut tick = tokio::time::interval(UPDATE_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            tick.tick().await;
            let used_permits = self
                .permits
                .saturating_sub(self.in_flight.available_permits());
            metrics::in_flight(used_permits.saturating_mul(self.permit_bytes));
            let (cached_bytes, queued) = self.log.memory_use();
            metrics::log_in_memory(cached_bytes, queued);
            metrics::effect_queue(self.effects.queued());
        }
    }
}

/// Publishes the limits, which are constant for the life of the process.
pub(crate) fn publish_limits(limits: &Limits, log: &LogConfig) {
    metrics::publish_limits(
        limits.proposal_bytes_max,
        limits.in_flight_bytes_max,
        log.cache_bytes_max,
        crate::log::QUEUE_MAX,
    );
    metrics::log_bytes_max(log.bytes_max);
    metrics::feature_level_max(log.feature_level_max);
    metrics::effect_queue_max(limits.effect_batches_max);
}
