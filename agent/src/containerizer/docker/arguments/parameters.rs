//! Validation of a task's `docker.parameters`. They are passed to `docker create` as given, except those that would restart
//! the container after its end was reported, or hide its identity.

use regency_wire::v1::container_info::DockerInfo;

use crate::containerizer::docker::PullPolicy;
use crate::flags::is_parameter_name;

/// The validated parameters of a task.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    pub(super) options: Vec<String>,
    /// The first `net` or `network`, which replaces the network of the task's container. Further ones are in `options`.
    pub(super) network: Option<String>,
    /// The log driver among the options.
    pub(super) log_driver: Option<String>,
    /// When to pull the image. The agent does that itself, since `docker create` lacks the credentials.
    pub(super) pull: Option<PullPolicy>,
}

impl Parameters {
    /// The value of an option; the last one counts.
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        let mut options = self.options.iter().rev();
        options.find_map(|it| it.strip_prefix("--")?.strip_prefix(key)?.strip_prefix('='))
    }

    /// Whether a switch is on (`strconv.ParseBool` of Go).
    pub(super) fn is_on(&self, key: &str) -> bool {
        matches!(
            self.value(key),
            Some("1" | "t" | "T" | "true" | "TRUE" | "True")
        )
    }
}

pub(super) fn parse(docker: &DockerInfo) -> anyhow::Result<Parameters> {
    let mut parameters = Parameters::default();
    for parameter in &docker.parameters {
        let key = parameter.key.as_str();
        let value = parameter.value.as_str();
        let refuse = |reason: &str| {
            Err(anyhow::anyhow!(
                "'container.docker.parameters': '{key}' {reason}"
            ))
        };
        if key == "log-driver" {
            parameters.log_driver = Some(value.to_owned());
        }
        match key {
            _ if !is_parameter_name(key) => {
                return refuse("is no option of 'docker create'");
            }
            "name" | "cidfile" => {
                return refuse("cannot be set, since the agent finds its containers by their ids");
            }
            "restart" if value != "no" => {
                return refuse(
                    "must be 'no': a container that Docker starts again would run after the end of its \
                     task was reported; have the framework launch the task again",
                );
            }
            // Options that only `docker run` has. The agent waits for each container, and removes it
            // (--docker-remove-delay).
            "detach" | "detach-keys" | "sig-proxy" | "rm" => {}
            "pull" => {
                parameters.pull = Some(match value {
                    "always" => PullPolicy::Always,
                    "missing" => PullPolicy::Missing,
                    "never" => PullPolicy::Never,
                    _ => return refuse(&format!("is '{value}'; give always, missing or never")),
                });
                // Otherwise `docker create` would pull a missing image itself.
                if value == "never" {
                    parameters.options.push("--pull=never".to_owned());
                }
            }
            "net" | "network" if parameters.network.is_none() => {
                parameters.network = Some(value.to_owned());
            }
            _ => parameters.options.push(format!("--{key}={value}")),
        }
    }
    Ok(parameters)
}
