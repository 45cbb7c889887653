//! The routes of Marathon's `/v2`.
//!
//! Each route begins with `METHOD PATH ID`, where the id names its function in generated clients.

use regency_api::endpoints::EndpointList;
use regency_api::plan::{ChangePlan, VersionList};
use regency_api::scaling::AutoscaleStatus;
use regency_api::volumes::VolumeList;
use regency_services::app::App;
use regency_services::request::{PrunedApps, Request, TaskSelection};
use regency_services::view::bodies::{
    AppDefinition, AppGroup, AppStatus, AppTask, DeploymentResult, DeploymentStatus,
    DeploymentStep, QueueItem,
};
use regency_services::{Error, PathId, Version};
use schemars::JsonSchema;
use serde_json::json;

use super::table::RouteEffect::Action;
use super::table::{Route, RouteTable, TEXT};
use crate::access::route::RouteAccess::{Endpoints, Workload};
use crate::api::marathon::read::{self, ReadRequest};
use crate::api::marathon::{self, events, queue, write};
use crate::api::workload::RequestContext;
use crate::api::{endpoints, scaling, versions, volumes};

pub(super) fn add_routes(api: &mut RouteTable) {
    add_app_routes(api);
    add_group_routes(api);
    add_deployment_routes(api);
    add_volume_routes(api);
}

/// The definition of a group, or a change of it.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
#[expect(dead_code, reason = "such a body is read field by field")]
struct Group {
    id: Option<String>,
    apps: Option<Vec<App>>,
    groups: Option<Vec<Group>>,
    dependencies: Option<Vec<String>>,
    enforce_role: Option<bool>,
    /// Multiplies the instances of all its apps.
    scale_by: Option<f64>,
    /// Returns to this version.
    version: Option<Version>,
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "such a body is read field by field")]
struct TaskIds {
    ids: Vec<String>,
}

/// The result of a write with `dryRun`.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "its parts are encoded separately")]
struct DryRun {
    steps: Vec<DeploymentStep<'static>>,
    #[schemars(skip_serializing_if = "Option::is_none")]
    plan: Option<Vec<ChangePlan>>,
}

impl Route {
    /// Sets a handler that answers the read which `parse` takes from the request.
    fn reads(&mut self, parse: fn(&RequestContext) -> Result<ReadRequest, Error>) -> &mut Self {
        self.handler(move |request| async move { read::answer(parse(&request)?, request).await })
    }

    /// Sets a handler that commits the write which `parse` takes from the request.
    fn writes(&mut self, parse: fn(&RequestContext) -> Result<Request, Error>) -> &mut Self {
        self.handler(move |request| async move { write::answer(parse(&request)?, request).await })
    }

    fn accepts_embed(&mut self) -> &mut Self {
        self.query::<Vec<String>>(
            "embed",
            "`apps.` and tasks, readiness, lastTaskFailure, taskStats or condition.",
        )
    }

    fn accepts_force(&mut self) -> &mut Self {
        self.query::<bool>("force", "Override deployments in progress.")
    }

    fn accepts_if_version(&mut self) -> &mut Self {
        self.query::<u32>(
            "ifVersion",
            "Refuse with 409 unless the app's newest version has this number; 0 for a new app.",
        )
    }

    fn accepts_if_versions(&mut self) -> &mut Self {
        self.query::<Vec<String>>(
            "ifVersion",
            "`APP=NUMBER`: refuse with 409 unless that app's newest version has this number.",
        )
    }

    fn accepts_if_application(&mut self) -> &mut Self {
        self.query::<String>(
            "ifApplication",
            "Refuse with 409 to change or remove an app of another application.",
        )
    }

    pub(super) fn accepts_if_last_apply(&mut self) -> &mut Self {
        self.query::<String>(
            "ifLastApply",
            "`APPLICATION@VERSION`: refuse with 409 if its apps were applied again after the deployment with that version.",
        )
    }

    fn accepts_keep_traffic(&mut self) -> &mut Self {
        self.query::<bool>(
            "keepTraffic",
            "Refuse a label that costs a route, and the loss of a port in use.",
        )
    }

    fn accepts_dry_run(&mut self) -> &mut Self {
        self.query::<bool>("dryRun", "Change nothing, and return the steps.")
            .query::<bool>(
                "plan",
                "With dryRun, also return the changed fields, and whether it fits.",
            )
            .returns::<DryRun>(200)
    }

    /// Declares the parameters and responses of a write that returns its deployment.
    fn starts_deployment(&mut self) -> &mut Self {
        self.returns::<DeploymentResult<'_>>(200)
            .accepts_force()
            .accepts_dry_run()
            .accepts_keep_traffic()
            .query::<bool>(
                "warnings",
                "Also return the upstreams that lead nowhere, and the labels without effect.",
            )
    }

