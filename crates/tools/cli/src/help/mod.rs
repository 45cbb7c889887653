//! The layout of `--help`: commands in groups, and examples below each command.

use clap::Command;

/// One command line a line. A command shows those that begin with its name.
pub(crate) const EXAMPLES: &str = include_str!("examples.txt");
/// A command with more examples shows the first ones.
const EXAMPLES_MAX: usize = 5;

/// The headings of `regency --help`, each with the names of its commands.
pub(crate) const GROUPS: [(&str, &str); 7] = [
    (
        "Apps and jobs",
        "status apply plan service job run secret volume export",
    ),
    ("Running tasks", "ps logs exec explain top events kill"),
    (
        "Sharing a cluster",
        "pool budget quota weights frameworks token login logout",
    ),
    (
        "Operating a cluster",
        "agents members cluster snapshot store tls audit",
    ),
    ("Starting a cluster", "local master agent discovery"),
    ("Repair and tests", "debug recover raft stop-tasks chaos"),
    ("This program", "completions man version"),
];

/// The examples of a command, given its full name, such as `regency job run`.
pub(crate) fn examples(name: &str) -> Vec<&'static str> {
    let is_example = |line: &&str| {
        line.strip_prefix(name)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    EXAMPLES
        .lines()
        .filter(is_example)
        .take(EXAMPLES_MAX)
        .collect()
}

/// Adds the examples to a command and to all below it.
pub(crate) fn with_examples(command: Command, name: &str) -> Command {
    command
        .after_help(format!("Examples:\n  {}", examples(name).join("\n  ")))
        .mut_subcommands(|subcommand| {
            let name = format!("{name} {}", subcommand.get_name());
            with_examples(subcommand, &name)
        })
}

/// Lists the commands under [`GROUPS`], and then `--help` and `--version`. It takes a template, since clap has one
/// heading for all subcommands.
pub(crate) fn with_groups(program: Command) -> Command {
    let style = program.get_styles().get_header();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{style}{heading}:{style:#}\n");
        for command in names
            .split(' ')
            .filter_map(|it| program.find_subcommand(it))
        {
            let about = command.get_about().cloned().unwrap_or_default();
            template += &format!("  {:<12} {about}\n", command.get_name());
        }
    }
    template += &format!("\n{style}Options:{style:#}\n");
    template += "  -h, --help     Print help\n";
    template += "  -V, --version  Print version\n";
    template += "\nNouns work in singular and plural. 'regency COMMAND --help' shows flags and examples.{after-help}";
    program.help_template(template)
}

/// Limits `-h` to the common flags: those without a help heading.
pub(crate) fn with_short_help(mut command: Command) -> Command {
    let has_more = command
        .get_arguments()
        .any(|arg| arg.get_help_heading().is_some() && !arg.is_hide_set() && !arg.is_global_set());
    if has_more {
        let examples = command.get_after_help().cloned().unwrap_or_default();
        command = command
            .after_help(format!("More flags, by subject: --help\n\n{examples}"))
            .after_long_help(examples);
    }
    command
        .mut_args(|arg| {
            let has_heading = arg.get_help_heading().is_some();
            arg.hide_short_help(has_heading)
        })
        .mut_subcommands(with_short_help)
}
