//! The host names and routes that the apps of a request get.
//!
//! An app *claims* host names, routes and virtual IPs (VIPs) by its id and labels. A name that has another owner is
//! *withheld*. The *grant*, stored with the version, records the withheld names and the rights of the routes' author.
//!
//! A `Draft` collects the changes of one request. Versions that need no restart between them, as after scaling, share a
//! *configuration*, which is identified by the first of them.

use std::sync::Arc;

use super::Draft;
use crate::Version;
use crate::app::App;
use crate::discovery::NameGrant;

impl Draft<'_> {
    /// Claims the host names, routes and VIPs of an app, and withholds those of other owners. Scaling and rollbacks keep the
    /// rights of the labels' author, so that an administrator's request does not widen them.
    pub(super) fn grant_names(&mut self, app: &App, config: Version) -> Option<NameGrant> {
        // Earlier versions count only if the request does not give the labels.
        let service = self
            .catalog
            .service(&app.id)
            .filter(|_| !self.apps_with_given_labels.contains(&app.id));
        if let Some(before) = service
            .and_then(|it| it.definition())
            .filter(|it| it.app.has_config_of(app))
        {
            return before.names.clone();
        }
        let versions = service
            .iter()
            .flat_map(|it| it.history.values())
            .filter_map(|it| it.definition());
        // The rights come from the newest version with the same labels, preferably of the same configuration.
        let earlier = versions
            .filter(|it| it.app.labels == app.labels)
            .max_by_key(|it| (it.config == config, it.version));
        let id = app.id.as_str();
        let routing = Arc::new(app.routing());
        let mut withheld = self
            .names
            .entries_to_withhold(id, &app.name_owner(), &routing);
        // Also withhold the names of other apps' old versions, which still serve while their deployment waits at a
        // gate, such as a canary.
        withheld.extend(self.names.entries_reserved_in(
            &self.catalog.names_behind_gates,
            id,
            &app.name_owner(),
            &routing,
        ));
        self.names
            .insert(id, app.name_owner(), Arc::clone(&routing), withheld.clone());
        // No grant is stored for an app without routes and withheld names, unless publishing it with the least rights
        // finds problems.
        let may_route_all = false;
        let has_problems = || !self.names.publish(id, may_route_all).problems.is_empty();
        let needs_grant = routing.is_routed() || !withheld.is_empty() || has_problems();
        if !needs_grant {
            return None;
        }
        let rights = match earlier {
            Some(version) => version.names.clone().unwrap_or_default(),
            None => self.route_rights(app),
        };
        Some(NameGrant { withheld, ..rights })
    }

    /// Routes keep the rights of their author when another principal applies them unchanged, as from an export.
    fn route_rights(&self, app: &App) -> NameGrant {
        let rights = self.context.rights;
        let author = rights
            .principal()
            .filter(|_| rights.has_acls())
            .map(str::to_owned);
        let unchanged = self
            .catalog
            .definition(&app.id)
            .filter(|it| app.has_routes_of(&it.app));
        match unchanged.and_then(|it| it.names.as_ref()) {
            Some(grant) if grant.author.is_some() && grant.author != author => grant.clone(),
            _ => NameGrant {
                author,
                may_route_all: rights.may_route_all(),
                ..NameGrant::default()
            },
        }
    }
}
