//! The operations of Marathon's `/v2`.

use regency_api::plan::{ChangePlan, VersionList};
use regency_api::scaling::AutoscaleStatus;
use regency_services::Version;
use regency_services::app::App;
use regency_services::view::bodies::{
    AppDefinition, AppGroup, AppStatus, AppTask, DeploymentResult, DeploymentStatus,
    DeploymentStep, QueueItem,
};
use schemars::JsonSchema;

use super::builder::{OpenApiBuilder, Operation, TEXT};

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

impl Operation<'_> {
    fn embeds(self) -> Self {
        self.query::<Vec<String>>(
            "embed",
            "`apps.` and tasks, readiness, lastTaskFailure, taskStats or condition.",
        )
    }

    fn forces(self) -> Self {
        self.query::<bool>("force", "Override deployments in progress.")
    }

    fn plans(self) -> Self {
        self.forces().previews()
    }

    fn previews(self) -> Self {
        self.query::<bool>("dryRun", "Change nothing, and return the steps.")
            .query::<bool>(
                "plan",
                "With dryRun, also return the changed fields, and whether it fits.",
            )
            .returns::<DryRun>(200)
    }

    fn deploys(self) -> Self {
        self.returns::<DeploymentResult<'_>>(200).plans()
    }

    fn merges(self) -> Self {
        self.deploys().query::<bool>(
            "partialUpdate",
            "With false, fields that are left out get their defaults.",
        )
    }

    fn kills(self) -> Self {
        self.forces()
            .query::<bool>("scale", "Do not replace the instances.")
            .query::<bool>("wipe", "Destroy their persistent volumes.")
            .returns::<DeploymentResult<'_>>(200)
            .previews()
    }

    fn lists_tasks(self) -> Self {
        self.query::<Vec<String>>("status", "running or staging.")
            .returns_field::<Vec<AppTask<'_>>>("tasks")
            .returns_media(200, TEXT)
    }
}

pub(super) fn describe(api: &mut OpenApiBuilder) {
    apps(api);
    groups(api);
    deployments(api);
}

fn apps(api: &mut OpenApiBuilder) {
    api.tag(
        "apps",
        "Services, with the API of Marathon. An id may contain slashes.",
    );
    api.add("GET /v2/apps", "list_apps", "List apps")
        .embeds()
        .query::<String>("id", "A part of the id.")
        .query::<String>("cmd", "A part of the command.")
        .query::<String>("label", "A selector of labels.")
        .returns_field::<Vec<AppStatus<'_>>>("apps");
    api.add("POST /v2/apps", "create_app", "Create an app")
        .takes::<App>()
        .plans()
        .returns::<AppStatus<'_>>(201);
    api.add("PUT /v2/apps", "put_apps", "Create or change apps")
        .takes::<Vec<App>>()
        .merges();
    api.add("PATCH /v2/apps", "patch_apps", "Change apps")
        .takes::<Vec<App>>()
        .deploys();
    api.add(
        "GET /v2/apps/{app}",
        "get_app",
        "Get an app, or with `GROUP/*` those of a group",
    )
    .embeds()
    .returns_field::<AppStatus<'_>>("app")
    .returns_field::<Vec<AppStatus<'_>>>("*");
    api.add(
        "PUT /v2/apps/{app}",
        "put_app",
        "Create or change an app; `version` alone rolls it back",
    )
    .takes::<App>()
    .query::<u32>(
        "ifVersion",
        "Refuse with 409 unless the app's newest version has this number; 0 for a new app.",
    )
    .merges()
    .returns::<DeploymentResult<'_>>(201);
    api.add(
        "PATCH /v2/apps/{app}",
        "patch_app",
        "Change or scale an app",
    )
    .takes::<App>()
    .deploys();
    api.add("DELETE /v2/apps/{app}", "delete_app", "Remove an app")
        .deploys();
    api.add(
        "POST /v2/apps/{app}/restart",
        "restart_app",
        "Replace all instances",
    )
    .deploys();
    api.add(
        "GET /v2/apps/{app}/versions",
        "list_app_versions",
        "List versions",
    )
    .returns_field::<Vec<Version>>("versions");
    api.add(
        "GET /v2/apps/{app}/versions/{version}",
        "get_app_version",
        "Get a version",
    )
    .returns::<AppDefinition<'_>>(200);
    api.add(
        "GET /regency/versions/{app}",
        "get_app_history",
        "List versions with authors and differences",
    )
    .returns::<VersionList>(200);
    api.add(
        "GET /regency/autoscale/{app}",
        "get_autoscale",
        "Get load and scaling decisions",
    )
    .returns::<AutoscaleStatus>(200);
    api.add("GET /v2/tasks", "list_tasks", "List the tasks of all apps")
        .lists_tasks();
    api.add(
        "GET /v2/apps/{app}/tasks",
        "list_app_tasks",
        "List the tasks of an app",
    )
    .lists_tasks();
    api.add("POST /v2/tasks/delete", "kill_tasks", "Kill tasks")
        .takes::<TaskIds>()
        .kills()
        .returns_field::<Vec<AppTask<'_>>>("tasks");
    api.add(
        "DELETE /v2/apps/{app}/tasks",
        "kill_app_tasks",
        "Kill the tasks of an app",
    )
    .query::<String>("host", "Only those on this host.")
    .kills()
    .returns_field::<Vec<AppTask<'_>>>("tasks");
    api.add(
        "DELETE /v2/apps/{app}/tasks/{task}",
        "kill_task",
        "Kill a task",
    )
    .kills()
    .returns_field::<Option<AppTask<'_>>>("task");
}

