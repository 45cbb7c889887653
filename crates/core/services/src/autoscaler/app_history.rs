//! The autoscaler's choice of one app's *count*, its number of instances. The leader makes it in each round.
//!
//! The *needed* count is what the present load calls for. The *wanted* count is the needed one, limited to one step up
//! and to the bounds of the app's policy. For example, an app with 2 instances whose load needs 20 wants 6.
//!
//! An app grows to the wanted count immediately. It shrinks only to the highest count that was wanted within
//! `scaleDownDelaySeconds`. A *hold* is a reason why the count does not follow the load.

use std::collections::{BTreeMap, VecDeque};

use regency_api::scaling::LoadSample;
use regency_types::{ClusterTime, DurationMs};

use super::Measurements;
use super::load::{CpuMeter, Load};
use crate::Service;
use crate::app::{App, Autoscale};

/// A load within this fraction of the target changes nothing.
const TOLERANCE: f64 = 0.1;

/// One step up may double the count, or add this many if that is more.
const GROWTH_ALWAYS_ALLOWED: u32 = 4;

/// The leader's memory of one app.
#[derive(Debug, Default)]
pub struct AppHistory {
    /// The last samples, the oldest first.
    pub samples: VecDeque<LoadSample>,
    /// The reason why the count does not follow the last of them.
    pub hold: Option<ScalingHold>,
    /// The counts that `next_count` wanted within `scaleDownDelaySeconds`, each with the time at which it last was.
    last_wanted_at: BTreeMap<u32, ClusterTime>,
    meter: CpuMeter,
}

impl AppHistory {
    /// The load from the app's query, or else from its cpu counters. `None` if the query was changed during the
    /// measurement.
    pub(super) fn current_load(
        &mut self,
        service: &Service,
        policy: &Autoscale,
        measurements: &Measurements,
        now: ClusterTime,
    ) -> Option<Load> {
        let Some(query) = &policy.query else {
            let warm_up = DurationMs::from_secs(policy.warm_up_seconds.into());
            let readings = &measurements.agents;
            return Some(self.meter.measure(service, readings, warm_up, now));
        };
        let (total, failure) = match measurements.queries.get(query)? {
            Ok(load) => (Some(load.total), load.warning.clone()),
            Err(error) => (None, Some(error.to_string())),
        };
        Some(Load {
            total,
            failure,
            n_instances: service.counts().serving,
            n_warming: 0,
        })
    }

    /// Returns the next count, and sets `self.hold`. The app does not shrink below `deployment_floor`, which is the
    /// number of its running instances during a deployment, and 0 otherwise.
    pub(super) fn next_count(
        &mut self,
        app: &App,
        policy: &Autoscale,
        load: Load,
        deployment_floor: u32,
        now: ClusterTime,
    ) -> u32 {
        let count = app.instances;
        let needed = load.total.map_or(count, |total| {
            needed_count(total / policy.target(app), count, load.n_instances)
        });
        let measurement_hold = measurement_hold(load);
        let step_max = count.max(GROWTH_ALWAYS_ALLOWED);
        let wanted = policy.clamp_count(needed.min(count.saturating_add(step_max)));

        // Remember the wanted count, and forget those that are older than the delay.
        let delay = DurationMs::from_secs(policy.scale_down_delay_seconds.into());
        self.last_wanted_at.retain(|_, at| now.since(*at) < delay);
        self.last_wanted_at.insert(wanted, now);
        let is_first_round = self.samples.is_empty();
        if measurement_hold.is_some() || is_first_round {
            // The load may have been high while it was not measured, so the delay starts again.
            self.last_wanted_at.insert(count, now);
        }

        // Choose the hold to report. A failed measurement takes precedence over having reached the maximum.
        let can_scale = policy.min < policy.max;
        let is_at_maximum = can_scale && needed > policy.max && wanted == policy.max;
        let is_unmeasured = matches!(measurement_hold, Some(ScalingHold::Unmeasured(_)));
        self.hold = if is_at_maximum && !is_unmeasured {
            Some(ScalingHold::AtMaximum(needed))
        } else if measurement_hold.is_some() {
            measurement_hold
        } else if wanted < count {
            self.hold_against_shrinking(count, deployment_floor, delay, now)
        } else {
            None
        };

        // A hold prevents only shrinking.
        if wanted >= count {
            return wanted;
        }
        if self.hold.is_some() {
            return count;
        }
        let highest_recent_count = self.last_wanted_at.keys().copied().max().unwrap_or(0);
        highest_recent_count.max(deployment_floor)
    }

    /// The reason why an app keeps `count` instances although its load needs fewer; `None` if it may shrink.
    fn hold_against_shrinking(
        &self,
        count: u32,
        deployment_floor: u32,
        delay: DurationMs,
        now: ClusterTime,
    ) -> Option<ScalingHold> {
        if deployment_floor >= count {
            return Some(ScalingHold::Deployment);
        }
        // The delay runs from the last time at which at least the present count was wanted.
        let last_wanted = self
            .last_wanted_at
            .range(count..)
            .map(|(_, at)| *at)
            .max()?;
        let remaining = (last_wanted + delay).since(now);
        Some(ScalingHold::Delay(remaining.0.div_ceil(1000)))
    }
}

/// The reason why `load` may be lower than the true load; `None` if all instances were measured.
fn measurement_hold(load: Load) -> Option<ScalingHold> {
    let is_warming = load.n_warming > 0 || load.total.is_none();
    match load.failure {
        Some(reason) => Some(ScalingHold::Unmeasured(reason)),
        None if is_warming => Some(ScalingHold::WarmUp),
        None => None,
    }
}

/// The number of instances that a load needs. `load_in_instances` is the total load divided by the target load of one
/// instance, and `n_loaded_instances` carry it now. With 10 instances, a load from 9 to 11 keeps the `count`, and 11.2
/// gives 12.
fn needed_count(load_in_instances: f64, count: u32, n_loaded_instances: usize) -> u32 {
    // The extra instances of a rolling update use something even when idle. That is no reason to grow.
    let capacity = f64::from(count).max(n_loaded_instances as f64);
    let tolerated = f64::from(count) * (1.0 - TOLERANCE)..=capacity * (1.0 + TOLERANCE);
    if tolerated.contains(&load_in_instances) {
        count
    } else {
        // In floating point, 0.07 / 0.01 is slightly more than 7, and must not be rounded up to 8.
        (load_in_instances * (1.0 - 1e-9)).ceil() as u32
    }
}

/// The reason why a count does not follow the load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScalingHold {
    /// The load, or a part of it, cannot be measured.
    Unmeasured(String),
    /// The load needs this many instances, which is more than the maximum.
    AtMaximum(u32),
    /// Instances are too young to be measured, or do not serve.
    WarmUp,
    /// A deployment runs.
    Deployment,
    /// A higher count was wanted less than the delay ago; the seconds that are left of it.
    Delay(u64),
}

impl std::fmt::Display for ScalingHold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unmeasured(reason) => write!(
                f,
                "its load is unknown, so it does not shrink and may not grow: {reason}"
            ),
            Self::AtMaximum(needed) => write!(
                f,
                "it is at its maximum, and its load needs {needed} instances"
            ),
            Self::WarmUp => write!(
                f,
                "it does not shrink until all instances serve and are measured"
            ),
            Self::Deployment => write!(
                f,
                "it does not shrink during a deployment, while all its instances run"
            ),
            Self::Delay(seconds) => write!(f, "it shrinks in {seconds} s if the load stays low"),
        }
    }
}
