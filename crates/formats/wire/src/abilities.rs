//! Optional abilities of agents (Docker, volumes, limits and so on), and those that a `TaskInfo` needs.
//!
//! Agents announce their abilities when they attach, and the masters store them. Masters refuse a task that needs a
//! missing one; the agent checks again, because it may have been restarted with other flags. A new kind of command for
//! agents needs a new ability: agents that do not announce it must not get the command.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::v1::container_info::Type as ContainerType;
use crate::v1::executor_info::Type as ExecutorType;
use crate::v1::linux_info::IpcMode;
use crate::v1::volume::source::Type as SourceType;
use crate::v1::volume::source::sandbox_path::Type as PathType;
use crate::v1::{ContainerInfo, ExecutorInfo, LinuxInfo, TaskInfo, Volume};

const WITH_DOCKER: &str = "--containerizers=docker,mesos";
const WITH_NEWER_DOCKER: &str = "--containerizers=docker,mesos, in release 0.3.0 or later";

/// An optional feature of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ability {
    /// Runs tasks in Docker containers, with their volumes, networks and `limits`.
    Docker,
    /// Runs custom executors in Docker containers.
    DockerExecutors,
    /// Runs containers of the type MESOS that have an image.
    Images,
    /// Mounts images as volumes.
    ImageVolumes,
    /// Gives a container without an image a named network.
    Networks,
    /// Mounts volumes, and not only those that the tasks of a group share.
    Volumes,
    /// Limits tasks to their `limits`.
    Limits,
    /// Sets POSIX resource limits.
    Rlimits,
    /// Takes Linux capabilities away.
    Capabilities,
    /// Filters system calls.
    Seccomp,
    /// Gives a container IPC objects and a `/dev/shm` of its own.
    Ipc,
    /// Provides secrets as files.
    SecretFiles,
    /// Writes config files.
    ConfigFiles,
    /// Runs init steps and sidecars.
    Members,
}

impl Ability {
    /// All of them.
    pub const ALL: [Self; 14] = [
        Self::Docker,
        Self::DockerExecutors,
        Self::Images,
        Self::ImageVolumes,
        Self::Networks,
        Self::Volumes,
        Self::Limits,
        Self::Rlimits,
        Self::Capabilities,
        Self::Seccomp,
        Self::Ipc,
        Self::SecretFiles,
        Self::ConfigFiles,
        Self::Members,
    ];

    /// Abilities that an agent announces without enforcing them, if it was started without `--isolation`. It accepts
    /// tasks that need them and ignores those settings, as Mesos does without the isolator.
    ///
    /// Agents of the first release ignore the same settings, but announce no abilities at all.
    pub const IGNORED_WITHOUT_ISOLATOR: [Self; 4] =
        [Self::Rlimits, Self::Capabilities, Self::Seccomp, Self::Ipc];

    /// The name by which agents announce it. Never changes: masters store it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::DockerExecutors => "docker-executors",
            Self::Images => "images",
            Self::ImageVolumes => "image-volumes",
            Self::Networks => "networks",
            Self::Volumes => "volumes",
            Self::Limits => "limits",
            Self::Rlimits => "rlimits",
            Self::Capabilities => "capabilities",
            Self::Seccomp => "seccomp",
            Self::Ipc => "ipc",
            Self::SecretFiles => "secret-files",
            Self::ConfigFiles => "config-files",
            Self::Members => "members",
        }
    }

    /// The part of a task that needs this ability, for error messages.
    const fn task_feature(self) -> &'static str {
        match self {
            Self::Docker => "a Docker container",
            Self::DockerExecutors => "a Docker container for its executor",
            Self::Images => "a container image",
            Self::ImageVolumes => "an image as a volume, or for an executor of the type DEFAULT",
            Self::Networks => {
                "a named network in 'network_infos' of a task or executor that has no image itself (with one, it joins Docker's network of that name)"
            }
            Self::Volumes => "volumes",
            Self::Limits => "'limits'",
            Self::Rlimits => "'rlimit_info'",
            Self::Capabilities => "capabilities in 'linux_info'",
            Self::Seccomp => "'linux_info.seccomp'",
            Self::Ipc => "'ipc_mode' PRIVATE or 'shm_size' in 'linux_info'",
            Self::SecretFiles => "a secret as a file",
            Self::ConfigFiles => "'files'",
            Self::Members => "'init' or 'sidecars'",
        }
    }

    /// The flags or release that give an agent this ability; `None` if no agent of this release has it.
    const fn agent_requirement(self) -> Option<&'static str> {
        match self {
            Self::Docker => Some(WITH_DOCKER),
            Self::DockerExecutors | Self::Images => Some(WITH_NEWER_DOCKER),
            Self::Volumes => Some("'filesystem/linux' in --isolation"),
            Self::Limits => Some("'cgroups/cpu,cgroups/mem' in --isolation"),
            Self::Rlimits => Some("'posix/rlimits' in --isolation"),
            Self::Capabilities => Some("'linux/capabilities' in --isolation"),
            Self::Ipc => Some("'namespaces/ipc' in --isolation"),
            Self::SecretFiles | Self::ConfigFiles | Self::Members => Some("a newer release"),
            Self::ImageVolumes | Self::Networks | Self::Seccomp => None,
        }
    }
}