fn groups(api: &mut OpenApiBuilder) {
    api.tag("groups", "Trees of apps.");
    for (path, name) in [
        ("/v2/groups", "root_group"),
        ("/v2/groups/{group}", "group"),
    ] {
        api.add(
            &format!("GET {path}"),
            &format!("get_{name}"),
            "Get a group",
        )
        .embeds()
        .returns::<AppGroup<'_>>(200);
        api.add(
            &format!("POST {path}"),
            &format!("create_in_{name}"),
            "Create a group",
        )
        .takes::<Group>()
        .plans()
        .returns::<DeploymentResult<'_>>(201);
        api.add(
            &format!("PUT {path}"),
            &format!("put_{name}"),
            "Create or change a group",
        )
        .takes::<Group>()
        .deploys();
        api.add(
            &format!("DELETE {path}"),
            &format!("delete_{name}"),
            "Remove a group with its apps",
        )
        .deploys();
        api.add(
            &format!("GET {path}/versions"),
            &format!("list_{name}_versions"),
            "List versions",
        )
        .returns::<Vec<Version>>(200);
        api.add(
            &format!("GET {path}/versions/{{version}}"),
            &format!("get_{name}_version"),
            "Get a version",
        )
        .returns::<AppGroup<'_>>(200);
        api.add(
            &format!("PUT {path}/versions/{{version}}"),
            &format!("roll_back_{name}"),
            "Return to a version",
        )
        .deploys();
    }
}

fn deployments(api: &mut OpenApiBuilder) {
    api.tag(
        "deployments",
        "The progress of changes, and the rest of Marathon's API.",
    );
    api.add(
        "GET /v2/deployments",
        "list_deployments",
        "List deployments in progress",
    )
    .returns::<Vec<DeploymentStatus<'_>>>(200);
    api.add(
        "GET /v2/deployments/{id}",
        "get_deployment",
        "Get a deployment, until a minute after its end",
    )
    .returns::<DeploymentStatus<'_>>(200);
    api.add(
        "DELETE /v2/deployments/{id}",
        "delete_deployment",
        "Roll a deployment back",
    )
    .query::<bool>("force", "Only cancel it.")
    .returns::<DeploymentResult<'_>>(200)
    .previews()
    .returns_nothing(202);
    api.add(
        "GET /v2/queue",
        "get_queue",
        "List the instances that wait, and why",
    )
    .query::<String>("id", "Only this app.")
    .query::<Vec<String>>("embed", "lastUnusedOffers.")
    .returns_field::<Vec<QueueItem<'_>>>("queue");
    api.add(
        "DELETE /v2/queue/{app}/delay",
        "reset_delay",
        "End the back-off of an app",
    )
    .returns_nothing(204);
    api.add("GET /v2/events", "stream_events", "Follow events")
        .query::<Vec<String>>("event_type", "Only these.")
        .returns_media(200, "text/event-stream");
    api.add(
        "GET /v2/info",
        "get_info",
        "Get the version and settings, as Marathon names them",
    )
    .returns_field::<String>("version");
    api.add("GET /v2/leader", "get_leader", "Get the leader's address")
        .returns_field::<Option<String>>("leader");
    api.add("DELETE /v2/leader", "abdicate", "Transfer leadership")
        .returns_field::<String>("message");
}
