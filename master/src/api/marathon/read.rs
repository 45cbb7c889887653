//! Reads of the Marathon API: apps, tasks, groups, deployments and server info. Every master serves them from its own
//! state.
//!
//! The *catalog* has the apps and deployments of that state. The parameter `embed` selects optional parts of a
//! response.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use regency_services::app::SERVICE_PORTS;
use regency_services::view::app::{Embed, Filter};
use regency_services::{Catalog, Error, PathId, Rights as _, Version, view};
use regency_tls::Mode;
use regency_workload::framework;
use serde_json::{Value, json};

use super::{RequestContext, WorkloadError, reply};
use crate::api::{spawn_on_read_pool, text};

/// The release whose API this is. Clients choose their features by it.
const MARATHON_VERSION: &str = "1.11.0";

#[derive(Debug)]
pub(in crate::api) enum ReadRequest {
    /// All, or those of a group.
    Apps(Option<PathId>),
    App(PathId),
    AppVersions(PathId),
    AppAtVersion(PathId, Version),
    /// The tasks of all apps at and below a path.
    TasksWithin(PathId),
    /// The tasks of one app, which must exist.
    TasksOfApp(PathId),
    Group(PathId),
    GroupVersions(PathId),
    GroupAtVersion(PathId, Version),
    Deployments,
    Deployment(String),
    Info,
    Leader,
}

pub(in crate::api) async fn answer(
    request: ReadRequest,
    context: RequestContext,
) -> Result<Response, WorkloadError> {
    context.read_barrier().await?;
    Ok(spawn_on_read_pool(move || build_response(&context, &context.catalog(), request)).await??)
}

fn build_response(
    context: &RequestContext,
    catalog: &Catalog,
    request: ReadRequest,
) -> Result<Response, Error> {
    let RequestContext {
        cx,
        rights,
        parameters,
        ..
    } = context;
    let embed = Embed::from_parameters(parameters.all("embed"), cx.clock.wall());
    let body = match request {
        ReadRequest::Apps(group) => return apps_response(context, catalog, group, embed),
        ReadRequest::App(id) => {
            let app = app_status(context, catalog, &id, embed)?;
            json!({"app": app})
        }
        ReadRequest::AppVersions(id) => {
            let (service, _) = catalog.app(&id, rights)?;
            // An old version may have another user. It is not listed for those who could not read it.
            let versions = service
                .versions()
                .filter(|it| catalog.app_version(&id, it.version, rights).is_ok());
            json!({"versions": versions.map(|definition| definition.version).collect::<Vec<_>>()})
        }
        ReadRequest::AppAtVersion(id, version) => {
            view::app::definition(catalog.app_version(&id, version, rights)?)
        }
        ReadRequest::TasksWithin(path) => return tasks_response(context, catalog, &path),
        ReadRequest::TasksOfApp(id) => {
            catalog.app(&id, rights)?;
            return tasks_response(context, catalog, &id);
        }
        ReadRequest::Group(id) => return group_response(context, catalog, &id, embed),
        ReadRequest::GroupVersions(id) => json!(view::group::versions(catalog, &id, rights)?),
        ReadRequest::GroupAtVersion(id, version) => view::group::at(catalog, &id, version, rights)?,
        ReadRequest::Deployments => catalog
            .deployments(rights)
            .iter()
            .map(|deployment| view::deployment::status(catalog, deployment))
            .collect(),
        ReadRequest::Deployment(id) => {
            view::deployment::status(catalog, catalog.deployment(&id, rights)?)
        }
        ReadRequest::Info => server_info(context, catalog),
        ReadRequest::Leader => json!({"leader": leader_address(context)}),
    };
    Ok(reply::json(StatusCode::OK, body))
}

fn apps_response(
    context: &RequestContext,
    catalog: &Catalog,
    group: Option<PathId>,
    embed: Embed,
) -> Result<Response, Error> {
    let parameters = &context.parameters;
    // The response to `/v2/apps/GROUP/*` has its apps under the key `*`.
    let key = if group.is_some() { "*" } else { "apps" };
    let labels = parameters.text("label").unwrap_or_default().parse()?;
    let filter = Filter {
        group,
        id: parameters.text("id"),
        cmd: parameters.text("cmd"),
        labels,
        application: parameters.text("application"),
    };
    let apps = view::app::list(catalog, &context.rights, &filter, embed);
    Ok(reply::json(
        StatusCode::OK,
        format_args!("{{\"{key}\":{apps}}}"),
    ))
}

fn app_status(
    context: &RequestContext,
    catalog: &Catalog,
    id: &PathId,
    embed: Embed,
) -> Result<Value, Error> {
    let rights = &context.rights;
    let (service, definition) = catalog.app(id, rights)?;
    // A single app always comes with its tasks and last failure, whatever `embed` says.
    let mut app = view::app::status(
        catalog,
        service,
        definition,
        Embed {
            tasks: true,
            last_failure: true,
            ..embed
        },
    );
    if let Some(condition) = app.get_mut("condition") {
        condition["warnings"] = catalog.warnings(definition, rights).into();
    }
    Ok(app)
}

