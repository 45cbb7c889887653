//! Translation of a task's `ContainerInfo` into rlimits, namespaces and capabilities.
//!
//! Settings of an isolator that is not in force are ignored, as in Mesos. Masters do not send such a task to an agent
//! whose operator chose the isolators.

use anyhow::{Context as _, anyhow, bail};
use regency_wire::v1;
use v1::capability_info::Capability;
use v1::linux_info::IpcMode;
use v1::r_limit_info::r_limit::Type as RlimitType;

use super::Isolator;
use crate::os::capabilities::CAPABILITY_OFFSET;
use crate::shim::protocol::confinement::{Capabilities, Confinement, Rlimit, Shm};

const MB: u64 = 1024 * 1024;

/// The confinement of a container's command, without its cgroups and volumes. `has` is true for the isolators in force.
///
/// # Errors
/// The request that cannot be met, for the message of the task's terminal update.
pub(crate) fn features(
    has: impl Fn(Isolator) -> bool,
    container: Option<&v1::ContainerInfo>,
) -> anyhow::Result<Confinement> {
    let linux = container.and_then(|container| container.linux_info.as_deref());
    let rlimits = container.and_then(|container| container.rlimit_info.as_ref());
    let mut confinement = Confinement {
        no_new_privileges: has(Isolator::LinuxNnp),
        ..Confinement::default()
    };
    if has(Isolator::PosixRlimits)
        && let Some(info) = rlimits
    {
        let limits = info.rlimits.iter().map(rlimit);
        confinement.rlimits = limits.collect::<Result<_, _>>()?;
    }
    if has(Isolator::NamespacesPid) {
        let is_shared = linux.and_then(|linux| linux.share_pid_namespace);
        confinement.pid_namespace = is_shared != Some(true);
    }
    if has(Isolator::NamespacesIpc) {
        configure_ipc(linux, &mut confinement)?;
    }
    if has(Isolator::LinuxCapabilities)
        && let Some(linux) = linux
    {
        confinement.capabilities = capabilities(linux)?;
    }
    Ok(confinement)
}

/// Returns the reason why this agent cannot use one of the isolators that [`features`] handles, if any.
pub(super) fn why_unavailable(isolator: Isolator) -> Option<String> {
    let is_root = nix::unistd::geteuid().is_root();
    match isolator {
        Isolator::NamespacesPid
        | Isolator::NamespacesIpc
        | Isolator::LinuxCapabilities
        | Isolator::FilesystemLinux
        | Isolator::VolumeHostPath
        | Isolator::VolumeSandboxPath
            if !is_root =>
        {
            Some("only an agent that runs as root can do it".to_owned())
        }
        _ => None,
    }
}

/// Converts an rlimit. It has both a soft and a hard value, or neither for unlimited (Mesos, posix/rlimits.cpp).
fn rlimit(limit: &v1::r_limit_info::RLimit) -> anyhow::Result<Rlimit> {
    let name = match limit.r#type() {
        RlimitType::Unknown => {
            let number = limit.r#type.unwrap_or_default();
            return Err(anyhow!("'rlimit_info' has an unknown type ({number})"));
        }
        limit_type => limit_type.as_str_name().to_owned(),
    };
    if limit.soft.is_some() != limit.hard.is_some() {
        return Err(anyhow!(
            "{name} in 'rlimit_info' has only one of 'soft' and 'hard'; give both, or none for no limit"
        ));
    }
    Ok(Rlimit {
        name,
        soft: limit.soft,
        hard: limit.hard,
    })
}

/// Sets the IPC namespace and `/dev/shm`. Without an `ipc_mode`, the container gets its own namespace, but shares
/// `/dev/shm` with the machine (Mesos, isolators/namespaces/ipc.cpp).
fn configure_ipc(
    linux: Option<&v1::LinuxInfo>,
    confinement: &mut Confinement,
) -> anyhow::Result<()> {
    let mode = linux.and_then(|linux| linux.ipc_mode);
    let mode = mode.map(|mode| IpcMode::try_from(mode).unwrap_or(IpcMode::Unknown));
    let megabytes = linux.and_then(|linux| linux.shm_size);
    if megabytes.is_some() && mode != Some(IpcMode::Private) {
        bail!("'linux_info.shm_size' needs the 'ipc_mode' PRIVATE");
    }
    match mode {
        None => confinement.ipc_namespace = true,
        Some(IpcMode::Private) => {
            confinement.ipc_namespace = true;
            let bytes = megabytes.map(|megabytes| u64::from(megabytes) * MB);
            confinement.shm = Some(Shm { bytes });
        }
        Some(IpcMode::ShareParent) => {}
        Some(IpcMode::Unknown) => bail!("'linux_info.ipc_mode' is unknown"),
    }
    Ok(())
}

