//! The `regency service` commands, which manage long-running apps through Marathon's API.

mod api;
mod autoscale;
mod file;
mod list;
mod progress;
mod status;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use http::Method;
use serde_json::{Value, json};

use self::api::{DeploymentRequest, MarathonClient, app_path};
use self::progress::FailingVersion;
use super::execute::{block_on, print};
use super::tasks::logs;
use super::{ClusterFlags, QueryFlags, plan, request};

const DELETIONS_LISTED_MAX: usize = 20;

/// Subcommands of `regency service`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ServiceCommand {
    /// Create or replace the app, list of apps or group that a file defines.
    #[command(visible_alias = "deploy")]
    Apply {
        #[command(flatten)]
        file: file::ServiceFileFlags,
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
        common: QueryFlags,
    },
    /// List apps with their instance counts and status, including why they are waiting.
    List(QueryFlags),
    /// Show the instances of an app with their ports, its recent failures and its versions.
    Status {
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
        common: QueryFlags,
    },
    /// Change the number of instances of an app.
    Scale {
        /// Id of the app.
        app: String,
        /// New number of instances; 0 suspends the app.
        instances: u32,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Restart an app by replacing all its instances, as in an upgrade.
    Restart {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Undo the deployment in progress, or, if there is none, return to the last version that differs.
    Rollback {
        /// Id of the app.
        app: String,
        /// Roll back to this version instead, by its time or its number in `regency service versions --diff`.
        #[arg(long, value_name = "VERSION")]
        to: Option<String>,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// List the versions of an app, newest first.
    Versions {
        /// Id of the app.
        app: String,
        /// Show the author and the changed fields of each. It is the default on a terminal, without --json.
        #[arg(long)]
        diff: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Stop all instances of an app, and delete it.
    Remove {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        flags: DeployFlags,
    },
    /// Print the stdout and stderr of the newest instance; for a failing app, of the instance that failed last.
    Logs {
        /// Id of the app.
        app: String,
        /// Instance to read instead, as printed by `regency service status`.
        instance: Option<String>,
        /// Keep printing new output until the instance ends.
        #[arg(short, long)]
        follow: bool,
        /// Begin with the last N lines of each stream, out of its last MiB.
        #[arg(short = 'n', long, value_name = "N")]
        tail: Option<usize>,
        #[command(flatten)]
        masters: ClusterFlags,
    },
}

/// Flags of the commands that start a deployment.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DeployFlags {
    /// Cancel a deployment of the same app that is in progress. `remove` always does.
    #[arg(long)]
    force: bool,

    /// Return once the deployment has started, without waiting for it to finish.
    #[arg(long)]
    detach: bool,

    /// Maximum time to wait for the deployment. After it the command fails, but the deployment continues.
    #[arg(long, value_parser = humantime::parse_duration, default_value = "10m", value_name = "TIME")]
    timeout: Duration,

    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn run(command: ServiceCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        let (change, flags) = match command {
            ServiceCommand::List(common) => return list::show(&common).await,
            ServiceCommand::Status { app, common } => return status::show(&common, &app).await,
            ServiceCommand::Wipe {
                app,
                instance,
                common,
            } => {
                let api = MarathonClient::connect(&common.masters).await?;
                let task = api.app(&app).await?.task(&instance)?.id.clone();
                api.wipe(&app, &task).await?;
                return print(match common.json {
                    true => json!({"taskId": task}).to_string(),
                    false => format!(
                        "the volumes of {task} are being destroyed; 'regency service status {app}' lists them until then"
                    ),
                });
            }
            ServiceCommand::Logs {
                app,
                instance,
                follow,
                tail,
                masters,
            } => {
                let app = MarathonClient::connect(&masters).await?.app(&app).await?;
                let task = match instance {
                    Some(instance) => Some(app.task(&instance)?.id.as_str()),
                    None => app.task_to_read(),
                };
                let task = task.map(str::to_owned).with_context(|| {
                    format!(
                        "{} has no instance; 'regency service list' says why",
                        app.id
                    )
                })?;
                return logs::show(logs::Flags {
                    task,
                    follow,
                    tail,
                    framework: None,
                    masters,
                })
                .await;
            }
            ServiceCommand::Plan { file, common } => {
                return show_plan(&file::read(&file)?, &common).await;
            }
            ServiceCommand::Versions { app, diff, common } => {
                if diff || (!common.json && std::io::IsTerminal::is_terminal(&std::io::stdout())) {
                    let path = request::below(regency_api::routes::VERSIONS, &app)?;
                    match request::show(&common, Method::GET, &path, None, plan::history).await {
                        // Earlier masters lack the route. Any other cause fails the next request too.
                        Err(_) if !diff => {}
                        result => return result,
                    }
                }
                let versions = MarathonClient::connect(&common.masters)
                    .await?
                    .versions(&app)
                    .await?;
                return print(if common.json {
                    json!(versions).to_string()
                } else {
                    versions.join("\n")
                });
            }
            ServiceCommand::Apply { file, flags } => {
                return deploy(&file::read(&file)?, &flags, "deployed").await;
            }
            ServiceCommand::Scale {
                app,
                instances,
                flags,
            } => (
                DeploymentRequest::new(
                    Method::PATCH,
                    app_path(&app),
                    json!({"instances": instances}),
                ),
                flags,
            ),
            ServiceCommand::Restart { app, flags } => (
                DeploymentRequest::new(Method::POST, app_path(&app) + "/restart", Value::Null),
                flags,
            ),
            ServiceCommand::Remove { app, mut flags } => {
                // As in the API, a removal does not wait for a deployment in progress.
                flags.force = true;
                let change = DeploymentRequest::new(Method::DELETE, app_path(&app), Value::Null);
                return deploy(&[change], &flags, "removed").await;
            }
            ServiceCommand::Rollback { app, to, mut flags } => {
                let api = MarathonClient::connect(&flags.common.masters).await?;
                (rollback(&api, &app, to, &mut flags.force).await?, flags)
            }
        };
        deploy(&[change], &flags, "deployed").await
    })
}

async fn show_plan(changes: &[DeploymentRequest], common: &QueryFlags) -> anyhow::Result<()> {
    let (api, mut plans) = (MarathonClient::connect(&common.masters).await?, Vec::new());
    for change in changes {
        plans.extend(api.plan(change).await?);
    }
    let locked: BTreeSet<_> = api
        .deployments()
        .await?
        .into_iter()
        .flat_map(|it| it.affected_apps)
        .collect();
    for plan in plans.iter().filter(|it| locked.contains(&it.id)) {
        writeln!(
            std::io::stderr(),
            "a deployment of {} is in progress; until it ends, apply needs --force",
            plan.id
        )?;
    }
    plan::show(common, &plans)
}

async fn rollback(
    api: &MarathonClient,
    app: &str,
    to: Option<String>,
    force: &mut bool,
) -> anyhow::Result<DeploymentRequest> {
    // Not from the app, which is gone while its removal is in progress.
    let id = format!("/{}", app.trim_matches('/'));
    let running = api
        .deployments()
        .await?
        .into_iter()
        .find(|it| it.affected_apps.contains(&id));
    let version = match (to, running) {
        (Some(version), _) => match version.parse() {
            Ok(n) => api
                .versions(app)
                .await?
                .into_iter()
                .nth(n)
                .with_context(|| {
                    format!("{app} has no version {n}; see 'regency service versions {app} --diff'")
                })?,
            Err(_) => version,
        },
        (None, Some(running)) => {
            // Undoing it would return to the version before, which may be as broken.
            let alone = if running.affected_apps.len() == 1 {
                api.app(app).await.ok()
            } else {
                None
            };
            let condition = alone
                .map(|it| it.condition)
                .filter(|it| it.serving > 0 && it.up_to_date == 0);
            let serving = condition.and_then(|it| it.rollback_version);
            // On a deployment, `force` would cancel it and leave the app as it is.
            *force = serving.is_some();
            let Some(version) = serving else {
                return Ok(DeploymentRequest::new(
                    Method::DELETE,
                    format!("/v2/deployments/{}", running.id),
                    Value::Null,
                ));
            };
            version
        }
        (None, None) => {
            // Masters of earlier releases name none.
            let previous = api.versions(app).await?.into_iter().nth(1);
            let named = api.app(app).await?.condition.rollback_version;
            named
                .or(previous)
                .with_context(|| format!("{app} has no earlier version"))?
        }
    };
    writeln!(std::io::stderr(), "returning to version {version}")?;
    Ok(DeploymentRequest::new(
        Method::PUT,
        app_path(app),
        json!({"version": version}),
    ))
}

/// Starts the changes, unless one would be refused, and waits for them. `outcome` is the word for their success.
async fn deploy(
    changes: &[DeploymentRequest],
    flags: &DeployFlags,
    outcome: &str,
) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&flags.common.masters).await?;
    for change in changes
        .iter()
        .filter(|it| it.replaces_group() || changes.len() > 1)
    {
        let deleted = api.dry_run(change, flags.force).await?;
        if !deleted.is_empty() {
            let more = if deleted.len() > DELETIONS_LISTED_MAX {
                ", …"
            } else {
                ""
            };
            let named = deleted[..deleted.len().min(DELETIONS_LISTED_MAX)].join(", ");
            let n = deleted.len();
            writeln!(
                std::io::stderr(),
                "deleting {n} app(s) that the group leaves out, with their volumes: {named}{more}"
            )?;
        }
    }
    let mut started = Vec::new();
    for change in changes {
        started.push((change, api.change(change, flags.force).await?));
    }
    let deadline = tokio::time::Instant::now().checked_add(flags.timeout);
    for (change, begun) in started {
        if !flags.detach {
            let left = deadline.map_or(flags.timeout, |it| {
                it.duration_since(tokio::time::Instant::now())
            });
            let followed =
                tokio::time::timeout(left, progress::wait_for_completion(&api, change, &begun))
                    .await;
            let followed = followed.ok().with_context(|| {
                let waited = humantime::format_duration(flags.timeout);
                format!("the deployment is still in progress after {waited}; 'regency service status APP' says why, and 'regency service rollback APP' undoes it")
            })?;
            if let Some(FailingVersion { task, .. }) =
                followed.as_ref().err().and_then(|it| it.downcast_ref())
            {
                logs::show_end_of_stderr(&flags.common.masters, task).await?;
            }
            followed?;
            if outcome == "deployed"
                && let Some(remark) = api.remark(&begun.deployment_id).await
            {
                writeln!(std::io::stderr(), "{remark}")?;
            }
        }
        let (id, version) = (&begun.deployment_id, &begun.version);
        match (flags.common.json, flags.detach) {
            (true, _) => print(serde_json::to_string(&begun)?),
            (false, true) => print(format!("deployment {id} started, version {version}")),
            (false, false) => print(format!("{outcome}, version {version}")),
        }?;
    }
    Ok(())
}