/// Responds with the group `id`. If there is no such group and `id` is `GROUP/apps`, lists the apps of GROUP (`ListApps`
/// of Marathon's `GroupsResource`).
fn group_response(
    context: &RequestContext,
    catalog: &Catalog,
    id: &PathId,
    embed: Embed,
) -> Result<Response, Error> {
    let rights = &context.rights;
    let error = match view::group::status(catalog, id, rights, embed) {
        Ok(status) => return Ok(reply::json(StatusCode::OK, status)),
        Err(error) => error,
    };
    let Some(parent) = id.as_str().strip_suffix("/apps") else {
        return Err(error);
    };
    let group =
        PathId::new(&format!("{parent}/")).map_err(|error| Error::Parameter(error.to_string()))?;
    // Called only to fail if there is no such group.
    view::group::versions(catalog, &group, rights)?;
    let filter = Filter {
        group: Some(group),
        ..Filter::default()
    };
    let apps = view::app::list(catalog, rights, &filter, embed);
    Ok(reply::json(StatusCode::OK, apps))
}

fn tasks_response(
    context: &RequestContext,
    catalog: &Catalog,
    path: &PathId,
) -> Result<Response, Error> {
    let apps = catalog
        .apps(&context.rights)
        .filter(|(service, _)| service.id.is_within(path));
    let wants_text = context
        .header("accept")
        .is_some_and(|accept| accept.starts_with("text/plain"));
    if wants_text {
        let lines: String = apps
            .map(|(service, definition)| view::task::endpoints(service, definition))
            .collect();
        return Ok(text(StatusCode::OK, lines));
    }
    let states = requested_task_states(context)?;
    let all_tasks = apps.flat_map(|(service, _)| view::task::app_tasks(service));
    let matching_tasks = all_tasks
        .filter(|task| states.is_empty() || states.iter().any(|state| task["state"] == *state));
    let tasks: Vec<String> = matching_tasks.map(|task| task.to_string()).collect();
    Ok(reply::json(
        StatusCode::OK,
        format_args!("{{\"tasks\":[{}]}}", tasks.join(",")),
    ))
}

/// The states that the parameter `status` selects; empty for all.
fn requested_task_states(context: &RequestContext) -> Result<Vec<&'static str>, Error> {
    let mut states = Vec::new();
    for status in context.parameters.all("status") {
        match status.to_lowercase().as_str() {
            "" => {}
            "running" => states.push("TASK_RUNNING"),
            "staging" => states.extend(["TASK_STAGING", "TASK_STARTING"]),
            _ => {
                return Err(Error::Parameter(format!(
                    "'status' is '{status}'; expected running or staging"
                )));
            }
        }
    }
    Ok(states)
}

fn leader_address(context: &RequestContext) -> Option<String> {
    let leadership = context.cx.consensus.leadership().borrow().clone();
    leadership.leader.map(|leader| leader.http)
}

fn server_info(context: &RequestContext, catalog: &Catalog) -> Value {
    let cx = &context.cx;
    let scheme = if cx.tls.mode() == Mode::Off {
        "http"
    } else {
        "https"
    };
    let ui_url = leader_address(context).map(|address| format!("{scheme}://{address}/"));
    let mut info = json!({
        "name": framework::SERVICES.name,
        "version": MARATHON_VERSION,
        "buildref": format!("regency {}", cx.identity.version),
        "elected": cx.serving_leader().is_some(),
        "leader": leader_address(context),
        "frameworkId": framework::SERVICES.id(&cx.consensus.state().get().state),
        "marathon_config": {
            "framework_name": framework::SERVICES.name,
            "checkpoint": true,
            "ha": true,
            "failover_timeout": framework::FAILOVER_TIMEOUT_SECS,
            "features": ["gpu_resources", "task_killing"],
            "hostname": cx.identity.hostname,
            "local_port_min": SERVICE_PORTS.start(),
            "local_port_max": SERVICE_PORTS.end(),
            "master": leader_address(context),
            "mesos_leader_ui_url": ui_url,
            "webui_url": ui_url,
            "mesos_role": cx.services.flags.service_role,
            "mesos_user": framework::USER,
        },
        "zookeeper_config": {"zk_max_versions": cx.services.flags.service_versions_kept},
        "http_config": {"http_port": cx.identity.port},
    });
    // `setAside` lists the apps on which the engine failed, and unreadable documents. It is sent only on request,
    // because the Python client fails on keys that it does not know.
    let wants_set_aside = context
        .parameters
        .all("embed")
        .any(|value| value == "setAside");
    if wants_set_aside && context.rights.may_view(None) {
        let report = cx.services.last_round.borrow().clone().unwrap_or_default();
        let failed = report
            .set_aside
            .iter()
            .map(|app| (app.as_str(), "the engine failed on it; see the log"));
        let unreadable = catalog
            .unreadable()
            .map(|(key, error)| (key.as_str(), error.as_str()));
        info["setAside"] = json!(failed.chain(unreadable).collect::<BTreeMap<_, _>>());
    }
    info
}
