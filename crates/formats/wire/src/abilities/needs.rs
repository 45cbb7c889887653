//! The abilities that a task or an executor needs of its agent, derived from its container, limits and files.

use std::collections::BTreeSet;

use super::Ability;
use crate::v1::container_info::Type as ContainerType;
use crate::v1::container_info::docker_info::Network;
use crate::v1::executor_info::Type as ExecutorType;
use crate::v1::linux_info::IpcMode;
use crate::v1::volume::source::Type as SourceType;
use crate::v1::volume::source::sandbox_path::Type as PathType;
use crate::v1::{ContainerInfo, ExecutorInfo, LinuxInfo, TaskInfo, Volume};

/// The abilities that a task needs, including those of its executor as far as the task describes it.
#[must_use]
pub fn needed_by_task(task: &TaskInfo) -> BTreeSet<Ability> {
    let mut needed = task
        .executor
        .as_ref()
        .map(needed_by_executor)
        .unwrap_or_default();
    if let Some(container) = &task.container {
        needed.extend(needed_by_task_container(
            container,
            TaskRunner::from_task(task),
        ));
    }
    // Docker enforces the limits of its containers itself.
    let by_docker = [Ability::Docker, Ability::DockerExecutors, Ability::Images];
    if !task.limits.is_empty() && !by_docker.iter().any(|it| needed.contains(it)) {
        needed.insert(Ability::Limits);
    }
    if !task.config_files().is_empty() {
        needed.insert(Ability::ConfigFiles);
    }
    if task
        .regency
        .as_ref()
        .is_some_and(|it| it.expansion.is_some())
    {
        needed.insert(Ability::Expansion);
    }
    // The members are the task's init steps and sidecars.
    for member in task.members() {
        needed.insert(Ability::Members);
        if member.image.is_some() && !needed.contains(&Ability::Docker) {
            needed.insert(Ability::Images);
        }
        if task.container.as_ref().is_some_and(has_own_network) {
            needed.insert(Ability::MemberNetworks);
        }
    }
    needed
}

/// The program that starts a task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TaskRunner {
    Agent,
    GroupExecutor,
    CustomExecutor,
}

impl TaskRunner {
    fn from_task(task: &TaskInfo) -> Self {
        match &task.executor {
            None => Self::Agent,
            Some(executor) if executor.r#type() == ExecutorType::Default => Self::GroupExecutor,
            Some(_) => Self::CustomExecutor,
        }
    }
}

fn needed_by_task_container(container: &ContainerInfo, runner: TaskRunner) -> BTreeSet<Ability> {
    // A custom executor interprets its task's container itself.
    if runner == TaskRunner::CustomExecutor {
        return BTreeSet::new();
    }
    let mut needed = needed_by_container(container, Ability::Docker);
    // With an image, Docker mounts the volumes.
    if !has_image(container) && container.volumes.iter().any(|it| needs_mount(it, runner)) {
        needed.insert(Ability::Volumes);
    }
    needed
}

/// The abilities that an executor needs.
#[must_use]
pub fn needed_by_executor(executor: &ExecutorInfo) -> BTreeSet<Ability> {
    let Some(container) = &executor.container else {
        return BTreeSet::new();
    };
    let mut needed = needed_by_container(container, Ability::DockerExecutors);
    if !has_image(container) && !container.volumes.is_empty() {
        needed.insert(Ability::Volumes);
    }
    // The default executor cannot run in an image; only its tasks can. This case has no ability of its own. It shares
    // `ImageVolumes`, which no agent announces and whose error message names both cases, so the executor is refused.
    if has_image(container) && executor.r#type() == ExecutorType::Default {
        needed.insert(Ability::ImageVolumes);
    }
    needed
}

fn is_docker(container: &ContainerInfo) -> bool {
    container.r#type == ContainerType::Docker as i32
}

/// Whether a container has a root file system of its own. Docker runs all such, also those of the type MESOS.
#[must_use]
pub fn has_image(container: &ContainerInfo) -> bool {
    is_docker(container)
        || container
            .mesos
            .as_ref()
            .is_some_and(|it| it.image.is_some())
}

