//! Error reporting on standard error: as text, with a line for `--json`, or as a log line.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use regency_telemetry::{LogFormat, print_error, printable, printable_lines};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::LOGGING_COMMANDS;
use crate::commands::clusters::with_cluster_flag;

/// Exit status of a command that failed.
const FAILED: u8 = 1;
/// Exit status for an invalid command line.
const USAGE_ERROR: u8 = 2;

/// The last line on standard error of a command that fails with `--json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct JsonError {
    pub(crate) error: String,
    exit_status: u8,
}

/// The form in which a command reports its error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorFormat {
    Text,
    /// The text, which scripts search, then a [`JsonError`]. Both go to standard error, since scripts take any JSON
    /// on standard output for a result.
    TextAndJson,
    /// A line of a log in JSON.
    JsonLog,
}

impl ErrorFormat {
    /// The format that a command line requests, even an invalid one.
    pub(crate) fn from_arguments(program: &clap::Command, arguments: &[OsString]) -> Self {
        let matches = program
            .clone()
            .ignore_errors(true)
            .try_get_matches_from(arguments)
            .unwrap_or_default();
        let name = matches.subcommand_name().unwrap_or_default();
        // Parsing stops at the first error, and the flags may come after it.
        let flags: Vec<&str> = arguments
            .iter()
            .filter_map(|it| it.to_str())
            .take_while(|it| *it != "--")
            .collect();
        if LOGGING_COMMANDS.contains(&name) {
            let from_variable = matches.try_get_one("log_format").ok().flatten().copied();
            return match log_format_flag(&flags).or(from_variable) {
                Some(LogFormat::Json) => Self::JsonLog,
                _ => Self::Text,
            };
        }
        // After `exec` or `run`, `--json` is a flag of the user's program.
        let runs_program = matches!(name, "exec" | "run");
        if flags.contains(&"--json") && !runs_program {
            Self::TextAndJson
        } else {
            Self::Text
        }
    }

    fn report(self, text: &str, exit_status: u8) -> ExitCode {
        let log_format = match self {
            Self::JsonLog => LogFormat::Json,
            Self::Text | Self::TextAndJson => LogFormat::Text,
        };
        print_error(log_format, &printable_lines(text));
        if self == Self::TextAndJson {
            let error = text.strip_prefix("error: ").unwrap_or(text).to_owned();
            let line = json!(JsonError { error, exit_status }).to_string();
            print_error(log_format, &printable_lines(&line));
        }
        exit_status.into()
    }
}

/// The value of `--log-format VALUE` or `--log-format=VALUE`.
fn log_format_flag(flags: &[&str]) -> Option<LogFormat> {
    flags.iter().enumerate().find_map(|(position, flag)| {
        match flag.strip_prefix("--log-format")? {
            "" => flags.get(position + 1)?.parse().ok(),
            value => value.strip_prefix('=')?.parse().ok(),
        }
    })
}

/// Prints an invalid command line, or the requested help.
pub(crate) fn report_usage_error(mut error: clap::Error, format: ErrorFormat) -> ExitCode {
    if !error.use_stderr() {
        // Help and version. A closed pipe is the reader's decision.
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    let is_help = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if is_help && format == ErrorFormat::Text {
        // The list of commands is the answer.
        let _ = error.print();
        return ExitCode::from(USAGE_ERROR);
    }
    // clap would drop the control characters of what it quotes.
    for kind in [
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
        ContextKind::InvalidValue,
    ] {
        if let Some(ContextValue::String(text)) = error.get(kind) {
            let escaped = printable(text).into_owned();
            error.insert(kind, ContextValue::String(escaped));
        }
    }
    format.report(&one_line(&error.to_string()), USAGE_ERROR)
}

/// Clap prints the program's version for `rollback web --version v1`, with success. This makes that a usage error.
pub(crate) fn refuse_version_with_value(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let value = arguments.iter().skip_while(|it| *it != "--version").nth(1);
    match value.map(|it| it.to_string_lossy()) {
        Some(value) if error.kind() == ErrorKind::DisplayVersion && !value.starts_with('-') => {
            clap::Error::raw(
                ErrorKind::UnknownArgument,
                format!(
                    "--version prints the program's version and takes no value, but got '{value}'; see --to and --if-version in --help"
                ),
            )
        }
        _ => error,
    }
}

/// Prints why a command failed.
pub(crate) fn report_failure(error: &anyhow::Error, format: ErrorFormat) -> ExitCode {
    let mut io_errors = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    if io_errors.any(|io| io.kind() == std::io::ErrorKind::BrokenPipe) {
        // The reader closed the pipe, which needs no message.
        return ExitCode::from(FAILED);
    }
    // Further lines are indented, so that a name with a line break cannot imitate a message of this program. Existing
    // indentation is removed first, so that it is not doubled.
    let text = format!("error: {error:#}")
        .replace("\n  ", "\n")
        .replace('\n', "\n  ");
    format.report(&with_cluster_flag(text), FAILED)
}

/// The lines of a clap error before its usage section, joined into one.
fn one_line(text: &str) -> String {
    text.lines()
        .map(str::trim)
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more information"))
        .filter(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usage_error_becomes_one_line_with_the_invalid_value() {
        let command = clap::Command::new("x")
            .arg(clap::arg!(--port <PORT>).value_parser(clap::value_parser!(u16)))
            .arg(clap::arg!(--dir <DIR>).required(true));
        let complain = |args: &[&str]| {
            let error = command.clone().try_get_matches_from(args);
            one_line(&error.expect_err("wrong flags").to_string())
        };
        assert_eq!(
            complain(&["x", "--port", "many", "--dir", "d"]),
            "error: invalid value 'many' for '--port <PORT>': invalid digit found in string"
        );
        assert_eq!(
            complain(&["x"]),
            "error: the following required arguments were not provided: --dir <DIR>"
        );
    }
}
