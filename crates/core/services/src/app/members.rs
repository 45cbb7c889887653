//! The members of an instance beside its main task: `init` steps and sidecars.

use regency_workload::template::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

const SIDECAR_CPUS: f64 = 0.1;
const SIDECAR_MEM: f64 = 32.0;

/// An `init` step or a sidecar. It has the user, variables, files and volumes of its app.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Member {
    /// Its name, which is unique in the app.
    pub name: String,
    /// A command for the shell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cmd: Option<String>,
    /// A program with its arguments, or arguments for the entry point of the image.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Its Docker image; by default that of the app.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Variables beside those of the app.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) env: Option<Environment>,
    /// Its processors; by default 0.1 for a sidecar, and those of the app for a step.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-unit" = "cpus"))]
    pub(crate) cpus: Option<f64>,
    /// Its memory in MiB; by default 32 for a sidecar, and that of the app for a step.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-unit" = "MiB"))]
    pub(crate) mem: Option<f64>,
}

impl App {
    /// The cpus, mem, disk and gpus of one instance: of the main task with the sidecars, or of the largest step.
    #[must_use]
    pub fn instance_amounts(&self) -> [f64; 4] {
        let total = |main: f64, default: f64, amount: fn(&Member) -> Option<f64>| {
            let sidecars = self.sidecars.iter().map(|it| amount(it).unwrap_or(default));
            let running = main + sidecars.sum::<f64>();
            self.init.iter().filter_map(amount).fold(running, f64::max)
        };
        [
            total(self.cpus, SIDECAR_CPUS, |it| it.cpus),
            total(self.mem, SIDECAR_MEM, |it| it.mem),
            self.disk,
            self.gpus.into(),
        ]
    }
}
