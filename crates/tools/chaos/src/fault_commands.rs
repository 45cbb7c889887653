//! The `[[fault]]` tables of a cluster file: commands that begin and end faults on a user's own machines.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;

use crate::driver::FaultTarget;
use crate::scenario::Nemesis;
use crate::shell::ShellCommand;

/// One `[[fault]]`. Each command runs once for each target, which it finds in its environment.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultDefinition {
    /// The kinds of fault that these commands inject.
    pub kinds: Vec<Nemesis>,
    /// Begins the fault, and returns when it is in force.
    pub begin: String,
    /// Ends it. Also runs after a `begin` that failed or was interrupted.
    pub end: String,
    /// Prints `on` while the fault is in force, and otherwise `off`.
    pub state: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Begin,
    End,
    State,
}

/// The commands of faults, and the faults that they have begun.
#[derive(Debug)]
pub struct FaultCommands {
    definitions: BTreeMap<Nemesis, FaultDefinition>,
    /// The host of each master's address for clients.
    hosts: BTreeMap<u64, String>,
    timeout: Duration,
    /// A fault is entered before its `begin` runs, which may be interrupted, and removed once it is `off`.
    begun: Mutex<Vec<(Nemesis, FaultTarget)>>,
}

impl FaultCommands {
    pub(crate) fn new(
        tables: &[FaultDefinition],
        hosts: BTreeMap<u64, String>,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let mut definitions = BTreeMap::new();
        for table in tables {
            let first = table.kinds.first();
            let first = first.context("'kinds' of a 'fault' is empty")?;
            for kind in &table.kinds {
                let name = kind.name();
                if !kind.is_switchable() {
                    let kinds = Nemesis::ALL.into_iter().filter(|it| it.is_switchable());
                    let names: Vec<&str> = kinds.map(Nemesis::name).collect();
                    anyhow::bail!(
                        "'kinds' has {name}, which has no 'begin' and 'end'; expected some of: {}",
                        names.join(", ")
                    );
                }
                anyhow::ensure!(
                    kind.cuts_links() == first.cuts_links(),
                    "'kinds' has {} and {name}, but one acts on links and the other on masters; use two 'fault' tables",
                    first.name()
                );
                let is_new = definitions.insert(*kind, table.clone()).is_none();
                anyhow::ensure!(is_new, "{name} is in 'kinds' twice");
            }
        }
        Ok(Self {
            definitions,
            hosts,
            timeout,
            begun: Mutex::default(),
        })
    }

    /// Whether the file has commands for a kind of fault.
    pub(crate) fn defines(&self, nemesis: Nemesis) -> bool {
        self.definitions.contains_key(&nemesis)
    }

    /// Begins a fault, and confirms that it is in force.
    pub(crate) async fn begin(&self, nemesis: Nemesis, target: FaultTarget) -> anyhow::Result<()> {
        self.begun().push((nemesis, target));
        let begin = self.command(nemesis, target, Action::Begin)?;
        begin.run().await?;
        if !self.is_on(nemesis, target).await? {
            return Err(begin.without_effect("'state' prints off").into());
        }
        Ok(())
    }

    /// Ends a fault, and confirms that it is over.
    pub(crate) async fn end(&self, nemesis: Nemesis, target: FaultTarget) -> anyhow::Result<()> {
        let end = self.command(nemesis, target, Action::End)?;
        end.run().await?;
        if self.is_on(nemesis, target).await? {
            return Err(end.without_effect("'state' prints on").into());
        }
        self.begun().retain(|fault| *fault != (nemesis, target));
        Ok(())
    }

    /// Ends all faults that may be in force, the last one first. Returns what failed.
    pub(crate) async fn end_all(&self) -> Vec<anyhow::Error> {
        let begun = self.begun().clone();
        let mut errors = Vec::new();
        for (nemesis, target) in begun.into_iter().rev() {
            // After a `begin` that did not finish, there may be nothing to end.
            if let Err(error) = self.end(nemesis, target).await
                && !matches!(self.is_on(nemesis, target).await, Ok(false))
            {
                let name = nemesis.name();
                errors.push(error.context(format!("{name} may still be in force at {target}")));
            }
        }
        errors
    }

    /// The error for a fault that is `on`, while the cluster shows that it is not.
    pub(crate) fn without_effect(
        &self,
        nemesis: Nemesis,
        target: FaultTarget,
        observed: &str,
    ) -> anyhow::Error {
        match self.command(nemesis, target, Action::Begin) {
            Ok(begin) => begin.without_effect(observed).into(),
            Err(error) => error,
        }
    }

