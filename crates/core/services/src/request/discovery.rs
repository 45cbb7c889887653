//! The decision on which host names and routes an app gets, made when a request creates a version of the app.
//!
//! An app *claims* host names, routes and virtual IPs (VIPs) by its id and labels. A name that has another owner is
//! *withheld*. The principal who wrote the routes is their *author*, and the *route rights* say whether the ACLs let
//! the author publish routes for other hosts than its own. The *grant*, stored with the version, records the withheld
//! names, the author and the route rights.
//!
//! Routes keep their author's rights as long as they do not change. Otherwise an administrator who only scales an app,
//! rolls it back or applies an export of it would enable routes that the author may not publish.
//!
//! A `Draft` collects the changes of one request. Versions that need no restart between them, as after scaling, share a
//! *configuration*, which is identified by the first of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Draft;
use crate::app::App;
use crate::discovery::NameGrant;
use crate::{PathId, Version};

impl Draft<'_> {
    /// Claims the names of an app, and returns the grant for its new version, whose configuration is `config`. Returns
    /// `None` if that version needs no grant.
    ///
    /// The author and the route rights come from the first of these cases that applies:
    ///
    /// 1. The request omits the labels and keeps the configuration, as scaling does. The current grant stays.
    /// 2. The request omits the labels, and a stored version has the same ones, as in a rollback. Its rights are kept.
    /// 3. The request contains the labels, or no stored version has them. `route_rights` decides.
    pub(super) fn grant_names(&mut self, app: &App, config: Version) -> Option<NameGrant> {
        let service_to_inherit_from = if self.apps_with_given_labels.contains(&app.id) {
            None
        } else {
            self.catalog.service(&app.id)
        };
        // Case 1: the configuration is unchanged.
        if let Some(before) = service_to_inherit_from
            .and_then(|it| it.definition())
            .filter(|it| it.app.has_config_of(app))
        {
            return before.names.clone();
        }

        // Look for the stored version of case 2. One with the same configuration is preferred, and then the newest.
        let versions = service_to_inherit_from
            .iter()
            .flat_map(|it| it.history.values())
            .filter_map(|it| it.definition());
        let version_with_same_labels = versions
            .filter(|it| it.app.labels == app.labels)
            .max_by_key(|it| {
                let has_same_config = it.config == config;
                (has_same_config, it.version)
            });

        // The names are claimed in both remaining cases. If the app turns out to need no grant, this returns early.
        let withheld = self.claim_names_for_grant(app)?;
        let grant_with_rights = match version_with_same_labels {
            Some(version) => version.names.clone().unwrap_or_default(),
            None => self.route_rights(app),
        };
        Some(NameGrant {
            withheld,
            inherited_guards: self
                .catalog
                .inherited_guards(app, self.context.rights.has_acls()),
            ..grant_with_rights
        })
    }

    /// Decides again for the apps that did not get all their names, now that the whole request is known. An app later in
    /// the request may have given a name up, or changed its owner in the same way.
    pub(super) fn regrant_names(&mut self) {
        let has_withheld_names = |id: &PathId| {
            let grant = self.apps.get(id).and_then(|it| it.as_ref()?.names.as_ref());
            grant.is_some_and(|it| !it.withheld.is_empty())
        };
        let ids: Vec<_> = self
            .apps_with_new_claims
            .iter()
            .filter(|it| has_withheld_names(it))
            .cloned()
            .collect();
        if ids.is_empty() {
            return;
        }
        for id in self
            .apps_with_new_claims
            .iter()
            .chain(self.apps.iter().filter(|it| it.1.is_none()).map(|it| it.0))
        {
            self.reserved_names.remove(id.as_str());
        }
        for id in ids {
            let app = self.apps[&id].as_ref().map(|it| it.app.clone());
            let withheld = app.and_then(|it| self.claim_names_for_grant(&it));
            if let Some(grant) = self
                .apps
                .get_mut(&id)
                .and_then(|it| it.as_mut()?.names.as_mut())
            {
                grant.withheld = withheld.unwrap_or_default();
            }
        }
    }

    /// Enters the app's names into the draft. If the app needs a grant, returns the withheld names, which may be none.
    ///
    /// An app needs a grant if it has routes, if one of its names is withheld, or if its route rights could make a
    /// difference. For any other app the result is `None`.
    fn claim_names_for_grant(&mut self, app: &App) -> Option<BTreeSet<String>> {
        let id = app.id.as_str();
        let routing = Arc::new(app.routing());
        let mut withheld = self
            .names
            .entries_to_withhold(id, &app.name_owner(), &routing);
        withheld.extend(self.names.entries_reserved_in(
            &self.reserved_names,
            id,
            &app.name_owner(),
            &routing,
        ));
        self.apps_with_new_claims.insert(app.id.clone());
        self.names
            .insert(id, app.name_owner(), Arc::clone(&routing), withheld.clone());
        // `publish` changes nothing: it computes what would be published of the app, and lists the problems. If there
        // are none even with the least route rights, the author's rights do not matter.
        let may_route_all = false;
        let has_problems = || !self.names.publish(id, may_route_all).problems.is_empty();
        let needs_grant = routing.is_routed() || !withheld.is_empty() || has_problems();
        needs_grant.then_some(withheld)
    }

    /// Chooses the author and route rights for labels that do not come from a stored version.
    fn route_rights(&self, app: &App) -> NameGrant {
        let rights = self.context.rights;
        let caller = if rights.has_acls() {
            rights.principal().map(str::to_owned)
        } else {
            None
        };
        let is_by_other_principal =
            |grant: &NameGrant| grant.author.is_some() && grant.author != caller;
        let version_with_same_routes = self
            .catalog
            .definition(&app.id)
            .filter(|it| app.has_routes_of(&it.app));
        match version_with_same_routes.and_then(|it| it.names.as_ref()) {
            // The caller only repeats the routes that another principal wrote, so they keep that author and its rights.
            Some(grant) if is_by_other_principal(grant) => grant.clone(),
            // The routes are new, changed, without an author, or the caller's own. They get the caller's present
            // rights.
            _ => NameGrant {
                author: caller,
                may_route_all: rights.may_route_all(),
                ..NameGrant::default()
            },
        }
    }
}
