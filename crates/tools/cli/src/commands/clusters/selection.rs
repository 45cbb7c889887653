//! The check of `--cluster`, and the dispatch of a command to the clusters that it names.
//!
//! The *home* cluster is the one at `--masters`. Its *peers* are the other clusters, to which it forwards requests.

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::OnceLock;

use anyhow::{Context as _, ensure};
use clap::error::ErrorKind;
use clap::{ArgMatches, FromArgMatches as _};
use regency_api::clusters::{ALL, ClusterEntry, unknown_name_message};

use super::{fan_out, list, set_suggested_cluster};
use crate::commands::ClusterFlags;
use crate::commands::execute::{block_on, runtime};

/// The name of the cluster at `--masters`, once it was read. Its masters forward the requests for any other name.
static HOME: OnceLock<String> = OnceLock::new();

pub(in crate::commands) fn is_home(name: &str) -> bool {
    HOME.get().is_some_and(|home| home == name)
}

/// Reads the name of the cluster at `--masters`.
pub(in crate::commands) async fn home_name(flags: &ClusterFlags) -> anyhow::Result<String> {
    remember_home(&list::fetch(&flags.home_client()?).await?.body.clusters).cloned()
}

fn remember_home(clusters: &[ClusterEntry]) -> anyhow::Result<&'static String> {
    let home = clusters.iter().find(|it| it.is_home);
    let home = home.context("the masters do not list their own cluster")?;
    Ok(HOME.get_or_init(|| home.name.clone()))
}

/// The clusters that a command can act on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CommandScope {
    /// The masters do not forward its requests to a peer.
    Home,
    /// It acts on one cluster, the home cluster or a peer.
    One,
    /// It acts on the named clusters, one after the other.
    Sequence,
    /// It reads once and changes nothing, so it can run for all clusters in parallel.
    All,
}

fn scope(command: &str) -> CommandScope {
    match command.split(' ').collect::<Vec<_>>()[..] {
        [
            "cluster" | "debug" | "login" | "logout" | "run" | "secret" | "snapshot" | "token",
            ..,
        ] => CommandScope::Home,
        ["apply" | "plan"] | ["service", "apply" | "plan"] => CommandScope::Sequence,
        ["audit" | "frameworks" | "ps" | "top"]
        | [
            ..,
            "endpoints" | "health" | "history" | "list" | "status" | "versions",
        ] => CommandScope::All,
        _ => CommandScope::One,
    }
}

/// A command with `--cluster`.
#[derive(Debug)]
pub(crate) struct ClusterSelection {
    /// Such as `service list`.
    pub(super) command: String,
    pub(super) flags: ClusterFlags,
    pub(super) is_json: bool,
    /// The group of apps that `service list` is limited to.
    pub(super) app_group: Option<String>,
}

