//! Crash loop detection: the recent failures of one configuration of an app.
//!
//! Failures are counted in *attempts*: ten instances that crash together are one attempt, and their replacements are
//! the next. An app is in a crash loop if three attempts failed within ten minutes, the last within five.

use std::sync::Arc;

use imbl::Vector;
use regency_types::WallTime;

use crate::{Instance, Version};

/// Most failed attempts that are kept.
const ATTEMPTS_MAX: usize = 5;
/// An app is failing when so many attempts failed within [`LOOP_WINDOW_MS`].
const LOOP_ATTEMPTS: usize = 3;
const LOOP_WINDOW_MS: u64 = 10 * 60 * 1000;
/// It has recovered after this time without a failure.
const RECOVERY_MS: u64 = 5 * 60 * 1000;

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

    pub(crate) fn is_crash_loop(&self, now: WallTime) -> bool {
        let ended_within = |index: usize, window_ms: u64| {
            let attempt = self.attempts.get(index);
            attempt.is_some_and(|it| now.0.abs_diff(it.ended_at().0) < window_ms)
        };
        let has_failed_recently = ended_within(0, RECOVERY_MS);
        has_failed_recently && ended_within(LOOP_ATTEMPTS - 1, LOOP_WINDOW_MS)
    }
}
