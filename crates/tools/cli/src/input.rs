//! Normalization of command-line arguments and environment variables.
//!
//! A script with Windows line ends adds a carriage return to the last argument of each line, and `$(cat
//! FILE)` the byte-order mark of the file.
//!
//! An empty variable counts as not set, because scripts and units leave variables out that way. Quotes around
//! a value are removed, which the shell and systemd do, but others do not; so are white space, carriage
//! returns and a byte-order mark.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command};

/// The arguments, cleaned up.
pub(crate) fn normalize_arguments(
    raw_arguments: impl Iterator<Item = OsString>,
) -> impl Iterator<Item = OsString> {
    raw_arguments.filter_map(|argument| match argument.to_str() {
        Some(text) if text.contains(['\r', '\u{feff}']) => {
            let text = text.replace('\u{feff}', "");
            let text = text.trim_end_matches('\r');
            (!text.is_empty()).then(|| text.into())
        }
        _ => Some(argument),
    })
}

/// The name of the innermost subcommand, such as `service list`, and its arguments.
pub(crate) fn innermost_subcommand(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        words.push(word);
        matches = inner;
    }
    (words.join(" "), matches)
}

/// Normalizes the values of the environment variables of a command and its subcommands.
pub(crate) fn with_normalized_variables(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        let variable = arg.get_env().and_then(std::env::var_os);
        match variable {
            Some(value) => with_value(arg, value),
            None => arg,
        }
    });
    command.mut_subcommands(with_normalized_variables)
}

/// Applies the normalized value of a flag's environment variable. clap would use the raw value, so if the two differ,
/// the flag loses its variable and gets the normalized value, unless it is empty, as its default.
fn with_value(arg: Arg, value: OsString) -> Arg {
    // A value that is not UTF-8 is refused later, with the name of the flag.
    let Some(text) = value.to_str() else {
        return arg;
    };
    match trim_and_unquote(text) {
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

/// Removes white space, byte-order marks and one pair of quotes from around a value.
pub(crate) fn trim_and_unquote(text: &str) -> &str {
    let is_padding = |c: char| c.is_whitespace() || c == '\u{feff}';
    let text = text.trim_matches(is_padding);
    let quoted = ['"', '\''].into_iter().find_map(|quote| {
        let inner = text.strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then_some(inner)
    });
    quoted.map_or(text, |inner| inner.trim_matches(is_padding))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn carriage_returns_and_byte_order_marks_are_removed_from_arguments() {
        let raw_arguments = ["a", "--b=\u{feff}1=h", "c d", "", "8\r", "\r"];
        let arguments: Vec<_> =
            normalize_arguments(raw_arguments.map(OsString::from).into_iter()).collect();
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
            assert_eq!(trim_and_unquote(text), "a:1,b:2", "{text:?}");
        }
        for empty in ["", " ", "\"\"", "''", "\r"] {
            assert_eq!(trim_and_unquote(empty), "", "{empty:?}");
        }
        for whole in ["\"a\",\"b\"", "\"", "[{\"name\": \"cpus\"}]"] {
            assert_eq!(trim_and_unquote(whole), whole);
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
