//! The order in which `apply` changes one cluster: apps, jobs, and last the leftovers.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow};
use regency_api::jobs::AppliedJob;
use serde_json::{Value, json};

use super::{Application, Leftovers};
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::execute::{print, print_to_stderr};
use crate::commands::service::deletions;
use crate::commands::service::deploy::{self, DeployFlags};
use crate::commands::{QueryFlags, job};

/// An application that the masters of one cluster would accept.
pub(super) struct CheckedApplication {
    application: Application,
    /// The ids of the jobs that differ from the stored ones.
    changed_jobs: Vec<String>,
    /// Read before any change, so that what a later commit adds meanwhile is not among them.
    leftovers: Option<Leftovers>,
}

impl Application {
    /// Lets the masters validate it, and the user confirm any deletions. It changes nothing.
    pub(super) async fn check(
        self,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<CheckedApplication> {
        let masters = &flags.common.masters;
        let mut changed_jobs = Vec::new();
        if let Some(request) = &self.jobs {
            let dry_run = true;
            changed_jobs = changed_ids(&request.send(masters, dry_run).await?.jobs);
        }
        let named_app = None;
        deletions::confirm(&self.services, named_app, flags, confirmation).await?;
        Ok(CheckedApplication {
            leftovers: self.leftovers(masters).await?,
            application: self,
            changed_jobs,
        })
    }

    async fn store_jobs(
        &self,
        condition: &str,
        common: &QueryFlags,
    ) -> anyhow::Result<Vec<AppliedJob>> {
        let Some(request) = &self.jobs else {
            return Ok(Vec::new());
        };
        let dry_run = false;
        let applied = request
            .send_with(&common.masters, condition.to_owned())
            .await?;
        request.print_schedules_and_warnings(&applied)?;
        if !common.json {
            print(job::describe_applied(&applied, dry_run))?;
        }
        Ok(applied.jobs)
    }
}

fn changed_ids(jobs: &[AppliedJob]) -> Vec<String> {
    let changed = jobs.iter().filter(|job| job.change != "unchanged");
    changed.map(|job| job.id.clone()).collect()
}

impl CheckedApplication {
    /// Returns the apps that are paused at their canaries. With `--json` it calls `report` with the result.
    pub(super) async fn deploy(
        self,
        flags: &DeployFlags,
        report: impl FnOnce(Value) -> anyhow::Result<()>,
    ) -> anyhow::Result<BTreeSet<String>> {
        let application = &self.application;
        let common = &flags.common;
        let do_jobs_wait = application.name.is_some() && !flags.detach;
        // Apps go first, since jobs name the apps that they connect to (their upstreams).
        let started = deploy::start_all(&application.services, flags).await?;
        // Of two pipelines that wait for the same apps, the later one has the last word.
        let own_apply = application.name.as_ref().zip(started.last_version());
        let condition = own_apply
            .map(|(name, version)| format!("ifLastApply={name}@{version}"))
            .unwrap_or_default();
        let mut jobs = Vec::new();
        if !do_jobs_wait {
            let stored = application.store_jobs(&condition, common).await;
            jobs = stored.context("cannot store the jobs; any deployments of the apps go on")?;
        }

        let mut deployments = Vec::new();
        let outcome = deploy::await_all(&started, flags, "deployed", |deployment| {
            deployments.push(deployment);
            Ok(())
        });
        let remark = self.remark_on_unfinished(do_jobs_wait);
        let paused = outcome.await.map_err(|error| match &remark {
            Some(remark) => anyhow!("{error:#}\n{remark}"),
            None => error,
        })?;

        let mut result = json!({"deployments": deployments});
        if paused.is_empty() {
            if do_jobs_wait {
                let stored = application.store_jobs(&condition, common).await;
                jobs = stored.context("the apps are deployed, but the jobs cannot be stored")?;
            }
            self.settle_leftovers(&condition, flags, &mut result)
                .await?;
        } else {
            remark.iter().try_for_each(print_to_stderr)?;
            if do_jobs_wait {
                result["pendingJobs"] = json!(self.changed_jobs);
            }
        }
        result["jobs"] = json!(jobs);
        if common.json {
            report(result)?;
        }
        Ok(paused)
    }

    /// What is out of step with the apps if their deployment pauses or fails.
    fn remark_on_unfinished(&self, do_jobs_wait: bool) -> Option<String> {
        let jobs = Some(self.changed_jobs.join(", ")).filter(|it| !it.is_empty());
        if !do_jobs_wait {
            return jobs.map(|ids| {
                format!("these jobs have changed already, and no rollback returns them: {ids}")
            });
        }
        let leftovers = self.leftovers.as_ref().filter(|_| self.application.prunes);
        let pending = [
            jobs.map(|ids| format!("the change of the job(s) {ids}")),
            leftovers
                .and_then(Leftovers::list)
                .map(|ids| format!("the removal of {ids}")),
        ];
        let pending = Vec::from_iter(pending.into_iter().flatten());
        (!pending.is_empty()).then(|| {
            format!(
                "pending until a later apply finds the apps deployed: {}",
                pending.join("; ")
            )
        })
    }

    /// Prunes the leftovers or names them, and adds them to `result`.
    async fn settle_leftovers(
        self,
        condition: &str,
        flags: &DeployFlags,
        result: &mut Value,
    ) -> anyhow::Result<()> {
        let Some(mut leftovers) = self.leftovers else {
            return Ok(());
        };
        leftovers.refresh(&flags.common.masters).await?;
        if self.application.prunes {
            result["pruned"] = leftovers.to_json();
            return leftovers.prune(condition, flags).await;
        }
        result["leftovers"] = leftovers.to_json();
        Ok(leftovers.note().iter().try_for_each(print_to_stderr)?)
    }
}
