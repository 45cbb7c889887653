//! The `regency service status` command: summary, instances, failures and version history of one app.

use std::collections::BTreeSet;

use regency_api::plan::AppVersion;
use regency_api::routes::AUTOSCALE;
use regency_api::scaling::AutoscaleStatus;
use regency_services::view::bodies::{AppTask, DeploymentStatus};
use serde::Deserialize;
use serde_json::{Value, json};

use super::api::{MarathonClient, app_path, v2_path};
use super::app::App;
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::definitions::ApiRefusal;
use crate::commands::execute::print;
use crate::commands::table::{table, unwrapped_table};
use crate::commands::terminal::{agent_name, deployment_name};

/// Maximum number of versions that are printed; `regency service versions` lists all.
const VERSIONS_MAX: usize = 5;

/// JSON pointers to the wanted part of a response.
const WHOLE_BODY: &str = "";
const APP_FIELD: &str = "/app";

/// The part of an app's definition that the history shows.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct VersionSummary {
    version: String,
    instances: u32,
    cmd: Option<String>,
    args: Vec<String>,
    container: Option<ContainerSummary>,
}

#[derive(Debug, Deserialize)]
struct ContainerSummary {
    docker: Option<DockerSummary>,
}

#[derive(Debug, Deserialize)]
struct DockerSummary {
    image: String,
}

/// Prints the status of the app `id`, or else of the group or deployment with that id.
pub(super) async fn show(common: &QueryFlags, id: &str) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&common.masters).await?;
    let path = app_path(id) + "?embed=app.condition";
    match api.get::<Value>(&path, APP_FIELD).await {
        Ok(json) => show_app(common, &api, id, json).await,
        Err(error) if ApiRefusal::unknown_app(&error).is_some() && api.is_group(id).await? => {
            super::list::show(common, Some(id), None).await
        }
        Err(app_error) => match api
            .get::<Value>(&v2_path("deployments", id), WHOLE_BODY)
            .await
        {
            Ok(deployment) if deployment.is_object() => show_deployment(common, deployment),
            _ => Err(app_error),
        },
    }
}

fn show_deployment(common: &QueryFlags, deployment: Value) -> anyhow::Result<()> {
    print(if common.json {
        json!({"deployment": deployment}).to_string()
    } else {
        deployment_table(&DeploymentStatus::deserialize(deployment)?)
    })
}

async fn show_app(
    common: &QueryFlags,
    api: &MarathonClient,
    id: &str,
    json: Value,
) -> anyhow::Result<()> {
    let mut reasons = api.wait_reasons().await?;
    let app = App::deserialize(&json)?;
    let waiting = reasons.remove(&app.id).or(app.condition.obstacle.clone());
    let mut versions = Vec::new();
    for version in api.versions(id).await?.iter().take(VERSIONS_MAX) {
        let path = format!("{}/versions/{version}", app_path(id));
        versions.push(api.get::<Value>(&path, WHOLE_BODY).await?);
    }
    let autoscale: Option<AutoscaleStatus> = match app.autoscale {
        Some(_) => Some(
            api.get(&format!("{AUTOSCALE}{}", app.id), WHOLE_BODY)
                .await?,
        ),
        None => None,
    };
    if common.json {
        return print(
            json!({"app": json, "waiting": waiting, "versions": versions, "autoscale": autoscale}),
        );
    }
    // This history has the numbers of the versions, such as `v3`.
    let numbered = api.history(&app).await?;
    let versions: Vec<VersionSummary> = serde_json::from_value(versions.into())?;
    let mut sections = vec![summary_table(&app, &json, waiting)];
    if !app.tasks.is_empty() {
        sections.push(instances_table(&app, &numbered));
    }
    if let Some(autoscale) = &autoscale {
        sections.push(super::autoscale::report(autoscale));
    }
    if !app.condition.warnings.is_empty() {
        let rows = app
            .condition
            .warnings
            .iter()
            .map(|text| [with_cluster_flag(text)]);
        sections.push(table(["WARNINGS"], rows));
    }
    sections.extend(failures_table(&app));
    sections.push(versions_table(&versions, &numbered));
    print(sections.join("\n\n"))
}

