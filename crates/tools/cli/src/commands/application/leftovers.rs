//! The apps and jobs that belong to an application although its files no longer define them, and their removal.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use regency_api::jobs::JobSummary;
use regency_api::plan::ChangePlan;
use serde_json::{Value, json};

use super::Application;
use crate::commands::ClusterFlags;
use crate::commands::execute::print;
use crate::commands::job::{self, JobRequest, pruning};
use crate::commands::service::deploy::{self, DeployFlags};
use crate::commands::service::{self, DeploymentRequest};

/// Stored members of an application.
pub(super) struct Leftovers {
    application: String,
    apps: Vec<String>,
    jobs: Vec<JobSummary>,
}

impl Application {
    /// `None` if it has no name.
    pub(super) async fn leftovers(
        &self,
        masters: &ClusterFlags,
    ) -> anyhow::Result<Option<Leftovers>> {
        let Some(name) = &self.name else {
            return Ok(None);
        };
        let apps = self.services.iter().flat_map(|it| &it.defined_apps);
        let jobs = self.jobs.iter().flat_map(JobRequest::definitions);
        // Only the ids of apps begin with a slash.
        let defined: BTreeSet<&str> = apps
            .map(|id| id.as_str())
            .chain(jobs.filter_map(|job| job["id"].as_str()))
            .collect();
        let mut members = Leftovers::all_members(name, masters).await?;
        members.retain(|id| !defined.contains(id));
        Ok(Some(members))
    }
}

impl Leftovers {
    async fn all_members(application: &str, masters: &ClusterFlags) -> anyhow::Result<Self> {
        let (apps, jobs) = tokio::try_join!(
            service::members_of(application, masters),
            job::summaries(Some(application), masters)
        )?;
        Ok(Self {
            application: application.to_owned(),
            apps: apps.iter().map(ToString::to_string).collect(),
            jobs,
        })
    }

    fn ids(&self) -> impl Iterator<Item = &str> {
        let jobs = self.jobs.iter().map(|job| &job.id);
        self.apps.iter().chain(jobs).map(String::as_str)
    }

    fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.apps.retain(|id| is_kept(id));
        self.jobs.retain(|job| is_kept(&job.id));
    }

    /// Forgets those that are no longer members, such as the apps that a group has deleted.
    pub(super) async fn refresh(&mut self, masters: &ClusterFlags) -> anyhow::Result<()> {
        if self.ids().next().is_none() {
            return Ok(());
        }
        let mut members = Self::all_members(&self.application, masters).await?;
        let earlier: BTreeSet<&str> = self.ids().collect();
        members.retain(|id| earlier.contains(id));
        *self = members;
        Ok(())
    }

    /// Forgets the apps that their groups would delete.
    pub(super) fn forget_removed_by(&mut self, plans: &[ChangePlan]) {
        let planned: BTreeSet<&str> = plans.iter().map(|it| it.id.as_str()).collect();
        self.retain(|id| !planned.contains(id));
    }

    /// Their ids; `None` if there are none.
    pub(super) fn list(&self) -> Option<String> {
        Some(self.ids().collect::<Vec<_>>().join(", ")).filter(|it| !it.is_empty())
    }

    pub(super) fn note(&self) -> Option<String> {
        Some(format!(
            "no longer in the files of {}, and kept without --prune: {}",
            self.application,
            self.list()?
        ))
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"apps": self.apps, "jobs": Vec::from_iter(self.jobs.iter().map(|job| &job.id))})
    }

    fn app_removal(&self) -> Option<[DeploymentRequest; 1]> {
        (!self.apps.is_empty()).then(|| {
            [DeploymentRequest::for_pruning(
                &self.application,
                &self.apps,
            )]
        })
    }

    pub(super) async fn plans(&self, masters: &ClusterFlags) -> anyhow::Result<Vec<ChangePlan>> {
        let mut plans = match self.app_removal() {
            Some(removal) => service::plans(&removal, masters).await?,
            None => Vec::new(),
        };
        plans.extend(self.jobs.iter().map(|job| ChangePlan {
            id: job.id.clone(),
            action: "remove".to_owned(),
            ..ChangePlan::default()
        }));
        Ok(plans)
    }

    /// Removes the jobs, and then the apps, which they may call.
    pub(super) async fn prune(self, condition: &str, flags: &DeployFlags) -> anyhow::Result<()> {
        let common = &flags.common;
        let app_removal = self.app_removal();
        let jobs = pruning::prune(self.jobs, &self.application, condition, &common.masters).await?;
        if !common.json {
            jobs.removed
                .iter()
                .try_for_each(|id| print(format!("{id}: pruned")))?;
        }
        ensure!(
            jobs.busy.is_empty(),
            "the files are deployed, but pruning waits for the unfinished runs of {}, whose schedules are removed already; apply again when they have ended, or use 'regency job remove --stop-runs'",
            jobs.busy.join(", ")
        );
        let Some(mut removal) = app_removal else {
            return Ok(());
        };
        condition.clone_into(&mut removal[0].condition);
        let ids = self.apps.join(", ");
        let removed = async {
            let started = deploy::start_all(&removal, flags).await?;
            deploy::await_all(&started, flags, &format!("pruned {ids}"), |_| Ok(())).await
        };
        let failure = || format!("the files are deployed, but pruning {ids} has failed");
        removed.await.map(drop).with_context(failure)
    }
}
