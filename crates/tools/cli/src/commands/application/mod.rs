//! The `regency apply` and `regency plan` commands, for apps and jobs together.

mod files;

use std::process::ExitCode;

use anyhow::Context as _;
use serde_json::json;

use self::files::FileFlags;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on, print};
use super::service::deletions;
use super::service::deploy::{self, DeployFlags};
use super::{QueryFlags, job, service};

/// Flags of `regency apply`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ApplyFlags {
    #[command(flatten)]
    files: FileFlags,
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
    let application = flags.files.read()?;
    let common = &flags.deploy.common;
    block_on(async {
        if let Some(request) = &application.jobs {
            request.send(&common.masters, true).await?;
        }
        deletions::confirm(
            &application.services,
            None,
            &flags.deploy,
            flags.confirmation,
        )
        .await?;

        // Apps go first, since the upstreams of jobs name them.
        let started = deploy::start_all(&application.services, &flags.deploy).await?;
        let mut jobs = Vec::new();
        if let Some(request) = &application.jobs {
            let response = request.send(&common.masters, false).await;
            let applied =
                response.context("cannot store the jobs; any deployments of the apps go on")?;
            request.explain(&applied)?;
            if !common.json {
                print(job::describe_applied(&applied, false))?;
            }
            jobs = applied.jobs;
        }

        let mut deployments = Vec::new();
        deploy::await_all(&started, &flags.deploy, "deployed", |deployment| {
            deployments.push(deployment);
            Ok(())
        })
        .await?;
        if common.json {
            print(json!({"deployments": deployments, "jobs": jobs}))?;
        }
        Ok(())
    })
}

pub(crate) fn plan(flags: &PlanFlags) -> anyhow::Result<ExitCode> {
    let application = flags.files.read()?;
    block_on(async {
        let mut plans = service::plans(&application.services, &flags.common.masters).await?;
        if let Some(request) = &application.jobs {
            plans.extend(request.plan(&flags.common.masters).await?);
        }
        super::plan::show(&flags.common, &plans)
    })
}
