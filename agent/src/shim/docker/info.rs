//! The settings of the Docker daemon, as `docker info` reports them.

use serde::Deserialize;

use super::spec::DockerClient;

/// The fields that the agent uses. All keep their defaults if the client program is `podman`, which reports none of them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct DaemonInfo {
    pub(crate) logging_driver: String,
    cgroup_driver: String,
    security_options: Option<Vec<String>>,
    live_restore_enabled: Option<bool>,
    /// Set only if Docker's client talks to Podman's service in place of a Docker daemon.
    buildah_version: String,
}

impl DaemonInfo {
    /// Queried each time: the daemon may have been restarted with other settings.
    pub(crate) async fn query(client: &DockerClient) -> anyhow::Result<Self> {
        let answer = client.call(["info", "--format", "{{json .}}"]).await?;
        Ok(serde_json::from_slice(&answer)?)
    }

    /// Whether the daemon stops its containers when it shuts down.
    pub(crate) fn stops_containers(&self) -> bool {
        let is_podman = !self.buildah_version.is_empty();
        self.live_restore_enabled == Some(false) && !is_podman
    }

    /// The value of `--cgroup-parent` for a top-level group of this name, where the daemon can make one (dockerd(8),
    /// "Default cgroup parent").
    pub(crate) fn cgroup_parent(&self, name: &str) -> Option<String> {
        let mut options = self.security_options.iter().flatten();
        if options.any(|option| option == "name=rootless") {
            return None;
        }
        match self.cgroup_driver.as_str() {
            "systemd" => Some(format!("{name}.slice")),
            "cgroupfs" => Some(format!("/{name}")),
            _ => None,
        }
    }
}
