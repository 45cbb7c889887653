//! JSON of `/state`, `/version` and `/flags`.

use std::collections::BTreeMap;

use regency_wire::v1::DomainInfo;
use serde::Serialize;

use super::LazyList;
use super::agent::{AgentJson, is_unreachable, registered_agents};
use super::framework::{completed_frameworks_json, registered_frameworks_json};
use crate::query::master::{CAPABILITIES, leader, own_election_time, own_pid};
use crate::query::{MESOS_VERSION, View};

#[derive(Serialize)]
struct LeaderJson {
    id: String,
    pid: String,
    port: u32,
    hostname: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<DomainInfo>,
}

#[derive(Serialize)]
struct StateJson<'a, S, F, C> {
    version: &'static str,
    regency_version: &'a str,
    start_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    elected_time: Option<f64>,
    id: &'a str,
    pid: String,
    hostname: &'a str,
    capabilities: [&'static str; CAPABILITIES.len()],
    activated_slaves: f64,
    deactivated_slaves: f64,
    unreachable_slaves: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<&'a DomainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader_info: Option<LeaderJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    external_log_file: Option<&'a str>,
    /// Omitted if the reader may not see flags.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    flags: &'a BTreeMap<String, String>,
    slaves: S,
    recovered_slaves: [(); 0],
    frameworks: F,
    completed_frameworks: C,
    orphan_tasks: [(); 0],
    unregistered_frameworks: [(); 0],
}

/// The answer of `/state`: everything.
///
/// `id`, `pid` and `hostname` describe the responding master, and `leader` the leader. Tools compare them to find out
/// whether they reached the leader.
pub fn state<'a>(view: &'a View<'a>) -> impl Serialize + 'a {
    let identity = view.identity;
    let n_unreachable = view.state.agents().filter(|agent| is_unreachable(agent));
    let n_unreachable = n_unreachable.count();
    let n_registered = registered_agents(view).count();
    let n_active = registered_agents(view)
        .filter(|agent| view.is_active(agent))
        .count();
    let leader = leader(view).map(|info| LeaderJson {
        id: info.id,
        pid: info.pid.unwrap_or_default(),
        port: info.port,
        hostname: info.hostname.unwrap_or_default(),
        domain: info.domain,
    });
    StateJson {
        version: MESOS_VERSION,
        regency_version: &identity.version,
        start_time: identity.started.as_secs_f64(),
        elected_time: own_election_time(view).map(|at| at.as_secs_f64()),
        id: &identity.process,
        pid: own_pid(identity),
        hostname: &identity.hostname,
        capabilities: CAPABILITIES.map(|capability| capability.as_str_name()),
        activated_slaves: n_active as f64,
        deactivated_slaves: (n_registered - n_active) as f64,
        unreachable_slaves: n_unreachable as f64,
        domain: identity.domain.as_ref(),
        leader: leader.as_ref().map(|leader| leader.pid.clone()),
        leader_info: leader,
        cluster: identity.cluster.as_deref(),
        external_log_file: identity.flags.get("external_log_file").map(String::as_str),
        flags: &identity.flags,
        slaves: LazyList(move || {
            registered_agents(view).map(move |agent| AgentJson::new(view, agent))
        }),
        recovered_slaves: [],
        frameworks: registered_frameworks_json(view, None),
        completed_frameworks: completed_frameworks_json(view, None),
        orphan_tasks: [],
        unregistered_frameworks: [],
    }
}

/// The answer of `/version`.
pub fn version<'a>(view: &View<'a>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Version<'a> {
        version: &'static str,
        regency_version: &'a str,
    }
    Version {
        version: MESOS_VERSION,
        regency_version: &view.identity.version,
    }
}

/// The answer of `/flags`.
pub fn flags<'a>(view: &View<'a>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Flags<'a> {
        flags: &'a BTreeMap<String, String>,
    }
    Flags {
        flags: &view.identity.flags,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::{Cluster, identity};
    use crate::query::{LocalState, MasterIdentity};

    #[test]
    fn the_state_has_the_fault_domain_of_the_masters() {
        let cluster = Cluster::new();
        let json = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"a"}}}"#;
        let respond = |domain, is_leader| {
            let identity = MasterIdentity {
                domain,
                ..identity()
            };
            let local = LocalState {
                is_leader,
                ..LocalState::default()
            };
            let view = View {
                state: &cluster.state,
                local: &local,
                identity: &identity,
            };
            let state = serde_json::to_value(state(&view)).expect("it is JSON");
            [&state["domain"], &state["leader_info"]["domain"]].map(serde_json::Value::clone)
        };
        let domain = regency_wire::flags::domain(json).expect("a domain");
        let expected: serde_json::Value = serde_json::from_str(json).expect("it is JSON");
        let none = serde_json::Value::Null;
        assert_eq!(
            respond(Some(domain.clone()), true),
            [expected.clone(), expected.clone()]
        );
        // Where other masters are is not known.
        assert_eq!(respond(Some(domain), false), [expected, none.clone()]);
        assert_eq!(respond(None, true), [none.clone(), none]);
    }
}
