//! The container, networks and volumes of a Marathon app: JSON types and validation.

use std::collections::BTreeSet;

use regency_workload::Violations;
use regency_workload::template::{
    self, Containerizer, Docker, Network, NetworkMode, VolumeMode, VolumePath,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;
use super::external_volume::{self, ExternalVolume};
use super::port::PortMapping;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Container {
    pub(crate) r#type: Containerizer,
    /// The image and its options.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) docker: Option<Docker>,
    /// Its ports on a bridge or a named network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) port_mappings: Option<Vec<PortMapping>>,
    /// Directories of the host, persistent and external volumes, and secret files.
    pub(crate) volumes: Vec<Volume>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Volume {
    /// Its path in the container, or relative to the sandbox.
    pub(crate) container_path: String,
    /// Whether it can be written.
    pub(crate) mode: VolumeMode,
    /// Its source on the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_path: Option<String>,
    /// Set for a volume that outlives the tasks of its instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    persistent: Option<PersistentVolume>,
    /// Set for a volume that a driver of Docker provides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) external: Option<ExternalVolume>,
    /// The secret that is the content of this file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-opaque" = true))]
    pub(crate) secret: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
struct PersistentVolume {
    /// In MiB.
    #[schemars(extend("x-unit" = "MiB"))]
    size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-words" = ["root", "path", "mount"]))]
    r#type: Option<String>,
}

impl Container {
    fn has_pull_config(&self) -> bool {
        let docker = self.docker.as_ref();
        docker.is_some_and(|it| it.pull_config.is_some())
    }

    fn has_docker_options(&self) -> bool {
        let docker = self.docker.as_ref();
        docker.is_some_and(|it| it.privileged || !it.parameters.is_empty())
    }
}

impl App {
    /// Its Docker image.
    #[must_use]
    pub fn image(&self) -> Option<&str> {
        Some(&self.container.as_ref()?.docker.as_ref()?.image)
    }

    /// The field and the key of each use of a secret.
    pub(crate) fn secret_uses(&self) -> impl Iterator<Item = (String, &str)> {
        let volumes = self.container.iter().flat_map(|it| &it.volumes).enumerate();
        let files = volumes.filter_map(|(index, volume)| {
            let key = volume.secret.as_deref()?;
            Some((format!("/container/volumes({index})/secret"), key))
        });
        let docker = self.container.as_ref().and_then(|it| it.docker.as_ref());
        let image_pull = docker.and_then(|docker| {
            let key = docker.pull_config.as_ref()?.secret.as_str();
            Some(("/container/docker/pullConfig/secret".to_owned(), key))
        });
        let variables = self.env.secret_uses().chain(self.member_secret_uses());
        variables.chain(files).chain(image_pull)
    }

    pub(crate) fn network_mode(&self) -> NetworkMode {
        Network::mode_of(&self.networks)
    }

    /// Path in the sandbox and size in MiB of each persistent volume.
    pub(crate) fn persistent_volumes(&self) -> impl Iterator<Item = (&str, u32)> {
        let volumes = self.container.iter().flat_map(|it| &it.volumes);
        volumes.filter_map(|it| Some((it.container_path.as_str(), it.persistent.as_ref()?.size)))
    }

    /// Whether persistent volumes tie its instances to their agents.
    pub(crate) fn has_persistent_volumes(&self) -> bool {
        self.persistent_volumes().next().is_some()
    }
}

pub(super) fn volume_paths(app: &App) -> impl Iterator<Item = VolumePath<'_>> {
    let volumes = app.container.iter().flat_map(|it| &it.volumes);
    volumes.map(|it| VolumePath {
        path: &it.container_path,
        is_secret: it.secret.is_some(),
    })
}

pub(super) fn validate_secret_paths(app: &App, violations: &mut Violations) {
    let paths = volume_paths(app);
    template::validate_secret_paths(
        paths,
        app.image().is_some(),
        "/container/volumes",
        violations,
    );
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    Network::validate(&app.networks, "/networks", violations);
    let Some(container) = &app.container else {
        return;
    };
    match (container.r#type, app.image()) {
        (Containerizer::Docker, None | Some("")) => {
            violations.add("/container/docker/image", "is required for the type DOCKER, the default; without an image, set the type MESOS");
        }
        // Mesos' `DockerInfo` has no field for a `pullConfig`. Marathon refuses it too (`AppValidation.scala`).
        (Containerizer::Docker, _) if container.has_pull_config() => {
            violations.add(
                "/container/docker/pullConfig",
                "needs the container type MESOS",
            );
        }
        (Containerizer::Mesos, Some("")) => {
            violations.add("/container/docker/image", "must not be empty")
        }
        (Containerizer::Mesos, Some(_)) if container.has_docker_options() => {
            violations.add(
                "/container/docker",
                "'parameters' and 'privileged' need the container type DOCKER",
            );
        }
        _ => {}
    }
    validate_volumes(container, violations);
    external_volume::validate(app, violations);
}

fn validate_volumes(container: &Container, violations: &mut Violations) {
    let mut paths = BTreeSet::new();
    for (n, volume) in container.volumes.iter().enumerate() {
        let mut add = |field, message: &str| {
            violations.add(format!("/container/volumes({n}){field}"), message)
        };
        let path = volume.container_path.as_str();
        let is_unique = paths.insert(path);
        if path.is_empty() || !is_unique {
            add(
                "/containerPath",
                &format!("'{path}' is empty or used twice"),
            );
        }
        let sources = [
            volume.host_path.is_some(),
            volume.persistent.is_some(),
            volume.external.is_some(),
            volume.secret.is_some(),
        ];
        let n_sources = sources.into_iter().filter(|is_set| *is_set).count();
        if n_sources != 1 {
            add(
                "",
                "needs either 'hostPath' or 'persistent' or 'external' or 'secret'",
            );
        }
        let Some(persistent) = &volume.persistent else {
            continue;
        };
        if path.contains(['/', '\0']) || matches!(path, "." | "..") {
            add(
                "/containerPath",
                &format!("'{path}' must be a name in the sandbox, without slashes"),
            );
        }
        if volume.mode != VolumeMode::Rw {
            add("/mode", "must be RW for a persistent volume");
        }
        if persistent.size == 0 {
            add("/persistent/size", "must be 1 or more");
        }
        if let Some(kind) = persistent.r#type.as_ref().filter(|kind| *kind != "root") {
            add(
                "/persistent/type",
                &format!("is '{kind}'; only 'root' is supported"),
            );
        }
    }
}
