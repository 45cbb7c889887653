//! The stable ports for the upstreams of the apps in a request.
//!
//! An *upstream* is a port of another app that an app calls. *Binding* gives it a *stable port*, which stays the same
//! when the instances of the called app move.

use regency_state::DocumentWrite;
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::stable_ports::{PortTable, role_of_missing_app};

use super::Draft;
use crate::app::App;
use crate::{Definition, Error, PathId};

impl Draft<'_> {
    /// Binds the upstreams of all definitions in the request, and returns the writes to the table of stable ports. This
    /// is the last step of a request, because the same request may also define a called app.
    pub(super) fn bind_upstreams(&mut self) -> Result<Vec<DocumentWrite>, Error> {
        let state = &self.catalog.newest_state;
        // Reading the table decodes the documents of all ports, so it is put off until a definition needs it.
        let mut table = None;
        // One result for each definition. They are stored in a second loop, because the first one reads `self.apps`.
        let mut bound = Vec::new();
        for definition in self.apps.values().flatten() {
            let app = &definition.app;
            if let Some(upstreams) = self.already_bound_upstreams(definition) {
                bound.push(upstreams);
                continue;
            }
            let table = table.get_or_insert_with(|| PortTable::read(state));
            bound.push(table.bind(
                &app.upstreams,
                self.context.stable_ports,
                self.context.rights.principal(),
                |target| self.role_of_target(app, target),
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

    /// The role to which the stable port of `target` is tied. Without one, another team could receive the connections by
    /// creating an app with the same id.
    fn role_of_target(&self, caller: &App, target: &str) -> String {
        if let Some(role) = self.role_of(target) {
            return role;
        }
        // The called app does not exist. An upstream that was bound before keeps its role. A new upstream gets the role
        // of the calling app if the cluster has ACLs, and no role yet otherwise.
        let bound_before = self.catalog.definition(&caller.id).map(|it| &it.upstreams);
        let has_acls = self.context.rights.has_acls();
        let calling_role = has_acls.then_some(caller.role.as_str());
        role_of_missing_app(
            &self.catalog.newest_state,
            target,
            bound_before,
            calling_role,
        )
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