/// Whether Docker gives a container a network namespace, instead of that of the host or of another container.
#[must_use]
pub fn has_own_network(container: &ContainerInfo) -> bool {
    let Some(docker) = container.docker.as_ref().filter(|_| is_docker(container)) else {
        let mut networks = container.network_infos.iter();
        return has_image(container) && networks.any(|it| !it.name().is_empty());
    };
    let mut parameters = docker.parameters.iter();
    match parameters.find(|it| matches!(it.key.as_str(), "net" | "network")) {
        Some(network) => network.value != "host" && !network.value.starts_with("container:"),
        None => docker.network() != Network::Host,
    }
}

/// Whether the volumes of a container need more than the one `--volume-driver` that earlier agents give to Docker.
fn needs_volume_drivers(container: &ContainerInfo) -> bool {
    let sources = container.volumes.iter().filter_map(|it| it.source.as_ref());
    let docker = container.docker.as_ref();
    let mut drivers = BTreeSet::from_iter(docker.and_then(|it| it.volume_driver.as_ref()));
    for volume in sources.filter_map(|it| it.docker_volume.as_ref()) {
        let options = volume.driver_options.as_ref();
        if options.is_some_and(|it| !it.parameter.is_empty()) {
            return true;
        }
        drivers.extend(&volume.driver);
    }
    drivers.len() > 1
}

/// The abilities that a container needs, except for mounting volumes.
fn needed_by_container(container: &ContainerInfo, ability_if_docker: Ability) -> BTreeSet<Ability> {
    let mut needed = BTreeSet::new();
    if container.volumes.iter().any(is_secret) {
        needed.insert(Ability::SecretFiles);
    }
    if has_image(container) && needs_volume_drivers(container) {
        needed.insert(Ability::VolumeDrivers);
    }
    if is_docker(container) {
        // Mesos' Docker containerizer also ignores the other fields.
        needed.insert(ability_if_docker);
        return needed;
    }
    if has_image(container) {
        needed.insert(Ability::Images);
    }
    let has_image_volume = container
        .volumes
        .iter()
        .any(|volume| volume.image.is_some());
    if has_image_volume {
        needed.insert(Ability::ImageVolumes);
    }
    let mut networks = container.network_infos.iter();
    let has_named_network = networks.any(|network| !network.name().is_empty());
    if has_named_network && !has_image(container) {
        needed.insert(Ability::Networks);
    }
    let rlimits = container.rlimit_info.as_ref();
    if rlimits.is_some_and(|info| !info.rlimits.is_empty()) {
        needed.insert(Ability::Rlimits);
    }
    if let Some(linux) = &container.linux_info {
        needed.extend(needed_by_linux_info(linux));
    }
    needed
}

fn needed_by_linux_info(linux: &LinuxInfo) -> BTreeSet<Ability> {
    let mut needed = BTreeSet::new();
    if limits_capabilities(linux) {
        needed.insert(Ability::Capabilities);
    }
    let seccomp = linux.seccomp.as_ref();
    // Unconfined is the default, and needs no ability.
    let has_filter = seccomp.is_some_and(|seccomp| seccomp.unconfined != Some(true));
    if has_filter {
        needed.insert(Ability::Seccomp);
    }
    let private = linux.ipc_mode == Some(IpcMode::Private as i32);
    if private || linux.shm_size.is_some() {
        needed.insert(Ability::Ipc);
    }
    needed
}

fn needs_mount(volume: &Volume, runner: TaskRunner) -> bool {
    if is_secret(volume) {
        // With a relative path, the secret is a file in the sandbox.
        return volume.container_path.starts_with('/');
    }
    let is_shared_by_group = runner == TaskRunner::GroupExecutor && is_parent_sandbox_path(volume);
    !is_shared_by_group
}

