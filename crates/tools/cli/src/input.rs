//! Normalization of command-line arguments and environment variables.
//!
//! A script with Windows line ends adds a carriage return to the last argument of each line, and `$(cat
//! FILE)` the byte-order mark of the file.
//!
//! An empty variable counts as not set, because scripts and units leave variables out that way. Quotes around
//! a value are removed, which the shell and systemd do, but others do not; so are white space, carriage
//! returns and a byte-order mark.

use std::ffi::OsString;

use clap::{Arg, Command};

/// The arguments, cleaned up.
pub(crate) fn arguments(typed: impl Iterator<Item = OsString>) -> impl Iterator<Item = OsString> {
    typed.filter_map(|argument| match argument.to_str() {
        Some(text) if text.contains(['\r', '\u{feff}']) => {
            let text = text.replace('\u{feff}', "");
            let text = text.trim_end_matches('\r');
            (!text.is_empty()).then(|| text.into())
        }
        _ => Some(argument),
    })
}

/// Normalizes the values of the environment variables of a command and its subcommands.
pub(crate) fn clean_variables(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        let found = arg.get_env().and_then(std::env::var_os);
        match found {
            Some(value) => with_value(arg, value),
            None => arg,
        }
    });
    command.mut_subcommands(clean_variables)
}

/// Limits `-h` to the common flags: those without a help heading.
pub(crate) fn with_short_help(command: Command) -> Command {
    let has_more = command
        .get_arguments()
        .any(|arg| arg.get_help_heading().is_some() && !arg.is_hide_set());
    let command = command.mut_args(|arg| {
        let is_special = arg.get_help_heading().is_some();
        arg.hide_short_help(is_special)
    });
    match has_more {
        true => command
            .after_help("More flags, by subject: --help")
            .after_long_help(""),
        false => command,
    }
    .mut_subcommands(with_short_help)
}

/// Applies the normalized value of a flag's environment variable.
fn with_value(arg: Arg, value: OsString) -> Arg {
    // A value that is not UTF-8 is refused later, with the name of the flag.
    let Some(text) = value.to_str() else {
        return arg;
    };
    match clean(text) {
        "" => arg.env(None::<&'static str>),
        same if same == text => arg,
        clean => {
            // Leaked once per process, because clap needs a `'static` string.
            let clean: &'static str = clean.to_owned().leak();
            arg.env(None::<&'static str>)
                .required(false)
                .default_value(clean)
        }
    }
}

pub(crate) fn clean(text: &str) -> &str {
    let stray = |c: char| c.is_whitespace() || c == '\u{feff}';
    let text = text.trim_matches(stray);
    let quoted = ['"', '\''].into_iter().find_map(|quote| {
        let inner = text.strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then_some(inner)
    });
    quoted.map_or(text, |inner| inner.trim_matches(stray))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn carriage_returns_and_byte_order_marks_are_removed_from_arguments() {
        let typed = ["a", "--b=\u{feff}1=h", "c d", "", "8\r", "\r"];
        let arguments: Vec<_> = arguments(typed.map(OsString::from).into_iter()).collect();
        assert_eq!(arguments, ["a", "--b=1=h", "c d", "", "8"]);
    }

    #[test]
    fn a_value_is_the_same_however_it_was_written() {
        for text in [
            "a:1,b:2",
            "\"a:1,b:2\"",
            "'a:1,b:2'\r",
            " a:1,b:2 ",
            "\u{feff}a:1,b:2",
        ] {
            assert_eq!(clean(text), "a:1,b:2", "{text:?}");
        }
        for empty in ["", " ", "\"\"", "''", "\r"] {
            assert_eq!(clean(empty), "", "{empty:?}");
        }
        for whole in ["\"a\",\"b\"", "\"", "[{\"name\": \"cpus\"}]"] {
            assert_eq!(clean(whole), whole);
        }
    }

    #[test]
    fn a_flag_takes_the_normalized_value_of_its_variable() {
        let flag = || {
            Arg::new("masters")
                .long("masters")
                .required(true)
                .value_delimiter(',')
        };
        let read = |value: &str| {
            let command = Command::new("x").arg(with_value(flag(), value.into()));
            let matches = command.try_get_matches_from(["x"]).ok()?;
            let masters = matches.get_many::<String>("masters")?;
            Some(masters.cloned().collect::<Vec<_>>())
        };
        assert_eq!(
            read("\"a,b\"\r"),
            Some(vec!["a".to_owned(), "b".to_owned()])
        );
        assert_eq!(read("\"\""), None, "it is not given");
    }
}
