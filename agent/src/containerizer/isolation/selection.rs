//! Selection of the isolators in force: those of `--isolation`, else the default that the work directory began with.
//!
//! An *isolator* is one means of limiting or measuring containers, such as `cgroups/mem`. A new work directory stores
//! the current default, so that an upgrade does not change the limits of an existing agent. If no default is stored, or
//! the host cannot provide it, containers are only measured.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use nix::unistd::{AccessFlags, access};
use regency_runtime::text;

use super::cgroups::{Cgroup, CgroupDir};
use super::features;
use super::isolators::{self, Isolator, NameError};
use crate::flags::IsolationFlags;
use crate::os::files;
use crate::store::work_dir::HostFactFiles;

/// The default of new work directories.
const DEFAULT: &str = "cgroups/cpu,cgroups/mem,cgroups/pids";
/// Added to the default where the host supports them, since they restrict no task.
const OPTIONAL_DEFAULTS: [Isolator; 2] = [Isolator::DiskDu, Isolator::FilesystemLinux];
/// Isolators that only measure (Mesos' default).
pub(super) const MEASURE_ONLY_ISOLATORS: [Isolator; 2] = [Isolator::PosixCpu, Isolator::PosixMem];

/// The reason that no isolators could be selected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SelectionError {
    /// The flag names an unknown or unavailable isolator.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The file with the stored default cannot be used.
    #[error("cannot use what is remembered of the isolation in {}", path.display())]
    Remembered {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

/// The selected isolators.
#[derive(Debug)]
pub(crate) struct IsolatorSelection {
    pub(super) isolators: BTreeSet<Isolator>,
    /// Whether the operator named the isolators with `--isolation`.
    pub(super) has_explicit_isolators: bool,
    /// The root cgroup of each controller.
    pub(super) controller_roots: Cgroup,
}

impl IsolatorSelection {
    /// Selects the isolators by the flags, the host, and the default stored in the work directory.
    ///
    /// # Errors
    /// When the flag names what is unknown or missing, or the directory cannot be used.
    pub(crate) fn new(
        flags: &IsolationFlags,
        stored: &HostFactFiles,
    ) -> Result<Self, SelectionError> {
        let controller_roots = Cgroup::find(&flags.cgroups_hierarchy);
        let why_unavailable = |isolator| why_unavailable(isolator, &controller_roots, flags);
        if let Some(names) = text::non_blank(flags.isolation.as_deref()) {
            let isolators = isolators::parse(names, why_unavailable)?;
            // A new work directory still stores the default, for a later start without the flag.
            stored_default(stored)?;
            return Ok(Self {
                isolators,
                has_explicit_isolators: true,
                controller_roots,
            });
        }
        let isolators = if let Some(names) = stored_default(stored)? {
            default_isolators(&names, &controller_roots, flags)
        } else {
            tracing::warn!(
                "containers are not limited, as before on this work directory; start the agent with \
                 --isolation={DEFAULT} to limit them to what they were given"
            );
            None
        };
        Ok(Self {
            isolators: isolators.unwrap_or_else(|| BTreeSet::from(MEASURE_ONLY_ISOLATORS)),
            has_explicit_isolators: false,
            controller_roots,
        })
    }
}

/// The isolators in `names`, the stored default, plus the optional ones that the host supports. Warns and returns `None`
/// if one in `names` cannot be used.
fn default_isolators(
    names: &str,
    controller_roots: &Cgroup,
    flags: &IsolationFlags,
) -> Option<BTreeSet<Isolator>> {
    let why_unavailable = |isolator| why_unavailable(isolator, controller_roots, flags);
    match isolators::parse(names, why_unavailable) {
        Ok(mut isolators) => {
            let additions = OPTIONAL_DEFAULTS.into_iter();
            isolators.extend(additions.filter(|isolator| why_unavailable(*isolator).is_none()));
            Some(isolators)
        }
        // The whole error also lists the available isolators, which helps only an operator who named some.
        Err(NameError::Missing { reason, .. }) => {
            warn_unlimited(&reason);
            None
        }
        Err(error) => {
            warn_unlimited(&error);
            None
        }
    }
}

/// Logs why containers run without the limits that they should have.
pub(super) fn warn_unlimited(reason: &dyn std::fmt::Display) {
    tracing::warn!(
        "containers are not limited to what they were given: {reason}; run the agent as root with control groups \
         that it can write, name a delegated group with --cgroups-hierarchy, or start it with --isolation=posix/cpu,posix/mem"
    );
}

/// Returns the default isolation that a work directory began with, and records it for a new one. `None` for a work
/// directory that predates limits.
fn stored_default(stored: &HostFactFiles) -> Result<Option<String>, SelectionError> {
    let path = &stored.isolation;
    let error = |source| SelectionError::Remembered {
        path: path.clone(),
        source,
    };
    if stored.is_new_work_dir {
        files::write_durably(path, DEFAULT.as_bytes()).map_err(error)?;
    }
    files::read_if_exists(path).map_err(error)
}

/// Returns the reason why this agent cannot use `isolator`, if any.
fn why_unavailable(
    isolator: Isolator,
    controller_roots: &Cgroup,
    flags: &IsolationFlags,
) -> Option<String> {
    let cgroup_obstacle = |name: &str, group: &Option<CgroupDir>| {
        let Some(group) = group else {
            let mount = flags.cgroups_hierarchy.display();
            return Some(format!(
                "the kernel has no control groups for {name} in {mount}"
            ));
        };
        let error = access(&group.path, AccessFlags::W_OK).err()?;
        Some(format!(
            "cannot write in {}: {}",
            group.path.display(),
            error.desc()
        ))
    };
    match isolator {
        Isolator::PosixCpu | Isolator::PosixMem | Isolator::FilesystemPosix | Isolator::DiskDu => {
            None
        }
        Isolator::CgroupsCpu => cgroup_obstacle("cpu", &controller_roots.cpu),
        Isolator::CgroupsMem => cgroup_obstacle("memory", &controller_roots.memory),
        Isolator::CgroupsPids => cgroup_obstacle("pids", &controller_roots.pids),
        Isolator::PosixRlimits
        | Isolator::NamespacesPid
        | Isolator::NamespacesIpc
        | Isolator::LinuxNnp
        | Isolator::LinuxCapabilities
        | Isolator::FilesystemLinux
        | Isolator::VolumeHostPath
        | Isolator::VolumeSandboxPath => features::why_unavailable(isolator),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// A machine with version 1 of some controllers.
    fn flags(mount: &Path, isolation: Option<&str>) -> IsolationFlags {
        for name in ["cpu", "memory", "pids"] {
            fs::create_dir_all(mount.join(name)).expect("a folder");
            fs::write(mount.join(name).join("cgroup.procs"), "").expect("a file");
        }
        IsolationFlags {
            allowed_capabilities: crate::flags::AllowedCapabilities::default(),
            isolation: isolation.map(str::to_owned),
            cgroups_hierarchy: mount.to_owned(),
            cgroups_root: "regency".to_owned(),
            cgroups_enable_cfs: false,
            cgroups_limit_swap: true,
            cgroups_pids_max: 4096,
        }
    }

    fn remembered(folder: &Path, is_new_work_dir: bool) -> HostFactFiles {
        HostFactFiles {
            resources: folder.join("resources"),
            hostname: folder.join("hostname"),
            isolation: folder.join("isolation"),
            is_new_work_dir,
        }
    }

    #[test]
    fn only_new_work_directories_limit_by_default() {
        let folder = tempfile::tempdir().expect("a folder");
        let mount = folder.path().join("cgroup");
        let choose = |flag: Option<&str>, is_new_work_dir| {
            let flags = flags(&mount, flag);
            let choice =
                IsolatorSelection::new(&flags, &remembered(folder.path(), is_new_work_dir))
                    .expect("a choice");
            let choice = choice.isolators.iter().copied();
            let chosen = choice.filter(|isolator| !OPTIONAL_DEFAULTS.contains(isolator));
            isolators::text(&chosen.collect())
        };
        assert_eq!(
            choose(None, false),
            "posix/cpu,posix/mem",
            "begun by an earlier release"
        );
        assert_eq!(choose(Some("cgroups"), false), "cgroups/cpu,cgroups/mem");
        assert_eq!(choose(None, false), "posix/cpu,posix/mem");
        assert_eq!(choose(None, true), DEFAULT);
        assert_eq!(choose(None, false), DEFAULT, "remembered");
        assert_eq!(choose(Some("process"), false), "posix/cpu,posix/mem");
    }

    #[test]
    fn without_control_groups_the_default_measures_and_the_flag_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let mount = folder.path().join("cgroup");
        let mut isolation_flags = flags(&mount, None);
        fs::remove_dir_all(mount.join("memory")).expect("it is there");
        let stored = remembered(folder.path(), true);
        let choice = IsolatorSelection::new(&isolation_flags, &stored).expect("a choice");
        assert_eq!(choice.isolators, BTreeSet::from(MEASURE_ONLY_ISOLATORS));
        isolation_flags.isolation = Some("cgroups/cpu,cgroups/mem".to_owned());
        let error = IsolatorSelection::new(&isolation_flags, &stored)
            .expect_err("no such groups")
            .to_string();
        assert!(error.contains("no control groups for memory"), "{error}");
    }
}
