//! The effect of a request on the apps that depend on those it names: their candidates wait with them, and go back with them.
//!
//! Example: one request upgrades `/db` and `/web`, which depends on it. The new `/web` waits until the new `/db` serves.
//! If `/db` is rolled back before that, so is `/web`. If that is impossible, `/web` is halted.

use super::Draft;
use crate::dependencies::DependencyGraph;
use crate::rollout::{self, Event, Phase, Wait};
use crate::{Definition, Error, PathId, Service, Version};

impl Draft<'_> {
    /// Makes each new candidate wait if the request names an unfinished dependency of it, or deletes an app.
    pub(super) fn make_dependents_wait(&mut self) -> Result<(), Error> {
        for (id, wait) in self.new_waits()? {
            let Some(Some(definition)) = self.apps.get(&id) else {
                continue;
            };
            let rollout = self.rollout_of(&definition.app, definition.config, Some(wait));
            if let Some(Some(definition)) = self.apps.get_mut(&id) {
                definition.record = rollout.record();
            }
        }
        Ok(())
    }

    fn new_waits(&self) -> Result<Vec<(PathId, Wait)>, Error> {
        let named = &self.deployment.scope;
        if named.len() < 2 {
            return Ok(Vec::new());
        }
        let graph = DependencyGraph {
            catalog: self.catalog,
            apps: &self.apps,
            groups: &self.groups,
        };
        let is_new_candidate = |it: &&Definition| {
            let before = self.catalog.definition(&it.app.id);
            before.is_none_or(|before| before.config != it.config)
                && it.planned_rollout().has_candidate()
        };
        let candidates = self
            .apps
            .values()
            .flatten()
            .filter(is_new_candidate)
            .map(|it| &it.app.id);
        let is_gated = |id: &PathId| named.contains(id) && self.will_be_gated(id);
        let gated = graph.find_dependencies(candidates.clone(), is_gated)?;
        let earliest = graph
            .max_over_dependencies(candidates.clone(), |id, below: Option<_>| {
                below.max(self.unfinished_version(id).map(std::cmp::Reverse))
            })?;
        let deletion = self
            .apps
            .values()
            .any(Option::is_none)
            .then_some(self.deployment.version);
        let waits = candidates.filter_map(|id| {
            let wait = Wait {
                since: self.context.now,
                from: earliest[id].map(|it| it.0).or(deletion)?,
                is_behind_gate: gated[id].is_some(),
                halt: None,
            };
            Some((id.clone(), wait))
        });
        Ok(waits.collect())
    }

    /// The version of an app that the request names, if that has yet to be deployed.
    fn unfinished_version(&self, id: &PathId) -> Option<Version> {
        if self.apps.contains_key(id) {
            return Some(self.deployment.version);
        }
        let service = self
            .catalog
            .service(id)
            .filter(|_| self.deployment.scope.contains(id))?;
        service.unfinished_version(self.catalog)
    }

    fn will_be_gated(&self, id: &PathId) -> bool {
        match self.apps.get(id) {
            Some(changed) => changed
                .as_ref()
                .is_some_and(|it| it.planned_rollout().is_gated()),
            None => self
                .catalog
                .service(id)
                .is_some_and(|it| it.rollout.is_gated()),
        }
    }

    /// Rolls back or halts the apps that wait for a version which this request gives up. Their candidates never ran, so
    /// going back restarts nothing.
    pub(super) fn roll_back_or_halt_dependents(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        if !self.apps.keys().any(|id| self.gives_up(id)) {
            return Ok(());
        }
        let blocked = catalog.blocked_apps.iter();
        let waiting: Vec<(&PathId, &Wait)> = blocked
            .filter(|id| !self.deployment.scope.contains(*id))
            .filter_map(|id| Some((id, catalog.services[id].rollout.wait()?)))
            .collect();
        let latest = DependencyGraph::from_catalog(catalog).max_over_dependencies(
            waiting.iter().map(|(id, _)| *id),
            |id, below: Option<_>| {
                let service = &catalog.services[id];
                let given_up = service.definition().filter(|_| self.gives_up(id));
                below.max(given_up.map(|it| (service.rollout.is_gated(), it.version, id)))
            },
        )?;
        for (id, wait) in waiting {
            if let Some((is_gated, version, dependency)) = latest[id]
                && (is_gated || version >= wait.from)
            {
                self.roll_back_or_halt(&catalog.services[id], dependency)?;
            }
        }
        Ok(())
    }

    /// Whether the request deletes an app, returns it to an earlier configuration or to its stable settings, or scales a
    /// candidate to 0 that was to replace instances.
    fn gives_up(&self, id: &PathId) -> bool {
        let (Some(after), Some(service)) = (self.apps.get(id), self.catalog.service(id)) else {
            return false;
        };
        let Some(before) = service.definition() else {
            return false;
        };
        let stable = service
            .rollout
            .stable
            .and_then(|it| service.version(it.version));
        after.as_ref().is_none_or(|after| {
            let is_reverted =
                stable.is_some_and(|it| it.has_settings_of(after) && !it.has_settings_of(before));
            let is_suspended = after.config == before.config
                && after.app.instances == 0
                && before.app.instances > 0
                && service.rollout.phase() == Phase::Replacing;
            after.config < before.config || is_reverted || is_suspended
        })
    }

    fn roll_back_or_halt(&mut self, service: &Service, dependency: &PathId) -> Result<(), Error> {
        let Some(newest) = service.definition() else {
            return Ok(());
        };
        // A dependent may be the app of another user. If the caller may not run both its versions, it is only halted.
        let rights = self.context.rights;
        let may_run =
            |version: &Definition| rights.is_allowed_to(rights.principal(), &version.app.run_as());
        let config = self.catalog.definition(dependency).map(|it| it.config);
        let (event, is_rolled_back) = match &self.apps[dependency] {
            None => ("removed", false),
            Some(after) if Some(after.config) == config => ("scaled to 0", false),
            Some(_) => ("rolled back", true),
        };
        if let Some(old) = service.fallback()
            && is_rolled_back
            && may_run(&old)
            && may_run(newest)
        {
            return self.return_to_version(&old);
        }
        let reason = format!("its dependency {:.100} was {event}", dependency.as_str());
        let halted = rollout::next(
            self.catalog,
            service,
            Event::DependencyGivenUp(reason),
            self.context.now,
        );
        self.other_writes
            .extend(service.rollout_write(&self.catalog.state, &halted));
        Ok(())
    }
}
