//! The isolator names of `--isolation` and their parser, as in Mesos (mesos, `containerizer.cpp`).

use std::collections::BTreeSet;
use std::fmt;

/// One means of isolating or measuring containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolator {
    /// Control groups share out processor time.
    CgroupsCpu,
    /// Control groups limit memory.
    CgroupsMem,
    /// Control groups limit the number of processes.
    CgroupsPids,
    /// Processor time is only measured.
    PosixCpu,
    /// Memory is only measured.
    PosixMem,
    /// Limits of processes (`ContainerInfo.rlimit_info`).
    PosixRlimits,
    /// The size of sandboxes and volumes is measured.
    DiskDu,
    /// A pid namespace for each container.
    NamespacesPid,
    /// An IPC namespace for each container.
    NamespacesIpc,
    /// Programs with the set-user-id bit give no more rights.
    LinuxNnp,
    /// Capabilities of commands.
    LinuxCapabilities,
    /// Volumes are links in the sandbox.
    FilesystemPosix,
    /// Volumes are mounted, in a mount namespace for each container.
    FilesystemLinux,
    /// Volumes may be directories of the machine.
    VolumeHostPath,
    /// Volumes may be directories of sandboxes.
    VolumeSandboxPath,
}

/// All isolators by name.
const NAMES: [(&str, Isolator); 15] = [
    ("cgroups/cpu", Isolator::CgroupsCpu),
    ("cgroups/mem", Isolator::CgroupsMem),
    ("cgroups/pids", Isolator::CgroupsPids),
    ("posix/cpu", Isolator::PosixCpu),
    ("posix/mem", Isolator::PosixMem),
    ("posix/rlimits", Isolator::PosixRlimits),
    ("disk/du", Isolator::DiskDu),
    ("namespaces/pid", Isolator::NamespacesPid),
    ("namespaces/ipc", Isolator::NamespacesIpc),
    ("linux/nnp", Isolator::LinuxNnp),
    ("linux/capabilities", Isolator::LinuxCapabilities),
    ("filesystem/posix", Isolator::FilesystemPosix),
    ("filesystem/linux", Isolator::FilesystemLinux),
    ("volume/host_path", Isolator::VolumeHostPath),
    ("volume/sandbox_path", Isolator::VolumeSandboxPath),
];

/// The name for all cgroup isolators that this host supports.
const ALL_GROUPS: &str = "cgroups/all";

/// Further names that Mesos accepts, each with the isolators that it stands for.
const ALIASES: [(&str, &[Isolator]); 3] = [
    ("process", &[Isolator::PosixCpu, Isolator::PosixMem]),
    ("cgroups", &[Isolator::CgroupsCpu, Isolator::CgroupsMem]),
    ("posix/disk", &[Isolator::DiskDu]),
];

/// The reason that the value of `--isolation` is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NameError {
    /// The name is not that of an isolator.
    #[error("--isolation names '{name}', which is no isolator; this machine has {available}")]
    Unknown {
        /// The name in the flag.
        name: String,
        /// The isolators available on this host.
        available: AvailableIsolators,
    },
    /// This machine or this program cannot do it.
    #[error(
        "--isolation names '{name}', which cannot be used: {reason}; this machine has {available}"
    )]
    Missing {
        /// The name in the flag.
        name: String,
        /// The missing prerequisite.
        reason: String,
        /// The isolators available on this host.
        available: AvailableIsolators,
    },
}

/// The isolators that this host supports, for error messages.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AvailableIsolators(BTreeSet<Isolator>);

impl fmt::Display for AvailableIsolators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, isolator) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            write!(f, "{comma}{isolator}")?;
        }
        Ok(())
    }
}

impl Isolator {
    /// The isolator's name in `--isolation`.
    pub(crate) fn name(self) -> &'static str {
        let entry = NAMES.iter().find(|(_, isolator)| *isolator == self);
        entry.map_or("", |(name, _)| name)
    }

    /// Whether it is a control group.
    pub(crate) fn uses_cgroups(self) -> bool {
        matches!(
            self,
            Self::CgroupsCpu | Self::CgroupsMem | Self::CgroupsPids
        )
    }
}

