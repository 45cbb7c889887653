//! The operator's restrictions on Docker tasks: privileges, host paths and allowed parameters.

use anyhow::{anyhow, bail};
use regency_wire::v1::container_info::DockerInfo;

use crate::flags::AllowedParameters;

/// Options of `docker create` that give what `--privileged` does, or a part of it (`cli/command/container/opts.go` of
/// docker/cli).
const PRIVILEGE_OPTIONS: [&str; 13] = [
    "privileged",
    "cap-add",
    "security-opt",
    "device",
    "device-cgroup-rule",
    "pid",
    "ipc",
    "uts",
    "userns",
    "cgroupns",
    "cgroup-parent",
    "runtime",
    "use-api-socket",
];
const NO_NEW_PRIVILEGES: [&str; 3] = [
    "no-new-privileges",
    "no-new-privileges=true",
    "no-new-privileges:true",
];
/// Options that expose files of the host.
const HOST_PATH_OPTIONS: [&str; 7] = [
    "volume",
    "mount",
    "volumes-from",
    "device",
    "env-file",
    "label-file",
    "use-api-socket",
];

/// The restrictions in force. The default allows everything.
#[derive(Debug, Clone, Default)]
pub(crate) struct DockerPolicy {
    pub(crate) refuses_privileged: bool,
    /// Whether `--allowed-host-paths` is given.
    pub(crate) limits_host_paths: bool,
    /// The allowlist. `None` allows every parameter that does not circumvent the two restrictions above.
    pub(crate) parameters: Option<AllowedParameters>,
}

impl DockerPolicy {
    pub(super) fn check(&self, docker: &DockerInfo) -> anyhow::Result<()> {
        if docker.privileged() && self.refuses_privileged {
            bail!(
                "'container.docker.privileged' is refused: this agent has --docker-allow-privileged=false"
            );
        }
        for parameter in &docker.parameters {
            let key = &parameter.key;
            if let Some(reason) = self.refusal(key, &parameter.value) {
                bail!("'container.docker.parameters': '{key}' is refused: {reason}");
            }
        }
        Ok(())
    }

    /// Returns why the parameter `--key=value` is refused, if it is. An allowlist overrides the other restrictions,
    /// except that it cannot allow `privileged` itself.
    fn refusal(&self, key: &str, value: &str) -> Option<&'static str> {
        let is_named = |(name, required_value): &(String, Option<String>)| {
            name == key
                && required_value
                    .as_ref()
                    .is_none_or(|required_value| required_value == value)
        };
        if key == "privileged" && self.refuses_privileged {
            return Some("this agent has --docker-allow-privileged=false");
        }
        if let Some(AllowedParameters(allowlist)) = &self.parameters {
            if allowlist.iter().any(is_named) {
                return None;
            }
            return Some(
                "--docker-allowed-parameters of this agent does not allow it, or not with this value",
            );
        }
        // This option can only take a privilege away (`parseSecurityOpt` in `daemon/daemon_unix.go` of moby).
        if key == "security-opt" && NO_NEW_PRIVILEGES.contains(&value) {
            return None;
        }
        if self.refuses_privileged && PRIVILEGE_OPTIONS.contains(&key) {
            return Some(
                "this agent has --docker-allow-privileged=false, and does not name it in --docker-allowed-parameters",
            );
        }
        if self.limits_host_paths && HOST_PATH_OPTIONS.contains(&key) {
            return Some(
                "this agent has --allowed-host-paths, and does not name it in --docker-allowed-parameters",
            );
        }
        None
    }

    /// Refuses the name of a volume that Docker would take for a path.
    pub(super) fn check_volume_name(&self, name: &str) -> anyhow::Result<()> {
        if self.limits_host_paths && name.starts_with(['/', '.']) {
            Err(anyhow!(
                "'container.volumes': the name '{name}' is a path, and this agent has --allowed-host-paths; give it as an absolute 'host_path'"
            ))
        } else {
            Ok(())
        }
    }

    /// Refuses the options of a volume where the parameter `mount` with this value would be refused: drivers such as
    /// `local` mount any path of the host that their options name (reference of `docker volume create`).
    pub(super) fn check_driver_options(&self, volume: &str, mount: &str) -> anyhow::Result<()> {
        match self.refusal("mount", mount) {
            Some(reason) => Err(anyhow!(
                "'container.volumes': the options of '{volume}' count as the Docker parameter 'mount', which is refused: {reason}"
            )),
            None => Ok(()),
        }
    }

    /// Refuses the name of a network that joins another container (`container:ID`), if an allowlist does not allow it.
    pub(super) fn check_network_name(&self, name: &str) -> anyhow::Result<()> {
        let joins_container = name.contains(':');
        let has_allowlist = self.parameters.is_some();
        if joins_container && has_allowlist && self.refusal("network", name).is_some() {
            Err(anyhow!(
                "'container.network_infos': '{name}' is refused: --docker-allowed-parameters of this agent does not allow that 'network'"
            ))
        } else {
            Ok(())
        }
    }
}
