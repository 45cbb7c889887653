//! The members of an instance beside its main task: `init` steps and sidecars.
//!
//! Steps run one at a time before the main task, and sidecars run beside it. So a main task of 1 cpu with a sidecar of
//! 0.1 takes 1.1 cpus; with a step of 2 cpus, the instance takes 2.

use std::collections::BTreeSet;
use std::path::Path;

use regency_resources::Milli;
use regency_wire::members::{self, MEMBERS_MAX};
use regency_workload::template::{CommandTemplate, Environment, NetworkMode};
use regency_workload::{Error, Violations};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{App, container};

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

impl Member {
    /// Its cpus and mem as a sidecar.
    pub(crate) fn sidecar_amounts(&self) -> [f64; 2] {
        [
            self.cpus.unwrap_or(SIDECAR_CPUS),
            self.mem.unwrap_or(SIDECAR_MEM),
        ]
    }

    /// Its command. The agent adds the user and the variables of the app.
    pub(crate) fn command<'a>(&'a self, app: &'a App) -> CommandTemplate<'a> {
        CommandTemplate {
            cmd: self.cmd.as_ref(),
            args: &self.args,
            has_image: self.image.is_some() || app.image().is_some(),
            user: None,
            artifacts: &[],
            secrets: &app.secrets,
        }
    }

    fn validate(&self, app: &App, violations: &mut Violations) {
        if let Err(error) = members::parse_name(&self.name) {
            violations.add("/name", error);
        }
        if self.cmd.is_none() && self.args.is_empty() && self.image.is_none() {
            violations.add("/", "needs 'cmd', 'args' or an 'image' of its own");
        } else {
            self.command(app).validate("/", violations);
        }
        if self.cmd.as_ref().is_some_and(|it| it.trim().is_empty()) {
            violations.add("/cmd", "must not be empty");
        }
        if let Some(image) = &self.image
            && (image.is_empty() || image.starts_with('-') || image.contains(char::is_whitespace))
        {
            violations.add(
                "/image",
                format!("got '{image:.200}', expected the name of an image"),
            );
        }
        if let Some(env) = &self.env {
            env.validate(violations);
        }
        let max = Milli::INPUT_MAX.to_f64();
        for (path, amount, min) in [("/cpus", self.cpus, 0.001), ("/mem", self.mem, 1.0)] {
            if let Some(amount) = amount.filter(|it| !(min..=max).contains(it)) {
                violations.add(path, format!("got {amount}, expected {min} to {max}"));
            }
        }
    }
}

impl App {
    /// Each member, with the path of its field.
    fn member_fields(&self) -> impl Iterator<Item = (String, &Member)> {
        let lists = [("init", &self.init), ("sidecars", &self.sidecars)];
        lists.into_iter().flat_map(|(field, list)| {
            let numbered = list.iter().enumerate();
            numbered.map(move |(index, member)| (format!("/{field}({index})"), member))
        })
    }

    pub(super) fn member_secret_uses(&self) -> impl Iterator<Item = (String, &str)> {
        self.member_fields().flat_map(|(path, member)| {
            let uses = member.env.iter().flat_map(Environment::secret_uses);
            uses.map(move |(field, key)| (format!("{path}{field}"), key))
        })
    }

    /// The cpus, mem, disk and gpus of one instance: of the main task with the sidecars, or of the largest step.
    #[must_use]
    pub fn instance_amounts(&self) -> [f64; 4] {
        let peak = |main: f64, sidecar_default: f64, amount: fn(&Member) -> Option<f64>| {
            let sidecars = self
                .sidecars
                .iter()
                .map(|it| amount(it).unwrap_or(sidecar_default));
            let main_with_sidecars = main + sidecars.sum::<f64>();
            // A step without an amount has that of the main task, and so cannot be the peak.
            let steps = self.init.iter().filter_map(amount);
            steps.fold(main_with_sidecars, f64::max)
        };
        [
            peak(self.cpus, SIDECAR_CPUS, |it| it.cpus),
            peak(self.mem, SIDECAR_MEM, |it| it.mem),
            self.disk,
            self.gpus.into(),
        ]
    }
}

pub(super) fn validate(app: &App) -> Result<(), Error> {
    let mut names = BTreeSet::new();
    for (path, member) in app.member_fields() {
        let mut violations = Violations::default();
        member.validate(app, &mut violations);
        if !names.insert(&member.name) {
            violations.add("/name", format!("'{}' is used twice", member.name));
        }
        if names.len() > MEMBERS_MAX {
            violations.add(
                "/",
                format!("an app has at most {MEMBERS_MAX} steps and sidecars together"),
            );
        }
        violations
            .into_result()
            .map_err(|error| error.with_path_prefix(&path))?;
    }
    if names.is_empty() {
        Ok(())
    } else {
        validate_container(app)
    }
}

/// Checks that the container of an app suits members: Docker makes their network, and their directories are free.
fn validate_container(app: &App) -> Result<(), Error> {
    let mut violations = Violations::default();
    if app.network_mode() != NetworkMode::Host && app.image().is_none() {
        let mode = serde_json::json!(app.network_mode());
        violations.add(
            "/networks(0)/mode",
            format!("is {mode}, but 'init' and 'sidecars' of an app without an image need the network 'host'"),
        );
    }
    for (index, volume) in container::volume_paths(app).enumerate() {
        let path = Path::new(volume.path.trim_start_matches("./"));
        if path.starts_with(members::OUTPUT_DIRECTORY)
            || path == Path::new(members::SHARED_DIRECTORY)
        {
            violations.add(
                format!("/container/volumes({index})/containerPath"),
                format!(
                    "'{:.200}' is used by the agent; choose another path",
                    volume.path
                ),
            );
        }
    }
    violations.into_result()
}