impl fmt::Display for Isolator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Parses the comma-separated names of `--isolation`. `why_unavailable` is `None` for isolators that this host has.
///
/// # Errors
/// When a name is unknown, or its isolator is unavailable.
pub(crate) fn parse(
    text: &str,
    why_unavailable: impl Fn(Isolator) -> Option<String>,
) -> Result<BTreeSet<Isolator>, NameError> {
    let all_isolators = NAMES.iter().map(|(_, isolator)| *isolator);
    let available: BTreeSet<_> = all_isolators
        .filter(|it| why_unavailable(*it).is_none())
        .collect();
    let mut selection = BTreeSet::new();
    for name in text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
    {
        let Some(expansion) = expand(name, &available) else {
            return Err(unsupported_name_error(name, AvailableIsolators(available)));
        };
        if let Some(reason) = expansion
            .iter()
            .find_map(|isolator| why_unavailable(*isolator))
        {
            let name = name.to_owned();
            return Err(NameError::Missing {
                name,
                reason,
                available: AvailableIsolators(available),
            });
        }
        selection.extend(expansion);
    }
    Ok(selection)
}

/// The isolators that a name stands for; `None` if it is not supported.
fn expand(name: &str, available: &BTreeSet<Isolator>) -> Option<Vec<Isolator>> {
    if name == ALL_GROUPS {
        let mut groups: Vec<_> = available
            .iter()
            .copied()
            .filter(|it| it.uses_cgroups())
            .collect();
        if groups.is_empty() {
            // Select an unavailable one, so that `parse` refuses the name with the reason.
            groups.push(Isolator::CgroupsCpu);
        }
        return Some(groups);
    }
    if let Some((_, isolators)) = ALIASES.iter().find(|(alias, _)| *alias == name) {
        return Some(isolators.to_vec());
    }
    let (_, isolator) = NAMES.iter().find(|(known, _)| *known == name)?;
    Some(vec![*isolator])
}

fn unsupported_name_error(name: &str, available: AvailableIsolators) -> NameError {
    match name {
        "gpu/nvidia" | "cgroups/devices" => NameError::Missing {
            name: name.to_owned(),
            reason: "devices are not isolated, and --nvidia-gpu-devices assigns GPUs without it"
                .to_owned(),
            available,
        },
        _ => NameError::Unknown {
            name: name.to_owned(),
            available,
        },
    }
}

/// Formats the isolators as a comma-separated list.
pub(crate) fn text(isolators: &BTreeSet<Isolator>) -> String {
    let names: Vec<_> = isolators.iter().map(|isolator| isolator.name()).collect();
    names.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_pids(isolator: Isolator) -> Option<String> {
        (isolator == Isolator::CgroupsPids).then(|| "no pids here".to_owned())
    }

    #[test]
    fn names_and_aliases_are_those_of_mesos() {
        for (given, expect) in [
            ("process", "posix/cpu,posix/mem"),
            ("cgroups", "cgroups/cpu,cgroups/mem"),
            ("cgroups/all", "cgroups/cpu,cgroups/mem"),
            ("posix/disk", "disk/du"),
            (" linux/nnp , cgroups/mem,", "cgroups/mem,linux/nnp"),
            ("", ""),
        ] {
            let isolators = parse(given, no_pids).expect(given);
            assert_eq!(text(&isolators), expect, "{given}");
            assert_eq!(parse(&text(&isolators), no_pids), Ok(isolators));
        }
        for (name, isolator) in NAMES {
            assert_eq!(isolator.name(), name);
        }
    }

    #[test]
    fn what_is_unknown_or_missing_is_named_with_what_there_is() {
        let unknown = parse("cgroups/cpus", no_pids).expect_err("no such name");
        let unknown = unknown.to_string();
        assert!(unknown.contains("'cgroups/cpus'"), "{unknown}");
        assert!(
            unknown.contains("cgroups/cpu, cgroups/mem, posix/cpu"),
            "{unknown}"
        );
        let missing = parse("cgroups/cpu,cgroups/pids", no_pids).expect_err("not here");
        let missing = missing.to_string();
        assert!(missing.contains("'cgroups/pids'"), "{missing}");
        assert!(missing.contains("no pids here"), "{missing}");
        let nothing = |isolator: Isolator| isolator.uses_cgroups().then(|| "no groups".to_owned());
        let none = parse("cgroups/all", nothing).expect_err("not here");
        assert!(none.to_string().contains("'cgroups/all'"), "{none}");
    }
}
