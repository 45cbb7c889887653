//! An agent's description of itself: address, resources and abilities.
//!
//! The list of abilities also carries the agent's changing conditions, as words with a prefix: `fault:disk-full`.

use bytes::Bytes;
use regency_resources::Resources;

use super::maintenance::MachineId;

/// An agent's description of itself, as its registration carries it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentSpec {
    /// The encoded `mesos.v1.AgentInfo` as the agent sent it (its id field is not read).
    pub info: Bytes,
    /// Name frameworks reach the agent's machine by.
    pub hostname: String,
    /// Advertised `ip:port` of the agent's HTTP listener.
    pub address: String,
    /// Everything the agent offers in total, before any operation.
    pub total: Resources,
    /// Version of the agent's program.
    pub version: String,
    /// The names of the features that tasks may require of it, in ascending order. Empty for an agent of the first
    /// release, and below feature level 5. Its [faults](Self::faults) are among them.
    pub abilities: Vec<String>,
}

/// Marks a fault among the abilities. Every release stores these words without reading unknown ones, so faults need no
/// feature level (docs/adr/0064).
const FAULT_PREFIX: &str = "fault:";
/// Among the abilities while a `regency discovery` runs beside the agent.
const DISCOVERY: &str = "discovery";
/// Marks a stable port (one that forwards to the instances of an app) that this discovery cannot bind.
const UNBOUND_PREFIX: &str = "discovery-unbound:";
/// Marks a Docker network of its machine.
const NETWORK_PREFIX: &str = "docker-network:";

impl AgentSpec {
    /// Returns the faults that keep the agent from running new tasks, such as `disk-full`.
    pub fn faults(&self) -> impl Iterator<Item = &str> {
        let words = self.abilities.iter();
        words.filter_map(|word| word.strip_prefix(FAULT_PREFIX))
    }

    /// Whether it has no fault, so that it can run new tasks.
    #[must_use]
    pub fn is_fit(&self) -> bool {
        self.faults().next().is_none()
    }

    /// The one fault that is the leader's verdict: the agent confirms no commands.
    pub const OUTBOX_STALLED: &'static str = "outbox-stalled";

    /// Whether it has the fault [`Self::OUTBOX_STALLED`].
    #[must_use]
    pub fn is_outbox_stalled(&self) -> bool {
        self.faults().any(|it| it == Self::OUTBOX_STALLED)
    }

    /// Adds or removes that fault.
    pub fn set_outbox_stalled(&mut self, is_stalled: bool) {
        if is_stalled != self.is_outbox_stalled() {
            let others = self.faults().filter(|it| *it != Self::OUTBOX_STALLED);
            let all = others.chain(is_stalled.then_some(Self::OUTBOX_STALLED));
            self.set_faults(&all.map(str::to_owned).collect::<Vec<_>>());
        }
    }

    /// Replaces its faults.
    pub fn set_faults(&mut self, faults: &[String]) {
        self.abilities
            .retain(|word| !word.starts_with(FAULT_PREFIX));
        let words = faults.iter().map(|fault| format!("{FAULT_PREFIX}{fault}"));
        self.abilities.extend(words);
        self.abilities.sort();
        self.abilities.dedup();
    }

    /// Whether a `regency discovery` runs beside the agent.
    #[must_use]
    pub fn has_discovery(&self) -> bool {
        self.abilities.iter().any(|word| word == DISCOVERY)
    }

    /// The stable ports that its discovery cannot bind.
    pub fn unbound_ports(&self) -> impl Iterator<Item = u16> {
        let words = self.abilities.iter();
        words.filter_map(|word| word.strip_prefix(UNBOUND_PREFIX)?.parse().ok())
    }

    /// Records a discovery with the ports that it cannot bind, or that there is none.
    pub fn set_discovery(&mut self, unbound_ports: Option<&[u16]>) {
        self.abilities
            .retain(|word| word != DISCOVERY && !word.starts_with(UNBOUND_PREFIX));
        if let Some(ports) = unbound_ports {
            self.abilities.push(DISCOVERY.to_owned());
            let words = ports.iter().map(|port| format!("{UNBOUND_PREFIX}{port}"));
            self.abilities.extend(words);
        }
        self.abilities.sort();
        self.abilities.dedup();
    }

    /// The Docker networks of its machine. Agents before 0.5.0 name none.
    pub fn docker_networks(&self) -> impl Iterator<Item = &str> {
        let words = self.abilities.iter();
        words.filter_map(|word| word.strip_prefix(NETWORK_PREFIX))
    }

    /// Replaces its Docker networks.
    pub fn set_docker_networks(&mut self, names: &[String]) {
        self.abilities
            .retain(|word| !word.starts_with(NETWORK_PREFIX));
        if !names.is_empty() {
            self.abilities
                .extend(names.iter().map(|name| format!("{NETWORK_PREFIX}{name}")));
            self.abilities.sort();
            self.abilities.dedup();
        }
    }

    /// Its abilities without faults, unbound ports and networks.
    pub fn lasting_abilities(&self) -> impl Iterator<Item = &str> {
        let words = self.abilities.iter().map(String::as_str);
        let prefixes = [FAULT_PREFIX, UNBOUND_PREFIX, NETWORK_PREFIX];
        words.filter(move |word| !prefixes.iter().any(|prefix| word.starts_with(prefix)))
    }

    /// The names under which its machine may be in a maintenance schedule, the closest one first.
    #[must_use]
    pub fn machine_ids(&self) -> [MachineId; 3] {
        let hostname = Some(self.hostname.to_lowercase());
        let host = self.address.rsplit_once(':').map(|(host, _)| host);
        let ip = host.map(|host| host.trim_matches(['[', ']']).to_owned());
        [
            MachineId {
                hostname: hostname.clone(),
                ip: ip.clone(),
            },
            MachineId { hostname, ip: None },
            MachineId { hostname: None, ip },
        ]
    }
}
