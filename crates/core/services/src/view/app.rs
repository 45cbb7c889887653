//! The JSON of apps in `/v2/apps`, with `embed` options and list filters.

use std::sync::Arc;

use regency_types::{TaskState, WallTime};
use serde_json::{Value, json};

use super::bodies::{AppDefinition, AppStatus, DeploymentId, ReadinessResult, VersionInfo};
use super::condition::condition;
use super::{LabelSelector, task};
use crate::app::fields::ADDED_FIELDS;
use crate::{Catalog, Counts, Definition, Instance, PathId, Rights, Service};

/// The optional parts of an app's JSON, beside its counts and deployments.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Embed {
    /// `tasks`.
    pub tasks: bool,
    /// `readinessCheckResults`.
    pub readiness: bool,
    /// `lastTaskFailure`.
    pub last_failure: bool,
    /// `taskStats`, if set. The value is the current time, from which the ages of tasks are computed.
    pub stats: Option<WallTime>,
    /// If set, the JSON includes `condition`, Regency's own report on the app's state. The value is the current time,
    /// for which that report is computed.
    ///
    /// Marathon's clients never request `condition`. A client that does is therefore also sent the other fields that
    /// Marathon lacks.
    pub condition: Option<WallTime>,
}

impl Embed {
    /// Reads `embed` parameters. Clients mix the prefixes `app.`, `apps.` and `group.apps.`, so all are alike.
    pub fn from_parameters<'a>(parameters: impl Iterator<Item = &'a str>, now: WallTime) -> Self {
        let names: Vec<&str> = parameters.filter_map(|it| it.rsplit('.').next()).collect();
        let has = |name| names.contains(&name);
        Self {
            tasks: has("tasks") || has("failures"),
            readiness: has("readiness"),
            last_failure: has("lastTaskFailure") || has("failures"),
            stats: has("taskStats").then_some(now),
            condition: has("condition").then_some(now),
        }
    }
}

/// The filter of an app listing.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// The group that they lie in.
    pub group: Option<PathId>,
    /// A part of the id, in any case.
    pub id: Option<String>,
    /// A part of the command, in any case.
    pub cmd: Option<String>,
    /// The selector that the apps' labels must match.
    pub labels: LabelSelector,
    /// The application that they belong to.
    pub application: Option<String>,
}

impl Filter {
    fn admits(&self, Definition { app, .. }: &Definition) -> bool {
        let has = |text: &str, part: &Option<String>| {
            part.as_ref()
                .is_none_or(|part| text.to_lowercase().contains(&part.to_lowercase()))
        };
        self.group
            .as_ref()
            .is_none_or(|group| app.id.is_within(group))
            && has(app.id.as_str(), &self.id)
            && has(app.cmd.as_deref().unwrap_or_default(), &self.cmd)
            && self.labels.matches(&app.labels)
            && (self.application.is_none() || self.application == app.application)
    }
}

/// A JSON array of apps. Load balancers read it at every event, so only apps that changed are encoded again.
#[must_use]
pub fn list(catalog: &Catalog, rights: &dyn Rights, filter: &Filter, embed: Embed) -> String {
    // Each combination of these three options has its own slot in an app's cache.
    let slot = usize::from(embed.tasks)
        + 2 * usize::from(embed.readiness)
        + 4 * usize::from(embed.last_failure);
    let apps = catalog.apps(rights).filter(|(_, it)| filter.admits(it));
    let pieces = apps.map(|(service, definition)| {
        let encode = || Arc::from(status(catalog, service, definition, embed).to_string());
        let depends_on_time = embed.stats.is_some() || embed.condition.is_some();
        if depends_on_time {
            encode()
        } else {
            Arc::clone(service.cache.json[slot].get_or_init(encode))
        }
    });
    format!("[{}]", pieces.collect::<Vec<_>>().join(","))
}

/// One version of an app.
#[must_use]
pub fn definition(definition: &Definition) -> Value {
    without_added_fields(json!(definition_body(definition)))
}

fn definition_body(definition: &Definition) -> AppDefinition<'_> {
    AppDefinition {
        app: &definition.app,
        version: definition.version,
        version_info: VersionInfo {
            last_scaling_at: definition.version,
            last_config_change_at: definition.config,
        },
    }
}

