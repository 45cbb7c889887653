//! Mesos messages for maintenance: the schedule, the status of machines, inverse offers and drain progress.

use std::collections::BTreeMap;

use regency_state::State;
use regency_state::model::{self, Drain, DrainProgress, MachineId};
use regency_types::DurationMs;
use regency_wire::v1::allocator::{InverseOfferStatus, inverse_offer_status::Status};
use regency_wire::v1::maintenance::cluster_status::DrainingMachine;
use regency_wire::v1::maintenance::{ClusterStatus, Schedule, Window};
use regency_wire::v1::{
    self, DrainConfig, DrainInfo, DrainState, DurationInfo, OfferId, TimeInfo, Unavailability,
};

use super::offer::url;
use super::status::time_info;

/// A period of unavailability as a Mesos message.
#[must_use]
pub fn unavailability(period: model::Unavailability) -> Unavailability {
    Unavailability {
        start: TimeInfo {
            nanoseconds: period.start_ns,
        },
        duration: period
            .duration_ns
            .map(|nanoseconds| DurationInfo { nanoseconds }),
    }
}

/// A machine's id as a Mesos message.
#[must_use]
pub fn machine(machine_id: &MachineId) -> v1::MachineId {
    v1::MachineId {
        hostname: machine_id.hostname.clone(),
        ip: machine_id.ip.clone(),
    }
}

/// The maintenance schedule.
#[must_use]
pub fn schedule(state: &State) -> Schedule {
    let windows = state.maintenance_windows().map(|window| Window {
        machine_ids: window.machines.iter().map(machine).collect(),
        unavailability: unavailability(window.unavailability),
    });
    Schedule {
        windows: windows.collect(),
    }
}

/// The machines that are down or draining, with the frameworks' responses to inverse offers.
#[must_use]
pub fn status(state: &State) -> ClusterStatus {
    let mut answers: BTreeMap<&MachineId, Vec<InverseOfferStatus>> = BTreeMap::new();
    for agent in state
        .agents()
        .filter(|agent| !agent.inverse_offer_answers.is_empty())
    {
        let Some((machine_id, _)) = state.scheduled_machine_of(&agent.spec) else {
            continue;
        };
        let agent_answers = agent
            .inverse_offer_answers
            .iter()
            .map(|(framework, answer)| {
                let status = if answer.accepted {
                    Status::Accept
                } else {
                    Status::Decline
                };
                InverseOfferStatus {
                    status: status as i32,
                    framework_id: framework.into(),
                    timestamp: time_info(answer.wall),
                }
            });
        answers.entry(machine_id).or_default().extend(agent_answers);
    }
    let mut status = ClusterStatus::default();
    for (machine_id, scheduled) in state.machines() {
        if scheduled.down {
            status.down_machines.push(machine(machine_id));
        } else {
            status.draining_machines.push(DrainingMachine {
                id: machine(machine_id),
                statuses: answers.remove(machine_id).unwrap_or_default(),
            });
        }
    }
    status
}

/// Encodes an outstanding inverse offer; `None` when its agent is not in the state.
#[must_use]
pub fn inverse_offer(state: &State, offer: &model::InverseOffer) -> Option<v1::InverseOffer> {
    let agent = state.agent(&offer.agent)?;
    Some(v1::InverseOffer {
        id: OfferId {
            value: state.cluster()?.offer_id(offer.id),
        },
        url: Some(url(agent)),
        framework_id: (&offer.framework).into(),
        agent_id: Some((&offer.agent).into()),
        unavailability: unavailability(offer.unavailability),
        // An empty list means all of the framework's resources on the agent.
        resources: Vec::new(),
    })
}

/// Returns the drain progress of an agent.
#[must_use]
pub fn drain_info(drain: &Drain) -> DrainInfo {
    let state = match drain.progress {
        DrainProgress::Draining => DrainState::Draining,
        DrainProgress::Drained => DrainState::Drained,
    };
    DrainInfo {
        state: state as i32,
        config: DrainConfig {
            max_grace_period: drain.max_grace.map(duration),
            mark_gone: Some(drain.mark_gone),
        },
    }
}

fn duration(span: DurationMs) -> DurationInfo {
    let nanoseconds = span.0.saturating_mul(1_000_000);
    DurationInfo {
        nanoseconds: i64::try_from(nanoseconds).unwrap_or(i64::MAX),
    }
}