    fn accepts_partial_update(&mut self) -> &mut Self {
        self.query::<bool>(
            "partialUpdate",
            "With false, fields that are left out get their defaults.",
        )
    }

    fn kills_tasks(&mut self) -> &mut Self {
        self.accepts_force()
            .query::<bool>("scale", "Do not replace the instances.")
            .query::<bool>("wipe", "Destroy their persistent volumes.")
            .returns::<DeploymentResult<'_>>(200)
            .accepts_dry_run()
    }

    fn lists_tasks(&mut self) -> &mut Self {
        self.query::<Vec<String>>("status", "running or staging.")
            .returns_field::<Vec<AppTask<'_>>>("tasks")
            .returns_media(200, TEXT)
    }
}

fn add_app_routes(api: &mut RouteTable) {
    api.section(
        "apps",
        Workload,
        "Services, with the API of Marathon. An id may contain slashes.",
    );
    api.add("GET /v2/apps list_apps", "List apps")
        .reads(|_| Ok(ReadRequest::Apps(None)))
        .accepts_embed()
        .query::<String>("id", "A part of the id.")
        .query::<String>("cmd", "A part of the command.")
        .query::<String>("label", "A selector of labels.")
        .query::<String>("application", "Only those of this application.")
        .returns_field::<Vec<AppStatus<'_>>>("apps");
    api.add("POST /v2/apps create_app", "Create an app")
        .writes(|request| Ok(Request::CreateApp(request.json()?)))
        .takes::<App>()
        .accepts_force()
        .accepts_dry_run()
        .returns::<AppStatus<'_>>(201);
    api.add("PUT /v2/apps put_apps", "Create or change apps")
        .writes(|request| Ok(Request::UpdateApps(request.json()?, request.update_mode()?)))
        .takes::<Vec<App>>()
        .accepts_if_versions()
        .accepts_if_application()
        .starts_deployment()
        .accepts_partial_update();
    api.add("PATCH /v2/apps patch_apps", "Change apps")
        .writes(|request| Ok(Request::UpdateApps(request.json()?, request.update_mode()?)))
        .takes::<Vec<App>>()
        .example(json!([{"id": "{app}", "instances": 2}]))
        .starts_deployment();
    api.add(
        "GET /v2/apps/{*app} get_app",
        "Get an app, or with `GROUP/*` those of a group",
    )
    .reads(|request| {
        request.app_or_wildcard(ReadRequest::App, |group| ReadRequest::Apps(Some(group)))
    })
    .accepts_embed()
    .returns_field::<AppStatus<'_>>("app")
    .returns_field::<Vec<AppStatus<'_>>>("*");
    api.add(
        "PUT /v2/apps/{*app} put_app",
        "Create or change an app; `version` alone rolls it back",
    )
    .writes(|request| {
        Ok(Request::UpdateApp(
            request.app_id()?,
            request.json()?,
            request.update_mode()?,
        ))
    })
    .takes::<App>()
    .accepts_if_version()
    .accepts_if_application()
    .starts_deployment()
    .accepts_partial_update()
    .returns::<DeploymentResult<'_>>(201);
    api.add("PATCH /v2/apps/{*app} patch_app", "Change or scale an app")
        .writes(|request| {
            Ok(Request::UpdateApp(
                request.app_id()?,
                request.json()?,
                request.update_mode()?,
            ))
        })
        .takes::<App>()
        .accepts_if_version()
        .starts_deployment();
    api.add("DELETE /v2/apps/{*app} delete_app", "Remove an app")
        .writes(|request| Ok(Request::DeleteApp(request.app_id()?)))
        .accepts_if_version()
        .starts_deployment();
    api.add(
        "POST /regency/prune prune_apps",
        "Remove apps of an application, and keep their volumes",
    )
    .writes(|request| Ok(Request::Prune(request.typed_body()?)))
    .example(json!({"application": "site", "apps": ["{app}"]}))
    .takes::<PrunedApps>()
    .accepts_if_last_apply()
    .starts_deployment();
    api.add(
        "POST /v2/apps/{*app}/restart restart_app",
        "Replace all instances",
    )
    .writes(|request| Ok(Request::RestartApp(request.app_id()?)))
    .accepts_if_version()
    .starts_deployment();
    api.add(
        "GET /v2/apps/{*app}/versions list_app_versions",
        "List versions",
    )
    .reads(|request| Ok(ReadRequest::AppVersions(request.app_id()?)))
    .returns_field::<Vec<Version>>("versions");
    api.add(
        "GET /v2/apps/{*app}/versions/{version} get_app_version",
        "Get a version",
    )
    .reads(|request| {
        Ok(ReadRequest::AppAtVersion(
            request.app_id()?,
            request.version()?,
        ))
    })
    .returns::<AppDefinition<'_>>(200);
    api.add(
        "GET /regency/versions/{*app} get_app_history",
        "List versions with authors and differences",
    )
    .handler(versions::list)
    .returns::<VersionList>(200);
    api.add(
        "POST /regency/promote/{*app} promote_app",
        "Let an upgrade go on after its canary",
    )
    .writes(|request| Ok(Request::Promote(request.app_id()?)))
    .query::<bool>("force", "Also if the canaries do not serve.")
    .accepts_keep_traffic()
    .query::<bool>(
        "warnings",
        "Also return the traffic that it cuts off, and the labels without effect.",
    )
    .accepts_if_version()
    .returns::<DeploymentResult<'_>>(200)
    .accepts_dry_run();
    api.add(
        "POST /regency/rollback/{*app} undo_app",
        "Take back the last change of an app",
    )
    .writes(|request| request.app_rollback())
    .query::<bool>(
        "only",
        "Only this app and those that wait for it, not its whole deployment.",
    )
    .query::<bool>("warnings", "Also name the apps that are spared.")
    .accepts_if_version()
    .returns::<DeploymentResult<'_>>(200)
    .accepts_dry_run();
    api.add(
        "GET /regency/autoscale/{*app} get_autoscale",
        "Get load and scaling decisions",
    )
    .handler(scaling::autoscale)
    .returns::<AutoscaleStatus>(200);
    api.add("GET /v2/tasks list_tasks", "List the tasks of all apps")
        .reads(|_| Ok(ReadRequest::TasksWithin(PathId::root())))
        .lists_tasks();
    api.add(
        "GET /v2/apps/{*app}/tasks list_app_tasks",
        "List the tasks of an app",
    )
    .reads(|request| request.app_or_wildcard(ReadRequest::TasksOfApp, ReadRequest::TasksWithin))
    .lists_tasks();
    api.add("POST /v2/tasks/delete kill_tasks", "Kill tasks")
        .writes(|request| request.kill_request(TaskSelection::Listed(request.json()?)))
        .example(json!({"ids": ["{task}"]}))
        .takes::<TaskIds>()
        .kills_tasks()
        .returns_field::<Vec<AppTask<'_>>>("tasks");
    api.add(
        "DELETE /v2/apps/{*app}/tasks kill_app_tasks",
        "Kill the tasks of an app",
    )
    .writes(|request| {
        request.kill_request(TaskSelection::OfApp(
            request.app_id()?,
            request.parameters.text("host"),
        ))
    })
    .query::<String>("host", "Only those on this host.")
    .kills_tasks()
    .returns_field::<Vec<AppTask<'_>>>("tasks");
    api.add(
        "DELETE /v2/apps/{*app}/tasks/{task} kill_task",
        "Kill a task",
    )
    .writes(|request| {
        request.kill_request(TaskSelection::One(
            request.app_id()?,
            request.path_value("task").to_owned(),
        ))
    })
    .kills_tasks()
    .returns_field::<Option<AppTask<'_>>>("task");
}

