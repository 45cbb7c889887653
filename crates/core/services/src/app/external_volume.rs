//! The external volumes of an app: storage that a driver of Docker attaches to whichever agent runs its instance.
//!
//! Fields and their translation are those of Marathon's `DVDIProvider.scala`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use regency_wire::v1;
use regency_workload::Violations;
use regency_workload::template::VolumeMode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

const PROVIDER: &str = "dvdi";
const OPTION_PREFIX: &str = "dvdi/";
const DRIVER_OPTION: &str = "dvdi/driver";
const NAME_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct ExternalVolume {
    /// Its name in Docker, which is unique in the cluster.
    pub(crate) name: String,
    /// Only `dvdi`.
    provider: String,
    /// The driver's option `size`, usually in GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    /// `dvdi/driver` names the driver, which gets the others without their prefix `dvdi/`.
    options: BTreeMap<String, String>,
    /// Must be false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    shared: bool,
}

impl Default for ExternalVolume {
    fn default() -> Self {
        Self {
            name: String::new(),
            provider: PROVIDER.to_owned(),
            size: None,
            options: BTreeMap::new(),
            shared: false,
        }
    }
}

impl ExternalVolume {
    pub(crate) fn mount(&self, container_path: &str, mode: VolumeMode) -> v1::Volume {
        let mut options = self.options.clone();
        let driver = options.remove(DRIVER_OPTION);
        options.extend(
            self.size
                .map(|it| (format!("{OPTION_PREFIX}size"), it.to_string())),
        );
        let parameter = Vec::from_iter(options.into_iter().map(|(key, value)| v1::Parameter {
            key: key.strip_prefix(OPTION_PREFIX).unwrap_or(&key).to_owned(),
            value,
        }));
        let volume = v1::volume::source::DockerVolume {
            driver,
            name: self.name.clone(),
            driver_options: (!parameter.is_empty()).then_some(v1::Parameters { parameter }),
        };
        let source = v1::volume::Source {
            r#type: Some(v1::volume::source::Type::DockerVolume as i32),
            docker_volume: Some(volume),
            ..Default::default()
        };
        v1::Volume {
            host_path: None,
            source: Some(source.into()),
            ..mode.mount("", container_path)
        }
    }

    /// Whether it is a folder of each agent, as Docker's driver `local` makes one without options.
    pub(crate) fn is_local_folder(&self) -> bool {
        self.options
            .get(DRIVER_OPTION)
            .is_some_and(|it| it == "local")
            && !self.options.contains_key("dvdi/device")
    }

    fn validate(&self, add: &mut impl FnMut(&str, String)) {
        // Docker's rule for its own volumes (`RestrictedNameChars` in `daemon/names/names.go` of moby).
        let is_name = self.name.len() <= NAME_BYTES_MAX
            && self.name.starts_with(|it: char| it.is_ascii_alphanumeric())
            && self
                .name
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it));
        if !is_name {
            let message = format!(
                "is '{:.200}'; expected a letter or digit, and then up to {} of those, '_', '.' and '-'. Settings belong in 'options'",
                self.name,
                NAME_BYTES_MAX - 1
            );
            add("/name", message);
        }
        if self.provider != PROVIDER {
            let message = format!(
                "is '{:.100}'; only '{PROVIDER}' is supported, with a volume driver of Docker",
                self.provider
            );
            return add("/provider", message);
        }
        if self.shared {
            let message = "is true, but an external volume has one user; mount shared storage on the agents, and give it as 'hostPath'";
            add("/shared", message.to_owned());
        }
        if self.options.get(DRIVER_OPTION).is_none_or(String::is_empty) {
            add(
                "/options",
                format!("needs '{DRIVER_OPTION}', the name of a volume driver of Docker"),
            );
        }
        for (key, value) in &self.options {
            let option = key.strip_prefix(OPTION_PREFIX).unwrap_or_default();
            if option.is_empty() || option.contains(['=', '\0']) {
                add(
                    "/options",
                    format!("has '{key:.100}'; expected '{OPTION_PREFIX}' and a name without '='"),
                );
            } else if value.contains('\0') {
                add(
                    "/options",
                    format!("has a NUL in the value of '{key:.100}'"),
                );
            }
        }
    }
}

impl App {
    /// Each external volume, with its index among all volumes.
    pub(crate) fn external_volumes(&self) -> impl Iterator<Item = (usize, &ExternalVolume)> {
        let volumes = self.container.iter().flat_map(|it| &it.volumes).enumerate();
        volumes.filter_map(|(index, volume)| Some((index, volume.external.as_ref()?)))
    }

    pub(crate) fn has_external_volumes(&self) -> bool {
        self.external_volumes().next().is_some()
    }

    pub(crate) fn external_volume(&self, name: &str) -> Option<&ExternalVolume> {
        self.external_volumes()
            .map(|(_, it)| it)
            .find(|it| it.name == name)
    }
}

pub(super) fn validate(app: &App, violations: &mut Violations) {
    let volumes = app.container.as_ref().map_or(&[][..], |it| &it.volumes);
    let mut names = BTreeSet::new();
    for (index, external) in app.external_volumes() {
        let mut add = |field: &str, message: String| {
            violations.add(
                format!("/container/volumes({index})/external{field}"),
                message,
            );
        };
        external.validate(&mut add);
        if !names.insert(&external.name) {
            add("/name", format!("'{:.200}' is used twice", external.name));
        }
        if app.image().is_none() {
            add("", "needs an image, since Docker mounts it".to_owned());
        }
        // A relative `hostPath` can lead into a persistent volume. Here it would lead into the sandbox, and lose the data.
        let path = Path::new(volumes[index].container_path.trim_start_matches("./"));
        let mut host_paths = volumes.iter().filter_map(|it| it.host_path.as_deref());
        if path.is_relative()
            && let Some(inner) =
                host_paths.find(|it| Path::new(it.trim_start_matches("./")).starts_with(path))
        {
            add(
                "",
                format!(
                    "cannot be mounted again by the hostPath '{inner:.200}'; give it the absolute containerPath itself"
                ),
            );
        }
    }
}