impl ClusterSelection {
    /// `None` without `--cluster`, and for commands such as `chaos run`, whose `--cluster` selects no peer.
    pub(crate) fn from_matches(matches: &ArgMatches) -> Result<Option<Self>, clap::Error> {
        let (command, matches) = crate::innermost_subcommand(matches);
        if !matches.ids().any(|id| id == "cluster_names") {
            return Ok(None);
        }
        let app_group = match command.as_str() {
            "service list" => matches.get_one::<String>("group").cloned(),
            _ => None,
        };
        let selection = Self {
            app_group,
            command,
            flags: ClusterFlags::from_arg_matches(matches)?,
            is_json: matches!(matches.try_get_one("json"), Ok(Some(true))),
        };
        selection
            .check()
            .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, error))?;
        Ok(Some(selection))
    }

    fn is_all(&self) -> bool {
        self.flags.cluster_names == [ALL]
    }

    fn check(&self) -> anyhow::Result<()> {
        let command = &self.command;
        let names = &self.flags.cluster_names;
        for (position, name) in names.iter().enumerate() {
            ensure!(
                !names[..position].contains(name),
                "--cluster names '{}' twice",
                name.escape_debug()
            );
            ensure!(
                name != ALL || self.is_all(),
                "--cluster takes either '{ALL}' or names"
            );
        }
        let is_one = !self.is_all() && !self.flags.names_several_clusters();
        match scope(command) {
            CommandScope::Home => ensure!(is_one, self.not_forwarded_message()),
            CommandScope::One => ensure!(
                is_one,
                "'regency {command}' acts on one cluster; give --cluster one name"
            ),
            CommandScope::Sequence => ensure!(
                !self.is_all(),
                "'regency {command}' needs the clusters in their order, such as --cluster east,west"
            ),
            CommandScope::All => {}
        }
        Ok(())
    }

    fn not_forwarded_message(&self) -> String {
        format!(
            "'regency {}' is not passed on to a peer cluster; give that cluster's own --masters instead of --cluster",
            self.command
        )
    }

    /// Checks the names, and calls `command`. A read of several clusters instead starts this program once for each,
    /// with its `arguments`.
    pub(crate) fn run(
        &self,
        arguments: &[OsString],
        command: impl FnOnce() -> anyhow::Result<ExitCode>,
    ) -> anyhow::Result<ExitCode> {
        let clusters = runtime()?.block_on(self.fetch_selected_clusters())?;
        let scope = scope(&self.command);
        if scope == CommandScope::All && (self.is_all() || self.flags.names_several_clusters()) {
            return block_on(fan_out::show(self, arguments, clusters));
        }
        if let [peer] = &clusters[..]
            && !peer.is_home
        {
            ensure!(scope != CommandScope::Home, self.not_forwarded_message());
            // Commands that messages suggest to the user need the same `--cluster`.
            set_suggested_cluster(&peer.name);
            return command().with_context(|| format!("--cluster {}", peer.name));
        }
        command()
    }

    async fn fetch_selected_clusters(&self) -> anyhow::Result<Vec<ClusterEntry>> {
        let clusters = list::fetch(&self.flags.home_client()?).await?.body.clusters;
        remember_home(&clusters)?;
        if self.is_all() {
            return Ok(clusters);
        }
        // The name is empty if the masters were started without one.
        let names: Vec<_> = clusters
            .iter()
            .map(|it| it.name.clone())
            .filter(|it| !it.is_empty())
            .collect();
        let find = |name: &String| {
            clusters
                .iter()
                .find(|it| it.name == *name)
                .cloned()
                .with_context(|| unknown_name_message(name, &names))
        };
        self.flags.cluster_names.iter().map(find).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_with_masters_takes_a_cluster_and_only_reads_take_all() {
        let program = crate::command_line();
        let mut without_flag = Vec::new();
        let mut with_all = Vec::new();
        for (name, command) in crate::reference::flatten(String::new(), &program) {
            let name = name.trim_start().to_owned();
            let has = |id: &str| command.get_arguments().any(|it| it.get_id() == id);
            if has("cluster_names") {
                assert!(!command.has_subcommands(), "{name} would not be checked");
                if scope(&name) == CommandScope::All {
                    assert!(has("json") && !has("follow"), "{name}");
                    with_all.push(name);
                }
            } else if has("masters") {
                without_flag.push(name);
            }
        }
        assert_eq!(without_flag, ["discovery", "local", "chaos run"]);
        assert_eq!(
            with_all.join(", "),
            "service list, service status, service endpoints, service versions, job list, job status, job history, \
             pool list, pool status, budget list, status, ps, top, frameworks, store list, volume list, members list, \
             members health, quota list, weights list, agents list, agents group list, audit"
        );
    }

    #[test]
    fn a_change_is_never_sent_to_all_clusters() {
        let select = |line: &str| {
            let matches = crate::command_line()
                .try_get_matches_from(line.split(' '))
                .unwrap();
            ClusterSelection::from_matches(&matches)
        };
        assert!(
            select("regency service deploy f --cluster a,b")
                .unwrap()
                .is_some()
        );
        assert!(select("regency ps").unwrap().is_none());
        for line in [
            "kill t --cluster all",
            "kill t --cluster a,b",
            "apply f --cluster all",
            "apply f --cluster a,all",
            "apply f --cluster a,a",
        ] {
            assert!(select(&format!("regency {line}")).is_err(), "{line}");
        }
    }
}
