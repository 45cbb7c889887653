//! The value of `--default-container-dns`: DNS settings of containers, as Mesos' `ContainerDNSInfo`.

use std::fmt;

use anyhow::{anyhow, bail};
use regency_runtime::text;
use serde::Deserialize;

/// The DNS settings of containers, by network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerDns {
    text: String,
    /// For Docker containers.
    pub docker: Vec<NetworkDns>,
}

/// The DNS settings of one network, or of all networks that have none of their own.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkDns {
    /// The kind of network.
    pub network_mode: NetworkMode,
    /// Its name; only for a user-defined network.
    pub network_name: Option<String>,
    /// The settings of its containers.
    pub dns: Dns,
}

/// A kind of network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum NetworkMode {
    /// Docker's default bridge.
    Bridge,
    /// A user-defined network.
    User,
}

/// The resolver configuration of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Dns {
    /// Addresses of name servers.
    pub nameservers: Vec<String>,
    /// Domains that short names are searched in.
    pub search: Vec<String>,
    /// Options of the resolver.
    pub options: Vec<String>,
}

/// The flag's JSON.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ContainerDnsJson {
    #[serde(default)]
    mesos: Vec<serde_json::Value>,
    #[serde(default)]
    docker: Vec<NetworkDns>,
}

impl ContainerDns {
    pub(crate) fn read(value: &str) -> anyhow::Result<Self> {
        let text = text::value_or_file(value)?;
        let ContainerDnsJson { mesos, docker } = serde_json::from_str(&text).map_err(|error| {
            anyhow!("{error}; give an object as in {{\"docker\": [{{\"network_mode\": \"BRIDGE\", \"dns\": \
                 {{\"nameservers\": [\"10.0.0.2\"]}}}}]}}"
            )
        })?;
        if mesos.is_empty() {
            Ok(Self { text, docker })
        } else {
            bail!("'mesos' is for networks that this release does not have; leave it out")
        }
    }
}

impl fmt::Display for ContainerDns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_are_read_as_mesos_reads_them() {
        let good = r#"{"docker": [{"network_mode": "USER", "network_name": "n",
            "dns": {"nameservers": ["10.0.0.2"], "search": ["a.example"]}}]}"#;
        let dns = ContainerDns::read(good).expect("good");
        assert_eq!(dns.docker[0].network_mode, NetworkMode::User);
        assert_eq!(dns.docker[0].dns.nameservers, ["10.0.0.2"]);
        assert_eq!(dns.to_string(), good);
        for (bad, part) in [
            ("10.0.0.2", "nameservers"),
            (
                r#"{"docker": [{"network_mode": "HOST", "dns": {}}]}"#,
                "HOST",
            ),
            (r#"{"mesos": [{"network_mode": "CNI"}]}"#, "'mesos'"),
        ] {
            let error = ContainerDns::read(bad).expect_err(bad).to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