    async fn is_on(&self, nemesis: Nemesis, target: FaultTarget) -> anyhow::Result<bool> {
        let state = self.command(nemesis, target, Action::State)?;
        match state.run().await?.as_str() {
            "on" => Ok(true),
            "off" => Ok(false),
            other => {
                let what = format!("prints '{other}'; expected on or off");
                Err(state.failure(&what).into())
            }
        }
    }

    fn command(
        &self,
        nemesis: Nemesis,
        target: FaultTarget,
        action: Action,
    ) -> anyhow::Result<ShellCommand> {
        let name = nemesis.name();
        let definition = self.definitions.get(&nemesis);
        let definition = definition.with_context(|| format!("no commands for {name}"))?;
        let (field, line) = match action {
            Action::Begin => ("begin", &definition.begin),
            Action::End => ("end", &definition.end),
            Action::State => ("state", &definition.state),
        };
        let masters = match target {
            FaultTarget::Master(id) => vec![("MASTER", id)],
            FaultTarget::Link { from, to } => vec![("FROM", from), ("TO", to)],
        };
        let mut variables = Vec::new();
        for (variable, id) in masters {
            let host = self.hosts.get(&id);
            let host = host.with_context(|| format!("master {id} is not in the cluster file"))?;
            variables.push((variable.to_owned(), id.to_string()));
            variables.push((format!("{variable}_HOST"), host.clone()));
        }
        Ok(ShellCommand {
            label: format!("'{field}' of {name}"),
            line: line.clone(),
            variables,
            timeout: self.timeout,
            ends_fault: action == Action::End,
        })
    }

    fn begun(&self) -> MutexGuard<'_, Vec<(Nemesis, FaultTarget)>> {
        self.begun.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use regency_testkit::wait::PATIENCE;

    use super::*;
    use crate::shell::CommandFailure;

    const KIND: Nemesis = Nemesis::PartitionRing;
    const LINK: FaultTarget = FaultTarget::Link { from: 1, to: 2 };

    /// A fault that is a file in `dir`.
    fn definition(dir: &Path) -> FaultDefinition {
        let file = format!("{}/$FROM-$FROM_HOST-$TO-$TO_HOST", dir.display());
        FaultDefinition {
            kinds: vec![KIND],
            begin: format!("touch {file}"),
            end: format!("rm {file}"),
            state: format!("[ -e {file} ] && echo on || echo off"),
        }
    }

    fn commands(tables: &[FaultDefinition]) -> anyhow::Result<FaultCommands> {
        let hosts = [(1, "a".to_owned()), (2, "b".to_owned())];
        FaultCommands::new(tables, hosts.into(), PATIENCE)
    }

    #[tokio::test]
    async fn a_fault_is_ended_even_if_its_beginning_failed() {
        for (suffix, succeeds) in [("", true), ("; exit 1", false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let mut table = definition(dir.path());
            table.begin.push_str(suffix);
            let commands = commands(&[table]).expect("valid");
            assert_eq!(commands.begin(KIND, LINK).await.is_ok(), succeeds);
            assert!(dir.path().join("1-a-2-b").exists());
            assert!(commands.end_all().await.is_empty());
            assert!(!dir.path().join("1-a-2-b").exists());
        }
    }

    #[tokio::test]
    async fn a_command_without_effect_is_named() {
        for (field, expected, n_left) in [
            ("begin", "'begin' of partition-ring had no effect", 0),
            ("end", "'end' of partition-ring had no effect", 1),
            ("state", "'state' of partition-ring prints ''", 1),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let mut table = definition(dir.path());
            match field {
                "begin" => table.begin = "true".to_owned(),
                "end" => table.end = "true".to_owned(),
                _ => table.state = "true".to_owned(),
            }
            let commands = commands(&[table]).expect("valid");
            let both = async {
                commands.begin(KIND, LINK).await?;
                commands.end(KIND, LINK).await
            };
            let error = both.await.expect_err("no effect");
            assert!(error.is::<CommandFailure>(), "{error}");
            let error = error.to_string();
            assert!(error.starts_with(expected), "{error}");
            assert!(error.ends_with("TO_HOST=b; true)"), "{error}");
            assert_eq!(commands.end_all().await.len(), n_left, "{field}");
        }
    }

    #[test]
    fn invalid_kinds_are_named() {
        for (kinds, expected) in [
            (vec![], "'kinds' of a 'fault' is empty"),
            (vec![Nemesis::BitFlip], "'kinds' has bit-flip, which"),
            (vec![KIND, Nemesis::DiskFull], "use two 'fault' tables"),
            (vec![KIND, KIND], "partition-ring is in 'kinds' twice"),
        ] {
            let table = FaultDefinition {
                kinds,
                ..definition(Path::new("unused"))
            };
            let error = commands(&[table]).expect_err("invalid").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
