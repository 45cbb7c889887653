//! JSON of `/registrar(1)/registry`: the content of Mesos' registry, which here is part of the state.

use regency_state::model::{Agent, AgentPhase, MachineId, ScheduledMachine};
use regency_types::WallTime;
use regency_wire::v1::machine_info::Mode;
use regency_wire::v1::maintenance::Schedule;
use regency_wire::v1::quota::QuotaConfig;
use regency_wire::v1::{
    AgentId, AgentInfo, DrainInfo, MachineInfo, MasterInfo, TimeInfo, WeightInfo,
};
use serde::Serialize;

use super::LazyList;
use crate::query::status::time_info;
use crate::query::v1::{agent_info, quota_status, weights};
use crate::query::{View, maintenance, master};

/// The response of `/registrar(1)/registry`.
pub fn registry<'a>(view: &'a View<'a>) -> impl Serialize + 'a {
    let state = view.state;
    let schedule = maintenance::schedule(state);
    let registered = move || state.agents().filter(|agent| agent.is_registered());
    // Times are stored in cluster time, which advanced with the wall clock while there was a leader.
    let to_wall_time = move |at| {
        let age = state.now().since(at);
        WallTime(state.wall().0.saturating_sub(age.0))
    };
    Registry {
        master: master::leader(view).map(|info| Info { info }),
        slaves: Slaves {
            slaves: LazyList(move || {
                registered().map(|agent| Slave {
                    info: agent_info(agent),
                    drain_status: drain_status(agent),
                })
            }),
        },
        unreachable: Slaves {
            slaves: LazyList(move || {
                state
                    .agents()
                    .filter_map(|agent| unreachable_agent_json(agent))
            }),
        },
        gone: Slaves {
            slaves: LazyList(move || {
                state.gone_agents().map(move |(id, at)| GoneAgent {
                    id: id.into(),
                    timestamp: time_info(to_wall_time(at)),
                })
            }),
        },
        machines: Machines {
            machines: LazyList(move || state.machines().map(machine)),
        },
        schedules: if schedule.windows.is_empty() {
            Vec::new()
        } else {
            vec![schedule]
        },
        quota_configs: quota_status(view).configs,
        weights: weights(view)
            .into_iter()
            .flat_map(|weights| weights.weight_infos)
            .map(|info| Info { info })
            .collect(),
    }
}

#[derive(Serialize)]
struct Registry<S, U, G, M> {
    #[serde(skip_serializing_if = "Option::is_none")]
    master: Option<Info<MasterInfo>>,
    slaves: Slaves<S>,
    unreachable: Slaves<U>,
    gone: Slaves<G>,
    machines: Machines<M>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    schedules: Vec<Schedule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    quota_configs: Vec<QuotaConfig>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    weights: Vec<Info<WeightInfo>>,
}

#[derive(Serialize)]
struct Info<T> {
    info: T,
}

#[derive(Serialize)]
struct Slaves<L> {
    slaves: L,
}

#[derive(Serialize)]
struct Machines<L> {
    machines: L,
}

/// The drain and deactivation that an operator set for an agent.
#[derive(Serialize)]
struct DrainStatus {
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<DrainInfo>,
    deactivated: bool,
}

#[derive(Serialize)]
struct Slave {
    info: AgentInfo,
    #[serde(flatten)]
    drain_status: DrainStatus,
}

#[derive(Serialize)]
struct UnreachableAgent {
    id: AgentId,
    timestamp: TimeInfo,
    #[serde(flatten)]
    drain_status: DrainStatus,
}

#[derive(Serialize)]
struct GoneAgent {
    id: AgentId,
    timestamp: TimeInfo,
}

fn drain_status(agent: &Agent) -> DrainStatus {
    DrainStatus {
        drain_info: agent.drain.as_ref().map(maintenance::drain_info),
        deactivated: agent.deactivated,
    }
}

fn unreachable_agent_json(agent: &Agent) -> Option<UnreachableAgent> {
    let AgentPhase::Unreachable { wall, .. } = agent.phase else {
        return None;
    };
    Some(UnreachableAgent {
        id: (&agent.id).into(),
        timestamp: time_info(wall),
        drain_status: drain_status(agent),
    })
}

fn machine((id, machine): (&MachineId, &ScheduledMachine)) -> Info<MachineInfo> {
    let mode = if machine.down {
        Mode::Down
    } else {
        Mode::Draining
    };
    Info {
        info: MachineInfo {
            id: maintenance::machine(id),
            mode: Some(mode as i32),
            unavailability: Some(maintenance::unavailability(machine.unavailability)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};
    use regency_resources::Milli;
    use regency_state::model::{MaintenanceWindow, Unavailability};
    use regency_state::{
        Command, DeactivateAgent, MarkAgentGone, MarkAgentUnreachable, SuspectAgents,
        UpdateMaintenance, UpdateWeights,
    };
    use regency_types::ClusterTime;

    #[test]
    fn the_registry_has_agents_and_operator_settings() {
        let mut cluster = Cluster::new();
        let [there, away, gone] = [1, 2, 3].map(|n| cluster.agent(n, "cpus:1"));
        cluster.ok(Command::DeactivateAgent(DeactivateAgent {
            agent: there.clone(),
        }));
        cluster.ok(Command::SuspectAgents(SuspectAgents {
            agents: vec![(away.clone(), ClusterTime(cluster.at))],
        }));
        cluster.ok(Command::MarkAgentUnreachable(MarkAgentUnreachable {
            agent: away.clone(),
        }));
        cluster.ok(Command::MarkAgentGone(MarkAgentGone {
            agent: gone.clone(),
        }));
        cluster.ok(Command::UpdateMaintenance(UpdateMaintenance {
            windows: vec![MaintenanceWindow {
                machines: vec![MachineId {
                    hostname: Some("m".to_owned()),
                    ip: None,
                }],
                unavailability: Unavailability {
                    start_ns: 5,
                    duration_ns: None,
                },
            }],
        }));
        cluster.ok(Command::UpdateWeights(UpdateWeights {
            weights: vec![("eng".to_owned(), Milli(2500))],
            only_if_none_set: false,
        }));
        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        let json = serde_json::to_value(registry(&view)).expect("it is JSON");
        let one = |list: &serde_json::Value| {
            let list = list["slaves"].as_array().expect("a list").clone();
            assert_eq!(list.len(), 1, "{list:?}");
            list[0].clone()
        };
        let slave = one(&json["slaves"]);
        assert_eq!(slave["info"]["id"]["value"], there.as_str());
        assert_eq!(slave["deactivated"], true);
        let unreachable = one(&json["unreachable"]);
        assert_eq!(unreachable["id"]["value"], away.as_str());
        assert_eq!(unreachable["deactivated"], false);
        let gone_one = one(&json["gone"]);
        assert_eq!(gone_one["id"]["value"], gone.as_str());
        let times = [unreachable, gone_one].map(|one| one["timestamp"]["nanoseconds"].as_i64());
        assert!(times.iter().all(|at| *at > Some(0)), "{times:?}");
        let machine = &json["machines"]["machines"][0]["info"];
        assert_eq!(machine["mode"], "DRAINING");
        assert_eq!(machine["id"]["hostname"], "m");
        let window = &json["schedules"][0]["windows"][0];
        assert_eq!(window["unavailability"]["start"]["nanoseconds"], 5);
        assert_eq!(json["weights"][0]["info"]["weight"], 2.5);
        assert!(json["master"]["info"]["id"].is_string());
    }
}
