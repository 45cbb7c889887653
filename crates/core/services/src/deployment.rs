//! Deployments: the stored record of what one request changed. Its progress is derived from the apps' versions and
//! instances.
//!
//! A deployment has one `AppChange` for each app, and locks these apps while it runs. A *successor* is a later
//! deployment that took some of the apps over.

mod change;
mod steps;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};

use regency_types::{ClusterTime, DurationMs, TaskId};
use serde::{Deserialize, Serialize};

pub use self::change::{Action, AppChange};
use crate::instance::instance_id_of_task;
use crate::{Catalog, Group, PathId, Rights, RunAs, Service, Version};

/// How long a deployment is kept after its end, to answer a retry of its request.
pub(crate) const DEPLOYMENT_RETENTION: DurationMs = DurationMs::from_secs(60);

/// The end of a deployment: its time and result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentEnd {
    /// The time.
    pub at: ClusterTime,
    /// The reason why the deployment was abandoned; `None` if it succeeded.
    pub failure: Option<String>,
}

/// The record of a request that was accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// A UUID.
    pub id: String,
    /// The version of all that it wrote.
    pub version: Version,
    /// The time at which the request was accepted.
    pub began: ClusterTime,
    /// The apps that it changes, in the order of their steps.
    pub changes: Vec<AppChange>,
    /// `None` while it runs.
    pub end: Option<DeploymentEnd>,
    /// Whether it has unlocked its apps before its end. It does so when its own work is done, and it only waits for
    /// successors to finish the apps that they took over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_released_apps: bool,
    /// The apps that a rollback has left alone, since an older version would have started on their volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) spared: Vec<PathId>,
    /// Whether it is a rollback that has only undone a scaling.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) returns_only_count: bool,
    /// The application whose files the request has applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) application: Option<String>,
    /// The author of the request.
    #[serde(skip)]
    pub author: Option<String>,
    /// The groups that it changed, as they were; `None` for one that did not exist.
    pub(crate) groups: BTreeMap<PathId, Option<Group>>,
    /// Tasks that the request named to be killed.
    pub(crate) kills: BTreeMap<PathId, BTreeSet<TaskId>>,
    /// Whether their persistent volumes are destroyed.
    #[serde(rename = "wipe")]
    pub(crate) wipes_volumes: bool,
    /// False for a request that only kills tasks or cancels a deployment. Clients do not see that as a deployment, but
    /// it is stored as one, so that the next leader can finish it and recognize a retry.
    #[serde(rename = "listed")]
    pub(crate) is_exposed_to_clients: bool,
    /// The apps and groups that the request named, changed or not.
    pub scope: BTreeSet<PathId>,
    /// Digest of the request.
    #[serde(rename = "request")]
    pub(crate) request_digest: String,
    /// The id that the master which received the request gave it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request_id: Option<String>,
    /// The term of the leader that accepted it.
    #[serde(default)]
    pub(crate) term: u64,
}

impl Deployment {
    /// Whether nothing is left to do.
    pub(crate) fn is_done(&self, catalog: &Catalog) -> bool {
        let are_killed = |(app, tasks): (&PathId, &BTreeSet<TaskId>)| {
            catalog.services.get(app).is_none_or(|service| {
                tasks
                    .iter()
                    .all(|task| self.is_kill_complete(service, task))
            })
        };
        self.current_step(catalog).is_none() && self.kills.iter().all(are_killed)
    }

    /// Whether a task of `kills` has ended or is being killed, and its volumes are destroyed if that was requested.
    fn is_kill_complete(&self, service: &Service, task: &TaskId) -> bool {
        if service.instances.get(task).is_some_and(|it| it.is_active()) {
            return false;
        }
        let awaits_wipe = self.wipes_volumes && service.knows_volume(instance_id_of_task(task));
        !awaits_wipe
    }

    /// Returns the identities that the deployment's apps run as.
    pub(crate) fn run_as<'a>(&'a self, catalog: &'a Catalog) -> impl Iterator<Item = RunAs> + 'a {
        self.changes
            .iter()
            .filter_map(|change| catalog.services.get(&change.app)?.run_as())
    }

    /// Whether the caller may see all of its apps.
    pub(crate) fn is_visible(&self, catalog: &Catalog, rights: &dyn Rights) -> bool {
        self.run_as(catalog).all(|app| rights.may_view(Some(&app)))
    }
}
