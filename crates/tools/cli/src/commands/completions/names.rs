//! The ids of apps and jobs that complete a command line, from the cluster that the line selects.
//!
//! For `regency job run ba`, the line is parsed with a marker in place of `ba`. The marker lands in the argument `job`,
//! so the ids of jobs are fetched, and those that begin with `ba` are printed.

use std::time::Duration;

use anyhow::Context as _;
use clap::{ArgMatches, Command, FromArgMatches as _};
use regency_api::routes;
use regency_operator::OperatorClient;
use serde::Deserialize;

use crate::commands::ClusterFlags;
use crate::commands::execute::print;
use crate::{innermost_subcommand, without_empty_variables};

/// The shell accepts no key while a request lasts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Replaces the word at the cursor, to find the argument that it belongs to. No real argument contains it.
const CURSOR: &str = "\0";

#[derive(Debug, Clone, Copy)]
pub(crate) enum NameKind {
    App,
    Job,
}

#[derive(Deserialize)]
struct Definition {
    id: String,
}

/// The objects that an argument can name, given the last word of its command and its id in clap.
pub(crate) fn name_kinds(verb: &str, argument: &str) -> &'static [NameKind] {
    match (verb, argument) {
        (_, "app" | "apps") | ("exec", "target") => &[NameKind::App],
        (_, "job") => &[NameKind::Job],
        (_, "task" | "tasks") | ("task", "id") | ("ps", "name") | ("export", "ids") => {
            &[NameKind::App, NameKind::Job]
        }
        _ => &[],
    }
}

/// Prints the ids that begin with the last word, if an id belongs there.
pub(super) async fn complete(program: Command, words: &[String]) -> anyhow::Result<()> {
    let Some((prefix, earlier_words)) = words
        .split_last()
        .filter(|(last, _)| !last.starts_with('-'))
    else {
        return Ok(());
    };
    // The shell passes the words as they are typed, with their quotes.
    let line = earlier_words
        .iter()
        .map(|it| it.trim_matches(['"', '\'']))
        .chain([CURSOR]);
    let matches = without_empty_variables(program)
        .ignore_errors(true)
        .try_get_matches_from(line)?;
    let (command, matches) = innermost_subcommand(&matches);
    let verb = command.rsplit(' ').next().unwrap_or_default();
    for kind in name_kinds(verb, argument_at_cursor(matches).unwrap_or_default()) {
        let client = ClusterFlags::from_arg_matches(matches)?.client()?;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, fetch(&client, *kind)).await;
        for Definition { id } in response.context("no response from the masters")?? {
            let name = if prefix.starts_with('/') {
                &id
            } else {
                id.trim_start_matches('/')
            };
            if name.starts_with(prefix) && needs_no_quotes(name) {
                print(name)?;
            }
        }
    }
    Ok(())
}

fn argument_at_cursor(matches: &ArgMatches) -> Option<&str> {
    let mut ids = matches.ids().map(clap::Id::as_str);
    ids.find(|id| {
        matches
            .get_raw(id)
            .into_iter()
            .flatten()
            .any(|value| value == CURSOR)
    })
}

async fn fetch(client: &OperatorClient, kind: NameKind) -> anyhow::Result<Vec<Definition>> {
    let (route, field) = match kind {
        NameKind::App => ("/v2/apps", "apps"),
        NameKind::Job => (routes::JOBS, "jobs"),
    };
    Ok(Vec::deserialize(&client.get(route).await?[field])?)
}

/// Whether a name is safe in a shell without quotes, as every valid id is. Bash inserts a completion unquoted, and the
/// name may come from a peer cluster.
fn needs_no_quotes(name: &str) -> bool {
    !name.starts_with('-')
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "/.-_".contains(it))
}
