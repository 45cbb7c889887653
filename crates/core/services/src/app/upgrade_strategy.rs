//! The field `upgradeStrategy` of an app, and the bounds that it sets on the number of instances during an upgrade.

use regency_types::DurationMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct UpgradeStrategy {
    pub(super) minimum_health_capacity: f64,
    pub(super) maximum_over_capacity: f64,
}

impl Default for UpgradeStrategy {
    fn default() -> Self {
        Self {
            minimum_health_capacity: 1.0,
            maximum_over_capacity: 1.0,
        }
    }
}

/// The bounds of an upgrade: the least number of healthy instances, and the most that may exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UpgradeBounds {
    pub(crate) healthy_min: usize,
    pub(crate) active_max: usize,
}

impl App {
    /// How many of so many instances its strategy keeps healthy.
    pub(crate) fn n_kept_healthy(&self, n_instances: u32) -> usize {
        let share = self.upgrade_strategy.minimum_health_capacity;
        let kept = multiply_count(n_instances, share).ceil() as usize;
        kept.min(self.upgrade_bounds().healthy_min)
    }

    /// The bounds of an upgrade. They always leave room to replace one instance.
    ///
    /// Example: 10 instances with `minimumHealthCapacity` 0.75 and `maximumOverCapacity` 0.25 keep at least 8
    /// healthy, and have at most 12.
    pub(crate) fn upgrade_bounds(&self) -> UpgradeBounds {
        if self.is_single_instance() {
            return UpgradeBounds {
                healthy_min: 0,
                active_max: 1,
            };
        }
        let strategy = &self.upgrade_strategy;
        let healthy_min =
            multiply_count(self.instances, strategy.minimum_health_capacity).ceil() as usize;
        if self.every_agent {
            // The app has at most one instance on each agent, so an old one must stop before its replacement starts.
            return UpgradeBounds {
                healthy_min: healthy_min.min(self.instances.saturating_sub(1) as usize),
                active_max: self.instances as usize,
            };
        }
        let extra = multiply_count(self.instances, strategy.maximum_over_capacity).floor() as usize;
        let mut bounds = UpgradeBounds {
            healthy_min,
            active_max: self.instances as usize + extra,
        };
        // With equal bounds no instance could be stopped or started, so one bound gives way.
        if healthy_min == bounds.active_max {
            if self.has_persistent_volumes() {
                // The new instance needs the volumes of the old one.
                bounds.healthy_min = healthy_min.saturating_sub(1);
            } else {
                bounds.active_max += 1;
            }
        }
        bounds
    }

    /// Whether a new instance may start before the one that it replaces has ended.
    pub(crate) fn allows_extra_instances(&self) -> bool {
        self.upgrade_bounds().active_max > self.instances as usize
    }

    /// The time that an upgrade spends in shutdown delays: one for each batch of instances that its bounds allow.
    pub(crate) fn total_shutdown_delay(&self) -> DurationMs {
        let bounds = self.upgrade_bounds();
        let batch = if self.every_agent {
            1
        } else {
            bounds.active_max.saturating_sub(bounds.healthy_min).max(1)
        };
        let n_batches = (self.instances as usize).div_ceil(batch).max(1) as u64;
        DurationMs::from_secs(n_batches * u64::from(self.shutdown_delay_seconds.unwrap_or(0)))
    }
}

/// `instances * factor`, rounded to six decimals so that `ceil` and `floor` are right. In floating point, 100 times
/// 0.07 is more than 7.
pub(crate) fn multiply_count(instances: u32, factor: f64) -> f64 {
    (f64::from(instances) * factor * 1e6).round() / 1e6
}
