//! The faults of an app that nothing has shown to be mended. A change of the app is no evidence.
//!
//! Each master derives this from the states that it has seen since it started. It decides only what is listed as a problem.

use std::sync::Arc;

use regency_state::State;
use regency_types::{ClusterTime, WallTime};

use crate::failures::{RECOVERY_MS, lifetime_ms};
use crate::{Definition, Instance, Service};

#[derive(Debug, Clone, Default)]
pub(crate) struct OpenFaults {
    /// Since when fewer instances serve than are wanted.
    pub(crate) short_since: Option<ClusterTime>,
    /// Of the crash loop of an earlier configuration, the recent attempt that ran longest.
    crash: Option<Arc<Instance>>,
}

impl Service {
    /// Follows any change of the service. `earlier` is the definition that it had before.
    pub(crate) fn update_open_faults(&mut self, earlier: Option<&Definition>, state: &State) {
        let newest = self.definition().filter(|it| it.app.instances > 0);
        let Some((config, wanted)) = newest.map(|it| (it.config, it.app.instances as usize)) else {
            self.open_faults = OpenFaults::default();
            return;
        };
        if let Some(earlier) = earlier.filter(|it| it.config != config && it.app.instances > 0) {
            let own = self.crash_loop(earlier, state.wall());
            let longest = own.and_then(|it| it.attempts.iter().max_by_key(|it| lifetime_ms(it)));
            let crash = longest.or_else(|| self.inherited_crash(earlier, state.wall()));
            self.open_faults.crash = crash.cloned();
        }
        let since = self.open_faults.short_since.unwrap_or(state.now());
        self.open_faults.short_since = (self.counts().serving < wanted).then_some(since);
    }

    /// Keeps the evidence that an instance gave before it ended.
    pub(crate) fn close_faults_outlived_by(&mut self, ended: &Instance) {
        let is_newest = self.definition().is_some_and(|it| ended.runs_config_of(it));
        if is_newest && self.shows_recovery(ended, ended.ended_at()) {
            self.open_faults.crash = None;
        }
    }

    /// A crash of an earlier configuration that kept failing, until an instance of this version has outlived it.
    pub(crate) fn inherited_crash(
        &self,
        version: &Definition,
        now: WallTime,
    ) -> Option<&Arc<Instance>> {
        let crash = self.open_faults.crash.as_ref()?;
        let mut own = self
            .instances()
            .filter(|it| it.runs_config_of(version) && !it.task.is_terminal());
        (!own.any(|it| self.shows_recovery(it, now))).then_some(crash)
    }

    /// Whether an instance has run twice as long as the one that crashed, or long enough to end any crash loop. Beside
    /// crashes of its own configuration only the latter counts, and from the last of those.
    fn shows_recovery(&self, instance: &Instance, until: WallTime) -> bool {
        let is_own = self.failures.config == instance.labels.config;
        let own_crash = self
            .failures
            .attempts
            .front()
            .filter(|_| is_own)
            .map(|it| it.ended_at());
        let since = instance.launched_at().max(own_crash.unwrap_or_default());
        let age_ms = until.0.saturating_sub(since.0);
        let crash = self.open_faults.crash.as_ref();
        let has_outlived = crash.is_some_and(|it| age_ms >= 2 * lifetime_ms(it));
        age_ms >= RECOVERY_MS || (instance.is_warm && own_crash.is_none() && has_outlived)
    }
}
