//! The `regency agents list` command: one row per agent, with its version, state and resources.
//!
//! The rows combine Mesos' GET_AGENTS with the *targets*, the list that the masters serve for Prometheus. Only the
//! labels of targets have faults, certificate names and unreachable agents. Only `/slaves` has the versions of the
//! agents' programs.
//!
//! A *gentle drain* empties an agent without killing its tasks.

use std::collections::BTreeMap;

use http::Method;
use regency_api::scaling::DrainStatus;
use regency_api::targets::Target;
use regency_wire::v1::Resource;
use regency_wire::v1::master::response::get_agents::Agent;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{agent_id, gentle_drain};
use crate::commands::QueryFlags;
use crate::commands::execute::print;
use crate::commands::request::{get_agents, send};
use crate::commands::table::unwrapped_table_of_vecs;
use crate::commands::terminal::agent_name;

const AGENTS_PATH: &str = "/slaves?consistent=true";
const UNREACHABLE: &str = "unreachable";

/// Scalar resources by name.
type Amounts<'a> = BTreeMap<&'a str, f64>;

/// The part of the response of [`AGENTS_PATH`] that GET_AGENTS lacks.
#[derive(Deserialize)]
struct AgentVersions {
    #[serde(rename = "slaves")]
    agents: Vec<AgentVersion>,
}

#[derive(Deserialize)]
struct AgentVersion {
    id: String,
    regency_version: String,
}

#[derive(Default, Serialize)]
struct AgentRow<'a> {
    id: &'a str,
    hostname: &'a str,
    /// The version of its program; unknown for an unreachable agent.
    version: Option<&'a str>,
    state: String,
    /// The faults because of which it takes no new tasks.
    faults: Option<&'a str>,
    /// The name in its certificate.
    certificate: Option<&'a str>,
    allocated: Amounts<'a>,
    total: Amounts<'a>,
}

pub(super) async fn show(common: &QueryFlags, wide: bool) -> anyhow::Result<()> {
    let client = common.masters.client()?;
    let agents = get_agents(&client).await?;
    // `--json` alone prints the response of GET_AGENTS unchanged.
    if common.json && !wide {
        return print(&agents.json);
    }
    let targets = client.targets().await?;
    let versions: AgentVersions = send(&client, Method::GET, AGENTS_PATH, None).await?;
    let drains = gentle_drain::list(&client).await?;
    let rows = rows(&agents.body, &targets, &versions.agents, &drains);
    if common.json {
        print(json!({"agents": rows}))
    } else {
        print(table(&rows))
    }
}

/// The registered agents, then the unreachable ones, which only the targets list.
fn rows<'a>(
    agents: &'a [Agent],
    targets: &'a [Target],
    versions: &'a [AgentVersion],
    drains: &[DrainStatus],
) -> Vec<AgentRow<'a>> {
    let versions: BTreeMap<_, _> = versions
        .iter()
        .map(|it| (it.id.as_str(), it.regency_version.as_str()))
        .collect();
    let drains: BTreeMap<_, _> = drains.iter().map(|it| (it.agent.as_str(), it)).collect();
    let labels = targets
        .iter()
        .filter_map(|it| Some((it.labels.agent_id.as_deref()?, &it.labels)));
    let labels_by_agent: BTreeMap<_, _> = labels.clone().collect();
    let registered = agents.iter().map(|agent| {
        let id = agent_id(agent);
        let labels = labels_by_agent.get(id);
        AgentRow {
            id,
            hostname: &agent.agent_info.hostname,
            version: versions.get(id).copied(),
            state: drains
                .get(id)
                .map_or_else(|| agent_state(agent), |it| gentle_drain::summary(it)),
            faults: labels
                .and_then(|it| it.agent_faults.as_deref())
                .filter(|it| !it.is_empty()),
            certificate: labels.and_then(|it| it.agent_name.as_deref()),
            allocated: amounts(&agent.allocated_resources),
            total: amounts(&agent.total_resources),
        }
    });
    let unreachable = labels
        .filter(|(_, labels)| labels.agent_state.as_deref() == Some(UNREACHABLE))
        .map(|(id, labels)| AgentRow {
            id,
            hostname: labels.hostname.as_deref().unwrap_or("-"),
            state: UNREACHABLE.to_owned(),
            certificate: labels.agent_name.as_deref(),
            ..AgentRow::default()
        });
    registered.chain(unreachable).collect()
}