/// `matches_ambiguous_ids` lets a write reach a group such as `/shop/versions`, whose path looks like another route's.
fn add_group_routes(api: &mut RouteTable) {
    api.section("groups", Workload, "Trees of apps.");
    for (path, name) in [
        ("/v2/groups", "root_group"),
        ("/v2/groups/{*group}", "group"),
    ] {
        api.add(&format!("GET {path} get_{name}"), "Get a group")
            .reads(|request| Ok(ReadRequest::Group(request.group_id()?)))
            .accepts_embed()
            .returns::<AppGroup<'_>>(200);
        api.add(&format!("POST {path} create_in_{name}"), "Create a group")
            .writes(|request| Ok(Request::CreateGroup(request.group_id()?, request.json()?)))
            .matches_ambiguous_ids()
            .example(json!({"id": "shop", "apps": [{"id": "web", "cmd": "sleep 1000"}]}))
            .takes::<Group>()
            .accepts_force()
            .accepts_dry_run()
            .returns::<DeploymentResult<'_>>(201);
        api.add(
            &format!("PUT {path} put_{name}"),
            "Create or change a group",
        )
        .writes(|request| Ok(Request::UpdateGroup(request.group_id()?, request.json()?)))
        .matches_ambiguous_ids()
        .example(json!({"scaleBy": 2}))
        .takes::<Group>()
        .accepts_if_versions()
        .accepts_if_application()
        .starts_deployment();
        api.add(
            &format!("DELETE {path} delete_{name}"),
            "Remove a group with its apps",
        )
        .writes(|request| Ok(Request::DeleteGroup(request.group_id()?)))
        .matches_ambiguous_ids()
        .starts_deployment();
        api.add(
            &format!("GET {path}/versions list_{name}_versions"),
            "List versions",
        )
        .reads(|request| Ok(ReadRequest::GroupVersions(request.group_id()?)))
        .returns::<Vec<Version>>(200);
        api.add(
            &format!("GET {path}/versions/{{version}} get_{name}_version"),
            "Get a version",
        )
        .reads(|request| {
            Ok(ReadRequest::GroupAtVersion(
                request.group_id()?,
                request.version()?,
            ))
        })
        .returns::<AppGroup<'_>>(200);
        api.add(
            &format!("PUT {path}/versions/{{version}} roll_back_{name}"),
            "Return to a version",
        )
        .writes(|request| {
            Ok(Request::UpdateGroup(
                request.group_id()?,
                json!({"version": request.version()?}),
            ))
        })
        .starts_deployment();
    }
}

