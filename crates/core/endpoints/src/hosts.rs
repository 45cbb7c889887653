//! Masters, agents and schedulers as published hosts.

use prost::Message as _;
use regency_api::endpoints::{ClusterHost, HostKind};
use regency_state::State;
use regency_state::model::{Agent, Framework};
use regency_wire::v1::FrameworkInfo;
use regency_workload::framework;

/// The host at `address`, which has the form `host:port`.
pub(crate) fn from_address(kind: HostKind, id: String, name: &str, address: &str) -> ClusterHost {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    ClusterHost {
        kind,
        id,
        name: name.to_owned(),
        address: host.trim_matches(['[', ']']).to_owned(),
        port: port.parse().ok(),
    }
}

pub(crate) fn leader(state: &State) -> Option<ClusterHost> {
    let master = &state.term()?.master;
    Some(from_address(
        HostKind::Leader,
        String::new(),
        &master.hostname,
        &master.http,
    ))
}

pub(crate) fn agent(agent: &Agent) -> Option<ClusterHost> {
    let spec = &agent.spec;
    if !agent.is_registered() {
        return None;
    }
    Some(from_address(
        HostKind::Agent,
        agent.id.to_string(),
        &spec.hostname,
        &spec.address,
    ))
}

pub(crate) fn scheduler(state: &State, record: &Framework) -> ClusterHost {
    let id = record.id.to_string();
    if framework::is_builtin_id(&id) {
        // A built-in framework runs in the leader.
        let address = state.term().map_or("", |term| &term.master.http);
        return from_address(HostKind::BuiltinFramework, id, &record.spec.name, address);
    }
    // No error is expected, since the masters decoded this when the framework subscribed.
    let info = FrameworkInfo::decode(record.spec.info.clone()).unwrap_or_default();
    ClusterHost {
        kind: HostKind::Framework,
        id,
        name: record.spec.name.clone(),
        address: info.hostname.unwrap_or_default(),
        port: None,
    }
}