/// The names of these abilities, as an agent announces them.
#[must_use]
pub fn to_names(abilities: &BTreeSet<Ability>) -> Vec<String> {
    let names = abilities.iter().map(|ability| ability.as_str().to_owned());
    names.collect()
}

/// The abilities of an agent that announced these names. Names from a later release are left out: no task
/// of this release needs them.
#[must_use]
pub fn from_names(names: &[String]) -> BTreeSet<Ability> {
    // An agent of the first release. It accepts the fields that it ignores, so these count as its abilities.
    if names.is_empty() {
        return BTreeSet::from(Ability::IGNORED_WITHOUT_ISOLATOR);
    }
    let is_named = |ability: &Ability| names.iter().any(|name| name == ability.as_str());
    Ability::ALL.into_iter().filter(is_named).collect()
}

/// The abilities that a task needs, including those of its executor as far as the task describes it.
#[must_use]
pub fn needed_by_task(task: &TaskInfo) -> BTreeSet<Ability> {
    let mut needed = task
        .executor
        .as_ref()
        .map(needed_by_executor)
        .unwrap_or_default();
    let executor_type = task.executor.as_ref().map(|executor| executor.r#type());
    // The executor of the type DEFAULT is the one that runs task groups.
    let is_in_group = executor_type == Some(ExecutorType::Default);
    let has_custom_executor = executor_type.is_some() && !is_in_group;
    // A custom executor interprets its task's container itself, so that needs nothing of the agent.
    if !has_custom_executor && let Some(container) = &task.container {
        needed.extend(needed_by_container(container, Ability::Docker));
        let is_mounted = |volume: &Volume| needs_mount(volume, is_in_group);
        // With an image, Docker mounts the volumes.
        if !has_image(container) && container.volumes.iter().any(is_mounted) {
            needed.insert(Ability::Volumes);
        }
    }
    // Docker enforces the limits of its containers itself.
    let by_docker = [Ability::Docker, Ability::DockerExecutors, Ability::Images];
    if !task.limits.is_empty() && !by_docker.iter().any(|it| needed.contains(it)) {
        needed.insert(Ability::Limits);
    }
    if !task.config_files().is_empty() {
        needed.insert(Ability::ConfigFiles);
    }
    // The members are the task's init steps and sidecars.
    for member in task.members() {
        needed.insert(Ability::Members);
        if member.image.is_some() && !needed.contains(&Ability::Docker) {
            needed.insert(Ability::Images);
        }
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

/// The abilities that a container needs, except for mounting volumes.
fn needed_by_container(container: &ContainerInfo, ability_if_docker: Ability) -> BTreeSet<Ability> {
    let mut needed = BTreeSet::new();
    if container.volumes.iter().any(is_secret) {
        needed.insert(Ability::SecretFiles);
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
    }
    needed
}

fn needs_mount(volume: &Volume, is_task_in_group: bool) -> bool {
    if is_secret(volume) {
        // With a relative path, the secret is a file in the sandbox.
        return volume.container_path.starts_with('/');
    }
    let is_shared_by_group = is_task_in_group && is_parent_sandbox_path(volume);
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

/// Explains why an agent with the abilities `available` cannot run a workload that needs `needed`: the missing
/// abilities, and how to start the agent with them. Returns `None` if none is missing.
#[must_use]
pub fn explain_missing(
    needed: &BTreeSet<Ability>,
    available: &BTreeSet<Ability>,
) -> Option<String> {
    let mut text = String::new();
    for ability in needed.difference(available) {
        let separator = if text.is_empty() { "" } else { ". " };
        let feature = ability.task_feature();
        let remedy = match ability.agent_requirement() {
            Some(requirement) => format!("start its agent with {requirement}"),
            None => "no agent of this release can give it".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = write!(text, "{separator}Task needs {feature}; {remedy}");
    }
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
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

    #[test]
    fn what_is_missing_is_named_with_the_flag_that_gives_it() {
        let needed = BTreeSet::from([Ability::Docker, Ability::Rlimits]);
        let first_release = from_names(&[]);
        let text = explain_missing(&needed, &first_release).expect("it has no Docker");
        assert!(text.contains("--containerizers=docker,mesos"), "{text}");
        assert!(!text.contains("rlimit"), "they are ignored there: {text}");
        let isolating = from_names(&["limits".to_owned(), "of a later release".to_owned()]);
        assert_eq!(isolating, BTreeSet::from([Ability::Limits]));
        let text = explain_missing(&needed, &isolating).expect("it has neither");
        assert!(text.contains("posix/rlimits"), "{text}");
        assert_eq!(explain_missing(&needed, &needed), None);
    }

    #[test]
    fn every_ability_is_parsed_from_its_name() {
        for ability in Ability::ALL {
            assert_eq!(
                from_names(&[ability.as_str().to_owned()]),
                BTreeSet::from([ability])
            );
        }
    }
}
