//! Stored protobuf form of agents in the replicated state.

use imbl::OrdSet;
use regency_resources::Resources;
use regency_state::model::{Agent, AgentPhase, AgentSpec, Drain, Evacuation};
use regency_stored_field::{
    Stored, StoredError, load_id, load_u128, required, required_oneof, store_u128,
};
use regency_types::{AgentEpoch, BootId, ClusterTime, WallTime};

use crate::executor::load_executors;
use crate::maintenance::{load_answers, store_answers};
use crate::outbox::{load_outbox, store_outbox};
use crate::proto;

impl Stored<proto::AgentSpec> for AgentSpec {
    fn store(&self) -> proto::AgentSpec {
        proto::AgentSpec {
            info: self.info.clone(),
            hostname: self.hostname.clone(),
            address: self.address.clone(),
            total: Some(self.total.store()),
            version: self.version.clone(),
            abilities: self.abilities.clone(),
        }
    }

    fn load(message: proto::AgentSpec) -> Result<Self, StoredError> {
        Ok(Self {
            info: message.info,
            hostname: message.hostname,
            address: message.address,
            total: Resources::load(required(message.total, "AgentSpec.total")?)?,
            version: message.version,
            abilities: message.abilities,
        })
    }
}

impl Stored<proto::Agent> for Agent {
    fn store(&self) -> proto::Agent {
        // The ignored fields are derived from tasks and offers when the state is loaded.
        let Self {
            id,
            epoch,
            boot,
            spec,
            checkpointed,
            total: _,
            phase,
            suspect_since,
            awaits_inventory,
            deactivated,
            is_going_down,
            evacuation,
            drain,
            inverse_offer_answers,
            registered,
            reregistered,
            report_seq,
            command_seq,
            confirmed_seq,
            outbox,
            executors,
            allocated: _,
            offered: _,
            tasks: _,
            offers: _,
            inverse_offers: _,
        } = self;
        proto::Agent {
            id: id.as_str().to_owned(),
            epoch: store_u128(epoch.0),
            boot: store_u128(boot.0),
            spec: Some(spec.store()),
            phase: Some(match phase {
                AgentPhase::Registered => {
                    proto::agent::Phase::Registered(proto::agent::Registered {})
                }
                AgentPhase::Unreachable { since, wall } => {
                    proto::agent::Phase::Unreachable(proto::agent::Unreachable {
                        since_ms: since.0,
                        wall_ms: wall.0,
                    })
                }
                AgentPhase::Down { since } => {
                    proto::agent::Phase::Down(proto::agent::Down { since_ms: since.0 })
                }
            }),
            suspect_since_ms: suspect_since.map(|time| time.0),
            registered_wall_ms: registered.0,
            reregistered_wall_ms: reregistered.map(|time| time.0),
            report_seq: *report_seq,
            command_seq: *command_seq,
            confirmed_seq: *confirmed_seq,
            outbox: store_outbox(outbox),
            inventory_due: *awaits_inventory,
            deactivated: *deactivated,
            going_down: *is_going_down,
            evacuation: store_evacuation(*evacuation),
            drain: drain.as_ref().map(Stored::store),
            answers: store_answers(inverse_offer_answers),
            checkpointed: (!checkpointed.is_empty()).then(|| checkpointed.store()),
            executors: executors.values().map(|e| e.store()).collect(),
        }
    }

    fn load(message: proto::Agent) -> Result<Self, StoredError> {
        let phase = match required_oneof(message.phase, "Agent.phase")? {
            proto::agent::Phase::Registered(_) => AgentPhase::Registered,
            proto::agent::Phase::Unreachable(phase) => AgentPhase::Unreachable {
                since: ClusterTime(phase.since_ms),
                wall: WallTime(phase.wall_ms),
            },
            proto::agent::Phase::Down(phase) => AgentPhase::Down {
                since: ClusterTime(phase.since_ms),
            },
        };
        Ok(Self {
            id: load_id(message.id, "Agent.id")?,
            epoch: AgentEpoch(load_u128(&message.epoch, "Agent.epoch")?),
            boot: BootId(load_u128(&message.boot, "Agent.boot")?),
            spec: AgentSpec::load(required(message.spec, "Agent.spec")?)?,
            checkpointed: message
                .checkpointed
                .map(Resources::load)
                .transpose()?
                .unwrap_or_default(),
            total: Resources::default(),
            phase,
            suspect_since: message.suspect_since_ms.map(ClusterTime),
            awaits_inventory: message.inventory_due,
            deactivated: message.deactivated,
            is_going_down: message.going_down,
            evacuation: load_evacuation(message.evacuation)?,
            drain: message.drain.map(Drain::load).transpose()?,
            inverse_offer_answers: load_answers(message.answers)?,
            registered: WallTime(message.registered_wall_ms),
            reregistered: message.reregistered_wall_ms.map(WallTime),
            report_seq: message.report_seq,
            command_seq: message.command_seq,
            confirmed_seq: message.confirmed_seq,
            outbox: load_outbox(message.confirmed_seq, message.command_seq, message.outbox)?,
            executors: load_executors(message.executors)?,
            allocated: Resources::default(),
            offered: Resources::default(),
            tasks: OrdSet::new(),
            offers: OrdSet::new(),
            inverse_offers: OrdSet::new(),
        })
    }
}

pub(crate) fn store_evacuation(evacuation: Option<Evacuation>) -> i32 {
    i32::from(match evacuation {
        None => proto::Evacuation::None,
        Some(Evacuation::Drain) => proto::Evacuation::Drain,
        Some(Evacuation::Decommission) => proto::Evacuation::Decommission,
        Some(Evacuation::ScaleIn) => proto::Evacuation::ScaleIn,
        Some(Evacuation::Maintenance) => proto::Evacuation::Maintenance,
    })
}

pub(crate) fn load_evacuation(number: i32) -> Result<Option<Evacuation>, StoredError> {
    let evacuation = proto::Evacuation::try_from(number).map_err(|_| StoredError::Unknown {
        what: "reason for an evacuation",
    })?;
    Ok(match evacuation {
        proto::Evacuation::None => None,
        proto::Evacuation::Drain => Some(Evacuation::Drain),
        proto::Evacuation::Decommission => Some(Evacuation::Decommission),
        proto::Evacuation::ScaleIn => Some(Evacuation::ScaleIn),
        proto::Evacuation::Maintenance => Some(Evacuation::Maintenance),
    })
}