/// Removes the fields that Marathon lacks. With one of them, Marathon's Python client fails to list any app.
fn without_added_fields(mut app: Value) -> Value {
    if let Some(fields) = app.as_object_mut() {
        for field in &ADDED_FIELDS {
            fields.remove(field.name);
        }
    }
    app
}

/// An app's definition with its task counts, its deployment, and the parts that `embed` selects.
#[must_use]
pub fn status(catalog: &Catalog, service: &Service, newest: &Definition, embed: Embed) -> Value {
    let counts = service.counts();
    let body = AppStatus {
        definition: definition_body(newest),
        tasks_staged: counts.staged,
        tasks_running: counts.running,
        tasks_healthy: counts.healthy,
        tasks_unhealthy: counts.unhealthy,
        deployments: service
            .deployment
            .iter()
            .map(|id| DeploymentId { id: id.into() })
            .collect(),
        tasks: embed.tasks.then(|| task::app_tasks(service).collect()),
        readiness_check_results: embed.readiness.then(|| readiness(service)),
        last_task_failure: embed
            .last_failure
            .then(|| task::last_failure(service))
            .flatten(),
        task_stats: embed.stats.map(|now| stats(service, newest, now)),
        condition: embed
            .condition
            .map(|now| condition(catalog, service, newest, now)),
    };
    let wants_added_fields = embed.condition.is_some();
    if wants_added_fields {
        json!(body)
    } else {
        without_added_fields(json!(body))
    }
}

/// The app that a deployment created, as the answer to its request.
#[must_use]
pub fn created(catalog: &Catalog, deployment: &crate::Deployment) -> Option<Value> {
    let id = &deployment.changes.first()?.app;
    let definition = catalog.services.get(id)?.version(deployment.version)?;
    let without_instances = Service {
        deployment: Some(deployment.id.clone()),
        ..Service::new(id.clone())
    };
    Some(status(
        catalog,
        &without_instances,
        definition,
        Embed {
            tasks: true,
            ..Embed::default()
        },
    ))
}

/// During a deployment, a result for every instance. Old ones too: Traefik takes a young task without a
/// result out of rotation (`pkg/provider/marathon/readiness.go`).
pub(super) fn readiness(service: &Service) -> Vec<ReadinessResult<'_>> {
    let definition = service
        .definition()
        .filter(|_| service.deployment.is_some());
    let Some(check) = definition.and_then(|it| it.app.readiness_checks.first()) else {
        return Vec::new();
    };
    service
        .instances()
        .map(|it| ReadinessResult {
            name: check.name.as_str().into(),
            task_id: it.id().as_str().into(),
            ready: it.ready,
        })
        .collect()
}

/// Marathon's `taskStats`: the counts and ages of an app's instances, in four overlapping groups.
fn stats(service: &Service, newest: &Definition, now: WallTime) -> Value {
    let mut json = json!({});
    let mut add_group = |name: &str, belongs: &dyn Fn(&Instance) -> bool| {
        let members: Vec<_> = service.instances().filter(|it| belongs(it)).collect();
        if !members.is_empty() {
            json[name]["stats"] = group_stats(&members, now);
        }
    };
    add_group("totalSummary", &|_| true);
    add_group("startedAfterLastScaling", &|it| {
        it.version() == newest.version
    });
    add_group("withLatestConfig", &|it| it.runs_config_of(newest));
    add_group("withOutdatedConfig", &|it| !it.runs_config_of(newest));
    json
}

fn group_stats(members: &[&Arc<Instance>], now: WallTime) -> Value {
    let Counts {
        staged,
        running,
        healthy,
        unhealthy,
        ..
    } = Counts::from_instances(members.iter().copied(), None);
    let mut stats = json!({});
    stats["counts"] =
        json!({"staged": staged, "running": running, "healthy": healthy, "unhealthy": unhealthy});
    let started = members
        .iter()
        .filter_map(|it| it.time_of_state(TaskState::Running));
    let mut ages: Vec<f64> = started
        .map(|at| now.0.saturating_sub(at.0) as f64 / 1000.0)
        .collect();
    ages.sort_by(f64::total_cmp);
    if let Some(median) = ages.get(ages.len() / 2) {
        let average = ages.iter().sum::<f64>() / ages.len() as f64;
        stats["lifeTime"] = json!({"averageSeconds": average, "medianSeconds": median});
    }
    stats
}
