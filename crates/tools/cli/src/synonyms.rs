//! Other spellings of commands and flags, so that what works for one noun works for all.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};

/// The nouns that name commands.
const PLURALS: [&str; 19] = [
    "budgets",
    "clusters",
    "events",
    "frameworks",
    "groups",
    "jobs",
    "logs",
    "members",
    "pools",
    "quotas",
    "roles",
    "secrets",
    "services",
    "snapshots",
    "stores",
    "tasks",
    "tokens",
    "volumes",
    "weights",
];

/// Nouns whose singular starts a process, each with the command that manages such processes.
const PROCESS_NOUNS: [(&str, &str); 2] = [("agent", "agents"), ("master", "members")];

/// The plural of a singular noun, and the singular of a plural one.
fn singular_or_plural(name: &str) -> Option<&'static str> {
    PLURALS.into_iter().find_map(|plural| {
        let singular = plural.strip_suffix('s')?;
        if name == singular {
            Some(plural)
        } else if name == plural {
            Some(singular)
        } else {
            None
        }
    })
}

fn hidden_aliases(name: &str) -> &'static [&'static str] {
    match name {
        "service" => &["app", "apps"],
        "members" => &["masters"],
        "list" => &["ls"],
        "status" => &["show"],
        "versions" => &["history"],
        "remove" => &["rm", "delete"],
        "destroy" | "revoke" => &["remove", "rm", "delete"],
        _ => &[],
    }
}

/// Adds the synonyms to a command and to all below it.
pub(crate) fn with_synonyms(mut command: Command) -> Command {
    if let Some(alias) = singular_or_plural(command.get_name()) {
        // Shells complete only behind visible aliases.
        command = command.visible_alias(alias);
    }
    let aliases = hidden_aliases(command.get_name());
    with_wait_flag(command.aliases(aliases)).mut_subcommands(with_synonyms)
}

/// Lets a command that waits by default accept `--wait`, without effect. Users know that flag from `agents drain`,
/// which waits only with it.
fn with_wait_flag(command: Command) -> Command {
    let has = |id: &str| command.get_arguments().any(|it| it.get_id() == id);
    if !has("detach") || has("wait") {
        return command;
    }
    let wait = Arg::new("wait").long("wait").action(ArgAction::SetTrue);
    command.arg(wait.conflicts_with("detach").hide(true))
}

/// Turns `agent list` into `agents list`. An alias cannot, since `regency agent` is a command of its own.
pub(crate) fn resolve_process_noun(program: &Command, arguments: &mut [OsString]) {
    let mut position = 1;
    // Only the flags of logs can precede the command, and each takes a value.
    while let Some(flag) = arguments
        .get(position)
        .and_then(|it| it.to_str()?.strip_prefix("--"))
    {
        position += if flag.contains('=') { 1 } else { 2 };
    }
    let Some([noun, verb, ..]) = arguments.get_mut(position..) else {
        return;
    };
    for (singular, plural) in PROCESS_NOUNS {
        if noun == singular
            && let Some(command) = program.find_subcommand(plural)
            && command.find_subcommand(&*verb).is_some()
        {
            *noun = plural.into();
        }
    }
}
