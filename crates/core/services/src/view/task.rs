//! The JSON of tasks in `/v2`, and the plain-text list of endpoints for proxies.

use prost::Message as _;
use regency_resources::Resources;
use regency_types::TaskState;
use regency_wire::v1::TaskStatus;
use regency_workload::json::timestamp;
use serde_json::{Value, json};

use super::bodies::{AppTask, HealthResult, IpAddress, LocalVolume, TaskFailure};
use crate::instance::instance_id_of_task;
use crate::volume::VolumeSet;
use crate::{Catalog, Definition, Deployment, FailureRecord, Instance, PathId, Service};

/// The tasks of an app. An instance that has volumes and no task is listed as finished, as in Marathon.
pub fn app_tasks(service: &Service) -> impl Iterator<Item = Value> {
    let definition = service.definition().map(|it| &**it);
    let starts_until_serving = starts_until_serving(service);
    let tasks = service.instances().map(move |instance| {
        let mut json = task(instance, definition);
        if starts_until_serving && awaits_traffic(service, instance) {
            json["state"] = TaskState::Starting.name().into();
        }
        json
    });
    tasks.chain(
        service
            .idle_volumes()
            .filter_map(move |it| idle_instance(service, it)),
    )
}

/// Whether a ready instance is also listed as starting until its first health check and its warm-up are over, so that
/// proxies send it no traffic.
///
/// Autoscaling and drains launch instances while the app is under load. With a shutdown delay, new instances get time to
/// warm up even without checks.
fn starts_until_serving(service: &Service) -> bool {
    let definition = service.definition();
    definition
        .is_some_and(|it| it.app.autoscale.is_some() || it.app.shutdown_delay_seconds.is_some())
        || service.counts().on_draining_agents > 0
}

/// An unhealthy instance does not count: its JSON already shows the failed health check.
fn awaits_traffic(service: &Service, instance: &Instance) -> bool {
    instance.state() == TaskState::Running
        && (!instance.passes_checks() || service.awaits_warm_up(instance))
        && instance.healthy != Some(false)
}

/// The tasks that a request named to be killed.
pub fn killed(catalog: &Catalog, request: &Deployment) -> impl Iterator<Item = Value> {
    let named = request.kills.iter();
    let named = named.flat_map(|(app, tasks)| tasks.iter().map(move |id| (app, id)));
    named.filter_map(|(app, id)| {
        let definition = catalog.definition(app).map(|it| &**it);
        match catalog.instance(id) {
            Some(instance) => Some(task(&instance, definition)),
            None => {
                let service = catalog.services.get(app)?;
                idle_instance(service, service.volumes_of(id)?)
            }
        }
    })
}

/// The JSON of an instance that has volumes and no task; `None` unless the app owns these volumes.
fn idle_instance(service: &Service, set: &VolumeSet) -> Option<Value> {
    let definition = service.definition()?;
    service.owns_volumes(set).then(|| {
        json!(AppTask {
            id: set.task_id().into(),
            app_id: set.app.as_str().into(),
            version: definition.version,
            state: TaskState::Finished.name().into(),
            role: (&*set.role).into(),
            slave_id: set.agent.as_str().into(),
            host: set.hostname.as_str().into(),
            local_volumes: volumes(&set.app, &set.resources),
            ..AppTask::default()
        })
    })
}

