//! Optional abilities of agents (Docker, volumes, limits and so on), and those that a `TaskInfo` needs.
//!
//! Agents announce their abilities when they attach, and the masters store them. Masters refuse a task that needs a
//! missing one; the agent checks again, because it may have been restarted with other flags. A new kind of command for
//! agents needs a new ability: agents that do not announce it must not get the command.

mod needs;

use std::collections::BTreeSet;
use std::fmt::Write as _;

pub use self::needs::{has_image, has_own_network, needed_by_executor, needed_by_task};

const WITH_DOCKER: &str = "--containerizers=docker,mesos";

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
    /// Replaces `${NAME}` in variables, arguments and paths.
    Expansion,
    /// Passes options to Docker's volume drivers, and uses several drivers in one container.
    VolumeDrivers,
    /// Gives the members of a task on a Docker network one network namespace.
    MemberNetworks,
}

impl Ability {
    /// All of them.
    pub const ALL: [Self; 17] = [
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
        Self::Expansion,
        Self::VolumeDrivers,
        Self::MemberNetworks,
    ];

    /// Abilities that an agent announces without enforcing them, if it was started without `--isolation`. It accepts
    /// tasks that need them and ignores those settings, as Mesos does without the isolator.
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
            Self::Expansion => "expansion",
            Self::VolumeDrivers => "volume-drivers",
            Self::MemberNetworks => "member-networks",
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
            Self::Expansion => "'expand'",
            Self::VolumeDrivers => "options for a volume driver, or several drivers",
            Self::MemberNetworks => "'init' or 'sidecars' on a network of Docker",
        }
    }

    /// The flags or release that give an agent this ability; `None` if no agent of this release has it.
    const fn agent_requirement(self) -> Option<&'static str> {
        match self {
            Self::Docker
            | Self::DockerExecutors
            | Self::Images
            | Self::VolumeDrivers
            | Self::MemberNetworks => Some(WITH_DOCKER),
            Self::Volumes => Some("'filesystem/linux' in --isolation"),
            Self::Limits => Some("'cgroups/cpu,cgroups/mem' in --isolation"),
            Self::Rlimits => Some("'posix/rlimits' in --isolation"),
            Self::Capabilities => Some("'linux/capabilities' in --isolation"),
            Self::Ipc => Some("'namespaces/ipc' in --isolation"),
            Self::SecretFiles | Self::ConfigFiles | Self::Members | Self::Expansion => {
                Some("a newer release")
            }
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
    let is_named = |ability: &Ability| names.iter().any(|name| name == ability.as_str());
    Ability::ALL.into_iter().filter(is_named).collect()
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

    #[test]
    fn what_is_missing_is_named_with_the_flag_that_gives_it() {
        let needed = BTreeSet::from([Ability::Docker, Ability::Rlimits]);
        let plain = BTreeSet::from(Ability::IGNORED_WITHOUT_ISOLATOR);
        let text = explain_missing(&needed, &plain).expect("it has no Docker");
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
