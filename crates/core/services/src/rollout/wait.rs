//! The one wait: the app that a candidate, a scaling or a deletion waits for.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::dependencies::DependencyGraph;
use crate::{Action, Catalog, PathId, Service, Version};

/// For each app that waits, the app that it waits for. It is computed at most once for a catalog.
pub(crate) type AwaitedApps = Arc<OnceLock<BTreeMap<PathId, PathId>>>;

impl Catalog {
    pub(crate) fn awaited_app(&self, id: &PathId) -> Option<&PathId> {
        self.awaited_apps
            .get_or_init(|| self.find_awaited_apps())
            .get(id)
    }

    fn find_awaited_apps(&self) -> BTreeMap<PathId, PathId> {
        let mut awaited = BTreeMap::new();
        // For each app, the request from which on it waits for changes of its dependencies.
        let mut waiting: BTreeMap<&PathId, Version> = BTreeMap::new();
        for deployment in self.running_deployments() {
            // Deletions go first, step by step.
            let mut deletions = deployment
                .own_changes()
                .take_while(|it| it.action == Action::Stop);
            let deletion = deletions.find(|it| !it.is_done(self));
            for change in deployment.own_changes().filter(|it| it.step > 0) {
                if !self
                    .service(&change.app)
                    .is_some_and(Service::follows_its_steps)
                {
                    continue;
                }
                waiting.insert(&change.app, deployment.version);
                if let Some(deletion) = deletion.filter(|it| it.step < change.step) {
                    awaited.insert(change.app.clone(), deletion.app.clone());
                }
            }
        }
        let candidates = self.blocked_apps.iter();
        waiting
            .extend(candidates.filter_map(|id| Some((id, self.service(id)?.rollout.wait()?.from))));
        waiting.retain(|id, _| !awaited.contains_key(*id) && self.definition(id).is_some());

        let graph = DependencyGraph::from_catalog(self);
        let is_gated = |id: &PathId| self.services[id].rollout.is_gated();
        let gated = graph.find_dependencies(waiting.keys().copied(), is_gated);
        let latest =
            graph.max_over_dependencies(waiting.keys().copied(), |id, below: Option<_>| {
                let service = &self.services[id];
                // Among the apps of one request, one that does not wait itself is the better answer.
                let rank = |version| (version, service.rollout.wait().is_none(), id);
                below.max(service.unfinished_version(self).map(rank))
            });
        // The searches fail only at a cycle, which takes damaged documents. That wait could never end.
        let (Ok(gated), Ok(latest)) = (gated, latest) else {
            return awaited;
        };
        for (id, from) in waiting {
            let is_behind_gate = self.services[id]
                .rollout
                .wait()
                .is_some_and(|it| it.is_behind_gate);
            let changed = latest[id]
                .filter(|(version, ..)| *version >= from)
                .map(|(.., id)| id);
            if let Some(dependency) = gated[id].filter(|_| is_behind_gate).or(changed) {
                awaited.insert(id.clone(), dependency.clone());
            }
        }
        awaited
    }
}

impl Service {
    /// Its newest version, if that is still being deployed.
    pub(crate) fn unfinished_version(&self, catalog: &Catalog) -> Option<Version> {
        // A candidate that needs no instance never becomes stable. A scaling down may be done although nothing serves.
        let may_become_stable =
            || self.counts().up_to_date > 0 || !self.has_wanted_instances(catalog);
        let is_unfinished = self.rollout.is_at_gate()
            || (self.rollout.has_candidate() && may_become_stable())
            || self
                .change
                .as_ref()
                .is_some_and(|it| !it.has_reached_goal(catalog));
        self.definition()
            .map(|it| it.version)
            .filter(|_| is_unfinished)
    }

    /// Whether its scaling or deletion waits for another app. A gate holds up neither, and agents decide on their own
    /// how many instances are on every agent.
    pub(crate) fn awaits_turn(&self, catalog: &Catalog) -> bool {
        self.is_scaled_or_deleted()
            && !self.rollout.is_at_gate()
            && catalog.awaited_app(&self.id).is_some()
    }

    /// Whether its `beforeDeploy` may not start yet.
    pub(crate) fn awaits_dependencies(&self, catalog: &Catalog) -> bool {
        self.rollout.wait().is_some() || catalog.awaited_app(&self.id).is_some()
    }

    fn is_scaled_or_deleted(&self) -> bool {
        self.change.as_ref().is_some_and(|it| match it.action {
            Action::Stop => true,
            Action::Scale => !self.is_on_every_agent(),
            Action::Start | Action::Restart => false,
        })
    }

    /// Whether the steps of its deployment apply. A candidate of an earlier release has no wait of its own yet.
    fn follows_its_steps(&self) -> bool {
        let rollout = &self.rollout;
        self.is_scaled_or_deleted()
            || rollout.wait().is_some()
            || (rollout.is_derived && rollout.has_candidate())
    }
}
