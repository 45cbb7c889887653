//! The `regency service` commands, which manage long-running apps through Marathon's API.

mod api;
mod app;
mod autoscale;
pub(super) mod deletions;
pub(super) mod deploy;
mod deployment_request;
mod endpoints;
mod expected_version;
mod explain;
mod file;
mod gate;
mod list;
pub(super) mod logs;
mod order;
mod parts;
mod progress;
mod progress_printer;
mod rollback;
mod standstill;
mod status;
mod task_stats;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::ExitCode;

use anyhow::bail;
use http::Method;
use regency_api::plan::ChangePlan;
use regency_services::PathId;
use serde::Deserialize as _;
use serde_json::{Value, json};

pub(super) use self::api::is_within;
use self::api::{MarathonClient, app_path};
use self::deploy::{DeployFlags, deploy};
pub(super) use self::deployment_request::DeploymentRequest;
pub(super) use self::expected_version::VersionFlags;
pub(super) use self::explain::explain;
pub(super) use self::file::ServiceDefinitions;
use self::rollback::rollback_request;
use super::application::{Application, ApplicationFilter};
use super::confirmation::ConfirmationFlags;
use super::definitions::ApiRefusal;
use super::execute::{block_on_status, print};
use super::exit_status::ExitStatusFlags;
use super::tasks::logs::OutputFlags;
use super::{ClusterFlags, QueryFlags, plan, request};
use crate::commands::clusters::with_cluster_flag;

