//! Generator of `docs/reference/commands.md`, the reference of all commands and flags, and the test that keeps it current.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use clap::{Arg, Command};

use crate::help;

/// Set to regenerate the page.
const WRITE: &str = "REGENCY_WRITE_DOCS";
/// A flag that this many commands have alike is described once.
const SHARED_MIN: usize = 6;

const HEAD: &str = "\
<!-- Generated: REGENCY_WRITE_DOCS=1 cargo test --workspace --lib reference -->
# Commands and flags

Every command of `regency`, with the text of its `--help`. Flags that many commands have are described once, under
[shared flags](#shared-flags). The exit status is 0 for success, 1 for a failure and 2 for an invalid command line,
unless a command says otherwise.
";
const TABLE_HEAD: &str = "\n| flag | default | description |\n|---|---|---|\n";

fn page() -> Result<String, std::fmt::Error> {
    let mut program = crate::command_line();
    program.build();
    let commands = flatten("regency".to_owned(), &program);
    let shared_rows = rows_of_shared_flags(&commands);

    let mut page = HEAD.to_owned();
    write_index(&mut page, &program)?;
    for (name, command) in commands.iter().skip(1) {
        write_section(&mut page, name, command, &shared_rows)?;
    }
    write!(page, "\n## Shared flags\n{TABLE_HEAD}")?;
    page.extend(shared_rows);
    Ok(page)
}

fn write_index(page: &mut String, program: &Command) -> std::fmt::Result {
    for (heading, names) in help::GROUPS {
        write!(page, "\n| {heading} | purpose |\n|---|---|\n")?;
        for name in names.split(' ') {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = markdown(&about.expect("a command with help").to_string());
            writeln!(page, "| [`{name}`](#regency-{name}) | {about} |")?;
        }
    }
    Ok(())
}

fn write_section(
    page: &mut String,
    name: &str,
    command: &Command,
    shared_rows: &BTreeSet<String>,
) -> std::fmt::Result {
    let about = command.get_long_about().or(command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    write!(page, "\n## {name}\n\n{}\n", markdown(&about))?;
    if !command.has_subcommands() {
        write!(
            page,
            "\nFor example: `{}`.\n",
            help::examples(name).join("`, `")
        )?;
    }
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) =
        arguments(command).partition(|arg| shared_rows.contains(&row(arg)));
    if !own.is_empty() {
        page.push_str(TABLE_HEAD);
        page.extend(own.into_iter().map(row));
    }
    let shared = shared.iter().filter_map(|arg| arg.get_long());
    let shared: Vec<String> = shared.map(|long| format!("`--{long}`")).collect();
    if shared.is_empty() {
        return Ok(());
    }
    write!(
        page,
        "\n[Shared flags](#shared-flags): {}.\n",
        shared.join(", ")
    )
}

/// This command and all visible ones below it, each with its full name.
pub(crate) fn flatten(name: String, command: &Command) -> Vec<(String, &Command)> {
    let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
    let below = visible.filter(|it| it.get_name() != "help");
    let below = below.flat_map(|it| flatten(format!("{name} {}", it.get_name()), it));
    std::iter::once((name.clone(), command))
        .chain(below)
        .collect()
}

pub(crate) fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_built_in = |arg: &Arg| matches!(arg.get_long(), Some("help" | "version"));
    command
        .get_arguments()
        .filter(move |arg| !arg.is_hide_set() && !is_built_in(arg))
}

/// Help text as Markdown: `<` outside of code would begin a tag.
fn markdown(help: &str) -> String {
    // Between backticks, the even parts are prose and the odd ones are code.
    let parts = help.split('`').enumerate().map(|(i, part)| match i % 2 {
        0 => part.replace('<', "&lt;"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

fn row(arg: &Arg) -> String {
    let short = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}`, "),
        _ => String::new(),
    };
    let flag = format!("{short}`{arg}`");
    let cells = [flag, default_cell(arg), description_cell(arg)].map(|cell| {
        let words: Vec<&str> = cell.split_whitespace().collect();
        words.join(" ").replace('|', "\\|")
    });
    format!("| {} |\n", cells.join(" | "))
}

fn default_cell(arg: &Arg) -> String {
    let defaults = arg.get_default_values().iter().filter(|it| !it.is_empty());
    let defaults: Vec<String> = defaults.map(|it| format!("`{}`", it.display())).collect();
    match (arg.is_required_set(), arg.get_action().takes_values()) {
        (true, _) => "required".to_owned(),
        (false, true) => defaults.join(", "),
        (false, false) => String::new(),
    }
}

fn description_cell(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    let mut text = help.map(|it| markdown(&it.to_string())).unwrap_or_default();
    if !text.ends_with('.') {
        text.push('.');
    }
    let takes_value = arg.get_action().takes_values();
    let values = arg.get_possible_values();
    let values = values.iter().filter(|it| takes_value && !it.is_hide_set());
    let values: Vec<String> = values
        .map(|value| match value.get_help() {
            Some(help) => format!("`{}` ({})", value.get_name(), markdown(&help.to_string())),
            None => format!("`{}`", value.get_name()),
        })
        .collect();
    if !values.is_empty() {
        text += &format!(" Values: {}.", values.join(", "));
    }
    if let Some(variable) = arg.get_env() {
        text += &format!(" Variable: `{}`.", variable.display());
    }
    text
}

fn rows_of_shared_flags(commands: &[(String, &Command)]) -> BTreeSet<String> {
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    for arg in commands.iter().flat_map(|(_, command)| arguments(command)) {
        *uses.entry(row(arg)).or_default() += 1;
    }
    // A positional argument, whose row has no leading `-`, is never shared.
    uses.retain(|row, n_commands| *n_commands >= SHARED_MIN && row.starts_with("| `-"));
    uses.into_keys().collect()
}

#[test]
fn the_page_of_commands_is_current() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/reference/commands.md"
    );
    let expected = page().expect("strings can be written to");
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(path, &expected).expect("the page can be written");
    }
    let actual = std::fs::read_to_string(path).expect("the page exists");
    let difference = actual.lines().zip(expected.lines()).find(|(a, b)| a != b);
    assert!(
        actual == expected,
        "docs/reference/commands.md is outdated; regenerate it with {WRITE}=1. First difference: {difference:?}"
    );
}
