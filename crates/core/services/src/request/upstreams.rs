//! The stable ports for the upstreams of the apps in a request.
//!
//! An *upstream* is a port of another app that an app calls. *Binding* gives it a *stable port*, which stays the same
//! when the instances of the called app move.

use regency_state::DocumentWrite;
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::stable_ports::{PortTable, role_of_missing_app};

use super::Draft;
use crate::{Definition, Error, PathId};

impl Draft<'_> {
    /// Gives the upstreams of all new definitions their ports. It comes last, since a target may be in the same request.
    pub(super) fn bind_upstreams(&mut self) -> Result<Vec<DocumentWrite>, Error> {
        let state = &self.catalog.newest_state;
        let rights = self.context.rights;
        let mut table = None;
        let mut bound = Vec::new();
        for definition in self.apps.values().flatten() {
            let app = &definition.app;
            if let Some(upstreams) = self.already_bound_upstreams(definition) {
                bound.push(upstreams);
                continue;
            }
            // A stable port is tied to the role of the called app, so that another team cannot take over that app's id.
            // If the called app does not exist, the role is that of the earlier binding or, with ACLs, the caller's.
            let bound_before = self.catalog.definition(&app.id).map(|it| &it.upstreams);
            let calling_role = rights.has_acls().then_some(app.role.as_str());
            let role_of_target = |target: &str| {
                self.role_of(target).unwrap_or_else(|| {
                    role_of_missing_app(state, target, bound_before, calling_role)
                })
            };
            let table = table.get_or_insert_with(|| PortTable::read(state));
            bound.push(table.bind(
                &app.upstreams,
                self.context.stable_ports,
                rights.principal(),
                role_of_target,
            )?);
        }
        for (definition, upstreams) in self.apps.values_mut().flatten().zip(bound) {
            definition.upstreams = upstreams;
        }
        Ok(table.map(PortTable::into_writes).unwrap_or_default())
    }

    /// The bound upstreams of a stored version or an instance with the same configuration; `None` if they are yet to
    /// be bound.
    fn already_bound_upstreams(&self, definition: &Definition) -> Option<BoundUpstreams> {
        if definition.app.upstreams.is_empty() {
            return Some(BoundUpstreams::new());
        }
        let service = self.catalog.service(&definition.app.id)?;
        let version = service.versions().find(|it| it.config == definition.config);
        let instance = || service.instances().find(|it| it.runs_config_of(definition));
        version
            .map(|it| &it.upstreams)
            .or_else(|| Some(&instance()?.labels.upstreams))
            .cloned()
    }

    /// The role of an app as the request defines it, or else as it is stored.
    fn role_of(&self, app: &str) -> Option<String> {
        // `Some(None)` is an app that the request deletes.
        match self.apps.get(&PathId::new(app).ok()?) {
            Some(Some(definition)) => Some(definition.app.role.clone()),
            _ => self.catalog.role_of(app),
        }
    }
}
