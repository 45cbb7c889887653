//! The progress of a cluster that was restored from a backup: the document in which the leader records it, and the
//! queries by which other modules learn whether they may act yet. The document is a stored format.
//!
//! A backup may be outdated, so the leader first *prepares* the cluster: it commits *holds*, which suspend the
//! backup's apps, drains and maintenance until an operator runs `regency snapshot release`. The cluster then waits
//! until its agents have *reported*, that is, sent the inventory of what they run.

use regency_state::model::{Agent, RestoreKind};
use regency_state::{DocumentWrite, State};
use regency_types::ClusterTime;
use serde::{Deserialize, Serialize};

use crate::document;

pub(super) const KEY: &str = "restore/record";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RestoreRecord {
    /// The id that the restore gave the cluster. A backup may bring the record of an earlier restore.
    cluster: String,
    #[serde(with = "StoredKind")]
    pub(super) kind: RestoreKind,
    /// The time of the restore, which is not before any time in the backup.
    at: ClusterTime,
    pub(super) phase: RestorePhase,
}

/// The serialized form of `RestoreKind`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "RestoreKind", rename_all = "snake_case")]
enum StoredKind {
    Restore,
    RestoreWithoutHold,
    Recover,
}

/// The phases of a restored cluster, in the order in which it passes through them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RestorePhase {
    /// The leader has not committed all holds. If it fails to, only the operator's release ends this phase.
    Unprepared,
    /// No holds remain to be committed, and the cluster waits for the first agent to report.
    Idle,
    /// The cluster has been waiting since this time for the remaining agents of the backup to report.
    Reporting(ClusterTime),
    /// The wait is over, or the cluster was never restored.
    Active,
}

fn cluster_id(state: &State) -> String {
    state.cluster().map(|id| id.to_string()).unwrap_or_default()
}

impl RestoreRecord {
    pub(super) fn new(state: &State, kind: RestoreKind) -> Self {
        Self {
            cluster: cluster_id(state),
            kind,
            at: state.now(),
            phase: RestorePhase::Unprepared,
        }
    }

    /// The record of this cluster's restore. An unreadable record is treated as missing here; the masters report
    /// unreadable documents to operators separately.
    pub(super) fn current(state: &State) -> Option<Self> {
        let record: Self = document::decode(state.document(KEY)?).ok()?;
        (record.cluster == cluster_id(state)).then_some(record)
    }

    /// The write that stores this record with a new phase.
    pub(super) fn write_with_phase(self, state: &State, phase: RestorePhase) -> DocumentWrite {
        document::put(state, KEY.to_owned(), &Self { phase, ..self }, None)
    }
}

/// The current phase. Where there is no record, as in a cluster that was restored below feature level 14,
/// it is derived from the agents.
pub(super) fn phase(state: &State) -> RestorePhase {
    // The parent is the cluster from whose data this one was restored.
    let Some(parent) = state.ancestors().next_back() else {
        return RestorePhase::Active;
    };
    if let Some(record) = RestoreRecord::current(state) {
        return record.phase;
    }
    // `allows_holds` is true if the feature level at the time of the restore supported holds. Even then, the leader
    // commits them only before the first agent reports.
    if parent.allows_holds && !has_any_agent_reported(state) {
        RestorePhase::Unprepared
    } else if awaited_agents(state).next().is_none() {
        RestorePhase::Active
    } else if has_any_agent_reported(state) {
        // Without a record, the start of the wait is unknown, so the current time stands in for it.
        RestorePhase::Reporting(state.now())
    } else {
        RestorePhase::Idle
    }
}

/// Whether any agent has sent its inventory.
pub(super) fn has_any_agent_reported(state: &State) -> bool {
    state.agents().any(|agent| !agent.awaits_inventory)
}

/// The agents of the backup that have not reported and are not unreachable.
pub(super) fn awaited_agents(state: &State) -> impl Iterator<Item = &Agent> {
    // The id of an agent begins with that of the cluster in which it registered.
    let cluster = cluster_id(state);
    state.agents().map(|agent| &**agent).filter(move |agent| {
        agent.awaits_inventory && agent.is_registered() && !agent.id.as_str().starts_with(&cluster)
    })
}

/// Whether a restored cluster does not know yet what its agents run. While this is true, operators see it in the list
/// of [`problems`](super::problems()).
#[must_use]
pub fn awaits_agents(state: &State) -> bool {
    phase(state) != RestorePhase::Active
}

/// Whether no agent has reported to a restored cluster yet. Such a cluster may be a copy that was restored only to be
/// inspected, beside the real cluster.
#[must_use]
pub fn awaits_first_agent(state: &State) -> bool {
    // The phase alone is not enough: after the first report, the stored phase stays until a later entry changes it.
    matches!(phase(state), RestorePhase::Unprepared | RestorePhase::Idle)
        && !has_any_agent_reported(state)
}

/// The time of the last restore, if it is known. What was recorded until then may be outdated.
#[must_use]
pub fn restored_at(state: &State) -> Option<ClusterTime> {
    if let Some(record) = RestoreRecord::current(state) {
        Some(record.at)
    } else if awaits_agents(state) {
        // The time was not recorded. While the cluster waits for its agents, everything up to now counts as possibly
        // outdated.
        Some(state.now())
    } else {
        None
    }
}
