//! Planning of Marathon API requests. Each becomes one atomic write of documents.
//!
//! A request is first compared with the recent deployments, since a retry must not take effect twice. Then its
//! changes are collected and authorized in a `Draft`. Last, `Draft::seal` checks them as a whole and makes the
//! writes.
//!
//! A *document* is a keyed value in the replicated state. Every request is recorded as a `Deployment`.

mod app_checks;
mod apps;
mod authorization;
mod configuration;
mod dependencies;
mod dependents;
mod discovery;
mod draft;
mod expectations;
mod external_volumes;
mod group_rights;
mod groups;
mod kills;
mod locks;
mod new_version;
mod path_conflicts;
mod promotion;
mod removal;
mod retry;
mod rollback;
mod seal;
mod size_limits;
mod upstreams;

use regency_state::DocumentWrite;
use regency_types::{ClusterTime, WallTime};
use regency_workload::stable_ports::PortRange;
use serde::Serialize;
use serde_json::Value;

use self::draft::Draft;
pub use self::removal::PrunedApps;
use self::retry::is_retry_of;
use crate::app::Defaults;
use crate::{Catalog, Deployment, Error, PathId, Rights};

/// A change, with the body of its HTTP request.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub enum Request {
    /// Creates an app that must not exist.
    CreateApp(Value),
    /// Changes an app, or returns to the version that the body names.
    UpdateApp(PathId, Value, UpdateMode),
    /// Updates each app of a list in the same way.
    UpdateApps(Value, UpdateMode),
    /// Replaces the instances of an app.
    RestartApp(PathId),
    /// Lets the upgrade of an app go on after its canary.
    Promote(PathId),
    /// Stops an app and destroys its volumes, or stops the orphaned instances of this id.
    DeleteApp(PathId),
    /// Deletes apps that have left their application, and keeps their volumes.
    Prune(PrunedApps),
    /// Destroys the idle volume with this name, or forgets a lost one.
    DestroyVolume(String),
    /// Frees the name of an external volume for another app.
    ReleaseVolume(String),
    /// Kills tasks.
    Kill(TaskSelection, KillMode),
    /// Creates a group that must not exist, at or below this path.
    CreateGroup(PathId, Value),
    /// Creates, changes, scales or rolls back a group.
    UpdateGroup(PathId, Value),
    /// Deletes a group with all in it.
    DeleteGroup(PathId),
    /// Takes back the last change of an app, usually with the other apps of its running deployment.
    RollBackApp(PathId, RollbackScope),
    /// Ends a deployment and undoes it by another.
    RollBack(String),
    /// Ends a deployment. Its apps keep their new definitions.
    Cancel(String),
}

/// The treatment of fields that an update leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum UpdateMode {
    /// They get their defaults.
    Replace,
    /// They stay.
    Merge,
    /// They stay, and the app must exist.
    Patch,
}

/// The apps that the rollback of an app covers, beside those that wait for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum RollbackScope {
    /// That app.
    Only,
    /// Those of its running deployment, unless the app is at a gate.
    Usual,
    /// Those of its running deployment.
    Deployment,
}

/// The selection of tasks to kill.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub enum TaskSelection {
    /// The tasks of an app, on one host or on all.
    OfApp(PathId, Option<String>),
    /// One of an app.
    One(PathId, String),
    /// The existing tasks among the `ids` of a body.
    Listed(Value),
}

/// The treatment of the instances of killed tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum KillMode {
    /// They are launched again.
    Replace,
    /// Their apps are scaled down.
    Scale,
    /// They are launched again, with new persistent volumes.
    Wipe,
}

/// The context of a request: the caller's rights, the time, and the masters' settings.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The caller's permissions.
    pub rights: &'a dyn Rights,
    /// Whether running deployments of the same apps are superseded.
    pub force: bool,
    /// The key that distinguishes otherwise equal requests.
    pub idempotency_key: Option<&'a str>,
    /// Given by the master that received the request, and the same in all of its attempts.
    pub request_id: Option<&'a str>,
    /// The defaults of fields that apps omit.
    pub defaults: Defaults<'a>,
    /// The range of new stable ports.
    pub stable_ports: PortRange,
    /// Size of the largest log entry.
    pub entry_bytes_max: usize,
    /// Maximum number of concurrent deployments.
    pub deployments_max: usize,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock, which versions are taken from.
    pub wall: WallTime,
}

/// The result of planning a request.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The record of the request; for a retry, that of the first attempt.
    pub deployment: Deployment,
    /// The writes to commit; empty if the request is a retry.
    pub writes: Vec<DocumentWrite>,
}

impl Request {
    /// Decides the request. The writes are refused if another request is committed after `catalog`.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn plan(&self, catalog: &Catalog, context: Context<'_>) -> Result<Plan, Error> {
        self.plan_with_reason(catalog, context, None)
    }

    /// Like `plan`. An automatic rollback gives a `rollback_reason`, which is stored with the versions that it
    /// restores.
    pub(crate) fn plan_with_reason(
        &self,
        catalog: &Catalog,
        context: Context<'_>,
        rollback_reason: Option<&str>,
    ) -> Result<Plan, Error> {
        let identity =
            serde_json::json!([self, context.rights.principal(), context.idempotency_key]);
        let digest = xxhash_rust::xxh3::xxh3_128(identity.to_string().as_bytes());
        let mut draft = Draft::new(catalog, context, digest);
        draft.auto_rollback_reason = rollback_reason;
        let mut equal_requests = catalog
            .deployments
            .values()
            .filter(|it| it.request_digest == draft.deployment.request_digest);
        if let Some(first) = equal_requests.find(|it| is_retry_of(it, &draft)) {
            return Ok(Plan {
                deployment: Deployment::clone(first),
                writes: Vec::new(),
            });
        }
        match self {
            Self::CreateApp(body) => draft.create_app(body),
            Self::UpdateApp(id, body, update) => draft.update_app(id, body, *update),
            Self::UpdateApps(body, update) => draft.update_apps(body, *update),
            Self::RestartApp(id) => draft.restart_app(id),
            Self::Promote(id) => draft.promote(id),
            Self::DeleteApp(id) => draft.delete_app(id),
            Self::Prune(pruned) => draft.prune(pruned),
            Self::DestroyVolume(name) => draft.destroy_volume(name),
            Self::ReleaseVolume(name) => draft.release_volume(name),
            Self::Kill(tasks, mode) => draft.kill(tasks, *mode),
            Self::CreateGroup(id, body) => draft.create_group(id, body),
            Self::UpdateGroup(id, body) => draft.update_group(id, body),
            Self::DeleteGroup(id) => draft.delete_group(id),
            Self::RollBackApp(id, scope) => draft.roll_back_app(id, *scope),
            Self::RollBack(id) => draft.roll_back(id),
            Self::Cancel(id) => draft.cancel(id),
        }?;
        draft.seal()
    }
}
