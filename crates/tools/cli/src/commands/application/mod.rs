//! The `regency apply` and `regency plan` commands, for apps and jobs together.
//!
//! An *application* is all the apps and jobs that the given files define. A *plan* says what applying them would
//! change. A *canary* is the first few instances of an app's new version, at which an upgrade pauses until it is
//! promoted.

mod files;
mod sequence;
mod variables;

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context as _;
use regency_api::plan::ChangePlan;
use serde_json::{Value, json};

pub(super) use self::files::Application;
use self::files::FileFlags;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on, print};
use super::service::deletions;
use super::service::deploy::{self, DeployFlags};
use super::{ClusterFlags, QueryFlags, job, service};

/// Flags of `regency apply`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ApplyFlags {
    #[command(flatten)]
    files: FileFlags,
    /// Change nothing, and do what `plan` does.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    confirmation: ConfirmationFlags,
    #[command(flatten)]
    deploy: DeployFlags,
}

/// Flags of `regency plan`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct PlanFlags {
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn apply(flags: &ApplyFlags) -> anyhow::Result<ExitCode> {
    let common = &flags.deploy.common;
    if flags.dry_run {
        return show_plan(&flags.files, common);
    }
    let application = flags.files.read()?;
    block_on(async {
        if common.masters.names_several_clusters() {
            return application
                .apply_cluster_by_cluster(&flags.deploy, flags.confirmation)
                .await;
        }
        application
            .validate_and_confirm(&flags.deploy, flags.confirmation)
            .await?;
        let (result, _paused) = application.deploy(&flags.deploy).await?;
        if common.json {
            print(result)?;
        }
        Ok(())
    })
}

pub(crate) fn plan(flags: &PlanFlags) -> anyhow::Result<ExitCode> {
    show_plan(&flags.files, &flags.common)
}

fn show_plan(files: &FileFlags, common: &QueryFlags) -> anyhow::Result<ExitCode> {
    let application = files.read()?;
    block_on(async {
        if common.masters.names_several_clusters() {
            return application.plan_in_each_cluster(common).await;
        }
        super::plan::show(common, &application.plans(&common.masters).await?)
    })
}

impl Application {
    async fn plans(&self, masters: &ClusterFlags) -> anyhow::Result<Vec<ChangePlan>> {
        let mut plans = service::plans(&self.services, masters).await?;
        if let Some(request) = &self.jobs {
            plans.extend(request.plan(masters).await?);
        }
        Ok(plans)
    }

    /// Lets the masters validate the jobs, and the user confirm any deletions. It changes nothing.
    async fn validate_and_confirm(
        &self,
        flags: &DeployFlags,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<()> {
        if let Some(request) = &self.jobs {
            let dry_run = true;
            request.send(&flags.common.masters, dry_run).await?;
        }
        let named_app = None;
        deletions::confirm(&self.services, named_app, flags, confirmation).await
    }

    /// Returns the result for `--json`, and the apps that are paused at their canaries.
    async fn deploy(&self, flags: &DeployFlags) -> anyhow::Result<(Value, BTreeSet<String>)> {
        let common = &flags.common;
        // Apps go first, since jobs name the apps that they connect to (their upstreams).
        let started = deploy::start_all(&self.services, flags).await?;
        let mut jobs = Vec::new();
        if let Some(request) = &self.jobs {
            let dry_run = false;
            let response = request.send(&common.masters, dry_run).await;
            let applied =
                response.context("cannot store the jobs; any deployments of the apps go on")?;
            request.print_schedules_and_warnings(&applied)?;
            if !common.json {
                print(job::describe_applied(&applied, dry_run))?;
            }
            jobs = applied.jobs;
        }

        let mut deployments = Vec::new();
        let paused = deploy::await_all(&started, flags, "deployed", |deployment| {
            deployments.push(deployment);
            Ok(())
        })
        .await?;
        Ok((json!({"deployments": deployments, "jobs": jobs}), paused))
    }
}
