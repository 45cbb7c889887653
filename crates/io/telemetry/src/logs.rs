//! Logging setup: a `tracing` subscriber that writes text or JSON to standard error.

use std::fmt;
use std::io::IsTerminal;
use std::str::FromStr;

use std::sync::atomic::{AtomicBool, Ordering};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::time::SystemTime;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::{SubscriberInitExt as _, TryInitError};

use crate::escape::PrintableFields;
use crate::log_writer::LogWriter;
use crate::raft_warnings::RaftWarningSummary;
use crate::{direct_stderr, verbosity};

/// Whether this process logs JSON.
static JSON: AtomicBool = AtomicBool::new(false);

/// The form of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// One line of text per event, coloured on a terminal.
    #[default]
    Text,
    /// One JSON object per line: `timestamp`, `level`, `target`, `message` and the fields of the
    /// event beside them, the fields of its spans under `span` and `spans`.
    Json,
}

/// A log format that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown log format '{0}': expected 'text' or 'json'")]
pub struct UnknownFormat(String);

impl LogFormat {
    fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
    }
}

/// The form of the log of this process; text before logging is set up.
#[must_use]
pub fn log_format() -> LogFormat {
    if JSON.load(Ordering::Relaxed) {
        LogFormat::Json
    } else {
        LogFormat::Text
    }
}

/// Sets the format of panics and direct error lines, also for a process that does not set up logging.
pub fn set_log_format(format: LogFormat) {
    if format == LogFormat::Json {
        JSON.store(true, Ordering::Relaxed);
        direct_stderr::install_json_panic_hook();
    } else if crate::systemd::is_journal() {
        direct_stderr::install_journal_panic_hook();
    }
}

impl FromStr for LogFormat {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        [Self::Text, Self::Json]
            .into_iter()
            .find(|format| format.name().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| UnknownFormat(text.to_owned()))
    }
}

impl fmt::Display for LogFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A failure to set up logging.
#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// The filter is not a list of `target=level`.
    #[error("bad log filter '{filter}'")]
    BadFilter {
        /// The given filter.
        filter: String,
        /// The parse error.
        #[source]
        source: tracing_subscriber::filter::ParseError,
    },
    /// Logging is already set up in this process.
    #[error("logging is set up already")]
    AlreadySet(#[source] TryInitError),
}

/// Sends the log lines of this process to standard error. In JSON, a panic is such a line, too. Warnings of the
/// consensus library are aggregated, see `raft_warnings`.
///
/// `filter` is a level (`info`) or a list such as `info,regency_master=debug`, most specific
/// target wins; [`crate::log_filter`] makes it of what people write. [`crate::set_log_level`] adds to it later.
///
/// # Errors
/// When the filter cannot be read, or logging was set up before.
pub fn init_tracing(format: LogFormat, filter: &str) -> Result<(), LogsError> {
    let env_filter = EnvFilter::builder()
        .parse(filter)
        .map_err(|source| LogsError::BadFilter {
            filter: filter.to_owned(),
            source,
        })?;
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(env_filter)
        // This level filters nothing: it is the journal priority of a line that has no level of its own.
        .with_writer(LogWriter(tracing::Level::INFO))
        .with_timer(SystemTime);
    let summary = RaftWarningSummary::default();
    summary.set_filter(filter);
    let reloaded_summary = summary.clone();
    // The reload handle has a different type for each format, so the arms cannot share code.
    match format {
        LogFormat::Text => {
            let is_terminal = std::io::stderr().is_terminal();
            let subscriber = subscriber
                .with_ansi(is_terminal)
                .fmt_fields(PrintableFields)
                .with_filter_reloading();
            let handle = subscriber.reload_handle();
            let subscriber = subscriber.finish().with(summary.clone());
            subscriber.try_init().map_err(LogsError::AlreadySet)?;
            let reload = move |text: &str, new_filter| {
                reloaded_summary.set_filter(text);
                handle.reload(new_filter)
            };
            verbosity::init(filter, Box::new(reload));
        }
        LogFormat::Json => {
            let subscriber = subscriber
                .json()
                .flatten_event(true)
                .with_filter_reloading();
            let handle = subscriber.reload_handle();
            let subscriber = subscriber.finish().with(summary.clone());
            subscriber.try_init().map_err(LogsError::AlreadySet)?;
            let reload = move |text: &str, new_filter| {
                reloaded_summary.set_filter(text);
                handle.reload(new_filter)
            };
            verbosity::init(filter, Box::new(reload));
        }
    }
    set_log_format(format);
    summary.spawn_reporter();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_named_text_and_json() {
        for format in [LogFormat::Text, LogFormat::Json] {
            assert_eq!(format.to_string().parse(), Ok(format));
            assert_eq!(format.to_string().to_uppercase().parse(), Ok(format));
        }
        assert_eq!(
            "xml".parse::<LogFormat>().unwrap_err().to_string(),
            "unknown log format 'xml': expected 'text' or 'json'"
        );
    }

    #[test]
    fn an_invalid_filter_is_named_in_the_error() {
        let error = init_tracing(LogFormat::Text, "info,a=loud").unwrap_err();
        assert_eq!(error.to_string(), "bad log filter 'info,a=loud'");
    }
}
