//! Flags of container isolation: isolators, cgroups and capabilities.

use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, bail};
use clap::Args;
use regency_wire::v1::capability_info::Capability;

use crate::os::capabilities::bit;

/// Settings of container isolation.
#[derive(Debug, Clone, Args)]
pub struct IsolationFlags {
    /// Isolators, comma-separated, with the names of Mesos; "process" only measures usage. Default:
    /// cgroups/cpu,cgroups/mem,cgroups/pids,disk/du,filesystem/linux where the agent may use them; a --work-dir created
    /// by a release without limits stays without.
    #[arg(long, value_name = "NAMES")]
    pub isolation: Option<String>,

    /// Capabilities that non-root tasks may request, such as NET_RAW,NET_BIND_SERVICE, or ALL. Raising a hard limit
    /// with 'rlimit_info' needs SYS_RESOURCE.
    #[arg(long, default_value = "", value_name = "NAMES")]
    pub allowed_capabilities: AllowedCapabilities,

    /// Mount point of the cgroup file systems.
    #[arg(
        long,
        alias = "cgroups_hierarchy",
        default_value = "/sys/fs/cgroup",
        value_name = "DIRECTORY"
    )]
    pub cgroups_hierarchy: PathBuf,

    /// Name of the cgroup under which those of all containers are created.
    #[arg(
        long,
        alias = "cgroups_root",
        default_value = "regency",
        value_name = "NAME",
        value_parser = group_name
    )]
    pub cgroups_root: String,

    /// Cap containers at their allocated cpus with a CFS quota, even while other CPUs are idle. Tasks that set a cpus
    /// limit are always capped at it.
    #[arg(long, alias = "cgroups_enable_cfs", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    pub cgroups_enable_cfs: bool,

    /// Count swap toward the memory limit, so that a container cannot exceed the limit by swapping.
    #[arg(long, alias = "cgroups_limit_swap", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    pub cgroups_limit_swap: bool,

    /// Maximum number of processes and threads per container; 0 for no limit.
    #[arg(
        long,
        alias = "cgroups_pids_max",
        default_value_t = 4096,
        value_name = "NUMBER"
    )]
    pub cgroups_pids_max: usize,
}

/// The value of `--allowed-capabilities`: a bit mask, indexed by the kernel's capability numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AllowedCapabilities(pub(crate) u64);

impl FromStr for AllowedCapabilities {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let names = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let mut bits = 0_u64;
        for name in names {
            let mask = match name.to_uppercase().trim_start_matches("CAP_") {
                "ALL" => Some(u64::MAX),
                name => Capability::from_str_name(name).and_then(bit),
            };
            let unknown = || {
                format!(
                    "'{name}' is no capability; give names such as NET_RAW,NET_BIND_SERVICE, or ALL"
                )
            };
            bits |= mask.with_context(unknown)?;
        }
        Ok(Self(bits))
    }
}

/// Parses the name of a cgroup, which must be a single path component.
fn group_name(text: &str) -> anyhow::Result<String> {
    let name = text.trim();
    if name.is_empty() || name.starts_with('.') || name.contains('/') {
        bail!("not the name of a control group; give one word, as in regency")
    } else {
        Ok(name.to_owned())
    }
}
