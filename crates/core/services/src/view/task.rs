//! The JSON of tasks in `/v2`, and the plain-text list of endpoints for proxies.

use prost::Message as _;
use regency_resources::Resources;
use regency_types::TaskState;
use regency_wire::v1::TaskStatus;
use regency_workload::json::timestamp;
use serde_json::{Value, json};

use crate::instance::instance_of;
use crate::volume::VolumeSet;
use crate::{Catalog, Definition, Deployment, Instance, PathId, Service};

/// The tasks of an app. An instance that has volumes and no task is listed as finished, as in Marathon.
pub fn app_tasks(service: &Service) -> impl Iterator<Item = Value> {
    let definition = service.definition().map(|it| &**it);
    // Traefik reads readiness only during a deployment (`pkg/provider/marathon/readiness.go`), and neither scaling nor an
    // evacuation starts one.
    let hides_unready =
        definition.is_some_and(|it| it.app.autoscale.is_some()) || service.counts().displaced > 0;
    let tasks = service.instances().map(move |it| {
        let mut json = task(it, definition);
        if hides_unready
            && it.state() == TaskState::Running
            && !it.passes_checks()
            && it.healthy != Some(false)
        {
            json["state"] = TaskState::Starting.name().into();
        }
        json
    });
    tasks.chain(
        service
            .idle_volumes()
            .filter_map(move |it| suspended(it, definition?)),
    )
}

/// The tasks that a request named to be killed.
pub fn killed(catalog: &Catalog, request: &Deployment) -> impl Iterator<Item = Value> {
    let named = request.kills.iter();
    let named = named.flat_map(|(app, tasks)| tasks.iter().map(move |id| (app, id)));
    named.filter_map(|(app, id)| {
        let definition = catalog.definition(app).map(|it| &**it);
        match catalog.instance(id) {
            Some(instance) => Some(task(&instance, definition)),
            None => suspended(catalog.services.get(app)?.volumes_of(id)?, definition?),
        }
    })
}

fn suspended(set: &VolumeSet, definition: &Definition) -> Option<Value> {
    set.serves(definition).then(|| {
        json!({
            "id": set.task_id(),
            "appId": set.app,
            "version": definition.version,
            "state": TaskState::Finished.name(),
            "role": set.role,
            "slaveId": set.agent,
            "host": set.hostname,
            "ports": [],
            "servicePorts": [],
            "ipAddresses": [],
            "healthCheckResults": [],
            "localVolumes": volumes(&set.app, &set.resources),
        })
    })
}

fn volumes(app: &PathId, resources: &Resources) -> Value {
    let volumes = resources.iter().filter_map(|(key, _)| {
        let disk = key.disk.as_ref()?;
        Some(json!({
            "runSpecId": app,
            "containerPath": disk.volume.as_ref()?.container_path,
            "persistenceId": disk.persistence.as_ref()?.id,
        }))
    });
    volumes.collect()
}

fn check_result(instance: &Instance) -> Option<Value> {
    let status = TaskStatus::decode(instance.task.status.clone())
        .ok()?
        .check_status?;
    let http = || Some(json!({"http": {"statusCode": status.http.as_ref()?.status_code?}}));
    let tcp = || Some(json!({"tcp": {"succeeded": status.tcp.as_ref()?.succeeded?}}));
    let command = || Some(json!({"command": {"exitCode": status.command.as_ref()?.exit_code?}}));
    http().or_else(tcp).or_else(command)
}

fn task(instance: &Instance, definition: Option<&Definition>) -> Value {
    let reported = timestamp(instance.reported);
    // Agents report changes of health, and not each check.
    let health = instance.healthy.map(|alive| {
        json!({
            "alive": alive,
            "consecutiveFailures": u8::from(!alive),
            "lastSuccess": alive.then_some(&reported),
            "lastFailure": (!alive).then_some(&reported),
            "instanceId": instance_of(instance.id()),
        })
    });
    let n_checks = definition.map_or(0, |it| it.app.health_checks.len()).max(1);
    let mut json = json!({
        "id": instance.id(),
        "appId": instance.app(),
        "version": instance.version(),
        "state": instance.state().name(),
        "role": instance.task.role,
        "slaveId": instance.task.agent,
        "host": instance.hostname(),
        "ports": instance.ports(),
        "servicePorts": definition.map(|it| it.app.service_ports()).unwrap_or_default(),
        "ipAddresses": addresses(instance),
        "healthCheckResults": health.map(|it| vec![it; n_checks]).unwrap_or_default(),
        "localVolumes": volumes(instance.app(), &instance.task.resources),
    });
    for (key, value) in [
        (
            "stagedAt",
            instance.task.statuses.first().map(|it| timestamp(it.wall)),
        ),
        (
            "startedAt",
            instance.reached(TaskState::Running).map(timestamp),
        ),
        ("region", instance.host.region.clone()),
        ("zone", instance.host.zone.clone()),
    ] {
        if let Some(value) = value {
            json[key] = value.into();
        }
    }
    if definition.is_some_and(|it| it.app.check.is_some())
        && let Some(result) = check_result(instance)
    {
        json["checkResult"] = result;
    }
    json
}

pub(crate) fn addresses(instance: &Instance) -> Value {
    let protocol = |address: &str| {
        if address.contains(':') {
            "IPv6"
        } else {
            "IPv4"
        }
    };
    instance
        .addresses
        .iter()
        .map(|it| json!({"ipAddress": it, "protocol": protocol(it)}))
        .collect()
}

pub(super) fn failure(instance: &Instance) -> Value {
    json!({
        "appId": instance.app(),
        "taskId": instance.id(),
        "version": instance.version(),
        "state": instance.state().name(),
        "message": instance.cause_of_end(),
        "host": instance.hostname(),
        "slaveId": instance.task.agent,
        "timestamp": instance.reached(instance.state()).map(timestamp),
    })
}

/// For scripts that configure a proxy: a line for each service port, with the app, the port, and `host:port`
/// of each instance that passes its checks, separated by tabs.
#[must_use]
pub fn endpoints(service: &Service, definition: &Definition) -> String {
    let ports = definition.app.ports();
    let lines = ports
        .iter()
        .filter(|it| it.host.is_some())
        .enumerate()
        .map(|(n, port)| {
            let serving = service.instances().filter(|it| it.passes_checks());
            let backends = serving
                .filter_map(|it| Some(format!("\t{}:{}", it.hostname(), it.ports().get(n)?)));
            format!(
                "{}\t{}{}\n",
                service.id.flat(),
                port.service,
                backends.collect::<String>()
            )
        });
    lines.collect()
}
