//! The effect of an app's gates on the apps that depend on it: their new versions wait with it, and go back with it.
//!
//! A *gate* is a step that a new version passes before it replaces the old one, such as a `beforeDeploy` command.
//!
//! Example: one request upgrades `/db`, with a migration, and `/web`, which depends on it. The new `/web` waits for
//! the migration. If `/db` is rolled back before that ends, so is `/web`. If that is impossible, `/web` is *halted*:
//! its new version does not start until a user applies it again.

use super::Draft;
use crate::dependencies::DependencyGraph;
use crate::progress::Progress;
use crate::{Definition, Error, PathId, Service, progress};

impl Draft<'_> {
    /// Makes each upgraded app wait if the request names a dependency of it that is at a gate. The wait is stored
    /// with the version, so that it outlasts scaling, further changes and its deployment.
    pub(super) fn make_dependents_wait(&mut self) -> Result<(), Error> {
        for id in self.upgrades_behind_gates()? {
            if let Some(Some(definition)) = self.apps.get_mut(&id) {
                let service = self.catalog.service(&id);
                definition.progress.awaits_dependencies_since = Some(self.context.now);
                // The fallback is the old version, which is kept during the wait.
                definition.progress.fallback =
                    service.and_then(|it| progress::fallback(&definition.app, self.catalog, it));
            }
        }
        Ok(())
    }

    /// The upgraded apps that depend on an app which the request names, and which is at a gate.
    fn upgrades_behind_gates(&self) -> Result<Vec<PathId>, Error> {
        let named_by_request = &self.deployment.scope;
        let is_at_gate = |id: &PathId| named_by_request.contains(id) && self.will_be_at_gate(id);
        if !named_by_request.iter().any(is_at_gate) {
            return Ok(Vec::new());
        }
        let graph = DependencyGraph {
            catalog: self.catalog,
            apps: &self.apps,
            groups: &self.groups,
        };
        // `config` is the version that introduced a definition's configuration. It equals `version` after an upgrade,
        // and is an earlier version after scaling or a rollback.
        let upgraded = self
            .apps
            .values()
            .flatten()
            .filter(|it| it.config == it.version)
            .map(|it| &it.app.id);
        let dependency_at_gate = graph.find_dependencies(upgraded.clone(), is_at_gate)?;
        let dependents = upgraded.filter(|id| dependency_at_gate[id].is_some());
        Ok(dependents.cloned().collect())
    }

    /// Whether an app is at a gate once the request is stored.
    fn will_be_at_gate(&self, id: &PathId) -> bool {
        let definition: Option<&Definition> = match self.apps.get(id) {
            Some(changed) => changed.as_ref(),
            None => self.catalog.definition(id).map(AsRef::as_ref),
        };
        definition.is_some_and(|it| it.progress.is_at_gate())
    }

    /// Rolls back or halts the apps that wait for a gate which this request gives up. Otherwise they would start
    /// without the migration that they wait for. Their new versions never ran, so going back restarts nothing.
    pub(super) fn roll_back_or_halt_dependents(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        let is_given_up = |id: &PathId| self.gives_up_gate_of(id);
        if !self.apps.keys().any(is_given_up) {
            return Ok(());
        }
        let is_waiting = |id: &&PathId| {
            let is_named_by_request = self.deployment.scope.contains(*id);
            !is_named_by_request
                && catalog
                    .definition(id)
                    .is_some_and(|it| it.progress.awaits_dependencies_since.is_some())
        };
        // `blocked_apps` also contains apps that only wait for their own `beforeDeploy` command.
        let waiting: Vec<&PathId> = catalog.blocked_apps.iter().filter(is_waiting).collect();
        let given_up_dependency = DependencyGraph::from_catalog(catalog)
            .find_dependencies(waiting.iter().copied(), is_given_up)?;
        for id in waiting {
            if let Some(dependency) = given_up_dependency[id] {
                self.roll_back_or_halt(&catalog.services[id], dependency)?;
            }
        }
        Ok(())
    }

    /// Whether the request deletes or rolls back an app that is at a gate.
    fn gives_up_gate_of(&self, id: &PathId) -> bool {
        let catalog = self.catalog;
        let Some(before) = catalog.definition(id).filter(|it| it.progress.is_at_gate()) else {
            return false;
        };
        let Some(after) = self.apps.get(id) else {
            return false;
        };
        let is_deleted = after.is_none();
        // A rollback returns to a configuration that an earlier version introduced.
        let is_rolled_back = after.as_ref().is_some_and(|it| it.config < before.config);
        is_deleted || is_rolled_back
    }

    fn roll_back_or_halt(&mut self, service: &Service, dependency: &PathId) -> Result<(), Error> {
        let Some(newest) = service.definition() else {
            return Ok(());
        };
        // A dependent may be the app of another user. If the caller may not run both its versions, it is only halted.
        let rights = self.context.rights;
        let may_run =
            |version: &Definition| rights.is_allowed_to(rights.principal(), &version.app.run_as());
        let is_removed = self.apps[dependency].is_none();
        if let Some(old) = service.fallback()
            && !is_removed
            && may_run(&old)
            && may_run(newest)
        {
            return self.return_to_version(&old);
        }
        let event = if is_removed { "removed" } else { "rolled back" };
        // The reason is stored with the app, and quotes at most 100 characters of the dependency's id.
        let progress = Progress {
            halt_reason: Some(format!(
                "its dependency {:.100} was {event} at a gate",
                dependency.as_str()
            )),
            ..newest.progress.clone()
        };
        self.progress_writes
            .extend(service.progress_write(&self.catalog.state, progress));
        Ok(())
    }
}
