//! Status and resource statistics of containers, for `/containers`, `/monitor/statistics` and GET_CONTAINERS.

use prost::Message as _;
use regency_auth::{Action, Caller};
use regency_resources::Resources;
use regency_telemetry::workloads::{Workload, WorkloadKind};
use regency_types::FrameworkId;
use regency_wire::labels::INSTANCE_LABEL_PREFIX;
use regency_wire::v1;
use regency_wire::v1::agent::response::get_containers::Container;
use serde_json::{Value as Json, json};

use super::process_usage::{ProcessTree, Usage, statistics};
use super::state::as_json;
use crate::containerizer::isolation::{CgroupName, DiskUsages, Isolation};
use crate::containerizer::launcher::LaunchContext;
use crate::state::model;
use crate::state::view::View;
use crate::store::work_dir::{Paths, container_name};

/// One container in these responses.
#[derive(Debug)]
pub(super) struct ContainerStats {
    pub(super) id: v1::ContainerId,
    /// For a nested container, the owner of its parent. `None` for a standalone container.
    pub(super) owner: Option<ContainerOwner>,
    pub(super) status: v1::ContainerStatus,
    pub(super) statistics: v1::ResourceStatistics,
}

impl ContainerStats {
    /// Overwrites the statistics that are set in `usage`, except the timestamp: a protobuf merge, as in Mesos.
    fn merge_statistics(&mut self, usage: v1::ResourceStatistics) {
        let statistics = v1::ResourceStatistics {
            timestamp: self.statistics.timestamp,
            ..usage
        };
        // Bytes that were just encoded always decode.
        let _ = self.statistics.merge(&statistics.encode_to_vec()[..]);
    }

    pub(super) fn is_visible_to(&self, caller: &Caller) -> bool {
        match &self.owner {
            Some(owner) => caller.may(Action::ViewContainers, Some(&owner.user)),
            None => caller.may(Action::ViewStandaloneContainers, None),
        }
    }
}

/// The framework and executor that a container belongs to.
#[derive(Debug, Clone)]
pub(super) struct ContainerOwner {
    pub(super) framework: String,
    pub(super) executor: String,
    pub(super) name: String,
    pub(super) source: String,
    pub(super) user: String,
    /// `None` for other frameworks than those of services and jobs.
    pub(super) workload: Option<Workload>,
}

fn workload_of(framework: &FrameworkId, executor: &model::Executor) -> Option<Workload> {
    let mut tasks = executor
        .launched
        .iter()
        .chain(&executor.queued)
        .chain(&executor.terminated);
    let task = tasks.next()?;
    let (kind, name) = if framework.as_str().starts_with(FrameworkId::SERVICES_PREFIX) {
        let mut labels = task.labels.iter().flat_map(|it| &it.labels);
        let label = labels.find(|it| it.key.strip_prefix(INSTANCE_LABEL_PREFIX) == Some("app"))?;
        (WorkloadKind::App, label.value())
    } else if framework.as_str().starts_with(FrameworkId::JOBS_PREFIX) {
        (WorkloadKind::Job, &*task.name)
    } else {
        return None;
    };
    Some(Workload {
        kind,
        name: name.to_owned(),
        role: executor.role().unwrap_or_default().to_owned(),
    })
}

