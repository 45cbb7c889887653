//! The review of apps after a restore: what the agents report is compared with the backup, and a contradiction holds the
//! app.
//!
//! A *review* is a stored document with the app's version and instance count in the backup. It is written before any
//! agent is admitted, and kept even while all reports agree with it, since an agent may report late.
//!
//! Example: the backup has version 3 of a database, and an agent reports an instance of version 4. Reconciling would
//! downgrade it on newer data. So the app is *held*: nothing of it is launched or killed until a user decides.
//!
//! The *former* cluster is the one that the backup was taken from. An agent has *reported* once it has sent the
//! inventory of its tasks. `awaits_agents` is true while the restored cluster still waits for such reports.

mod contradiction;
mod holds;

use std::collections::BTreeMap;

use regency_state::{DocumentWrite, State};
use regency_types::{AgentId, WallTime};
use serde::{Deserialize, Serialize};

pub(crate) use self::contradiction::Contradiction;
pub use self::holds::{held_apps, release_writes, released_apps};
use crate::document::DocumentKey;
use crate::service::ScaledCount;
use crate::{Catalog, Instance, Service, Version};

/// Most agents that the review of one app remembers.
const AGENTS_MAX: usize = 16;

/// One app as the backup has it, and the result of the comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreReview {
    /// The id of the restored cluster.
    cluster: String,
    /// The state's launch counter at the restore. Tasks up to this number were launched by former clusters.
    #[serde(rename = "generation")]
    generation_at_restore: u64,
    /// The app's newest version in the backup. `config` and `instances` belong to that version.
    version: Version,
    /// The version that introduced its configuration. Scaling makes a new version, but keeps this one.
    config: Version,
    instances: u32,
    /// The boot ids that the app's agents had in the backup. If no instance is reported although an agent still has the
    /// same boot id, no reboot explains that, and a user has probably stopped the app after the backup. The ids are
    /// cleared once a running instance shows that the app was not stopped.
    #[serde(rename = "boots")]
    agent_boot_ids: BTreeMap<AgentId, String>,
    contradiction: Option<Contradiction>,
}

/// The reviews that a restored cluster still lacks.
#[must_use]
pub fn review_writes(catalog: &Catalog) -> Vec<DocumentWrite> {
    let state = &catalog.state;
    let writes = catalog.services.values().filter_map(|service| {
        let is_reviewed = service
            .review
            .as_ref()
            .is_some_and(|it| it.belongs_to_cluster(state));
        if is_reviewed {
            return None;
        }
        let review = RestoreReview::from_backup(service, state)?;
        Some(DocumentKey::Review(service.id.clone()).put(state, &review, None))
    });
    writes.collect()
}

/// The writes that bring the review of an app up to date with the agents' reports.
pub(crate) fn review_update(
    state: &State,
    service: &Service,
    awaits_agents: bool,
) -> Vec<DocumentWrite> {
    let Some(stored) = service.review.as_deref() else {
        return Vec::new();
    };
    let key = DocumentKey::Review(service.id.clone());
    if stored.is_superseded(service) {
        return vec![key.remove(state)];
    }
    // A review that was itself in the backup describes an earlier restore. `review_writes` replaces it.
    if !stored.belongs_to_cluster(state) {
        return Vec::new();
    }
    let mut review = stored.clone();
    review.contradiction = stored.find_contradiction(state, service, awaits_agents);
    let has_running_instance = service
        .instances
        .values()
        .any(|it| is_reported_active(state, it));
    if has_running_instance && !awaits_agents {
        review.agent_boot_ids.clear();
    }
    let mut writes = Vec::new();
    if let Some(scaled) = review.autoscaled_count_after_backup(state, service) {
        review.instances = scaled.count;
        writes.push(DocumentKey::Count(service.id.clone()).put(state, &scaled, None));
    }
    if review != *stored {
        writes.push(key.put(state, &review, None));
    }
    writes
}

fn is_reported_active(state: &State, instance: &Instance) -> bool {
    instance.is_active()
        && instance.is_live_and_reachable()
        && state
            .agent(&instance.task.agent)
            .is_some_and(|it| !it.awaits_inventory)
}

fn cluster_id_text(state: &State) -> String {
    state.cluster().map(|it| it.to_string()).unwrap_or_default()
}