fn add_deployment_routes(api: &mut RouteTable) {
    api.section(
        "deployments",
        Workload,
        "The progress of changes, and the rest of Marathon's API.",
    );
    api.add(
        "GET /v2/deployments list_deployments",
        "List deployments in progress",
    )
    .reads(|_| Ok(ReadRequest::Deployments))
    .returns::<Vec<DeploymentStatus<'_>>>(200);
    api.add(
        "GET /v2/deployments/{id} get_deployment",
        "Get a deployment, until a minute after its end",
    )
    .reads(|request| Ok(ReadRequest::Deployment(request.path_value("id").to_owned())))
    .returns::<DeploymentStatus<'_>>(200);
    api.add(
        "DELETE /v2/deployments/{id} delete_deployment",
        "Roll a deployment back",
    )
    .writes(RequestContext::deployment_removal)
    .query::<bool>("force", "Only cancel it.")
    .returns::<DeploymentResult<'_>>(200)
    .accepts_dry_run()
    .returns_nothing(202);
    api.add(
        "GET /v2/queue get_queue",
        "List the instances that wait, and why",
    )
    .handler(queue::list)
    .query::<String>("id", "Only this app.")
    .query::<Vec<String>>("embed", "lastUnusedOffers.")
    .returns_field::<Vec<QueueItem<'_>>>("queue");
    api.add(
        "DELETE /v2/queue/{*app}/delay reset_delay",
        "End the back-off of an app",
    )
    .handler(queue::reset_delay)
    .effect(Action)
    .returns_nothing(204);
    api.add(
        "GET /regency/endpoints list_endpoints",
        "List or follow the addresses of tasks",
    )
    .handler(endpoints::get)
    .access(Endpoints)
    .query::<String>("app", "Only those of this app.")
    .query::<bool>(
        "follow",
        "One list on each line: a complete one, then changes.",
    )
    .returns::<EndpointList>(200)
    .returns_media(200, endpoints::NDJSON);
    api.add("GET /v2/events stream_events", "Follow events")
        .handler(events::stream)
        .query::<Vec<String>>("event_type", "Only these.")
        .returns_media(200, "text/event-stream");
    api.add(
        "GET /v2/info get_info",
        "Get the version and settings, as Marathon names them",
    )
    .reads(|_| Ok(ReadRequest::Info))
    .returns_field::<String>("version");
    api.add("GET /v2/leader get_leader", "Get the leader's address")
        .reads(|_| Ok(ReadRequest::Leader))
        .returns_field::<Option<String>>("leader");
    api.add("DELETE /v2/leader abdicate", "Transfer leadership")
        .handler(marathon::abdicate)
        .effect(Action)
        .returns_field::<String>("message");
}

fn add_volume_routes(api: &mut RouteTable) {
    api.section(
        "volumes",
        Workload,
        "Persistent and external volumes, with their owners.",
    );
    api.add("GET /regency/volumes list_volumes", "List volumes")
        .handler(volumes::list)
        .returns::<VolumeList>(200);
    api.add(
        "DELETE /regency/volumes/{volume} destroy_volume",
        "Destroy an idle volume of an app, or forget a lost one",
    )
    .writes(|request| {
        Ok(Request::DestroyVolume(
            request.path_value("volume").to_owned(),
        ))
    })
    .returns::<DeploymentResult<'_>>(200)
    .accepts_dry_run();
    api.add(
        "POST /regency/volumes/{volume}/release release_volume",
        "Free the name of an external volume that its app no longer has",
    )
    .writes(|request| {
        Ok(Request::ReleaseVolume(
            request.path_value("volume").to_owned(),
        ))
    })
    .returns::<DeploymentResult<'_>>(200)
    .accepts_dry_run();
}
