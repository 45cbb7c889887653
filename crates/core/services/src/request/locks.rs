//! The effect of a request on running deployments of the same apps: it is refused, supersedes them, or takes the apps
//! over.
//!
//! A running deployment locks its apps. To *supersede* it ends it as failed. To *take an app over* leaves it running as
//! a *predecessor*, which waits for the result of the new deployment, its *successor*. A *gate* is a step that a new
//! version passes before it replaces the old one: its dependencies, its `beforeDeploy` command or its canary.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::short_id;

use super::Draft;
use crate::{Catalog, Change, Deployment, Error, PathId, Service, Version};

/// What a running deployment means for a request that changes some of its apps.
enum Lock {
    /// The request needs `force`.
    Held,
    /// None of its apps needs the lock any more (see `needs_lock`). Without `force`, the request takes them over.
    Open,
    /// It is paused at a failed `beforeDeploy` or at a canary. Only a further request ends that, so it needs no `force`.
    AtGate {
        /// Whether it has unfinished apps that the request leaves alone, or an earlier deployment waits for it.
        has_other_apps: bool,
    },
}

impl Draft<'_> {
    /// Supersedes the deployments that lock the request's apps, takes the apps over, or fails with `Error::Locked`.
    pub(super) fn take_locks(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        let ids: BTreeSet<&String> = self
            .apps
            .keys()
            .filter_map(|id| catalog.services.get(id)?.deployment.as_ref())
            .filter(|id| !self.ended.contains_key(id.as_str()))
            .collect();
        let running = ids.into_iter().filter_map(|id| catalog.deployments.get(id));
        let reason = format!(
            "superseded by deployment {}",
            short_id::deployment(&self.record.id)
        );
        let keeping_order = self.deployments_keeping_order();
        let mut locking = Vec::new();
        let mut predecessors = Vec::new();
        for deployment in running {
            match self.lock_of(deployment) {
                // Not even `force` supersedes this deployment, since the apps that depend on the one at the gate would
                // then start. Only an automatic rollback does, which is the request with a `rollback_reason`.
                Lock::AtGate {
                    has_other_apps: true,
                } if self.rollback_reason.is_none() => {
                    predecessors.push(Deployment::clone(deployment))
                }
                Lock::Held if !self.context.force => locking.push(deployment.id.clone()),
                Lock::Open if !self.context.force => {
                    predecessors.push(Deployment::clone(deployment))
                }
                _ if keeping_order.contains(&deployment.id) => {
                    self.authorize_ending(deployment)?;
                    predecessors.push(Deployment::clone(deployment))
                }
                _ => self.end(deployment, reason.clone())?,
            }
        }
        if !locking.is_empty() {
            return Err(Error::Locked(locking));
        }
        self.take_over(predecessors);
        // Each changed deployment is one more write, and all must fit in one log entry.
        self.check_count()
    }

    /// The ids of the deployments that `force` must not end, because an app that the request names without changing it
    /// waits in them for a dependency. That app would start at once, in no deployment.
    ///
    /// This is the case of a file that is applied again after one of its apps was corrected. Successors are included,
    /// since their predecessors fail with them.
    fn deployments_keeping_order(&self) -> BTreeSet<String> {
        let catalog = self.catalog;
        let mut ids = BTreeSet::new();
        if !self.context.force || self.is_rollback || self.rollback_reason.is_some() {
            return ids;
        }
        let is_named_unchanged =
            |app: &PathId| self.record.scope.contains(app) && !self.apps.contains_key(app);
        let has_waiting_app = |deployment: &Deployment| {
            deployment
                .waiting_apps(catalog)
                .into_keys()
                .any(is_named_unchanged)
        };
        // After an earlier correction the app may be starting. Its deployment must not fail by a further one.
        let was_corrected = |deployment: &Deployment| {
            deployment.successors().next().is_some()
                && deployment
                    .own_changes()
                    .any(|change| is_named_unchanged(&change.app))
        };
        let mut unvisited: Vec<&Deployment> = catalog
            .running()
            .filter(|it| it.follows_dependencies)
            .filter(|it| has_waiting_app(it) || was_corrected(it))
            .collect();
        while let Some(deployment) = unvisited.pop() {
            if ids.insert(deployment.id.clone()) {
                let successors = deployment.successors();
                unvisited.extend(successors.filter_map(|id| Some(&**catalog.deployments.get(id)?)));
            }
        }
        ids
    }

    /// The lock is `AtGate` if one app of the deployment is paused at a gate, and each unfinished app that the request
    /// changes is either paused too, or waits for a paused one that the request changes as well.
    fn lock_of(&self, deployment: &Deployment) -> Lock {
        let catalog = self.catalog;
        let unfinished: Vec<&PathId> = deployment
            .own_changes()
            .filter(|change| needs_lock(catalog, change))
            .map(|change| &change.app)
            .collect();
        if unfinished.is_empty() {
            return Lock::Open;
        }
        let waiting = deployment.waiting_apps(catalog);
        let is_changed = |app: &PathId| self.apps.contains_key(app);
        let waits_for_changed_gate = |app: &PathId| {
            waiting.get(app).is_some_and(|wait| {
                self.is_paused_at_gate(wait.awaited_app) && is_changed(wait.awaited_app)
            })
        };
        let may_change = |app: &&PathId| self.is_paused_at_gate(app) || waits_for_changed_gate(app);
        let has_predecessor = || {
            catalog
                .running()
                .flat_map(Deployment::successors)
                .any(|id| *id == deployment.id)
        };
        let has_gate = deployment
            .changes
            .iter()
            .any(|change| self.is_paused_at_gate(&change.app));
        let mut changed_apps = unfinished.iter().filter(|app| is_changed(app));
        let changes_only_paused_apps = has_gate && changed_apps.all(may_change);
        if !changes_only_paused_apps {
            return Lock::Held;
        }
        let leaves_unfinished_apps = unfinished.iter().any(|app| !is_changed(app));
        Lock::AtGate {
            has_other_apps: leaves_unfinished_apps || has_predecessor(),
        }
    }

    /// Whether an app waits for a user's decision or for its dependencies. With `force`, any gate counts.
    fn is_paused_at_gate(&self, app: &PathId) -> bool {
        let Some(definition) = self.catalog.definition(app) else {
            return false;
        };
        let progress = &definition.progress;
        progress.awaits_decision()
            || progress.waiting_since.is_some()
            || (self.context.force && progress.is_gated())
    }

    /// Links the predecessors' changes of the same apps to this deployment, which inherits their rollback targets.
    fn take_over(&mut self, mut predecessors: Vec<Deployment>) {
        let mut earlier_changes: BTreeMap<_, _> = predecessors
            .iter_mut()
            .flat_map(|it| &mut it.changes)
            .filter(|it| it.successor.is_none())
            .map(|it| (it.app.clone(), it))
            .collect();
        for change in &mut self.record.changes {
            let Some(earlier) = earlier_changes.remove(&change.app) else {
                continue;
            };
            if !earlier.is_done(self.catalog) {
                change.before = inherited_target(self.catalog, earlier).or(change.before);
                change.is_takeover = true;
            }
            earlier.successor = Some(self.record.id.clone());
        }
        self.predecessors = predecessors;
    }
}

/// Whether a change still needs its lock. Two kinds of unfinished apps do not:
///
/// - One that lacks only the default minimum uptime. Marathon has no such wait, so its clients send their next request
///   as soon as the tasks run.
/// - One that is frozen because the agents contradict a restored backup. It waits for a request.
fn needs_lock(catalog: &Catalog, change: &Change) -> bool {
    let is_exempt = |service: &Service| {
        service.lacks_only_default_uptime() || service.contradiction().is_some()
    };
    !change.is_done(catalog) && !catalog.service(&change.app).is_some_and(is_exempt)
}

/// The *rollback target* to inherit: the version before an unfinished upgrade. `None` after a creation, since undoing
/// it would delete the app with its volumes. Also `None` after a mere scaling (equal `config`), since undoing it would
/// stop instances that have no fault.
fn inherited_target(catalog: &Catalog, earlier: &Change) -> Option<Version> {
    let service = catalog.services.get(&earlier.app)?;
    let target = service.version(earlier.before?)?;
    (target.config != service.definition()?.config).then_some(target.version)
}
