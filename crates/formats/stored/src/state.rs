//! Encoding and decoding of snapshots of the replicated state.
//!
//! Records are written one by one, each made into a message and dropped again, so that a snapshot
//! of a big state needs no second copy of it in memory. The bytes are those of one `State`
//! message: repeated fields may be appended one after the other.
//!
//! Each such record, such as one agent or one task, is a *part*. The *head* is the rest: versions, clocks and counters.
//! *Ancestors* are the ids that the cluster had before restores.

use std::collections::BTreeSet;

use prost::Message;
use prost::encoding::{WireType, encode_key};
use regency_state::model::{Agent, Framework, Offer, Task};
use regency_state::{Counters, FEATURE_LEVEL_FIRST, Part, Parts, State, TermRecord};
use regency_stored_field::{Stored, StoredError, load_all, load_u128, required, store_u128};
use regency_types::{ClusterId, ClusterTime, OfferId, WallTime};

use crate::access::store_owner;
use crate::maintenance::{load_gone, store_gone};
use crate::offer::{load_consumed, store_consumed};
use crate::proposal::check_version;
use crate::proto;

/// The version of states this program writes.
pub const STATE_VERSION: u32 = 1;
/// The lowest version that understands what this program writes, unless it has ancestors or its
/// feature level was raised.
pub const STATE_MIN_READER_VERSION: u32 = 1;
/// The version of states with ancestors, which an older program would read without them. All else
/// in them is as in [`STATE_VERSION`].
const STATE_VERSION_WITH_ANCESTORS: u32 = 2;
/// The version of states whose feature level was raised: an older program may meet commands in the
/// log behind it that it does not know.
const STATE_VERSION_WITH_LEVEL: u32 = 3;
/// The highest version that is read.
pub const STATE_READER_VERSION: u32 = STATE_VERSION_WITH_LEVEL;

/// Field numbers of the repeated fields of `State`.
mod tag {
    pub(super) const AGENTS: u32 = 8;
    pub(super) const FRAMEWORKS: u32 = 9;
    pub(super) const COMPLETED: u32 = 10;
    pub(super) const TASKS: u32 = 11;
    pub(super) const OFFERS: u32 = 12;
    pub(super) const CONSUMED: u32 = 13;
    pub(super) const HASHES: u32 = 14;
    pub(super) const ANCESTORS: u32 = 15;
    pub(super) const OPERATIONS: u32 = 20;
    pub(super) const ROLES: u32 = 35;
    pub(super) const WINDOWS: u32 = 40;
    pub(super) const DOWN_MACHINES: u32 = 41;
    pub(super) const GONE: u32 = 42;
    pub(super) const INVERSE_OFFERS: u32 = 43;
    pub(super) const LEADER_CHANGES: u32 = 73;
    pub(super) const AUDIT_TRAIL: u32 = 74;
    pub(super) const OWNERS: u32 = 75;
    pub(super) const DOCUMENTS: u32 = 76;
    pub(super) const CLAIMS: u32 = 77;
}

/// The stored form of the state. Equal states give equal bytes.
#[must_use]
pub fn encode_state(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_state(state, |piece| bytes.extend_from_slice(piece));
    bytes
}

/// The state that was stored.
///
/// # Errors
/// [`StoredError::Malformed`] for damage; [`StoredError::Unknown`] or [`StoredError::TooNew`] for
/// the state of a newer program.
pub fn decode_state(bytes: &[u8]) -> Result<State, StoredError> {
    let message = proto::State::decode(bytes).map_err(|e| StoredError::malformed("State", e))?;
    check_version(
        "State",
        "State.version",
        message.version,
        message.min_reader_version,
        STATE_READER_VERSION,
    )?;
    State::from_parts(load_parts(message)?).map_err(|e| StoredError::malformed("State", e))
}

/// Gives the bytes of [`encode_state`] in pieces, so that a big state needs no second copy in
/// memory.
pub fn write_state(state: &State, mut sink: impl FnMut(&[u8])) {
    sink(&encode_head(state));
    let mut buffer = Vec::new();
    // The difference from an empty state is every part.
    state.parts_since(&State::default(), |_, part| {
        buffer.clear();
        append_part(part, &mut buffer);
        sink(&buffer);
    });
}

