//! The log level of the running process.
//!
//! Level 0 is the filter that the process was started with. Levels 1 to 3, as in Mesos, log more; what the
//! filter logs is logged at every level.

use std::sync::{Mutex, PoisonError};

use tracing_subscriber::EnvFilter;

/// The directives that each level adds to the initial filter. Higher levels are treated as the last one. openraft is
/// named because the initial filter may name it, and directives with a target take precedence.
const LEVEL_DIRECTIVES: [&str; 3] = [
    "regency=debug",
    "debug,openraft=debug",
    "trace,openraft=trace",
];

/// Replaces the filter of the process, which is also given as text.
type FilterReloader =
    Box<dyn Fn(&str, EnvFilter) -> Result<(), tracing_subscriber::reload::Error> + Send>;

static VERBOSITY: Mutex<Verbosity> = Mutex::new(Verbosity {
    base: String::new(),
    reloader: None,
    level: 0,
    changes: 0,
});

struct Verbosity {
    /// The initial filter.
    base: String,
    /// `None` until logging is set up.
    reloader: Option<FilterReloader>,
    level: u32,
    /// Number of level changes so far.
    changes: u64,
}

/// A level could not be set.
#[derive(Debug, thiserror::Error)]
pub enum VerbosityError {
    /// The initial filter cannot be extended.
    #[error("the filter for level {level} cannot be made")]
    Filter {
        /// The level.
        level: u32,
        /// The cause.
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    /// The subscriber is gone.
    #[error("the filter cannot be exchanged")]
    Exchange(#[from] tracing_subscriber::reload::Error),
}

/// A change of the log level, in force until it is reverted or superseded.
#[derive(Debug)]
#[must_use = "without it the level cannot be taken back"]
pub struct LevelChange {
    change: u64,
}

/// The current level: 0 unless it was raised.
#[must_use]
pub fn log_level() -> u32 {
    lock().level
}

/// Sets the level of this process.
///
/// # Errors
/// When there is no filter for it; the old level stays.
pub fn set_log_level(level: u32) -> Result<LevelChange, VerbosityError> {
    let mut verbosity = lock();
    verbosity.set(level)?;
    Ok(LevelChange {
        change: verbosity.changes,
    })
}

impl LevelChange {
    /// Goes back to level 0, unless the level was set again since.
    ///
    /// # Errors
    /// When the initial filter cannot be set again.
    pub fn revert(self) -> Result<(), VerbosityError> {
        let mut verbosity = lock();
        if verbosity.changes == self.change {
            verbosity.set(0)?;
            tracing::info!("log level restored");
        }
        Ok(())
    }
}

/// Stores the initial filter and the function that replaces it.
pub(crate) fn init(base: &str, reloader: FilterReloader) {
    let mut verbosity = lock();
    base.clone_into(&mut verbosity.base);
    verbosity.reloader = Some(reloader);
}

fn lock() -> std::sync::MutexGuard<'static, Verbosity> {
    VERBOSITY.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Verbosity {
    fn set(&mut self, level: u32) -> Result<(), VerbosityError> {
        let text = filter(&self.base, level);
        let filter = EnvFilter::builder()
            .parse(&text)
            .map_err(|source| VerbosityError::Filter { level, source })?;
        if let Some(reloader) = &self.reloader {
            reloader(&text, filter)?;
        }
        self.level = level;
        self.changes += 1;
        Ok(())
    }
}

/// The filter for a level.
fn filter(base: &str, level: u32) -> String {
    if level == 0 {
        return base.to_owned();
    }
    let level_max = LEVEL_DIRECTIVES.len();
    let capped_level = usize::try_from(level).unwrap_or(level_max).min(level_max);
    let directives = LEVEL_DIRECTIVES[capped_level - 1];
    if base.is_empty() {
        return directives.to_owned();
    }
    // Of two directives for the same target the later one counts.
    format!("{base},{directives}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_add_to_the_filter_of_the_start() {
        assert_eq!(filter("info,openraft=warn", 0), "info,openraft=warn");
        assert_eq!(filter("info", 1), "info,regency=debug");
        assert_eq!(filter("info", 3), "info,trace,openraft=trace");
        assert_eq!(filter("info", u32::MAX), filter("info", 3));
        assert_eq!(filter("", 2), "debug,openraft=debug");
    }

    #[test]
    fn only_the_latest_level_change_is_reverted() {
        let first = set_log_level(1).expect("a level");
        let second = set_log_level(2).expect("a level");
        first.revert().expect("nothing to do");
        assert_eq!(log_level(), 2);
        second.revert().expect("the filter of the start");
        assert_eq!(log_level(), 0);
    }
}
