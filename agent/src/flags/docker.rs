//! Flags of the Docker containerizer, and the parsers of their values.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::Args;
use clap::builder::BoolishValueParser;
use regency_runtime::text;
use serde_json::{Value, json};

use super::container_dns::ContainerDns;
use super::values::interval;

/// Settings of the Docker containerizer.
#[derive(Debug, Clone, Args)]
pub struct DockerFlags {
    /// Containerizers: "mesos" for the built-in one only, "docker,mesos" to also run tasks that request it in Docker.
    #[arg(
        long,
        default_value = "mesos",
        value_name = "NAMES",
        value_parser = containerizers
    )]
    pub containerizers: String,

    /// Docker client executable: a path, or a name in PATH.
    #[arg(long, default_value = "docker", value_name = "FILE")]
    pub docker: PathBuf,

    /// Socket of the Docker daemon.
    #[arg(
        long,
        alias = "docker_socket",
        default_value = "/var/run/docker.sock",
        value_name = "FILE",
        value_parser = socket
    )]
    pub docker_socket: PathBuf,

    /// Credentials for private registries, in the format of the client's config.json or .dockercfg: a path, or JSON
    /// such as {"auths": {"registry.example": {"auth": "…"}}}. Tasks that fetch a .docker/config.json or .dockercfg use
    /// that instead.
    #[arg(
        long,
        alias = "docker_config",
        value_name = "JSON",
        value_parser = DockerConfig::read
    )]
    pub docker_config: Option<DockerConfig>,

    /// Allow privileged containers. With false, parameters that grant privileges must be listed in
    /// --docker-allowed-parameters. Default: true.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new(), value_name = "BOOL")]
    pub docker_allow_privileged: Option<bool>,

    /// Allowlist of the Docker parameters of tasks: comma-separated KEY or KEY=VALUE; empty allows none. Default: all
    /// that do not circumvent --docker-allow-privileged=false or --allowed-host-paths.
    #[arg(long, value_name = "KEYS")]
    pub docker_allowed_parameters: Option<AllowedParameters>,

    /// Accept no new tasks of any kind while the Docker daemon is unreachable.
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set, value_name = "BOOL")]
    pub docker_required: bool,

    /// Top-level cgroup of Docker containers, through which they share CPU with other tasks; empty uses the daemon's
    /// default. Default: --cgroups-root with the suffix "_docker", if 'cgroups/cpu' is in --isolation.
    #[arg(long, value_name = "NAME", value_parser = cgroup_parent)]
    pub docker_cgroup_parent: Option<String>,

    /// Remove this agent's Docker containers that belong to no task.
    #[arg(
        long,
        alias = "docker_kill_orphans",
        default_value_t = true,
        action = clap::ArgAction::Set,
        value_parser = BoolishValueParser::new()
    )]
    pub docker_kill_orphans: bool,

    /// Time for which ended containers are kept, for `docker logs` and `docker inspect`.
    #[arg(
        long,
        alias = "docker_remove_delay",
        default_value = "6hours",
        value_name = "TIME",
        value_parser = humantime::parse_duration
    )]
    pub docker_remove_delay: Duration,

    /// Time that a container gets to stop before it is killed, unless its task or the kill request sets one. Default:
    /// 3s, as for other tasks.
    #[arg(
        long,
        alias = "docker_stop_timeout",
        value_name = "TIME",
        value_parser = humantime::parse_duration
    )]
    pub docker_stop_timeout: Option<Duration>,

    /// DNS settings of Docker containers whose tasks set none, as Mesos' `ContainerDNSInfo` in JSON, or file://PATH.
    #[arg(
        long,
        alias = "default_container_dns",
        value_name = "JSON",
        value_parser = ContainerDns::read
    )]
    pub default_container_dns: Option<ContainerDns>,

    /// Time that a launch may wait for its image pull, and for an unreachable daemon.
    #[arg(
        long,
        alias = "docker_pull_timeout",
        default_value = "10min",
        value_name = "TIME",
        value_parser = interval
    )]
    pub docker_pull_timeout: Duration,
}

/// The value of `--docker-config`: the content of the client's config.json.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerConfig(pub Value);

impl DockerConfig {
    fn read(value: &str) -> anyhow::Result<Self> {
        let json = if value.starts_with('/') {
            text::read_file(Path::new(value))?
        } else {
            text::value_or_file(value)?
        };
        match serde_json::from_str(&json) {
            Ok(config @ Value::Object(_)) => Ok(Self(normalize_docker_config(config))),
            Ok(_) => bail!("it is no JSON object"),
            // The message omits the content, which is secret.
            Err(error) => Err(anyhow!(
                "no JSON in line {}, column {}",
                error.line(),
                error.column()
            )),
        }
    }
}