fn amounts(resources: &[Resource]) -> Amounts<'_> {
    let mut amounts = Amounts::new();
    for resource in resources {
        if let Some(scalar) = &resource.scalar {
            let sum = amounts.entry(&resource.name).or_default();
            // Scalars of Mesos have three decimals.
            *sum = ((*sum + scalar.value) * 1e3).round() / 1e3;
        }
    }
    amounts
}

fn table(rows: &[AgentRow<'_>]) -> String {
    let has_certificates = rows.iter().any(|it| it.certificate.is_some());
    let mut header = vec![
        "id",
        "hostname",
        "version",
        "cpus",
        "mem (MiB)",
        "gpus",
        "state",
    ];
    if has_certificates {
        header.push("certificate");
    }
    let lines = rows.iter().map(|row| {
        let names = [agent_name(row.id), row.hostname, row.version.unwrap_or("-")];
        let mut cells = Vec::from(names.map(str::to_owned));
        cells.extend(["cpus", "mem", "gpus"].map(|name| allocation_cell(row, name)));
        cells.push(match row.faults {
            Some(faults) => format!("{}, no new tasks: {faults}", row.state),
            None => row.state.clone(),
        });
        if has_certificates {
            cells.push(row.certificate.unwrap_or("-").to_owned());
        }
        cells
    });
    unwrapped_table_of_vecs(header, lines)
}

/// The allocated part of a resource, such as `1 of 4`, or `-` if the agent lacks the resource.
fn allocation_cell(row: &AgentRow<'_>, name: &str) -> String {
    match row.total.get(name) {
        Some(total) => format!("{} of {total}", row.allocated.get(name).unwrap_or(&0.0)),
        None => "-".to_owned(),
    }
}

/// State of an agent in one word.
fn agent_state(agent: &Agent) -> String {
    if let Some(drain) = &agent.drain_info {
        drain.state().as_str_name().to_lowercase()
    } else if agent.deactivated() {
        "deactivated".to_owned()
    } else if agent.active {
        "active".to_owned()
    } else {
        "disconnected".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn the_table_has_the_version_and_state_of_each_agent() {
        let agent = |id: &str, more: Value| {
            let mut agent = json!({"agent_info": {"hostname": "h", "id": {"value": id}},
                "active": false, "version": "1.11.0"});
            for (key, value) in more.as_object().expect("an object") {
                agent[key] = value.clone();
            }
            serde_json::from_value(agent).expect("an agent")
        };
        let agents = [
            agent("S0", json!({"active": true, "deactivated": false})),
            agent("S1", json!({"active": false, "deactivated": false})),
            agent("S2", json!({"active": false, "deactivated": true})),
            agent(
                "S3",
                json!({"deactivated": true, "drain_info": {"state": "DRAINING", "config": {}}}),
            ),
        ];
        let state = |state: &str, id: &str| {
            json!({"labels": {"__meta_regency_agent_state": state, "__meta_regency_agent_id": id,
                "__meta_regency_hostname": "h"}})
        };
        let targets = json!([state("active", "S0"), state("unreachable", "S4"), {"labels": {}}]);
        let targets: Vec<Target> = serde_json::from_value(targets).expect("targets");
        let versions = [("S1", "0.3.0"), ("S0", "0.5.0")].map(|(id, version)| AgentVersion {
            id: id.to_owned(),
            regency_version: version.to_owned(),
        });
        let table = table(&rows(&agents, &targets, &versions, &[]));
        let lines = table.lines().skip(1);
        let lines: Vec<_> = lines
            .map(|it| Vec::from_iter(it.split_whitespace()).join(" "))
            .collect();
        assert_eq!(
            lines,
            [
                "S0 h 0.5.0 - - - active",
                "S1 h 0.3.0 - - - disconnected",
                "S2 h - - - - deactivated",
                "S3 h - - - - draining",
                "S4 h - - - - unreachable"
            ]
        );
    }
}