/// Returns the command's capabilities, which are also the bounding set when none is given (Mesos,
/// isolators/linux/capabilities.cpp).
fn capabilities(linux: &v1::LinuxInfo) -> anyhow::Result<Option<Capabilities>> {
    // `capability_info` is the deprecated name of `effective_capabilities`.
    let effective = match (&linux.capability_info, &linux.effective_capabilities) {
        (Some(_), Some(_)) => {
            bail!("'linux_info' has both 'capability_info' and 'effective_capabilities'");
        }
        (old, new) => new.as_ref().or(old.as_ref()),
    };
    let effective = effective.map(capability_mask).transpose()?;
    let bounding = linux.bounding_capabilities.as_ref();
    let bounding = bounding.map(capability_mask).transpose()?;
    let Some(bounding) = bounding.or(effective) else {
        return Ok(None);
    };
    if effective.is_some_and(|effective| effective & !bounding != 0) {
        bail!(
            "'linux_info.effective_capabilities' has some that are not in 'bounding_capabilities'"
        );
    }
    Ok(Some(Capabilities {
        effective,
        bounding,
    }))
}

/// Converts a list of capabilities to the kernel's bit mask.
fn capability_mask(info: &v1::CapabilityInfo) -> anyhow::Result<u64> {
    let mut mask = 0_u64;
    for &number in &info.capabilities {
        mask |= capability_bit(number)
            .with_context(|| format!("'linux_info' has an unknown capability ({number})"))?;
    }
    Ok(mask)
}

/// The kernel's bit for a capability as Mesos numbers it; `None` for an unknown one.
fn capability_bit(number: i32) -> Option<u64> {
    if Capability::try_from(number).ok()? == Capability::Unknown {
        return None;
    }
    let kernel_number = u32::try_from(number - CAPABILITY_OFFSET).ok()?;
    1_u64.checked_shl(kernel_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confinement_for(isolators: &[Isolator], json: &str) -> anyhow::Result<Confinement> {
        let container: v1::ContainerInfo = serde_json::from_str(json).expect("a container");
        features(|one| isolators.contains(&one), Some(&container))
    }

    #[test]
    fn requested_features_become_the_confinement() {
        let json = r#"{"type":"MESOS",
            "rlimit_info":{"rlimits":[{"type":"RLMT_NOFILE","soft":64,"hard":"128"},{"type":"RLMT_CORE"}]},
            "linux_info":{"ipc_mode":"PRIVATE","shm_size":2,
                "effective_capabilities":{"capabilities":["CHOWN","NET_RAW"]},
                "bounding_capabilities":{"capabilities":["CHOWN","NET_RAW","KILL"]}}}"#;
        let all = [
            Isolator::PosixRlimits,
            Isolator::NamespacesPid,
            Isolator::NamespacesIpc,
            Isolator::LinuxNnp,
            Isolator::LinuxCapabilities,
        ];
        let found = confinement_for(&all, json).expect("good values");
        let rlimit = |name: &str, soft, hard| Rlimit {
            name: name.to_owned(),
            soft,
            hard,
        };
        let expect = Confinement {
            rlimits: vec![
                rlimit("RLMT_NOFILE", Some(64), Some(128)),
                rlimit("RLMT_CORE", None, None),
            ],
            pid_namespace: true,
            ipc_namespace: true,
            shm: Some(Shm {
                bytes: Some(2 * MB),
            }),
            no_new_privileges: true,
            capabilities: Some(Capabilities {
                effective: Some(1 | 1 << 13),
                bounding: 1 | 1 << 13 | 1 << 5,
            }),
            ..Confinement::default()
        };
        assert_eq!(found, expect);
        let off = confinement_for(&[Isolator::PosixCpu], json);
        assert_eq!(off.expect("ignored"), Confinement::default());
    }

    #[test]
    fn what_cannot_be_is_named() {
        for (isolator, json, named) in [
            (
                Isolator::PosixRlimits,
                r#""rlimit_info":{"rlimits":[{"type":"RLMT_CPU","soft":1}]}"#,
                "RLMT_CPU",
            ),
            (
                Isolator::PosixRlimits,
                r#""rlimit_info":{"rlimits":[{"soft":1,"hard":1}]}"#,
                "unknown type",
            ),
            (
                Isolator::NamespacesIpc,
                r#""linux_info":{"shm_size":1}"#,
                "PRIVATE",
            ),
            (
                Isolator::LinuxCapabilities,
                r#""linux_info":{"effective_capabilities":{"capabilities":["KILL"]},
                    "bounding_capabilities":{"capabilities":["CHOWN"]}}"#,
                "bounding_capabilities",
            ),
        ] {
            let error = confinement_for(&[isolator], &format!(r#"{{"type":"MESOS",{json}}}"#));
            let error = error.expect_err(named).to_string();
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn a_container_may_share_the_namespaces_of_the_machine() {
        let json = r#"{"type":"MESOS",
            "linux_info":{"share_pid_namespace":true,"ipc_mode":"SHARE_PARENT"}}"#;
        let found = confinement_for(&[Isolator::NamespacesPid, Isolator::NamespacesIpc], json)
            .expect("good values");
        assert_eq!(found, Confinement::default());
    }
}
