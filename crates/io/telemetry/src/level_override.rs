//! Temporary log levels, as in Mesos: the parameters of `/logging/toggle`, and the call SET_LOGGING_LEVEL.

use std::time::Duration;

use crate::verbosity::{VerbosityError, set_log_level};

/// A temporary log level and its duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLevelOverride {
    /// The level, from 0 to 3. A higher level acts as 3.
    pub level: u32,
    /// The time after which the level returns to 0.
    pub lasting: Duration,
}

/// An invalid request to change the log level. The message names the field.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum LogLevelError {
    /// One parameter came without the other.
    #[error("Expecting '{0}=value' in query.")]
    Missing(&'static str),
    /// The level is no number.
    #[error("'level' must be a number from 0, not '{0}'")]
    Level(String),
    /// The duration is invalid.
    #[error(
        "'duration' must be a duration, not '{value}': {error}; expected a number with a unit, \
         such as 50ms or 15secs"
    )]
    Duration {
        /// The given value.
        value: String,
        /// The parse error.
        error: humantime::DurationError,
    },
    /// The duration of a call is below zero.
    #[error("'set_logging_level.duration' is {0} ns, but it cannot be negative")]
    Negative(i64),
}

impl LogLevelOverride {
    /// The level in the parameters `level` and `duration`; `None` if both are missing.
    ///
    /// # Errors
    /// When one is missing or wrong.
    pub fn from_query(
        level: Option<&str>,
        duration: Option<&str>,
    ) -> Result<Option<Self>, LogLevelError> {
        let (level, duration) = match (level, duration) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(LogLevelError::Missing("level")),
            (Some(_), None) => return Err(LogLevelError::Missing("duration")),
            (Some(level), Some(duration)) => (level, duration),
        };
        let level = level
            .parse()
            .map_err(|_| LogLevelError::Level(level.to_owned()))?;
        let lasting =
            humantime::parse_duration(duration).map_err(|error| LogLevelError::Duration {
                value: duration.to_owned(),
                error,
            })?;
        Ok(Some(Self { level, lasting }))
    }

    /// The level in SET_LOGGING_LEVEL.
    ///
    /// # Errors
    /// When the duration is negative.
    pub fn from_call(level: u32, nanoseconds: i64) -> Result<Self, LogLevelError> {
        let lasting =
            u64::try_from(nanoseconds).map_err(|_| LogLevelError::Negative(nanoseconds))?;
        let lasting = Duration::from_nanos(lasting);
        Ok(Self { level, lasting })
    }

    /// Sets the level, and takes it back when its time is over, unless another one was set by then.
    /// Called within a runtime.
    ///
    /// # Errors
    /// When there is no filter for the level; the old one stays.
    pub fn set(self, principal: Option<&str>) -> Result<(), VerbosityError> {
        let Self { level, lasting } = self;
        let change = set_log_level(level)?;
        tracing::info!(principal, level, ?lasting, "log level changed by operator");
        tokio::spawn(async move {
            tokio::time::sleep(lasting).await;
            if let Err(error) = change.revert() {
                tracing::error!(%error, "cannot restore log level");
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_comes_with_its_duration() {
        let of = LogLevelOverride::from_query;
        assert_eq!(of(None, None), Ok(None));
        let lasting = Duration::from_mins(5);
        let expect = LogLevelOverride { level: 2, lasting };
        assert_eq!(of(Some("2"), Some("5mins")), Ok(Some(expect)));
        for (level, duration, named) in [
            (None, Some("1s"), "'level=value'"),
            (Some("1"), None, "'duration=value'"),
            (Some("-1"), Some("1s"), "'level'"),
            (Some("1"), Some("5"), "'duration'"),
        ] {
            let error = of(level, duration).expect_err(named).to_string();
            assert!(error.contains(named), "{error}");
        }
        assert_eq!(
            LogLevelOverride::from_call(1, -1),
            Err(LogLevelError::Negative(-1))
        );
        let minute = LogLevelOverride::from_call(1, 60_000_000_000).expect("a level");
        assert_eq!(minute.lasting, Duration::from_mins(1));
    }
}
