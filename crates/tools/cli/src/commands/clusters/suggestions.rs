//! The flag `--cluster` in the commands that messages suggest. It makes the masters (the *home* cluster) forward a
//! command to another cluster, a *peer*. Without it, a command that a peer suggests would act on the home cluster.
//!
//! Messages quote such a command, as in `see 'regency pool list'`. Many come from the masters, which do not know how
//! they were reached, so the flag is added to the finished text.

use std::sync::{LazyLock, Mutex, PoisonError};

use regex::{Captures, Regex};

/// The cluster that this process acts on at present, if `--cluster` named it.
static CURRENT_CLUSTER: Mutex<Option<String>> = Mutex::new(None);
static SUGGESTION: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"'regency ([^'\n]+)'").expect("a valid pattern"));
static PROGRAM: LazyLock<clap::Command> = LazyLock::new(crate::command_line);

/// Sets the cluster for later calls of [`with_cluster_flag`].
pub(in crate::commands) fn set_suggested_cluster(name: &str) {
    *CURRENT_CLUSTER
        .lock()
        .unwrap_or_else(PoisonError::into_inner) = Some(name.to_owned());
}

/// Adds `--cluster` to the commands in a message. It is not for definitions or the output of tasks.
pub(crate) fn with_cluster_flag(message: impl Into<String>) -> String {
    match &*CURRENT_CLUSTER
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
    {
        Some(cluster) => add_flag(&message.into(), cluster),
        None => message.into(),
    }
}

fn add_flag(message: &str, cluster: &str) -> String {
    let replace = |captures: &Captures<'_>| match &captures[1] {
        line if takes_cluster(line) && !line.contains("--cluster") => {
            format!("'regency {line} --cluster {cluster}'")
        }
        _ => captures[0].to_owned(),
    };
    SUGGESTION.replace_all(message, replace).into_owned()
}

/// Whether the command in a line such as `pool list` has the flag `--cluster`. That includes commands that are not
/// forwarded to peers: with the flag they fail with advice, instead of changing the home cluster.
fn takes_cluster(line: &str) -> bool {
    // Descend to the innermost subcommand, skipping the words that name none.
    let command = line.split(' ').fold(&*PROGRAM, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    });
    command
        .get_arguments()
        .any(|it| it.get_id() == "cluster_names")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_take_the_flag_get_it_and_only_once() {
        let expected = "the app's 'regency service status /a --cluster west' or 'regency snapshot release --cluster west'";
        assert_eq!(
            add_flag(&expected.replace(" --cluster west", ""), "west"),
            expected
        );
        for unchanged in [expected, "'regency local'", "'regency secret keygen'"] {
            assert_eq!(add_flag(unchanged, "west"), unchanged);
        }
    }
}
