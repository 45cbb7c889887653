//! The handler of `/regency/targets`: masters, agents and tasks for Prometheus' HTTP service discovery
//! (<https://prometheus.io/docs/prometheus/latest/http_sd/>): always the whole list, 200 also for an empty one.
//!
//! A master that has not caught up returns an error, on which Prometheus keeps the list that it has.

use axum::Router;
use axum::body::Body;
use axum::http::Response;
use axum::http::request::Parts;
use axum::routing::get;
use regency_api::routes;
use regency_api::targets::{Target, TargetLabels};
use regency_endpoints::scrape_targets;
use regency_state::State as ClusterState;
use regency_state::model::{Agent, AgentPhase, DrainProgress, OwnedId};
use regency_wire::content::APPLICATION_JSON;

use super::authorized::Operator;
use super::consistency::view_for_caller;
use super::error::OperatorError;
use super::jsonp::to_json;
use super::parameters::{Parameters, parse_query};
use super::reply::{ok_with_body, with_index_and_age};
use super::{OperatorContext, OwnedView};
use crate::access::permissions::may_view_all_endpoints;
use crate::api::spawn_on_read_pool;

/// A master as a scrape target, from the Raft membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterTarget {
    /// Its node id.
    pub node: u64,
    /// Its advertised host name.
    pub hostname: String,
    /// Its advertised `host:port` for clients.
    pub http: String,
}

/// The value of the parameter `kind`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TargetKind {
    Master,
    Agent,
    Task,
}

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    router.route(routes::TARGETS, get(targets::<C>))
}

async fn targets<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(&parts)?;
    let kind = parse_kind(&parameters)?;
    let view = view_for_caller(&cx, &parts, &parameters).await?;
    if kind == Some(TargetKind::Task) {
        let json = task_targets_json(&cx, &view).await?;
        return Ok(with_index_and_age(
            ok_with_body(APPLICATION_JSON, json),
            &view,
        ));
    }
    // Without `kind`, both masters and agents are listed.
    let mut process_targets = Vec::new();
    if kind != Some(TargetKind::Agent) {
        process_targets.extend(cx.masters().into_iter().map(master_target));
    }
    if kind != Some(TargetKind::Master) {
        process_targets.extend(agent_targets(&view.state));
    }
    Ok(with_index_and_age(
        ok_with_body(APPLICATION_JSON, to_json(&process_targets)),
        &view,
    ))
}

async fn task_targets_json<C: OperatorContext>(
    cx: &Operator<C>,
    view: &OwnedView,
) -> Result<Vec<u8>, OperatorError> {
    let catalog = cx.services();
    // A caller that may see all endpoints gets the targets of all tasks, even of those that the ACLs hide from it.
    // Hidden tasks are missing from `view.state`, and are listed without their labels.
    let listed_state = if may_view_all_endpoints(&cx.caller) {
        catalog.newest_state().clone()
    } else {
        view.state.clone()
    };
    let filtered_state = view.state.clone();
    let json = spawn_on_read_pool(move || {
        let targets = listed_state.tasks().flat_map(|task| {
            let shows_labels = filtered_state.task(&task.key).is_some();
            scrape_targets(&catalog, task, shows_labels)
        });
        to_json(&targets.collect::<Vec<_>>())
    });
    json.await.map_err(|error| {
        tracing::error!(%error, "cannot list tasks");
        OperatorError::Failed("cannot list the tasks")
    })
}

fn parse_kind(parameters: &Parameters) -> Result<Option<TargetKind>, OperatorError> {
    match parameters.get("kind").map(String::as_str) {
        None => Ok(None),
        Some("master") => Ok(Some(TargetKind::Master)),
        Some("agent") => Ok(Some(TargetKind::Agent)),
        Some("task") => Ok(Some(TargetKind::Task)),
        Some(other) => Err(OperatorError::Malformed(format!(
            "'kind' is 'master', 'agent' or 'task', not '{other}'"
        ))),
    }
}

fn master_target(master: MasterTarget) -> Target {
    Target {
        targets: vec![master.http],
        labels: TargetLabels {
            kind: Some("master".to_owned()),
            hostname: Some(master.hostname),
            node: Some(master.node.to_string()),
            ..TargetLabels::default()
        },
    }
}

/// All agents but those whose machines are down for maintenance. One that is unreachable stays, so that its
/// `up` is 0.
fn agent_targets(state: &ClusterState) -> impl Iterator<Item = Target> {
    let agents = state
        .agents()
        .filter(|agent| !matches!(agent.phase, AgentPhase::Down { .. }));
    agents.map(|agent| Target {
        targets: vec![agent.spec.address.clone()],
        labels: TargetLabels {
            kind: Some("agent".to_owned()),
            hostname: Some(agent.spec.hostname.clone()),
            agent_id: Some(agent.id.to_string()),
            agent_name: state
                .owner(&OwnedId::Agent(agent.id.clone()))
                .map(str::to_owned),
            agent_state: Some(agent_state_label(agent).to_owned()),
            agent_faults: Some(agent.spec.faults().collect::<Vec<_>>().join(",")),
            ..TargetLabels::default()
        },
    })
}

fn agent_state_label(agent: &Agent) -> &'static str {
    match (&agent.phase, agent.drain_progress()) {
        (AgentPhase::Registered, Some(DrainProgress::Draining)) => "draining",
        (AgentPhase::Registered, Some(DrainProgress::Drained)) => "drained",
        (AgentPhase::Registered, None) if agent.deactivated => "deactivated",
        (AgentPhase::Registered, None) => "active",
        (AgentPhase::Unreachable { .. }, _) => "unreachable",
        (AgentPhase::Down { .. }, _) => "down",
    }
}

#[cfg(test)]
mod tests {
    use regency_state::{Command, MarkAgentGone, MarkAgentUnreachable, SuspectAgents};
    use regency_types::ClusterTime;

    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn an_unreachable_agent_stays_in_the_list_until_it_is_gone() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let listing = |cluster: &Cluster| {
            let all: Vec<Target> = agent_targets(&cluster.state).collect();
            let state = |target: &Target| target.labels.agent_state.clone().expect("a state");
            all.iter().map(state).collect::<Vec<_>>()
        };
        assert_eq!(listing(&cluster), ["active"]);
        let agents = vec![(agent.clone(), ClusterTime(cluster.at))];
        cluster.ok(Command::SuspectAgents(SuspectAgents { agents }));
        let agent_lost = agent.clone();
        cluster.ok(Command::MarkAgentUnreachable(MarkAgentUnreachable {
            agent: agent_lost,
        }));
        assert_eq!(listing(&cluster), ["unreachable"]);
        cluster.ok(Command::MarkAgentGone(MarkAgentGone { agent }));
        assert!(listing(&cluster).is_empty());
    }

    #[test]
    fn a_list_is_as_prometheus_reads_it() {
        let master = master_target(MasterTarget {
            node: 1,
            hostname: "m1".into(),
            http: "m1.example:5050".into(),
        });
        let listing: serde_json::Value = serde_json::from_slice(&to_json(&[master])).expect("JSON");
        let expected = serde_json::json!([{
            "targets": ["m1.example:5050"],
            "labels": {
                "__meta_regency_kind": "master",
                "__meta_regency_hostname": "m1",
                "__meta_regency_node": "1",
            },
        }]);
        assert_eq!(listing, expected);
    }
}
