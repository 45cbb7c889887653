//! The flag `--if-version`, by which a change names the versions that it replaces.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};
use regency_services::PathId;

use super::deployment_request::DeploymentRequest;
use crate::commands::ClusterFlags;

/// The number that the newest version of an app must have; 0 if it must not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExpectedVersion {
    /// `None` for the only app of the change.
    app: Option<PathId>,
    number: u32,
}

impl FromStr for ExpectedVersion {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (app, version) = match text.split_once('=') {
            Some((app, version)) => (Some(PathId::new(app)?), version),
            None => (None, text),
        };
        let number = version.trim_start_matches('v').parse().ok();
        Ok(Self {
            app,
            number: number.context("expected a version such as v3, or APP=v3")?,
        })
    }
}

/// As the value of the parameter `ifVersion`.
impl fmt::Display for ExpectedVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.app {
            Some(app) => write!(f, "{app}%3D{}", self.number),
            None => write!(f, "{}", self.number),
        }
    }
}

/// The flag of the commands that change apps.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct VersionFlags {
    /// Refuse if the app is no longer at this version, such as `v3`, which `plan` prints; `v0` if it must not exist. For
    /// files with several apps, write `APP=v3`, once for each.
    #[arg(long, value_name = "VERSION")]
    if_version: Vec<ExpectedVersion>,
}

impl VersionFlags {
    /// Adds each expectation to the change that defines its app.
    pub(crate) fn add_to(
        &self,
        changes: &mut [DeploymentRequest],
        masters: &ClusterFlags,
    ) -> anyhow::Result<()> {
        ensure!(
            self.if_version.is_empty() || !masters.names_several_clusters(),
            "--if-version takes one cluster, since each numbers its own versions"
        );
        for expected in &self.if_version {
            let change = match (&expected.app, &mut *changes) {
                (None, [change]) if change.is_for_one_app() || change.is_undo() => change,
                (None, _) => bail!(
                    "--if-version takes a file with one app; for others, write --if-version APP=v{}",
                    expected.number
                ),
                (Some(app), changes) => {
                    let names_app = |it: &&mut DeploymentRequest| {
                        it.defined_apps.contains(app)
                            || (it.source.is_none() && it.covers_app(app.as_str()))
                    };
                    let change = changes.iter_mut().find(names_app);
                    change.with_context(|| {
                        format!("--if-version names {app}, which is no app of this change")
                    })?
                }
            };
            change.if_versions.push(expected.clone());
        }
        Ok(())
    }
}