fn deployment_table(status: &DeploymentStatus<'_>) -> String {
    let step = format!(
        "in progress, step {} of {}",
        status.current_step, status.total_steps
    );
    let rows = [
        ["status", status.result.as_deref().unwrap_or(&step)],
        ["started", &status.version.to_string()],
        ["apps", &status.affected_apps.join(", ")],
    ];
    let id = deployment_name(&status.id);
    table(
        ["deployment", id],
        rows.into_iter().map(|row| row.map(str::to_owned)),
    )
}

fn summary_table(app: &App, definition: &Value, waiting: Option<String>) -> String {
    let condition = &app.condition;
    let mut serving = format!("{} of {}", condition.serving, app.instances);
    if app.every_agent {
        serving += ", one on every agent";
    }
    if condition.up_to_date < condition.serving {
        serving += &format!(", {} of the newest version", condition.up_to_date);
    }
    let failures = (condition.failure_count > 0).then(|| {
        with_cluster_flag(format!(
            "{}; 'regency service logs {}' shows the output",
            condition.failure_count, app.id
        ))
    });
    let rows = [
        ("status", Some(condition.status.to_string())),
        ("serving", Some(serving)),
        (
            "deployment",
            app.deployments
                .first()
                .map(|it| deployment_name(&it.id).to_owned()),
        ),
        ("last upgrade", condition.rollback_reason.clone()),
        // A gate is what holds up a rollout, such as a dependency.
        ("gate", app.gate_name().map(str::to_owned)),
        ("waiting", waiting.map(with_cluster_flag)),
        ("failures", failures),
    ];
    let rows = rows
        .into_iter()
        .filter_map(|(name, text)| Some((name, text?)))
        .chain(super::parts::rows(definition))
        .map(|(name, text)| [name.to_owned(), text]);
    table(["app", &app.id], rows)
}

fn instances_table(app: &App, numbered: &[AppVersion]) -> String {
    let serving: BTreeSet<_> = app.condition.serving_tasks.iter().collect();
    let state = |task: &AppTask<'_>| match &*task.state {
        // The API lists a persistent volume without a running instance as a finished task.
        "TASK_FINISHED" => "idle volume".to_owned(),
        _ if serving.contains(&task.id) => "serving".to_owned(),
        _ if task.health_check_results.iter().any(|it| !it.alive) => "unhealthy".to_owned(),
        "TASK_RUNNING" => "starting".to_owned(),
        other => other.trim_start_matches("TASK_").to_lowercase(),
    };
    let rows = app.tasks.iter().map(|task| {
        let version = task.version.to_string();
        let ports: Vec<_> = task.ports.iter().map(u16::to_string).collect();
        [
            task.short_id().to_owned(),
            state(task),
            format!("{} ({})", task.host, agent_name(&task.slave_id)),
            ports.join(","),
            numbered
                .iter()
                .find(|it| it.version == version)
                .map_or(version, |it| format!("v{}", it.number)),
        ]
    });
    unwrapped_table(["instance", "state", "host", "ports", "started as"], rows)
}

fn failures_table(app: &App) -> Option<String> {
    let all = match (
        &app.condition.failures[..],
        &app.condition.last_failures[..],
    ) {
        ([], []) => std::slice::from_ref(app.last_task_failure.as_ref()?),
        ([], of_any_version) => of_any_version,
        (of_newest_version, _) => of_newest_version,
    };
    let rows = all.iter().map(|failure| {
        [
            failure.timestamp.clone().unwrap_or_default(),
            failure.host.to_string(),
            failure.cause().to_owned(),
        ]
    });
    Some(table(["failed at", "host", "cause"], rows))
}

/// The table of an app's definitions, newest first.
fn versions_table(versions: &[VersionSummary], numbered: &[AppVersion]) -> String {
    let rows = versions.iter().enumerate().map(|(n, definition)| {
        let version = definition.version.as_str();
        let version = numbered
            .iter()
            .find(|it| it.version == version)
            .map_or_else(|| version.to_owned(), AppVersion::name);
        let docker = definition
            .container
            .as_ref()
            .and_then(|it| it.docker.as_ref());
        let runs = definition.cmd.as_ref().or(docker.map(|it| &it.image));
        [
            format!("{version}{}", if n == 0 { " (current)" } else { "" }),
            definition.instances.to_string(),
            match runs.or(definition.args.first()).map_or("", String::as_str) {
                long if long.chars().count() > 50 => format!("{long:.49}…"),
                short => short.to_owned(),
            },
        ]
    });
    table(["version", "instances", "runs"], rows)
}