/// The containers of all running tasks and executors. Tasks of groups are nested in their executor's.
pub(super) fn framework_containers(
    view: &View,
    paths: &Paths,
    processes: &ProcessTree,
    timestamp: f64,
) -> Vec<ContainerStats> {
    let ip = view.constants.address.ip();
    let mut containers = Vec::new();
    for (framework, workloads) in model::frameworks(view, paths) {
        for executor in &workloads.executors {
            // A built-in executor has no process of its own, only those of its members, the tasks of its groups.
            let executor_process = executor.process.into_iter();
            let root_processes: Vec<_> = executor_process
                .chain(executor.members.iter().map(|member| member.process))
                .collect();
            if root_processes.is_empty() {
                continue;
            }
            let id = v1::ContainerId {
                value: container_name(executor.container),
                parent: None,
            };
            let info = &executor.info;
            let owner = Some(ContainerOwner {
                framework: framework.to_string(),
                executor: info.executor_id.value.clone(),
                name: info.name.clone().unwrap_or_default(),
                source: info.source.clone().unwrap_or_default(),
                user: model::user_or_default(executor.user(), &workloads.info),
                workload: workload_of(&framework, executor),
            });
            let usage = root_processes
                .into_iter()
                .filter_map(|process| processes.usage(process));
            let usage = usage.reduce(Usage::plus);
            containers.push(ContainerStats {
                owner: owner.clone(),
                status: executor.status(id.clone(), ip),
                statistics: statistics(usage, &executor.allocated(), timestamp),
                id: id.clone(),
            });
            containers.extend(executor.members.iter().map(|member| {
                let member_id = v1::ContainerId {
                    value: container_name(member.container),
                    parent: Some(Box::new(id.clone())),
                };
                let process = Some(member.process);
                ContainerStats {
                    owner: owner.clone(),
                    status: v1::ContainerStatus {
                        executor_pid: Some(member.process.pid),
                        ..executor.status(member_id.clone(), ip)
                    },
                    statistics: process_statistics(
                        processes,
                        process,
                        &member.resources,
                        timestamp,
                    ),
                    id: member_id,
                }
            }));
        }
    }
    containers
}

/// Adds the disk usage of the sandboxes.
pub(super) fn add_disk_usage(containers: &mut [ContainerStats], usages: &DiskUsages) {
    for container in containers
        .iter_mut()
        .filter(|container| container.id.parent.is_none())
    {
        if let Some(usage) = usages.get(&container.id.value) {
            container.statistics.disk_used_bytes = Some(usage.bytes);
            container.statistics.disk_limit_bytes = usage.quota;
        }
    }
}

/// Adds each container's cgroup usage, which replaces the usage of its processes. Reads some files per container.
pub(super) fn add_cgroup_usage(containers: &mut [ContainerStats], isolation: &Isolation) {
    for container in containers {
        let cgroup_name = match &container.id.parent {
            None => CgroupName::top_level(container.id.value.clone()),
            Some(outer) => CgroupName {
                outer: outer.value.clone(),
                inner: Some(container.id.value.clone()),
            },
        };
        if let Some(usage) = isolation.usage(&cgroup_name) {
            container.merge_statistics(usage);
        }
    }
}

/// Adds the cgroup usage of Docker containers, which the agent's processes only supervise. Reads some files per
/// container.
pub(super) fn add_docker_usage(containers: &mut [ContainerStats], context: &LaunchContext) {
    let Some(docker) = &context.docker else {
        return;
    };
    for container in containers
        .iter_mut()
        .filter(|container| container.id.parent.is_none())
    {
        let folder = context.paths.shims().join(&container.id.value);
        if let Some(usage) = docker.usage(&folder) {
            container.merge_statistics(usage);
        }
    }
}

/// Statistics of a process and its descendants.
pub(super) fn process_statistics(
    processes: &ProcessTree,
    process: Option<regency_agent_core::ProcessRef>,
    limits: &Resources,
    timestamp: f64,
) -> v1::ResourceStatistics {
    let usage = process.and_then(|process| processes.usage(process));
    statistics(usage, limits, timestamp)
}

/// An entry of `/monitor/statistics`.
pub(super) fn monitor_entry(container: &ContainerStats) -> Json {
    let mut entry = json!({ "statistics": as_json(&container.statistics) });
    if let Some(owner) = &container.owner {
        entry["framework_id"] = json!(owner.framework);
        entry["executor_id"] = json!(owner.executor);
        entry["executor_name"] = json!(owner.name);
        entry["source"] = json!(owner.source);
    }
    entry
}

/// An entry of `/containers`.
pub(super) fn containers_entry(container: &ContainerStats) -> Json {
    let mut entry = monitor_entry(container);
    entry["container_id"] = json!(container.id.value);
    entry["status"] = as_json(&container.status);
    entry
}

/// An entry of GET_CONTAINERS.
pub(super) fn get_containers_entry(container: ContainerStats) -> Container {
    let owner = container.owner;
    Container {
        framework_id: owner.as_ref().map(|owner| v1::FrameworkId {
            value: owner.framework.clone(),
        }),
        executor_id: owner.as_ref().map(|owner| v1::ExecutorId {
            value: owner.executor.clone(),
        }),
        executor_name: owner.map(|owner| owner.name),
        container_id: container.id,
        container_status: Some(container.status),
        resource_statistics: Some(container.statistics),
    }
}
