//! Progress of a master's startup: the current step, and the time without progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use regency_log_engine::Progress;

/// The steps of startup, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartStep {
    Threads,
    Directory,
    Log,
    Snapshot,
    Peers,
    Core,
}

impl StartStep {
    const ALL: [Self; 6] = [
        Self::Threads,
        Self::Directory,
        Self::Log,
        Self::Snapshot,
        Self::Peers,
        Self::Core,
    ];

    /// Its name in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Threads => "threads",
            Self::Directory => "directory",
            Self::Log => "log",
            Self::Snapshot => "snapshot",
            Self::Peers => "peers",
            Self::Core => "core",
        }
    }

    /// Describes the step as a verb phrase that follows "it".
    pub(super) const fn description(self) -> &'static str {
        match self {
            Self::Threads => "makes the threads of replication",
            Self::Directory => "opens its data directory",
            Self::Log => "opens and checks its log",
            Self::Snapshot => "reads its newest snapshot",
            Self::Peers => "asks its peers which cluster they belong to",
            Self::Core => "applies what is committed in its log",
        }
    }
}

/// The current step of startup, and the units of work completed so far.
#[derive(Debug, Clone)]
pub(crate) struct StartProgress {
    /// Index in [`StartStep::ALL`].
    step: Arc<AtomicU8>,
    work_counter: Progress,
}

impl StartProgress {
    /// A start that begins with its first step.
    pub(crate) fn new() -> Self {
        Self {
            step: Arc::default(),
            work_counter: Progress::watched(),
        }
    }

    /// Records that `step` begins.
    pub(crate) fn begin(&self, step: StartStep) {
        let index = StartStep::ALL.iter().position(|other| *other == step);
        let index = index
            .and_then(|index| u8::try_from(index).ok())
            .unwrap_or(0);
        self.step.store(index, Ordering::Release);
        self.work_counter.advance(1);
    }

    /// Returns the counter on which the current step reports each completed unit of work: an entry, a file.
    pub(crate) fn work_counter(&self) -> &Progress {
        &self.work_counter
    }

    fn read(&self) -> (StartStep, u64) {
        let index = usize::from(self.step.load(Ordering::Acquire));
        let step = StartStep::ALL
            .get(index)
            .copied()
            .unwrap_or(StartStep::Threads);
        (step, self.work_counter.done())
    }
}

/// Startup progress as the watchdog last sampled it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StartStatus {
    pub(super) step: StartStep,
    /// Time spent in the current step so far.
    pub(super) in_step: Duration,
    /// Units of work completed so far.
    pub(super) done: u64,
    /// Time since the last progress.
    pub(super) stalled_for: Duration,
}

impl StartStatus {
    pub(super) fn new() -> Self {
        Self {
            step: StartStep::Threads,
            in_step: Duration::ZERO,
            done: 0,
            stalled_for: Duration::ZERO,
        }
    }

    /// Samples `progress`. `awake` is the time for which the watchdog has run since the previous sample.
    pub(super) fn update(&mut self, progress: &StartProgress, awake: Duration) {
        let (step, done) = progress.read();
        self.in_step = if step == self.step {
            self.in_step + awake
        } else {
            Duration::ZERO
        };
        self.stalled_for = if done == self.done {
            self.stalled_for + awake
        } else {
            Duration::ZERO
        };
        self.step = step;
        self.done = done;
    }

    pub(super) fn stall_message(&self, limit: Duration) -> Option<String> {
        (self.stalled_for > limit).then(|| {
            format!(
                "its start stood still for {:?} while it {}, longer than \
                 --start-abort-timeout={limit:?}; if it does so again, look at the disk of the data \
                 directory",
                self.stalled_for,
                self.step.description()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AWAKE: Duration = Duration::from_millis(500);
    const LIMIT: Duration = Duration::from_secs(5);

    #[test]
    fn a_start_may_be_slow_but_must_not_stall() {
        let progress = StartProgress::new();
        let mut at = StartStatus::new();
        progress.begin(StartStep::Log);
        // An hour, with an entry now and then.
        for _ in 0..720 {
            progress.work_counter().advance(1);
            for _ in 0..10 {
                at.update(&progress, AWAKE);
                assert_eq!(at.stall_message(LIMIT), None);
            }
        }
        assert!(at.in_step > Duration::from_secs(3500), "{at:?}");
        assert_eq!(at.done, 721);
        at.update(&progress, AWAKE);
        at.update(&progress, AWAKE);
        let reason = at.stall_message(LIMIT).expect("it stands still");
        assert!(reason.contains("checks its log"), "{reason}");
        assert!(reason.contains("--start-abort-timeout=5s"), "{reason}");

        progress.begin(StartStep::Snapshot);
        at.update(&progress, AWAKE);
        assert_eq!(at.stall_message(LIMIT), None, "another step is progress");
        assert_eq!(at.in_step, Duration::ZERO);
        assert_eq!(at.step, StartStep::Snapshot);
    }

    #[test]
    fn each_step_is_reported_under_its_own_name() {
        let progress = StartProgress::new();
        for step in StartStep::ALL {
            progress.begin(step);
            assert_eq!(progress.read().0, step);
        }
    }
}