/// Returned by `/flags`, so without secrets.
impl fmt::Display for DockerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Converts a legacy `.dockercfg`, which Docker 23 no longer reads, to a `config.json`: it becomes the field `auths`.
/// Any other configuration is returned unchanged.
pub(crate) fn normalize_docker_config(config: Value) -> Value {
    let is_login = |entry: &Value| {
        entry
            .get("auth")
            .or(entry.get("username"))
            .is_some_and(Value::is_string)
    };
    let entries = config.as_object().filter(|entries| !entries.is_empty());
    if entries.is_some_and(|entries| entries.values().all(is_login)) {
        json!({ "auths": config })
    } else {
        config
    }
}

/// The value of `--docker-allowed-parameters`: keys, each with its only allowed value if there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedParameters(pub(crate) Vec<(String, Option<String>)>);

impl FromStr for AllowedParameters {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let parameters = items.map(|item| {
            let (key, value) = item
                .split_once('=')
                .map_or((item, None), |(key, value)| (key, Some(value)));
            if is_parameter_name(key) {
                Ok((key.to_owned(), value.map(str::to_owned)))
            } else {
                Err(anyhow!(
                    "'{item}' is not KEY or KEY=VALUE; write keys without dashes, as in env,label"
                ))
            }
        });
        parameters.collect::<Result<_, _>>().map(Self)
    }
}

/// Whether `key` is a valid name of a client option. Anything else could smuggle in another option with its value.
pub(crate) fn is_parameter_name(key: &str) -> bool {
    let is_plain = key.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
    is_plain && key.starts_with(|first: char| first != '-')
}

impl DockerFlags {
    /// Whether Docker runs containers.
    pub(crate) fn is_on(&self) -> bool {
        self.containerizers.split(',').any(|name| name == "docker")
    }
}

fn containerizers(text: &str) -> anyhow::Result<String> {
    let names: Vec<&str> = text.split(',').map(str::trim).collect();
    if let Some(name) = names
        .iter()
        .find(|name| !["docker", "mesos"].contains(name))
    {
        return Err(anyhow!(
            "there is no containerizer '{name}'; give mesos, or docker,mesos"
        ));
    }
    if names.contains(&"mesos") {
        Ok(names.join(","))
    } else {
        bail!("without 'mesos' neither executors nor commands would run; give docker,mesos")
    }
}

fn cgroup_parent(text: &str) -> anyhow::Result<String> {
    // To systemd a dash in the name of a slice means a level of the tree (systemd.slice(5)).
    let name = text.trim();
    if name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    {
        Ok(name.to_owned())
    } else {
        bail!("give letters, digits and '_' only, as in regency_docker")
    }
}

fn socket(text: &str) -> anyhow::Result<PathBuf> {
    let path = PathBuf::from(text.strip_prefix("unix://").unwrap_or(text));
    if path.is_absolute() {
        Ok(path)
    } else {
        bail!("give the absolute path of a socket, as in /var/run/docker.sock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containerizers_are_known_and_mesos_is_one_of_them() {
        for good in ["mesos", "docker,mesos", "mesos, docker"] {
            assert!(containerizers(good).is_ok(), "{good}");
        }
        for (bad, part) in [
            ("docker", "docker,mesos"),
            ("external", "'external'"),
            ("", "''"),
        ] {
            let error = containerizers(bad).expect_err(bad).to_string();
            assert!(error.contains(part), "{bad}: {error}");
        }
    }

    #[test]
    fn credentials_are_json_or_a_file_and_never_displayed() {
        let json = r#"{"auths": {"r": {"auth": "secret"}}}"#;
        let config = DockerConfig::read(json).expect("JSON");
        assert_eq!(config.to_string(), "(hidden)");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), json).expect("a writable disk");
        let path = file.path().display().to_string();
        for value in [path.clone(), format!("file://{path}")] {
            assert_eq!(DockerConfig::read(&value).ok(), Some(config.clone()));
        }
        for bad in ["/no/such/file", r#"{"auths": secret}"#] {
            let error = DockerConfig::read(bad).expect_err(bad).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_socket_may_be_written_as_for_the_client() {
        let path = PathBuf::from("/run/d.sock");
        assert_eq!(socket("unix:///run/d.sock").ok(), Some(path.clone()));
        assert_eq!(socket("/run/d.sock").ok(), Some(path));
        assert!(socket("tcp://h:1").is_err());
    }
}
