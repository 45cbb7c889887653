//! Crash loop detection: the recent failures of one configuration of an app.
//!
//! Failures are counted in *attempts*: ten instances that crash together are one attempt, and their replacements are
//! the next. An app is in a crash loop once three attempts have failed within ten minutes, or without an
//! instance between them that has run for five minutes. The loop ends when a later instance has run for so long.

use std::sync::Arc;

use imbl::Vector;
use regency_types::WallTime;

use crate::{Definition, Instance, Service, Version};

/// Most failed attempts that are kept.
const ATTEMPTS_MAX: usize = 5;
/// An app is failing when so many attempts failed within [`LOOP_WINDOW_MS`].
const LOOP_ATTEMPTS: usize = 3;
const LOOP_WINDOW_MS: u64 = 10 * 60 * 1000;
/// An instance that has run for this long shows that the app has recovered.
pub(crate) const RECOVERY_MS: u64 = 5 * 60 * 1000;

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
    /// The latest launch of an instance that has run for [`RECOVERY_MS`], and has ended since.
    last_lasting_launch: Option<WallTime>,
}

impl Failures {
    fn add(&mut self, instance: &Arc<Instance>) {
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

    /// Notes any end of an instance, after [`Self::add`].
    fn note_lifetime(&mut self, instance: &Instance) {
        if self.config == instance.labels.config && lifetime_ms(instance) >= RECOVERY_MS {
            self.last_lasting_launch = self.last_lasting_launch.max(Some(instance.launched_at()));
        }
    }
}

pub(crate) fn lifetime_ms(ended: &Instance) -> u64 {
    ended.ended_at().0.saturating_sub(ended.launched_at().0)
}

impl Service {
    /// Records the end of an instance of its newest configuration or of its fallback.
    pub(crate) fn count_end(&mut self, ended: &Arc<Instance>) {
        let config = ended.labels.config;
        let fallback = self.fallback().map(|it| it.config);
        // Only crashes count: the instance exited by itself, even with success, or was killed by its health check.
        if ended.has_crashed() && self.definition().is_some_and(|it| it.config == config) {
            if self.failures.config != config && Some(self.failures.config) == fallback {
                self.fallback_failures = std::mem::take(&mut self.failures);
            }
            self.failures.add(ended);
        } else if ended.has_crashed() && fallback == Some(config) {
            match self.failures.config == config {
                true => self.failures.add(ended),
                false => self.fallback_failures.add(ended),
            }
        }
        self.failures.note_lifetime(ended);
        self.fallback_failures.note_lifetime(ended);
    }

    /// The failures of a version's configuration, if it has failed again and again and has not shown since that it can run.
    pub(crate) fn crash_loop(&self, version: &Definition, now: WallTime) -> Option<&Failures> {
        let mut all = [&self.failures, &self.fallback_failures].into_iter();
        let failures = all.find(|it| it.config == version.config)?;
        let first = failures.attempts.get(LOOP_ATTEMPTS - 1)?;
        let start = first.ended_at();
        let end = failures.attempts[0].ended_at();
        let is_long_ago = |time: WallTime| now.0.abs_diff(time.0) >= RECOVERY_MS;
        let lasting = self
            .instances()
            .filter(|it| it.runs_config_of(version) && it.is_active());
        let lasting = lasting
            .map(|it| it.launched_at())
            .filter(|it| is_long_ago(*it));
        let (n_lasting, last_launch) = lasting
            .fold((0, failures.last_lasting_launch), |(n, last), it| {
                (n + 1, last.max(Some(it)))
            });
        let has_lasted_since = |time| last_launch >= Some(time);
        let is_loop = end.0.saturating_sub(start.0) < LOOP_WINDOW_MS || !has_lasted_since(start);
        let has_recovered = has_lasted_since(end) || n_lasting >= version.app.instances;
        (is_loop && !(is_long_ago(end) && has_recovered)).then_some(failures)
    }
}
