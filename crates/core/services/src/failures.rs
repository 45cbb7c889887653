//! Crash loop detection: the recent failures of one configuration of an app.
//!
//! Failures are counted in *attempts*: ten instances that crash together are one attempt, and their replacements are
//! the next. An app is in a crash loop once three attempts have failed within ten minutes, or one after the other
//! within five minutes each. The loop ends when a later instance has run for five minutes.

use std::sync::Arc;

use imbl::Vector;
use regency_types::WallTime;

use crate::{Instance, Service, Version};

/// Most failed attempts that are kept.
const ATTEMPTS_MAX: usize = 5;
/// An app is failing when so many attempts failed within [`LOOP_WINDOW_MS`].
const LOOP_ATTEMPTS: usize = 3;
const LOOP_WINDOW_MS: u64 = 10 * 60 * 1000;
/// An instance that has run for this long shows that the app has recovered.
const RECOVERY_MS: u64 = 5 * 60 * 1000;
/// The time that a replacement may take to be launched, beyond the longest delay of its app.
const RELAUNCH_MS: u64 = 60 * 1000;

/// The instances of an app that ended without being killed on request.
#[derive(Debug, Clone, Default)]
pub struct Failures {
    /// Their number, among the tasks that the state had since this master started.
    pub count: usize,
    /// The first of each attempt, the newest in front. Instances that fail together are one attempt: the next
    /// begins with an instance that was launched afterwards.
    pub attempts: Vector<Arc<Instance>>,
    /// The configuration that they had. A failure of another one starts the count again.
    pub(crate) config: Version,
}

impl Failures {
    pub(crate) fn add(&mut self, instance: &Arc<Instance>) {
        if self.config != instance.labels.config {
            *self = Self {
                config: instance.labels.config,
                ..Self::default()
            };
        }
        self.count += 1;
        let last = self.attempts.front();
        let begins_new_attempt = last.is_none_or(|last| last.ended_at() <= instance.launched_at());
        if begins_new_attempt {
            self.attempts.push_front(Arc::clone(instance));
            self.attempts.truncate(ATTEMPTS_MAX);
        }
    }

    /// The end of the last attempt, if that and the two before it form a loop.
    fn end_of_loop(&self, launch_delay_max_ms: u64) -> Option<WallTime> {
        let first = self.attempts.get(LOOP_ATTEMPTS - 1)?;
        let end = self.attempts.front()?.ended_at();
        let span = |from: WallTime, to: WallTime| to.0.saturating_sub(from.0);
        let is_short_successor = |n: usize| {
            let attempt = &self.attempts[n];
            let earlier = &self.attempts[n + 1];
            span(earlier.ended_at(), attempt.launched_at()) < launch_delay_max_ms + RELAUNCH_MS
                && span(attempt.launched_at(), attempt.ended_at()) < RECOVERY_MS
        };
        let is_loop = span(first.ended_at(), end) < LOOP_WINDOW_MS
            || (0..LOOP_ATTEMPTS - 1).all(is_short_successor);
        is_loop.then_some(end)
    }
}

impl Service {
    /// Whether its newest configuration has failed again and again, and has not shown since that it can run.
    pub(crate) fn is_in_crash_loop(&self, now: WallTime) -> bool {
        let (Some(failures), Some(newest)) = (self.failures(), self.definition()) else {
            return false;
        };
        let launch_delay_max_ms = (newest.app.max_launch_delay_seconds * 1000.0) as u64;
        let Some(end) = failures.end_of_loop(launch_delay_max_ms.min(u64::from(u32::MAX))) else {
            return false;
        };
        let is_long_ago = |time: WallTime| now.0.abs_diff(time.0) >= RECOVERY_MS;
        let proven = self.instances().filter(|it| {
            it.runs_config_of(newest) && it.is_active() && is_long_ago(it.launched_at())
        });
        let has_recovered = || {
            let (later, earlier): (Vec<_>, Vec<_>) = proven.partition(|it| it.launched_at() >= end);
            !later.is_empty() || earlier.len() >= newest.app.instances as usize
        };
        !(is_long_ago(end) && has_recovered())
    }
}