fn volumes<'a>(app: &'a PathId, resources: &'a Resources) -> Vec<LocalVolume<'a>> {
    let volumes = resources.iter().filter_map(|(key, _)| {
        let disk = key.disk.as_ref()?;
        Some(LocalVolume {
            run_spec_id: app.as_str().into(),
            container_path: disk.volume.as_ref()?.container_path.as_str().into(),
            persistence_id: disk.persistence.as_ref()?.id.as_str().into(),
        })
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
    let reported = timestamp(instance.reported_at);
    // Agents report changes of health, and not each check.
    let health = instance.healthy.map(|alive| HealthResult {
        alive,
        consecutive_failures: u8::from(!alive),
        last_success: alive.then_some(reported.as_str().into()),
        last_failure: (!alive).then_some(reported.as_str().into()),
        instance_id: instance_id_of_task(instance.id()).into(),
    });
    // An instance has one result, which is repeated for each of the app's checks.
    let n_checks = definition.map_or(0, |it| it.app.health_checks.len()).max(1);
    json!(AppTask {
        id: instance.id().as_str().into(),
        app_id: instance.app().as_str().into(),
        version: instance.version(),
        state: instance.listed_state().name().into(),
        role: (&*instance.task.role).into(),
        slave_id: instance.task.agent.as_str().into(),
        host: instance.hostname().into(),
        ports: instance.ports().into(),
        service_ports: definition
            .map(|it| it.app.service_ports())
            .unwrap_or_default(),
        ip_addresses: addresses(&instance.addresses),
        health_check_results: health.map(|it| vec![it; n_checks]).unwrap_or_default(),
        local_volumes: volumes(instance.app(), &instance.task.resources),
        staged_at: instance.task.statuses.first().map(|it| timestamp(it.wall)),
        started_at: instance.time_of_state(TaskState::Running).map(timestamp),
        region: instance.host.region.as_deref().map(Into::into),
        zone: instance.host.zone.as_deref().map(Into::into),
        check_result: definition
            .filter(|it| it.app.check.is_some())
            .and_then(|_| check_result(instance))
    })
}

pub(crate) fn addresses(addresses: &[String]) -> Vec<IpAddress<'_>> {
    let protocol = |address: &str| {
        if address.contains(':') {
            "IPv6"
        } else {
            "IPv4"
        }
    };
    addresses
        .iter()
        .map(|it| IpAddress {
            ip_address: it.as_str().into(),
            protocol: protocol(it).into(),
        })
        .collect()
}

pub(super) fn failure(instance: &Instance) -> TaskFailure<'_> {
    TaskFailure {
        app_id: instance.app().as_str().into(),
        task_id: instance.id().as_str().into(),
        version: instance.version(),
        state: instance.state().name().into(),
        message: instance.cause_of_end(),
        host: instance.hostname().into(),
        slave_id: instance.task.agent.as_str().into(),
        timestamp: instance.time_of_state(instance.state()).map(timestamp),
    }
}

pub(super) fn recorded_failure<'a>(app: &'a PathId, record: &'a FailureRecord) -> TaskFailure<'a> {
    TaskFailure {
        app_id: app.as_str().into(),
        task_id: record.task.as_str().into(),
        version: record.version,
        state: record.state.name().into(),
        message: record.message.clone(),
        host: record.host.as_str().into(),
        slave_id: record.agent.as_str().into(),
        timestamp: Some(timestamp(record.ended)),
    }
}

/// Marathon's `lastTaskFailure`, for which an exit with success is no failure.
pub(super) fn last_failure(service: &Service) -> Option<TaskFailure<'_>> {
    service.last_failure.as_deref().map(failure).or_else(|| {
        let mut records = service.last_failures().into_iter();
        let record = records
            .find(|it| !matches!(it.state, TaskState::Finished | TaskState::GoneByOperator))?;
        Some(recorded_failure(&service.id, record))
    })
}

/// For scripts that configure a proxy: a line for each service port, with the app, the port, and `host:port`
/// of each instance that takes traffic, separated by tabs.
#[must_use]
pub fn endpoints(service: &Service, definition: &Definition) -> String {
    let ports = definition.app.ports();
    let ports_on_host = ports.iter().filter(|port| port.host.is_some());
    let lines = ports_on_host.enumerate().map(|(index, port)| {
        let serving = service.instances_in_traffic();
        let backends = serving.filter_map(|instance| {
            let host_port = instance.ports().get(index)?;
            Some(format!("\t{}:{host_port}", instance.hostname()))
        });
        let backends: String = backends.collect();
        format!(
            "{}\t{}{backends}\n",
            service.id.with_underscores(),
            port.service
        )
    });
    lines.collect()
}
