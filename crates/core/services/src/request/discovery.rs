//! The host names and routes that the apps of a request get.
//!
//! An app *claims* host names, routes and virtual IPs (VIPs) by its id and labels. A name that has another owner is
//! *withheld*. The *grant*, stored with the version, records the withheld names and the rights of the routes' author.
//!
//! A `Draft` collects the changes of one request. Versions that need no restart between them, as after scaling, share a
//! *configuration*, which is identified by the first of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Draft;
use crate::Version;
use crate::app::App;
use crate::discovery::NameGrant;

impl Draft<'_> {
    /// Claims the host names, routes and VIPs of an app, and withholds those of other owners. Scaling and rollbacks keep the
    /// rights of the labels' author, so that an administrator's request does not widen them.
    pub(super) fn grant_names(&mut self, app: &App, config: Version) -> Option<NameGrant> {
        // A caller who sends the labels is their author, so the app's stored versions pass on no rights here.
        let service = if self.apps_with_given_labels.contains(&app.id) {
            None
        } else {
            self.catalog.service(&app.id)
        };
        // A change within the configuration, such as scaling, keeps the whole grant.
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
        // Other changes, such as a rollback, keep the rights of the newest version with the same labels. One of the
        // same configuration is preferred.
        let earlier = versions
            .filter(|it| it.app.labels == app.labels)
            .max_by_key(|it| (it.config == config, it.version));
        let withheld = self.claim_names(app)?;
        let rights = match earlier {
            Some(version) => version.names.clone().unwrap_or_default(),
            None => self.route_rights(app),
        };
        Some(NameGrant { withheld, ..rights })
    }

    /// Enters the app's names into the draft, and returns those that are withheld. `None` if there is no need to store
    /// a grant: the app has no routes, gets all its names, and is published without problems whatever its rights.
    fn claim_names(&mut self, app: &App) -> Option<BTreeSet<String>> {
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
        // Publishing is tried with the least rights. If that has no problems, the author's rights do not matter.
        let may_route_all = false;
        let has_problems = || !self.names.publish(id, may_route_all).problems.is_empty();
        let needs_grant = routing.is_routed() || !withheld.is_empty() || has_problems();
        needs_grant.then_some(withheld)
    }

    /// Routes keep the rights of their author when another principal applies them unchanged, as from an export.
    fn route_rights(&self, app: &App) -> NameGrant {
        let rights = self.context.rights;
        let caller = if rights.has_acls() {
            rights.principal().map(str::to_owned)
        } else {
            None
        };
        let is_by_other_principal =
            |grant: &NameGrant| grant.author.is_some() && grant.author != caller;
        let unchanged = self
            .catalog
            .definition(&app.id)
            .filter(|it| app.has_routes_of(&it.app));
        match unchanged.and_then(|it| it.names.as_ref()) {
            Some(grant) if is_by_other_principal(grant) => grant.clone(),
            _ => NameGrant {
                author: caller,
                may_route_all: rights.may_route_all(),
                ..NameGrant::default()
            },
        }
    }
}