fn is_secret(volume: &Volume) -> bool {
    volume
        .source
        .as_ref()
        .is_some_and(|it| it.r#type() == SourceType::Secret)
}

fn limits_capabilities(linux: &LinuxInfo) -> bool {
    linux.capability_info.is_some()
        || linux.effective_capabilities.is_some()
        || linux.bounding_capabilities.is_some()
}

/// Whether a volume is a directory of the sandbox that the tasks of a group share. Agents of every release support
/// that.
fn is_parent_sandbox_path(volume: &Volume) -> bool {
    let source = volume.source.as_ref();
    let source = source.filter(|source| source.r#type == Some(SourceType::SandboxPath as i32));
    let path = source.and_then(|source| source.sandbox_path.as_ref());
    path.is_some_and(|path| path.r#type == Some(PathType::Parent as i32))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::abilities::to_names;
    use serde_json::{Value, json};

    fn task(more: &Value) -> TaskInfo {
        let mut task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"}});
        for (key, value) in more.as_object().expect("an object") {
            task[key] = value.clone();
        }
        serde_json::from_value(task).expect("a task")
    }

    fn needs(more: &Value) -> Vec<String> {
        to_names(&needed_by_task(&task(more)))
    }

    fn container(more: &Value) -> Value {
        let mut container = json!({"type": "MESOS"});
        for (key, value) in more.as_object().expect("an object") {
            container[key] = value.clone();
        }
        json!({ "container": container })
    }

    #[test]
    fn each_field_needs_its_ability() {
        let host = json!([{"mode": "RW", "container_path": "c", "host_path": "/etc"}]);
        let image = json!({"type": "DOCKER", "docker": {"name": "busybox"}});
        for (info, needed) in [
            (json!({}), vec![]),
            (json!({"volumes": host}), vec!["volumes"]),
            (json!({"mesos": {"image": image}}), vec!["images"]),
            (
                json!({"mesos": {"image": image}, "volumes": host, "network_infos": [{"name": "n"}]}),
                vec!["images"],
            ),
            (json!({"network_infos": [{"name": "n"}]}), vec!["networks"]),
            (json!({"network_infos": [{}]}), vec![]),
            (json!({"mesos": {}}), vec![]),
            (json!({"rlimit_info": {}}), vec![]),
            (
                json!({"rlimit_info": {"rlimits": [{"type": "RLMT_CORE"}]}}),
                vec!["rlimits"],
            ),
            (
                json!({"linux_info": {"effective_capabilities": {"capabilities": ["CHOWN"]}}}),
                vec!["capabilities"],
            ),
            (
                json!({"linux_info": {"share_pid_namespace": true, "ipc_mode": "SHARE_PARENT"}}),
                vec![],
            ),
            (json!({"linux_info": {"shm_size": 64}}), vec!["ipc"]),
            (
                json!({"linux_info": {"seccomp": {"profile_name": "p"}}}),
                vec!["seccomp"],
            ),
            (
                json!({"type": "DOCKER", "docker": {"image": "busybox"}, "volumes": host}),
                vec!["docker"],
            ),
        ] {
            assert_eq!(needs(&container(&info)), needed, "{info}");
        }
        assert_eq!(
            needs(&json!({"limits": {"mem": {"value": 64}}})),
            ["limits"]
        );
        let mut docker = container(&json!({"type": "DOCKER", "docker": {"image": "busybox"}}));
        docker["limits"] = json!({"mem": {"value": 64}});
        assert_eq!(needs(&docker), ["docker"], "which limits it by itself");
    }

    #[test]
    fn what_the_tasks_of_a_group_share_needs_nothing() {
        let shared = |kind: &str| {
            json!({"volumes": [{"mode": "RW", "container_path": "c", "source":
                {"type": "SANDBOX_PATH", "sandbox_path": {"type": kind, "path": "p"}}}]})
        };
        let in_group = |volume: &Value| {
            let mut task = container(volume);
            task["executor"] = json!({"type": "DEFAULT", "executor_id": {"value": "e"}});
            needs(&task)
        };
        assert_eq!(in_group(&shared("PARENT")), Vec::<String>::new());
        assert_eq!(in_group(&shared("SELF")), ["volumes"]);
        assert_eq!(needs(&container(&shared("PARENT"))), ["volumes"]);
    }

    #[test]
    fn an_executor_has_a_container_of_its_own_and_knows_what_to_do_with_that_of_its_task() {
        let docker = json!({"type": "DOCKER", "docker": {"image": "busybox"}});
        let with = |executor: &Value| needs(&json!({"container": docker, "executor": executor}));
        let plain = json!({"executor_id": {"value": "e"}});
        assert_eq!(with(&plain), Vec::<String>::new());
        let contained = json!({"executor_id": {"value": "e"}, "container": docker});
        assert_eq!(with(&contained), ["docker-executors"]);
    }
}