/// The encoding of all that is not a part.
pub(crate) fn encode_head(state: &State) -> Vec<u8> {
    let is_level_raised = state.feature_level() > FEATURE_LEVEL_FIRST;
    let (version, min_reader_version) = if is_level_raised {
        (STATE_VERSION_WITH_LEVEL, STATE_VERSION_WITH_LEVEL)
    } else if state.ancestors().next().is_some() {
        (STATE_VERSION_WITH_ANCESTORS, STATE_VERSION_WITH_ANCESTORS)
    } else {
        (STATE_VERSION, STATE_MIN_READER_VERSION)
    };
    let head = proto::State {
        version,
        min_reader_version,
        cluster: state.cluster().map(|c| store_u128(c.0)).unwrap_or_default(),
        now_ms: state.now().0,
        wall_ms: state.wall().0,
        term: state.term().map(Stored::store),
        counters: Some(state.counters().store()),
        // The first level is stored as 0, which protobuf omits. `load_parts` turns it back.
        feature_level: if is_level_raised {
            state.feature_level()
        } else {
            0
        },
        documents_version: state.documents_version(),
        ..proto::State::default()
    };
    head.encode_to_vec()
}

/// Adds a part as a field of `State`.
pub(crate) fn append_part(part: Part<'_>, to: &mut Vec<u8>) {
    match part {
        Part::Agent(agent) => append(to, tag::AGENTS, &agent.store()),
        Part::Framework(framework) => append(to, tag::FRAMEWORKS, &framework.store()),
        Part::Completed(completed) => append(to, tag::COMPLETED, &completed.store()),
        Part::Task(task) => append(to, tag::TASKS, &task.store()),
        Part::Offer(offer) => append(to, tag::OFFERS, &offer.store()),
        Part::Consumed(id, consumed) => append(to, tag::CONSUMED, &store_consumed(id, consumed)),
        Part::Hash(hash) => append(to, tag::HASHES, &hash.store()),
        Part::Ancestor(ancestor) => append(to, tag::ANCESTORS, &ancestor.store()),
        Part::LeaderChange(change) => append(to, tag::LEADER_CHANGES, &change.store()),
        Part::Operation(operation) => append(to, tag::OPERATIONS, &operation.store()),
        Part::Role(config) => append(to, tag::ROLES, &config.store()),
        Part::Window(window) => append(to, tag::WINDOWS, &window.store()),
        Part::DownMachine(name) => append(to, tag::DOWN_MACHINES, &name.store()),
        Part::Gone(agent, at) => append(to, tag::GONE, &store_gone(agent, at)),
        Part::InverseOffer(offer) => append(to, tag::INVERSE_OFFERS, &offer.store()),
        Part::AuditRecord(record) => append(to, tag::AUDIT_TRAIL, &record.store()),
        Part::Owner(owned, principal) => append(to, tag::OWNERS, &store_owner(owned, principal)),
        Part::Document(document) => append(to, tag::DOCUMENTS, &document.store()),
        Part::Claim(claim) => append(to, tag::CLAIMS, &claim.store()),
    }
}

/// Adds a message as the field with the number `tag`.
fn append(to: &mut Vec<u8>, tag: u32, message: &impl Message) {
    encode_key(tag, WireType::LengthDelimited, to);
    message
        .encode_length_delimited(to)
        .expect("a vector grows as needed");
}

