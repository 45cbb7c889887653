//! Parsing and validation of log filters.
//!
//! tracing-subscriber takes every unknown word for a module name, and then logs only that module: `WARNING` would
//! silence the program.

/// The default log filter.
pub const DEFAULT_FILTER: &str = "info,openraft=warn";

/// Levels, and what Mesos, glog and others call them.
const LEVEL_ALIASES: [(&str, &str); 11] = [
    ("off", "off"),
    ("error", "error"),
    ("err", "error"),
    ("fatal", "error"),
    ("critical", "error"),
    ("warn", "warn"),
    ("warning", "warn"),
    ("info", "info"),
    ("debug", "debug"),
    ("verbose", "debug"),
    ("trace", "trace"),
];
const INFO_AS_NUMBER: &str = "3";
/// Prefixes of the modules that log.
const TARGETS: [&str; 10] = [
    "regency", "openraft", "sled", "tonic", "tower", "hyper", "h2", "axum", "reqwest", "rustls",
];

/// An invalid part of a log filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is neither a level (error, warn, info, debug, trace, off) nor of the form target=level"
)]
pub struct BadFilter(String);

/// Normalizes a filter for tracing-subscriber, accepting levels in any case and under other common names. An empty
/// filter is [`DEFAULT_FILTER`]. A global `info` leaves openraft at `warn` unless the filter names it: its info lines
/// are for debugging.
///
/// # Errors
/// When a part is neither a level, nor a module of this program, nor has a level behind it.
pub fn log_filter(text: &str) -> Result<String, BadFilter> {
    let parts = text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty());
    let mut parts = parts
        .map(normalize_directive)
        .collect::<Result<Vec<_>, _>>()?;
    let global_level = parts.iter().rfind(|part| canonical_level(part).is_some());
    let is_info = global_level.is_some_and(|level| level == "info" || level == INFO_AS_NUMBER);
    if is_info && !parts.iter().any(|part| part.starts_with("openraft")) {
        parts.push("openraft=warn".to_owned());
    }
    Ok(if parts.is_empty() {
        DEFAULT_FILTER.to_owned()
    } else {
        parts.join(",")
    })
}

fn normalize_directive(part: &str) -> Result<String, BadFilter> {
    if let Some(level) = canonical_level(part) {
        return Ok(level.to_owned());
    }
    // In a filter on a span, such as `[request{id=7}]`, no level follows the equals sign.
    if let Some((target, word)) = part.rsplit_once('=')
        && !word.ends_with(']')
    {
        return match canonical_level(word.trim()) {
            Some(level) if !target.trim().is_empty() => Ok(format!("{}={level}", target.trim())),
            _ => Err(BadFilter(part.to_owned())),
        };
    }
    let is_known_module = TARGETS.iter().any(|target| part.starts_with(target));
    let is_span = part.starts_with('[');
    if is_known_module || is_span {
        Ok(part.to_owned())
    } else {
        Err(BadFilter(part.to_owned()))
    }
}

fn canonical_level(word: &str) -> Option<&str> {
    for (alias, level) in LEVEL_ALIASES {
        if alias.eq_ignore_ascii_case(word) {
            return Some(level);
        }
    }
    // tracing-subscriber also accepts numbers, from 0 for off to 5 for trace.
    match word {
        "0" | "1" | "2" | "3" | "4" | "5" => Some(word),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::EnvFilter;

    use super::*;

    #[test]
    fn levels_are_known_by_all_their_names() {
        for (text, filter) in [
            ("WARNING", "warn"),
            ("Info", DEFAULT_FILTER),
            ("FATAL", "error"),
            (" info, openraft=WARNING ,", "info,openraft=warn"),
            ("regency_master=Debug", "regency_master=debug"),
            ("warn,regency_agent::fetch", "warn,regency_agent::fetch"),
            (
                "info,[subscribe{id=3}]=TRACE",
                "info,[subscribe{id=3}]=trace,openraft=warn",
            ),
            ("debug,[subscribe{id=3}]", "debug,[subscribe{id=3}]"),
            ("info,openraft=info", "info,openraft=info"),
            ("3", "3,openraft=warn"),
            ("", DEFAULT_FILTER),
            (" \r", DEFAULT_FILTER),
        ] {
            let read = log_filter(text).expect(text);
            assert_eq!(read, filter, "{text}");
            EnvFilter::builder()
                .parse(&read)
                .expect("the library reads it");
        }
    }

    #[test]
    fn a_word_that_would_silence_the_program_is_refused() {
        for bad in [
            "loud",
            "wran",
            "\"info\"",
            "info;debug",
            "a=loud",
            "=info",
            "6",
        ] {
            let error = log_filter(&format!("warn,{bad}")).expect_err(bad);
            assert!(error.to_string().contains(&format!("'{bad}'")), "{error}");
        }
    }
}
