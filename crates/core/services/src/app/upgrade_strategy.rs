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
    /// The bounds of an upgrade. They always leave room to replace one instance.
    ///
    /// Example: 10 instances with `minimumHealthCapacity` 0.75 and `maximumOverCapacity` 0.25 keep at least 8
    /// healthy, and have at most 12.
    pub(crate) fn capacity(&self) -> UpgradeBounds {
        if self.is_single_instance() {
            return UpgradeBounds {
                healthy_min: 0,
                active_max: 1,
            };
        }
        let strategy = &self.upgrade_strategy;
        let healthy_min = times(self.instances, strategy.minimum_health_capacity).ceil() as usize;
        if self.every_agent {
            return UpgradeBounds {
                healthy_min: healthy_min.min(self.instances.saturating_sub(1) as usize),
                active_max: self.instances as usize,
            };
        }
        let extra = times(self.instances, strategy.maximum_over_capacity).floor() as usize;
        let mut capacity = UpgradeBounds {
            healthy_min,
            active_max: self.instances as usize + extra,
        };
        // With equal bounds no instance could be stopped or started, so one bound gives way.
        if healthy_min == capacity.active_max {
            match self.is_resident() {
                // The new instance needs the volumes of the old one.
                true => capacity.healthy_min = healthy_min.saturating_sub(1),
                false => capacity.active_max += 1,
            }
        }
        capacity
    }

    /// Whether a new instance may start before the one that it replaces has ended.
    pub(crate) fn may_overlap(&self) -> bool {
        self.capacity().active_max > self.instances as usize
    }

    /// The time that an upgrade spends in shutdown delays: one for each batch of instances that its bounds allow.
    pub(crate) fn upgrade_delay(&self) -> DurationMs {
        let bounds = self.capacity();
        let batch = match self.every_agent {
            true => 1,
            false => bounds.active_max.saturating_sub(bounds.healthy_min).max(1),
        };
        let n_batches = (self.instances as usize).div_ceil(batch).max(1) as u64;
        DurationMs::from_secs(n_batches * u64::from(self.shutdown_delay_seconds.unwrap_or(0)))
    }
}

/// `instances * factor`, rounded to six decimals so that `ceil` and `floor` are right. In floating point, 100 times
/// 0.07 is more than 7.
pub(crate) fn times(instances: u32, factor: f64) -> f64 {
    (f64::from(instances) * factor * 1e6).round() / 1e6
}
