//! Parser of the output of `docker inspect`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;

use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The start time of a container that was never started (Go's zero time).
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The fields of `docker inspect` that the agent uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InspectedContainer {
    pub(crate) id: String,
    /// Its entry point, or the first word of its command.
    pub(crate) program: String,
    pub(crate) labels: BTreeMap<String, String>,
    /// Its mounts: the path on the host, and that in the container.
    pub(crate) mounts: Vec<(PathBuf, PathBuf)>,
    /// The time that the container exited, if it has.
    pub(crate) finished_at: Option<SystemTime>,
    pub(crate) phase: Phase,
    /// Its first process, while it runs.
    pub(crate) pid: Option<u32>,
    /// The signal that stops it gracefully.
    pub(crate) stop_signal: String,
    /// Its IPv4 and IPv6 addresses.
    pub(crate) addresses: Vec<String>,
    /// The most memory that it may use; 0 for no limit.
    pub(crate) memory_bytes: u64,
    /// The whole output.
    pub(crate) text: Vec<u8>,
}

/// The life-cycle phase of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Not started yet.
    Created,
    /// Docker could not start it, for this reason.
    NotStarted(String),
    Running,
    Ended {
        /// Exit status of its first process.
        status: i32,
        /// Linux killed something in it because it needed more memory than it may have.
        out_of_memory: bool,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    #[serde(default)]
    id: String,
    #[serde(default)]
    path: String,
    #[serde(default)]
    mounts: Option<Vec<Mount>>,
    state: State,
    #[serde(default)]
    config: Config,
    #[serde(default)]
    host_config: HostConfig,
    #[serde(default)]
    network_settings: NetworkSettings,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    status: String,
    running: bool,
    #[serde(default)]
    pid: u32,
    #[serde(default)]
    exit_code: i32,
    #[serde(default, rename = "OOMKilled")]
    oom_killed: bool,
    #[serde(default)]
    error: String,
    #[serde(default)]
    started_at: String,
    #[serde(default)]
    finished_at: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Mount {
    source: PathBuf,
    destination: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    #[serde(default)]
    labels: Option<BTreeMap<String, String>>,
    // Podman writes a number.
    #[serde(default)]
    stop_signal: Option<serde_json::Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HostConfig {
    #[serde(default)]
    network_mode: String,
    #[serde(default)]
    memory: u64,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NetworkSettings {
    #[serde(default, rename = "IPAddress")]
    ip_address: String,
    #[serde(default)]
    networks: Option<BTreeMap<String, Network>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Network {
    #[serde(default, rename = "IPAddress")]
    ip_address: String,
    #[serde(default, rename = "GlobalIPv6Address")]
    ip6_address: String,
}

impl State {
    fn phase(&self) -> Phase {
        let was_started = self.started_at != NEVER && !self.started_at.is_empty();
        if self.running || self.status == "paused" || self.status == "restarting" {
            Phase::Running
        } else if was_started {
            Phase::Ended {
                status: self.exit_code,
                out_of_memory: self.oom_killed,
            }
        } else if !self.error.is_empty() {
            Phase::NotStarted(self.error.clone())
        } else {
            Phase::Created
        }
    }

    /// Parses `finished_at`; `None` if it is invalid or Go's zero time.
    fn finish_time(&self) -> Option<SystemTime> {
        let time = OffsetDateTime::parse(&self.finished_at, &Rfc3339).ok()?;
        (time.unix_timestamp() > 0).then(|| SystemTime::from(time))
    }
}

impl NetworkSettings {
    /// Returns the addresses on the network that the container was created with; others may have been added since.
    fn into_addresses(self, network_mode: &str) -> Vec<String> {
        let mut networks = self.networks.unwrap_or_default();
        let mut network = networks.remove(network_mode);
        // The mode may be an id or "default", which is no key of the map. The top-level address is used then.
        // Docker 29 has none, so the bridge or the first network takes its place.
        if network.is_none() && self.ip_address.is_empty() {
            network = networks.remove("bridge").or(networks.into_values().next());
        }
        let addresses = match network {
            Some(network) => vec![network.ip_address, network.ip6_address],
            None => vec![self.ip_address],
        };
        addresses.into_iter().filter(|ip| !ip.is_empty()).collect()
    }
}

impl InspectedContainer {
    /// Reads the answer about one container.
    ///
    /// # Errors
    /// When it is not what Docker writes.
    pub(crate) fn read(text: Vec<u8>) -> serde_json::Result<Self> {
        let [container]: [Container; 1] = serde_json::from_slice(&text)?;
        Ok(Self::from_json(container, text))
    }

    /// Reads the answer about several, without their text.
    ///
    /// # Errors
    /// When it is not what Docker writes.
    pub(crate) fn read_all(text: &[u8]) -> serde_json::Result<Vec<Self>> {
        let all: Vec<Container> = serde_json::from_slice(text)?;
        Ok(all
            .into_iter()
            .map(|it| Self::from_json(it, Vec::new()))
            .collect())
    }

    /// The same container with the `NetworkSettings` of another, also in its text.
    ///
    /// # Errors
    /// When one of them has no text.
    pub(crate) fn with_network_of(&self, owner: &Self) -> serde_json::Result<Self> {
        type Fields = serde_json::Map<String, serde_json::Value>;
        let [mut own]: [Fields; 1] = serde_json::from_slice(&self.text)?;
        let [mut other]: [Fields; 1] = serde_json::from_slice(&owner.text)?;
        own.extend(other.remove_entry("NetworkSettings"));
        Self::read(serde_json::to_vec(&[own])?)
    }

    /// The control groups of its first process as `/proc` lists them, if this agent sees that process.
    pub(crate) fn cgroups(&self) -> Option<String> {
        let text = std::fs::read_to_string(format!("/proc/{}/cgroup", self.pid?)).ok()?;
        // If the agent itself runs in a container, the pid may name an unrelated process there.
        text.contains(&self.id).then_some(text)
    }

    fn from_json(container: Container, text: Vec<u8>) -> Self {
        let state = &container.state;
        let phase = state.phase();
        let finished_at = match phase {
            Phase::Ended { .. } => state.finish_time(),
            _ => None,
        };
        let signal = match container.config.stop_signal {
            Some(serde_json::Value::String(name)) if !name.is_empty() => name,
            Some(serde_json::Value::Number(number)) if number.as_u64() != Some(0) => {
                number.to_string()
            }
            _ => "TERM".to_owned(),
        };
        let host = container.host_config;
        let addresses = container
            .network_settings
            .into_addresses(&host.network_mode);
        let mounts = container.mounts.into_iter().flatten();
        Self {
            id: container.id,
            program: container.path,
            labels: container.config.labels.unwrap_or_default(),
            mounts: mounts.map(|it| (it.source, it.destination)).collect(),
            finished_at,
            phase,
            pid: Some(state.pid).filter(|pid| *pid > 0),
            stop_signal: signal,
            addresses,
            memory_bytes: host.memory,
            text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(state: &str, more: &str) -> InspectedContainer {
        let text = format!(r#"[{{"Id":"a","State":{{{state}}}{more}}}]"#);
        InspectedContainer::read(text.into_bytes()).expect("good")
    }

    #[test]
    fn phases_are_those_of_the_state() {
        let started = r#""StartedAt":"2026-12-01T10:00:00.5Z""#;
        let never = r#""StartedAt":"0001-01-01T00:00:00Z""#;
        for (state, phase) in [
            (
                format!(r#""Status":"created","Running":false,{never}"#),
                Phase::Created,
            ),
            (
                format!(
                    r#""Status":"created","Running":false,"ExitCode":127,"Error":"no such file",{never}"#
                ),
                Phase::NotStarted("no such file".to_owned()),
            ),
            (
                format!(r#""Status":"running","Running":true,"Pid":7,{started}"#),
                Phase::Running,
            ),
            (
                format!(r#""Status":"paused","Running":true,{started}"#),
                Phase::Running,
            ),
            (
                format!(
                    r#""Status":"exited","Running":false,"ExitCode":137,"OOMKilled":true,{started}"#
                ),
                Phase::Ended {
                    status: 137,
                    out_of_memory: true,
                },
            ),
            (
                format!(r#""Status":"dead","Running":false,"ExitCode":0,{started}"#),
                Phase::Ended {
                    status: 0,
                    out_of_memory: false,
                },
            ),
        ] {
            assert_eq!(read(&state, "").phase, phase, "{state}");
        }
        assert!(InspectedContainer::read(b"[]".to_vec()).is_err());
    }

    #[test]
    fn addresses_are_those_in_the_requested_network() {
        let state =
            r#""Status":"running","Running":true,"Pid":7,"StartedAt":"2026-12-01T10:00:00Z""#;
        let networks = r#""Networks":{"other":{"IPAddress":"10.9.0.1"},"mine":{"IPAddress":"10.1.0.1","GlobalIPv6Address":"fd00::1"}}"#;
        for (mode, addresses) in [
            ("mine", &["10.1.0.1", "fd00::1"][..]),
            ("default", &["172.17.0.2"]),
        ] {
            let more = format!(
                r#","HostConfig":{{"NetworkMode":"{mode}"}},"NetworkSettings":{{"IPAddress":"172.17.0.2",{networks}}}"#
            );
            let found = read(state, &more);
            assert_eq!(found.addresses, addresses, "{mode}");
            assert_eq!((found.pid, found.stop_signal.as_str()), (Some(7), "TERM"));
        }
        let of_29 = r#","HostConfig":{"NetworkMode":"default"},"NetworkSettings":{"Networks":{"added":{"IPAddress":"10.9.0.1"},"bridge":{"IPAddress":"172.17.0.3"}}}"#;
        assert_eq!(read(state, of_29).addresses, ["172.17.0.3"]);
        let nginx = read(state, r#","Config":{"StopSignal":"SIGQUIT"}"#);
        assert_eq!(nginx.stop_signal, "SIGQUIT");
        assert!(nginx.addresses.is_empty(), "the machine's own network");
    }
}