fn load_parts(message: proto::State) -> Result<Parts, StoredError> {
    let cluster = if message.cluster.is_empty() {
        None
    } else {
        Some(ClusterId(load_u128(&message.cluster, "State.cluster")?))
    };
    let agents: Vec<Agent> = load_all(message.agents)?;
    let frameworks: Vec<Framework> = load_all(message.frameworks)?;
    let mut tasks: Vec<Task> = load_all(message.tasks)?;
    let mut offers: Vec<Offer> = load_all(message.offers)?;
    let consumed = message
        .consumed
        .into_iter()
        .map(load_consumed)
        .collect::<Result<Vec<_>, _>>()?;
    share_ids(&agents, &frameworks, &mut tasks, &mut offers);
    let parts = Parts {
        cluster,
        now: ClusterTime(message.now_ms),
        wall: WallTime(message.wall_ms),
        term: message.term.map(TermRecord::load).transpose()?,
        counters: Counters::load(required(message.counters, "State.counters")?)?,
        agents,
        frameworks,
        completed: load_all(message.completed)?,
        tasks,
        offers,
        consumed,
        operations: load_all(message.operations)?,
        roles: load_all(message.roles)?,
        windows: load_all(message.windows)?,
        down_machines: load_all(message.down_machines)?,
        gone: message
            .gone
            .into_iter()
            .map(load_gone)
            .collect::<Result<_, _>>()?,
        inverse_offers: load_all(message.inverse_offers)?,
        hashes: load_all(message.hashes)?,
        feature_level: message.feature_level.max(FEATURE_LEVEL_FIRST),
        ancestors: load_all(message.ancestors)?,
        leader_changes: load_all(message.leader_changes)?,
        audit_trail: load_all(message.audit_trail)?,
        owners: load_all(message.owners)?,
        documents: load_all(message.documents)?,
        documents_version: message.documents_version,
        claims: load_all(message.claims)?,
    };
    check_order(&parts)?;
    Ok(parts)
}

/// Lets tasks and offers share the ids of their agents and frameworks, as they did in the state
/// that was stored: tasks and offers are numerous, so this saves many allocations.
fn share_ids(agents: &[Agent], frameworks: &[Framework], tasks: &mut [Task], offers: &mut [Offer]) {
    let agents: BTreeSet<_> = agents.iter().map(|a| &a.id).collect();
    let frameworks: BTreeSet<_> = frameworks.iter().map(|f| &f.id).collect();
    for task in tasks {
        if let Some(id) = agents.get(&task.agent) {
            task.agent = (*id).clone();
        }
        if let Some(id) = frameworks.get(&task.key.framework) {
            task.key.framework = (*id).clone();
        }
    }
    for offer in offers {
        if let Some(id) = agents.get(&offer.agent) {
            offer.agent = (*id).clone();
        }
        if let Some(id) = frameworks.get(&offer.framework) {
            offer.framework = (*id).clone();
        }
    }
}

/// Rules out duplicates: the keys of each kind of record must be strictly ascending, and the epochs of agents distinct.
fn check_order(parts: &Parts) -> Result<(), StoredError> {
    fn check_ascending<K: Ord>(
        field: &'static str,
        keys: impl Iterator<Item = K>,
    ) -> Result<(), StoredError> {
        if keys.is_sorted_by(|a, b| a < b) {
            Ok(())
        } else {
            Err(StoredError::malformed(
                field,
                "its records are not in ascending order",
            ))
        }
    }
    check_ascending("State.agents", parts.agents.iter().map(|a| &a.id))?;
    check_ascending("State.frameworks", parts.frameworks.iter().map(|f| &f.id))?;
    check_ascending("State.tasks", parts.tasks.iter().map(|t| &t.key))?;
    check_ascending("State.offers", parts.offers.iter().map(|o| o.id))?;
    check_ascending(
        "State.consumed",
        parts.consumed.iter().map(|(id, _): &(OfferId, _)| *id),
    )?;
    check_ascending("State.operations", parts.operations.iter().map(|o| &o.key))?;
    check_ascending("State.roles", parts.roles.iter().map(|c| &c.role))?;
    let gone = parts.gone.iter();
    check_ascending("State.gone", gone.map(|(agent, _)| agent))?;
    check_ascending("State.down_machines", parts.down_machines.iter())?;
    let inverse = parts.inverse_offers.iter();
    check_ascending("State.inverse_offers", inverse.map(|o| o.id))?;
    check_ascending(
        "State.hashes",
        parts.hashes.iter().map(|h| (h.index, h.schema, h.node)),
    )?;
    let changes = parts.leader_changes.iter();
    check_ascending("State.leader_changes", changes.map(|change| change.term))?;
    check_ascending("State.owners", parts.owners.iter().map(|o| &o.owned))?;
    check_ascending("State.documents", parts.documents.iter().map(|d| &d.key))?;
    check_ascending("State.claims", parts.claims.iter().map(|c| &c.owner))?;
    let epochs: BTreeSet<_> = parts.agents.iter().map(|a| a.epoch).collect();
    if epochs.len() != parts.agents.len() {
        return Err(StoredError::malformed(
            "Agent.epoch",
            "two agents have the same",
        ));
    }
    Ok(())
}
