//! The documents of agent groups in the replicated state. Keys and values are a stored format.
//!
//! | key | value |
//! |---|---|
//! | `scaling/group/NAME` | a [`Group`] |
//! | `scaling/machine/NAME` | a [`Machine`], from before its `create` until after its `destroy` |
//!
//! A *machine* is a server of a group, which the operator's machine program makes with `create` and removes with
//! `destroy`. One that exists without a document is *adopted* if its agent names a group, and is an *orphan* otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_types::{AgentId, ClusterTime};
use regency_workload::document::{self, DocumentKind};
use regency_workload::store::Store;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::name::{GroupName, MachineName};
use crate::template::Template;

/// An agent group: the template of its machines, and the bounds of its size.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) template: Template,
    pub(crate) min: u32,
    pub(crate) max: u32,
    /// The number of empty agents to keep ready.
    pub(crate) spare: u32,
    /// For how long an agent must be underused before it may leave.
    pub(crate) idle_seconds: u32,
    /// The time and cause of the last boot timeout, unless a machine has booted since.
    pub(crate) boot_failure: Option<(ClusterTime, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Machine {
    /// Empty for an orphan that is being destroyed.
    pub(crate) group: GroupName,
    /// The revision of the template that it was requested with; `None` if it was adopted.
    pub(crate) revision: Option<u64>,
    pub(crate) phase: MachinePhase,
    /// The beginning of that phase.
    pub(crate) since: ClusterTime,
    /// Whether its agent had persistent volumes, or had yet to report them. Kept here, because the agent's own record
    /// may be removed first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_have_volumes: bool,
    /// Whether the cluster was restored from a backup while the agent or the masters were too old to report volumes
    /// that no task uses. The machine may then hold data that the backup does not list, even after an upgrade.
    /// Only releases up to 0.5.0 set it.
    #[serde(
        rename = "has_partial_inventory",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub(crate) may_have_unreported_volumes: bool,
    /// Whether an operator has ordered its destruction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_destroy_order: bool,
}

impl Machine {
    pub(crate) fn new(group: GroupName, phase: MachinePhase, since: ClusterTime) -> Self {
        Self {
            group,
            revision: None,
            phase,
            since,
            may_have_volumes: false,
            may_have_unreported_volumes: false,
            has_destroy_order: false,
        }
    }

    pub(crate) fn is_orphan(&self) -> bool {
        self.group.as_str().is_empty()
    }

    /// A copy of this record that has entered the phase `Destroying` at `now`.
    pub(crate) fn to_destroying(&self, now: ClusterTime) -> Self {
        Self {
            phase: MachinePhase::Destroying,
            since: now,
            ..self.clone()
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MachinePhase {
    Requested,
    /// It has this agent. Whether it is leaving is stored in the agent's record, as an evacuation.
    Running(AgentId),
    Destroying,
}

/// All documents of one kind.
pub(crate) struct Records<T: ScalingDocument> {
    pub(crate) readable: BTreeMap<T::Name, T>,
    pub(crate) unreadable: BTreeSet<T::Name>,
}

/// A kind of document.
pub(crate) trait ScalingDocument: Serialize + DeserializeOwned {
    type Name: Ord + Display + for<'a> From<&'a str>;
    const PREFIX: &str;

    fn read_all(state: &State) -> Records<Self> {
        let mut readable = BTreeMap::new();
        let mut unreadable = BTreeSet::new();
        for stored in state.documents(Self::PREFIX) {
            let name = Self::Name::from(&stored.key[Self::PREFIX.len()..]);
            if let Ok(record) = document::decode(stored) {
                readable.insert(name, record);
            } else {
                unreadable.insert(name);
            }
        }
        Records {
            readable,
            unreadable,
        }
    }

    fn put(&self, state: &State, name: &Self::Name) -> DocumentWrite {
        document::put(state, format!("{}{name}", Self::PREFIX), self, None)
    }

    fn remove(state: &State, name: &Self::Name) -> DocumentWrite {
        document::remove(state, format!("{}{name}", Self::PREFIX))
    }
}

impl ScalingDocument for Group {
    type Name = GroupName;
    const PREFIX: &str = "scaling/group/";
}

impl ScalingDocument for Machine {
    type Name = MachineName;
    const PREFIX: &str = "scaling/machine/";
}

/// The kinds of documents of agent groups.
pub const DOCUMENT_KINDS: &[DocumentKind] = &[
    DocumentKind::new::<Group>(Group::PREFIX, Store::Scaling, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Machine>(Machine::PREFIX, Store::Scaling, FEATURE_LEVEL_FLOOR),
];

/// Whether there is any group or machine.
#[must_use]
pub fn has_documents(state: &State) -> bool {
    state.documents("scaling/").next().is_some()
}
