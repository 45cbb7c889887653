//! The variables and the Docker option that give a container its GPUs.
//!
//! Example: a container has the host's devices 2, 5 and 7, and a task in it has 5 and 7. `NVIDIA_VISIBLE_DEVICES` is
//! `5,7`. `CUDA_VISIBLE_DEVICES` is `1,2` if the container sees only its own devices, and otherwise `5,7`.

use regency_wire::abilities::has_image;
use regency_wire::v1;

use crate::containerizer::docker::arguments::is_privileged;

/// CUDA uses only the devices in this variable, and none if it is empty (CUDA Programming Guide, "CUDA Environment
/// Variables").
const CUDA_DEVICES: &str = "CUDA_VISIBLE_DEVICES";
/// Without it CUDA numbers the fastest device first, unlike `nvidia-smi`.
const CUDA_ORDER: &str = "CUDA_DEVICE_ORDER";
/// NVIDIA's images set it to `all`, which counts where Docker has NVIDIA's runtime. `void` turns that off (README of
/// nvidia-container-runtime).
const RUNTIME_DEVICES: &str = "NVIDIA_VISIBLE_DEVICES";
pub(crate) const GPU_VARIABLES: [&str; 3] = [CUDA_DEVICES, CUDA_ORDER, RUNTIME_DEVICES];

/// The indexes by which the processes of a container know its devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeviceNumbering {
    /// It has all devices of the machine.
    Host,
    /// It has only its own, which count from 0.
    Container,
}

impl DeviceNumbering {
    pub(crate) fn for_container(container: Option<&v1::ContainerInfo>) -> Self {
        let docker = container.and_then(|it| it.docker.as_deref());
        let sees_only_own_devices =
            container.is_some_and(has_image) && !docker.is_some_and(is_privileged);
        if sees_only_own_devices {
            Self::Container
        } else {
            Self::Host
        }
    }
}

/// The GPUs of one task or executor, as comma-separated indexes.
#[derive(Debug, Clone, Default)]
pub(crate) struct VisibleGpus {
    on_host: String,
    in_container: String,
}

impl VisibleGpus {
    /// `container_devices` are all devices of the container that it runs in.
    pub(crate) fn new(
        devices: &[u32],
        container_devices: &[u32],
        numbering: DeviceNumbering,
    ) -> Self {
        let index_in_container = |device: &u32| match numbering {
            DeviceNumbering::Host => device.to_string(),
            DeviceNumbering::Container => {
                let lower_devices = container_devices.iter().filter(|other| *other < device);
                lower_devices.count().to_string()
            }
        };
        Self {
            on_host: Vec::from_iter(devices.iter().map(u32::to_string)).join(","),
            in_container: Vec::from_iter(devices.iter().map(index_in_container)).join(","),
        }
    }

    pub(crate) fn variables(&self) -> [(String, String); 3] {
        let for_runtime = if self.on_host.is_empty() {
            "void"
        } else {
            &self.on_host
        };
        [
            (CUDA_DEVICES, self.in_container.as_str()),
            (CUDA_ORDER, "PCI_BUS_ID"),
            (RUNTIME_DEVICES, for_runtime),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
    }

    /// Returns Docker's `--gpus` option, if there are devices. The client reads the value as a line of CSV, so a list
    /// needs quotes (`opts/gpus.go` of docker/cli).
    pub(crate) fn docker_option(&self) -> Option<String> {
        (!self.on_host.is_empty()).then(|| format!("--gpus=\"device={}\"", self.on_host))
    }

    /// Labels a task with its devices, so that a custom executor can keep its tasks apart.
    pub(crate) fn add_label(self, task: &mut v1::TaskInfo) {
        if self.in_container.is_empty() {
            return;
        }
        let labels = &mut task.labels.get_or_insert_default().labels;
        labels.retain(|it| it.key != CUDA_DEVICES);
        labels.push(v1::Label {
            key: CUDA_DEVICES.to_owned(),
            value: Some(self.in_container),
        });
    }
}