fn boot_of(state: &State, agent: &AgentId) -> Option<String> {
    Some(format!("{:x}", state.agent(agent)?.boot.0))
}

impl RestoreReview {
    /// The stand-in for a damaged document, which holds its app until it is released.
    pub(crate) fn unreadable() -> Self {
        Self {
            // No definition is newer than this, so none supersedes the review.
            version: Version(WallTime(u64::MAX)),
            contradiction: Some(Contradiction::Unreadable),
            ..Self::default()
        }
    }

    fn from_backup(service: &Service, state: &State) -> Option<Self> {
        let definition = service.definition();
        let instances = definition.map_or(0, |it| it.app.instances);
        let is_meant_to_run = instances > 0;
        let boots = service
            .instances
            .values()
            .filter(|it| is_meant_to_run && !it.task.is_terminal())
            .filter_map(|it| Some((it.task.agent.clone(), boot_of(state, &it.task.agent)?)));
        let newest_version = service.history.get_max()?.0;
        let config = definition.map(|it| it.config).unwrap_or_default();
        // A backup of a restored cluster that had not heard of the app knows no more than the first, even if it was scaled.
        let unfinished = service.review.as_ref().filter(|it| {
            it.config == config && !it.agent_boot_ids.is_empty() && !it.is_superseded(service)
        });
        let review = Self {
            cluster: cluster_id_text(state),
            generation_at_restore: state.counters().generation,
            version: unfinished.map_or(newest_version, |it| it.version),
            config,
            instances,
            agent_boot_ids: boots.take(AGENTS_MAX).collect(),
            // If the backup was taken while the app was held after an earlier restore, that contradiction carries over.
            contradiction: service.backup_contradiction(),
        };
        (!review.is_superseded(service)).then_some(review)
    }

    /// Each restore gives the cluster a new id, so this is false for a review that was itself in the backup.
    fn belongs_to_cluster(&self, state: &State) -> bool {
        self.cluster == cluster_id_text(state)
    }

    /// Whether the review is no longer needed: a user has given a complete definition of the app or deleted it since
    /// the restore, or nothing is left of an app that the backup has as deleted.
    fn is_superseded(&self, service: &Service) -> bool {
        if let Some(definition) = service.definition() {
            // `confirmed_after_restore` is the last version in which a user sent the whole app again after a restore,
            // and `created` is the version that created the app. A partial change, such as scaling, advances neither,
            // because the app's other fields still come from the backup.
            let last_complete_version = definition
                .confirmed_after_restore
                .unwrap_or(definition.created);
            return last_complete_version > self.version;
        }
        // The app has no definition. A deletion since the restore is the user's decision. A deletion in the backup is
        // not trusted, because a user may have undone it in the former cluster after the backup was taken.
        match service.deletion_version() {
            Some(deletion) => {
                let is_deleted_since_restore = deletion > self.version;
                is_deleted_since_restore || !service.has_unfinished_deletion()
            }
            // No deletion is recorded either, so the review is needed only while some version of the app is stored.
            None => service.history.is_empty(),
        }
    }

    /// The count to which the former cluster's autoscaler has raised an app. If the backup has 2 instances and the
    /// agents report 5, which the app's policy allows, the app continues with 5.
    fn autoscaled_count_after_backup(
        &self,
        state: &State,
        service: &Service,
    ) -> Option<ScaledCount> {
        if self.contradiction.is_some() {
            return None;
        }
        let definition = service.definition()?;
        let policy = definition.app.autoscale.as_ref()?;
        let count = policy.clamp_count(self.n_reported(state, service));
        let known_count = self.instances.max(definition.app.instances);
        (count > known_count).then(|| ScaledCount {
            version: definition.version,
            count,
            // The autoscaler's history of earlier changes is carried over unchanged.
            decisions: crate::autoscaler::decisions(service, definition),
        })
    }
}

impl Service {
    /// Whether a deletion of the app still has instances to kill or volumes to destroy.
    fn has_unfinished_deletion(&self) -> bool {
        self.instances
            .values()
            .any(|it| it.is_active() && self.was_deleted_after_version_of(it))
            || self
                .volumes
                .values()
                .any(|it| self.deletion_of(it).is_some())
    }
}
