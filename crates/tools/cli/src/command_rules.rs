//! The test that walks all commands for the rules of `docs/operating/command-line.md`.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::commands::completions::name_kinds;
use crate::errors::ErrorFormat;
use crate::reference::{arguments, flatten};
use crate::{LOGGING_COMMANDS, help, innermost_subcommand, synonyms};

/// Commands with subcommands whose names have no plural.
const UNCOUNTABLE: [&str; 4] = ["chaos", "explain", "raft", "tls"];
/// Commands whose output is that of a task, or a file.
const WITHOUT_JSON: [&str; 5] = ["debug", "exec", "logs", "run", "save"];
const SHORT_FLAGS: [(&str, char); 7] = [
    ("all", 'a'),
    ("env", 'e'),
    ("follow", 'f'),
    ("interactive", 'i'),
    ("stdin", 'i'),
    ("tail", 'n'),
    ("yes", 'y'),
];
/// Flags that many commands have, and the name of the value that each takes in all of them. A switch has none.
const FLAG_VALUES: [(&str, Option<&str>); 8] = [
    ("all", None),
    ("detach", None),
    ("dry-run", None),
    ("follow", None),
    ("json", None),
    ("timeout", Some("TIME")),
    ("wait", None),
    ("yes", None),
];

fn split(line: &str) -> Vec<OsString> {
    line.split(' ')
        .map(|it| it.trim_matches(['"', '\'']).into())
        .collect()
}

/// The full name of the command that a valid line runs.
fn resolve(program: &mut Command, line: &str) -> String {
    let mut words = split(line);
    synonyms::resolve_process_noun(program, &mut words);
    let matches = program
        .try_get_matches_from_mut(words)
        .unwrap_or_else(|error| panic!("{line}: {error}"));
    innermost_subcommand(&matches).0
}

fn flag<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|it| it.get_long() == Some(long))
}

fn check_spellings(program: &mut Command, command: &Command, example: &str) {
    let word = command.get_name();
    let singular_or_plural = word
        .strip_suffix('s')
        .map_or_else(|| format!("{word}s"), str::to_owned);
    let synonyms = match word {
        _ if command.has_subcommands() && !UNCOUNTABLE.contains(&word) => {
            vec![singular_or_plural.as_str()]
        }
        "frameworks" => vec!["framework list", "frameworks ls"],
        "list" | "ls" => vec!["list", "ls"],
        "status" | "show" => vec!["status", "show"],
        "remove" | "delete" | "destroy" | "revoke" => vec!["remove", "rm", "delete"],
        _ => Vec::new(),
    };
    for synonym in synonyms {
        let line = example.replacen(&format!(" {word}"), &format!(" {synonym}"), 1);
        assert_eq!(resolve(program, &line), resolve(program, example), "{line}");
    }
}

fn check_flags(name: &str, command: &Command) {
    let verb = command.get_name();
    let has = |long| flag(command, long).is_some();
    // Pairs of a condition and the flag that a command must have if it meets the condition.
    let requirements = [
        (has("masters") && !WITHOUT_JSON.contains(&verb), "json"),
        (has("masters"), "cluster"),
        (has("detach"), "wait"),
        // The task of `run` does not outlive the command.
        (has("detach") && name != "regency run", "timeout"),
        (verb == "apply", "dry-run"),
        (verb == "logs", "follow"),
        (verb == "logs", "tail"),
    ];
    for (applies, long) in requirements {
        assert!(!applies || has(long), "{name} lacks --{long}");
    }
    for (long, short) in SHORT_FLAGS {
        assert!(
            flag(command, long).is_none_or(|it| it.get_short() == Some(short)),
            "{name} lacks -{short}"
        );
    }
    for (long, value) in FLAG_VALUES {
        let expected = match value {
            Some(value) => format!("--{long} <{value}>"),
            None => format!("--{long}"),
        };
        if let Some(argument) = flag(command, long) {
            assert_eq!(argument.to_string(), expected, "{name}");
        }
    }
    for argument in command.get_positionals() {
        let usage = argument.to_string();
        let has_shell_completion = !name_kinds(verb, argument.get_id().as_str()).is_empty();
        let takes_name = ["APP", "JOB", "TASK"].iter().any(|it| usage.contains(it));
        assert!(
            has_shell_completion || !takes_name,
            "{name}: {usage} is not completed"
        );
    }
}

#[test]
fn all_commands_follow_the_same_rules() {
    let mut program = crate::command_line();
    let mut tree = program.clone();
    // It also runs clap's own assertions.
    tree.build();

    let mut listed: Vec<_> = help::GROUPS
        .iter()
        .flat_map(|(_, names)| names.split(' '))
        .collect();
    let mut defined: Vec<_> = program.get_subcommands().map(Command::get_name).collect();
    listed.sort_unstable();
    defined.sort_unstable();
    assert_eq!(listed, defined, "each command is in one group of the help");

    for example in help::EXAMPLES.lines() {
        let name = resolve(&mut program, example);
        assert!(example.starts_with(&format!("regency {name}")), "{example}");
    }
    for (name, command) in flatten("regency".to_owned(), &tree).into_iter().skip(1) {
        let examples = help::examples(&name);
        assert!(!examples.is_empty(), "{name} has no example");
        check_spellings(&mut program, command, examples[0]);
        for argument in arguments(command) {
            assert!(
                argument.get_help().is_some(),
                "{name}: {argument} has no help"
            );
        }
        // Commands that write a log, such as `master`, are exempt from the rules for flags.
        let has_log = name
            .split(' ')
            .nth(1)
            .is_some_and(|it| LOGGING_COMMANDS.contains(&it));
        if has_log {
            continue;
        }
        check_flags(&name, command);
        if flag(command, "json").is_some() {
            let invalid = split(&format!("{name} --unknown --json"));
            assert_eq!(
                ErrorFormat::from_arguments(&program, &invalid),
                ErrorFormat::TextAndJson,
                "{name}"
            );
        }
    }
}
