//! Record-by-record differences between two states, from which the stored form is hashed incrementally.
//!
//! The maps share their structure, so the cost is proportional to the change, not to the size of the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use regency_types::{AgentId, ClusterTime, OfferId};

use crate::command::ReportStateHash;
use crate::model::{
    Agent, Ancestor, AuditRecord, Claim, CompletedFramework, ConsumedOffer, Document,
    FinishedOperation, Framework, InverseOffer, LeaderChange, MachineId, MaintenanceWindow, Offer,
    OwnedId, RoleConfig, Task,
};
use crate::state::{State, state_hash_report};

/// One of the records of a state, as in [`Parts`](crate::Parts).
#[derive(Debug, Clone, Copy)]
#[allow(
    missing_docs,
    reason = "each is named as the field of `Parts` it is from"
)]
pub enum Part<'a> {
    Agent(&'a Agent),
    Framework(&'a Framework),
    Completed(&'a CompletedFramework),
    Task(&'a Task),
    Offer(&'a Offer),
    Consumed(OfferId, &'a ConsumedOffer),
    Hash(ReportStateHash),
    Ancestor(&'a Ancestor),
    LeaderChange(&'a LeaderChange),
    Operation(&'a FinishedOperation),
    Role(&'a RoleConfig),
    Window(&'a MaintenanceWindow),
    DownMachine(&'a MachineId),
    Gone(&'a AgentId, ClusterTime),
    InverseOffer(&'a InverseOffer),
    AuditRecord(&'a AuditRecord),
    Owner(&'a OwnedId, &'a str),
    Document(&'a Document),
    Claim(&'a Claim),
}

/// The one of two states that has a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiffSide {
    /// Only the earlier one.
    Before,
    /// Only the later one.
    After,
}

impl State {
    /// Calls `visit` for each record that is in this state or in `before`, but not in both. A changed record is visited
    /// twice, as it was and as it is. Unchanged records may be visited too, on both sides. The records of this state
    /// come in the order in which they are stored.
    pub fn parts_since(&self, before: &Self, mut visit: impl FnMut(DiffSide, Part<'_>)) {
        diff_maps(&before.agents, &self.agents, |side, _, agent| {
            visit(side, Part::Agent(agent));
        });
        diff_maps(
            &before.frameworks,
            &self.frameworks,
            |side, _, framework| {
                visit(side, Part::Framework(framework));
            },
        );
        diff_lists_by_address(
            &before.completed_frameworks,
            &self.completed_frameworks,
            |side, completed| {
                visit(side, Part::Completed(completed));
            },
        );
        diff_maps(&before.tasks, &self.tasks, |side, _, task| {
            visit(side, Part::Task(task));
        });
        diff_maps(&before.offers, &self.offers, |side, _, offer| {
            visit(side, Part::Offer(offer));
        });
        diff_maps(
            &before.consumed_offers,
            &self.consumed_offers,
            |side, id, consumed| {
                visit(side, Part::Consumed(*id, consumed));
            },
        );
        diff_maps(
            &before.state_hashes,
            &self.state_hashes,
            |side, key, digest| {
                visit(side, Part::Hash(state_hash_report(key, digest)));
            },
        );
        diff_short_lists(&before.ancestors, &self.ancestors, |side, ancestor| {
            visit(side, Part::Ancestor(ancestor));
        });
        let earlier = &before.leader_changes;
        let later = &self.leader_changes;
        diff_short_lists(earlier, later, |side, change| {
            visit(side, Part::LeaderChange(change));
        });
        diff_maps(
            &before.operations,
            &self.operations,
            |side, _, operation| {
                visit(side, Part::Operation(operation));
            },
        );
        diff_maps(
            &before.role_configs,
            &self.role_configs,
            |side, _, config| {
                visit(side, Part::Role(config));
            },
        );
        diff_short_lists(
            &before.maintenance_windows,
            &self.maintenance_windows,
            |side, window| {
                visit(side, Part::Window(window));
            },
        );
        diff_maps(
            &before.scheduled_machines,
            &self.scheduled_machines,
            |side, name, machine| {
                if machine.down {
                    visit(side, Part::DownMachine(name));
                }
            },
        );
        diff_maps(&before.gone_agents, &self.gone_agents, |side, agent, at| {
            visit(side, Part::Gone(agent, *at));
        });
        diff_maps(
            &before.inverse_offers,
            &self.inverse_offers,
            |side, _, offer| {
                visit(side, Part::InverseOffer(offer));
            },
        );
        diff_lists_by_address(&before.audit_trail, &self.audit_trail, |side, record| {
            visit(side, Part::AuditRecord(record));
        });
        diff_maps(&before.owners, &self.owners, |side, owned, principal| {
            visit(side, Part::Owner(owned, principal));
        });
        diff_maps(&before.documents, &self.documents, |side, _, document| {
            visit(side, Part::Document(document));
        });
        diff_maps(&before.claims, &self.claims, |side, _, claim| {
            visit(side, Part::Claim(claim));
        });
    }
}

/// Visits the entries in which two maps differ.
fn diff_maps<K: Ord, V: PartialEq>(
    before: &OrdMap<K, V>,
    after: &OrdMap<K, V>,
    mut visit: impl FnMut(DiffSide, &K, &V),
) {
    use imbl::ordmap::DiffItem::{Add, Remove, Update};
    for item in before.diff(after) {
        match item {
            Add(key, new) => visit(DiffSide::After, key, new),
            Remove(key, old) => visit(DiffSide::Before, key, old),
            Update { old, new } => {
                visit(DiffSide::Before, old.0, old.1);
                visit(DiffSide::After, new.0, new.1);
            }
        }
    }
}

/// Visits the records that only one list has. They are compared by address, because they are large, and two states
/// share a record as long as it does not change.
fn diff_lists_by_address<T>(
    before: &Vector<Arc<T>>,
    after: &Vector<Arc<T>>,
    mut visit: impl FnMut(DiffSide, &T),
) {
    if before.ptr_eq(after) {
        return;
    }
    for (side, records, other) in [
        (DiffSide::Before, before, after),
        (DiffSide::After, after, before),
    ] {
        let in_other: BTreeSet<_> = other.iter().map(Arc::as_ptr).collect();
        for part in records
            .iter()
            .filter(|part| !in_other.contains(&Arc::as_ptr(part)))
        {
            visit(side, part);
        }
    }
}

/// Visits all records of two short lists if the lists differ at all.
fn diff_short_lists<T: Clone + PartialEq>(
    before: &Vector<T>,
    after: &Vector<T>,
    mut visit: impl FnMut(DiffSide, &T),
) {
    if before != after {
        before.iter().for_each(|part| visit(DiffSide::Before, part));
        after.iter().for_each(|part| visit(DiffSide::After, part));
    }
}
