//! Tasks.

use regency_types::TaskState;
use serde_json::{Value, json};

use crate::instance::instance_of;
use crate::version::timestamp;
use crate::{Catalog, Definition, Deployment, Instance, Service};

/// The tasks of an app.
pub fn of_app(service: &Service) -> impl Iterator<Item = Value> {
    service
        .instances()
        .map(|it| task(it, service.definition().map(|it| &**it)))
}

/// The tasks that a request named to be killed.
pub fn killed(catalog: &Catalog, request: &Deployment) -> impl Iterator<Item = Value> {
    let instances = request
        .kills
        .values()
        .flatten()
        .filter_map(|id| catalog.instance(id));
    instances.map(|it| task(&it, catalog.definition(it.app()).map(|it| &**it)))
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
    let volumes = instance.task.resources.iter().filter_map(|(key, _)| {
        let disk = key.disk.as_ref()?;
        Some(json!({
            "runSpecId": instance.app(),
            "containerPath": disk.volume.as_ref()?.container_path,
            "persistenceId": disk.persistence.as_ref()?.id,
        }))
    });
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
        "healthCheckResults": health.as_slice(),
        "localVolumes": volumes.collect::<Value>(),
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
        "message": instance.message,
        "host": instance.hostname(),
        "slaveId": instance.task.agent,
        "timestamp": instance.reached(instance.state()).map(timestamp),
    })
}

/// For scripts that configure a proxy: a line for each service port, with the app, the port, and `host:port`
/// of each serving instance, separated by tabs.
#[must_use]
pub fn endpoints(service: &Service, definition: &Definition) -> String {
    let ports = definition.app.ports();
    let lines = ports
        .iter()
        .filter(|it| it.host.is_some())
        .enumerate()
        .map(|(n, port)| {
            let serving = service.instances().filter(|it| it.is_serving());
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