/// Subcommands of `regency service`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ServiceCommand {
    /// Create or replace the app, list of apps or group that a file defines.
    ///
    /// A failed upgrade keeps the old instances. With the label `REGENCY_ROLLBACK_AFTER_SECONDS` it is also undone.
    ///
    /// With `--cluster east,west` it plans in all, and changes nothing unless it fits in each. Then it deploys in one
    /// after the other, and stops at the first that fails, is silent or pauses at a canary.
    #[command(visible_alias = "deploy")]
    Apply {
        #[command(flatten)]
        file: file::ServiceFileFlags,
        #[command(flatten)]
        expected: VersionFlags,
        /// Change nothing, and do what `plan` does.
        #[arg(long, conflicts_with = "if_version")]
        dry_run: bool,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Show what `apply` would change, what would restart, and whether it would fit. Exits with 1 if it would not.
    ///
    /// Each document that is a group is planned without the other documents.
    Plan {
        #[command(flatten)]
        file: file::ServiceFileFlags,
        #[command(flatten)]
        exit: ExitStatusFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List apps with their instance counts and status, including why they are waiting.
    List {
        /// List only the apps of this group.
        group: Option<String>,
        #[command(flatten)]
        filter: ApplicationFilter,
        /// Accepted, and without effect.
        #[arg(long, hide = true)]
        wide: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Show the instances of an app with their ports, its recent failures and its versions.
    Status {
        /// Id of the app, of a group, or of a recent deployment.
        app: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List the addresses of an app's instances, and the names, stable ports and routes that lead to them.
    Endpoints {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Destroy the persistent volumes of an instance, and kill the instance if it is running.
    Wipe {
        /// Id of the app.
        app: String,
        /// Instance id as printed by `regency service status`, or the full task id.
        instance: String,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Change the number of instances of an app.
    Scale {
        /// Id of the app.
        app: String,
        /// New number of instances; 0 suspends the app.
        instances: u32,
        #[command(flatten)]
        expected: VersionFlags,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Restart an app by replacing all its instances, as in an upgrade.
    Restart {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        expected: VersionFlags,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Let an upgrade that is paused at its canary replace the other instances.
    #[command(mut_arg("force", |it| it.help("Promote even if the canary instances do not serve, or traffic is cut off")))]
    Promote {
        /// Id of the app.
        app: String,
        /// Promote only the version that was tested, by its number, such as `v7`, or by the time that `apply --json` prints.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<String>,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Undo the deployment in progress, or, if there is none, return to the previous stable version.
    ///
    /// Other apps with volumes keep their versions. During `beforeDeploy` or a canary, only this app returns.
    #[command(mut_arg("force", |it| it.help(
        "With --to, cancel a deployment of the app that is in progress. Without --to, that deployment is always undone"
    )))]
    Rollback {
        /// Id of the app.
        app: String,
        /// Roll back to this version instead, by its number, such as `v3`, by its time, or `previous`.
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
        /// Leave the other apps of the deployment alone, except those that wait for this one.
        #[arg(long, conflicts_with = "to")]
        only: bool,
        #[command(flatten)]
        expected: VersionFlags,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// List the versions of an app with their authors and changed fields, newest first.
    Versions {
        /// Id of the app.
        app: String,
        /// Print the author and the changed fields with --json too, which otherwise lists only the times.
        #[arg(long)]
        diff: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Stop all instances of an app, and delete it with its persistent volumes. A deployment in progress is canceled.
    #[command(mut_arg("force", |it| it.hide(true)))]
    Remove {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        expected: VersionFlags,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Print the stdout and stderr of the instances of an app or group.
    Logs {
        /// Id of the app or group.
        app: String,
        /// Read only this instance, as printed by `regency service status`.
        #[arg(conflicts_with = "all")]
        instance: Option<String>,
        #[command(flatten)]
        flags: OutputFlags,
    },
}

impl ServiceCommand {
    /// The cluster of a command that takes an app, but no group.
    fn cluster_of_single_app(&self) -> Option<&ClusterFlags> {
        match self {
            Self::Scale { flags, .. }
            | Self::Restart { flags, .. }
            | Self::Promote { flags, .. }
            | Self::Rollback { flags, .. }
            | Self::Remove { flags, .. } => Some(&flags.common.masters),
            Self::Endpoints { common, .. }
            | Self::Wipe { common, .. }
            | Self::Versions { common, .. } => Some(&common.masters),
            _ => None,
        }
    }
}

pub(crate) fn run(command: ServiceCommand) -> anyhow::Result<ExitCode> {
    block_on_status(async {
        let result = execute(&command).await;
        // If the unknown app is in fact a group, the error says so.
        if let Err(error) = &result
            && let Some(id) = ApiRefusal::unknown_app(error)
            && let Some(masters) = command.cluster_of_single_app()
            && MarathonClient::connect(masters)
                .await?
                .is_group(id)
                .await
                .unwrap_or(false)
        {
            bail!("{error}; it is a group, and 'regency service list {id}' shows its apps");
        }
        result
    })
}

async fn execute(command: &ServiceCommand) -> anyhow::Result<ExitCode> {
    let expecting = |change, expected: &VersionFlags, flags: &DeployFlags| {
        let mut changes = [change];
        expected
            .add_to(&mut changes, &flags.common.masters)
            .map(|()| changes)
    };
    match command {
        ServiceCommand::List {
            group,
            filter,
            wide: _,
            common,
        } => list::show(common, group.as_deref(), filter.name()).await?,
        ServiceCommand::Status { app, common } => status::show(common, app).await?,
        ServiceCommand::Endpoints { app, common } => endpoints::show(common, app).await?,
        ServiceCommand::Versions { app, diff, common } => show_versions(app, *diff, common).await?,
        ServiceCommand::Logs {
            app,
            instance,
            flags,
        } => logs::show(app, instance.as_deref(), flags).await?,
        ServiceCommand::Wipe {
            app,
            instance,
            confirmation,
            common,
        } => wipe(app, instance, *confirmation, common).await?,
        ServiceCommand::Plan { file, exit, common } => {
            return show_plan(file::read(file)?, *exit, common).await;
        }
        ServiceCommand::Apply {
            file,
            dry_run: true,
            flags,
            ..
        } => {
            return show_plan(file::read(file)?, flags.exit, &flags.common).await;
        }
        ServiceCommand::Apply {
            file,
            expected,
            confirmation,
            flags,
            ..
        } => {
            return apply(file::read(file)?, expected, *confirmation, flags).await;
        }
        ServiceCommand::Scale {
            app,
            instances,
            expected,
            flags,
        } => {
            let body = json!({"instances": instances});
            let change = DeploymentRequest::new(Method::PATCH, app_path(app), body);
            return deploy(&expecting(change, expected, flags)?, flags, "deployed").await;
        }
        ServiceCommand::Promote {
            app,
            if_version,
            flags,
        } => return deploy::promote(app, if_version.as_deref(), flags).await,
        ServiceCommand::Restart {
            app,
            expected,
            flags,
        } => {
            let change =
                DeploymentRequest::new(Method::POST, app_path(app) + "/restart", Value::Null);
            return deploy(&expecting(change, expected, flags)?, flags, "deployed").await;
        }
        ServiceCommand::Remove {
            app,
            expected,
            confirmation,
            flags,
        } => {
            let mut change = DeploymentRequest::new(Method::DELETE, app_path(app), Value::Null);
            // As in the API, a removal does not wait for a deployment in progress.
            change.replaces_deployment = true;
            let changes = expecting(change, expected, flags)?;
            deletions::confirm(&changes, Some(app), flags, *confirmation).await?;
            return deploy(&changes, flags, "removed").await;
        }
        ServiceCommand::Rollback {
            app,
            to,
            only,
            expected,
            confirmation,
            flags,
        } => {
            let api = MarathonClient::connect(&flags.common.masters).await?;
            let change = rollback_request(&api, app, to.clone(), *only).await?;
            let changes = expecting(change, expected, flags)?;
            deletions::confirm(&changes, Some(app), flags, *confirmation).await?;
            return deploy(&changes, flags, "deployed").await;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn apply(
    mut changes: Vec<DeploymentRequest>,
    expected: &VersionFlags,
    confirmation: ConfirmationFlags,
    flags: &DeployFlags,
) -> anyhow::Result<ExitCode> {
    expected.add_to(&mut changes, &flags.common.masters)?;
    if flags.common.masters.names_several_clusters() {
        let application = Application::from(changes);
        let completion = application
            .apply_cluster_by_cluster(flags, confirmation)
            .await?;
        return Ok(flags.exit.status(completion));
    }
    deletions::confirm(&changes, None, flags, confirmation).await?;
    deploy(&changes, flags, "deployed").await
}

/// The ids of the apps that belong to an application.
pub(super) async fn members_of(
    application: &str,
    masters: &ClusterFlags,
) -> anyhow::Result<Vec<PathId>> {
    let apps = MarathonClient::connect(masters)
        .await?
        .list(Some(application))
        .await?;
    let ids = apps.iter().map(|app| Ok(PathId::deserialize(&app["id"])?));
    ids.collect()
}

async fn wipe(
    app: &str,
    instance: &str,
    confirmation: ConfirmationFlags,
    common: &QueryFlags,
) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&common.masters).await?;
    let task = api.app(app).await?.task(instance)?.id.clone();
    confirmation.confirm(&format!(
        "Destroy the volumes of {}, with their data?",
        super::terminal::task_name(&task)
    ))?;
    api.wipe(app, &task).await?;
    print(if common.json {
        json!({"taskId": task}).to_string()
    } else {
        with_cluster_flag(format!(
            "the volumes of {task} are being destroyed; 'regency service status {app}' lists them until then"
        ))
    })
}

async fn show_versions(app: &str, diff: bool, common: &QueryFlags) -> anyhow::Result<()> {
    if common.json && !diff {
        let api = MarathonClient::connect(&common.masters).await?;
        return print(json!(api.versions(app).await?));
    }
    let path = request::path_below(regency_api::routes::VERSIONS, app)?;
    request::send_and_print(common, Method::GET, &path, None, plan::history).await
}

/// Returns what the requests would change. Warns about each app that needs `--force` because a deployment in progress
/// locks it.
pub(super) async fn plans(
    changes: &[DeploymentRequest],
    masters: &ClusterFlags,
) -> anyhow::Result<Vec<ChangePlan>> {
    let api = MarathonClient::connect(masters).await?;
    let mut plans = Vec::new();
    for change in changes {
        plans.extend(api.plan(change).await?);
    }
    let locked: BTreeSet<_> = api
        .deployments()
        .await?
        .into_iter()
        .flat_map(|it| it.affected_apps)
        .collect();
    let needs_force = changes.iter().any(|it| !it.replaces_deployment);
    for plan in plans
        .iter()
        .filter(|it| needs_force && locked.contains(it.id.as_str()))
    {
        if api
            .app(&plan.id)
            .await
            .is_ok_and(|app| is_waiting_at_gate(&app))
        {
            continue;
        }
        writeln!(
            std::io::stderr(),
            "a deployment of {} is in progress; while it locks the app, apply needs --force",
            plan.id
        )?;
    }
    Ok(plans)
}

/// Whether the app's deployment has failed at a step such as `beforeDeploy`, or waits for a promotion or another app.
/// The masters then accept a corrected definition without `--force`, so a warning about the lock would mislead.
fn is_waiting_at_gate(app: &app::App) -> bool {
    app.has_failed_gate() || app.awaits_promotion() || app.condition.awaited_app.is_some()
}

async fn show_plan(
    changes: Vec<DeploymentRequest>,
    exit: ExitStatusFlags,
    common: &QueryFlags,
) -> anyhow::Result<ExitCode> {
    if common.masters.names_several_clusters() {
        let application = Application::from(changes);
        return Ok(exit.status(application.plan_in_each_cluster(common).await?));
    }
    let plans = plans(&changes, &common.masters).await?;
    plan::show(common, &plans)?;
    if !common.json
        && let [change] = &changes[..]
        && change.is_for_one_app()
        && let [plan] = &plans[..]
        && let Some(number) = plan.version
    {
        writeln!(
            std::io::stderr(),
            "apply it with --if-version v{number}, so that no change made since this plan is overwritten"
        )?;
    }
    Ok(exit.status(plan::completion(&plans)))
}
