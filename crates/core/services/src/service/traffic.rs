//! The times at which an instance begins and ceases to get connections.
//!
//! The *warm-up* of an instance lasts until it has run for its minimum uptime.

use regency_types::DurationMs;

use super::Service;
use crate::Instance;
use crate::revision::Revision;

impl Service {
    /// Whether an instance gets new connections, by any name, port or list.
    ///
    /// An instance without checks may not listen yet. So it gets none during its warm-up, as long as the instances that
    /// it replaces still serve. This applies only with a shutdown delay: otherwise those would be killed at the end of
    /// the warm-up, before a proxy has learned of the new instance.
    #[must_use]
    pub fn takes_traffic(&self, instance: &Instance) -> bool {
        let awaits_warm_up = || {
            !instance.is_warm
                && !instance.labels.has_checks()
                && self.shutdown_delay().is_some()
                && self.has_serving_predecessors(instance)
        };
        instance.passes_checks() && !awaits_warm_up()
    }

    /// Whether instances that `instance` may replace still serve, during an upgrade or a move off draining agents.
    fn has_serving_predecessors(&self, instance: &Instance) -> bool {
        let mut serving_configs = self.instances.serving_by_config.keys();
        let is_upgrading = serving_configs.any(|config| *config != instance.labels.config);
        let counts = self.instances.counts;
        let is_moving = counts.on_draining_agents > 0 && counts.serving > 0;
        is_upgrading || is_moving
    }

    /// The time between taking an instance out of traffic and signalling it to stop. It also applies to a deleted
    /// app.
    pub(crate) fn shutdown_delay(&self) -> Option<DurationMs> {
        let last = self.history.values().rev().find_map(Revision::definition)?;
        let seconds = last
            .app
            .shutdown_delay_seconds
            .filter(|seconds| *seconds > 0)?;
        Some(DurationMs::from_secs(seconds.into()))
    }
}
