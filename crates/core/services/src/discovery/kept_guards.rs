//! The versions of an app whose passwords and other *guards* hold although their routes are not the published ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_routing::{GuardingVersion, Publication};

use crate::app::App;
use crate::{Catalog, Definition, Instance, Service, Version};

impl Service {
    /// The configurations, newest first, whose routes were replaced while their instances still get requests.
    pub(super) fn outgoing_configs(&self) -> Vec<Version> {
        let Some(published) = self.published_config() else {
            return Vec::new();
        };
        let current = self.versions().find(|it| it.config == published);
        let had_other_routes = |config: Version| {
            match self.versions().find(|it| it.config == config) {
                Some(stored) => {
                    !stored.is_behind_canary()
                        && current.is_none_or(|it| !it.app.has_route_labels_of(&stored.app))
                }
                // Only its instances tell whether a version that the backup lacks was promoted.
                None => {
                    self.version_under_review().is_none()
                        || self.instances_of(config).any(|it| !it.labels.is_canary)
                }
            }
        };
        let awaited = self.published_old_version().and(self.definition());
        let configs = self.instances.by_config.keys().rev().copied();
        configs
            .filter(|config| *config != published)
            .filter(|config| match awaited.filter(|it| it.config == *config) {
                Some(newest) => self.may_have_been_published(newest),
                None => had_other_routes(*config),
            })
            .filter(|config| self.instances_of(*config).any(|it| self.takes_traffic(it)))
            .collect()
    }

    /// Whether the former cluster may have published the candidate of a restored backup: it has passed its gates, or is a
    /// canary that has outlived the instances that it was to replace.
    fn may_have_been_published(&self, newest: &Definition) -> bool {
        if !self.rollout.is_at_gate() {
            return self.is_older_than_restore(newest);
        }
        let canary = self.rollout.canary();
        canary.is_some_and(|it| it.needs_order || self.is_older_than_restore(newest))
            && self
                .instances_in_traffic()
                .min_by_key(|it| it.task.generation)
                .is_some_and(|it| it.runs_config_of(newest))
    }

    /// The last instance of an app that had only orphans, if it had guards and nobody has applied or removed the app since.
    pub(crate) fn ended_guard(&self) -> Option<&Instance> {
        let was_adopted = self.instances.n_adopted > 0 || self.last_adopted.is_some();
        if !was_adopted
            || self.definition().is_some()
            || self.is_unreadable()
            || self.orphans().next().is_some()
        {
            return None;
        }
        let ending = self.instances.values().filter(|it| it.task.is_adopted());
        let newest = ending
            .chain(&self.last_adopted)
            .max_by_key(|it| it.version())?;
        (!self.was_deleted_after_version_of(newest) && newest.routing().may_have_guards())
            .then_some(newest)
    }

    fn published_config(&self) -> Option<Version> {
        let reported = self.reported_instance().map(Instance::config);
        reported.or_else(|| Some(self.published_version()?.config))
    }

    fn instances_of(&self, config: Version) -> impl Iterator<Item = &Instance> {
        let all = self.instances.values().map(AsRef::as_ref);
        all.filter(move |it| it.config() == config)
    }

    fn configs_besides(&self, config: Version) -> Vec<String> {
        let all = self.instances.by_config.keys().copied();
        let others = all
            .chain(self.published_config())
            .filter(|it| *it != config);
        others.map(|it| it.to_string()).collect()
    }

    fn stored_guards(&self, stored: &Definition, has_acls: bool) -> GuardingVersion<'_> {
        GuardingVersion {
            app: self.id.as_str(),
            owner: stored.app.name_owner(),
            routing: Arc::new(stored.app.routing()),
            withheld: stored.names.clone().unwrap_or_default().withheld,
            is_unrestricted: Some(stored.may_route_all(has_acls)),
            rules: None,
            other_configs: self.configs_besides(stored.config),
        }
    }

    fn reported_guards(&self, instance: &Instance, has_acls: bool) -> GuardingVersion<'_> {
        GuardingVersion {
            app: self.id.as_str(),
            owner: instance.name_owner(),
            routing: Arc::new(instance.routing()),
            withheld: self.withheld_from(instance),
            is_unrestricted: self.route_rights_of(instance, has_acls),
            rules: None,
            other_configs: self.configs_besides(instance.config()),
        }
    }

    fn guarding_versions(&self, has_acls: bool) -> Vec<GuardingVersion<'_>> {
        let outgoing = self.outgoing_configs().into_iter().filter_map(|config| {
            match self.versions().find(|it| it.config == config) {
                Some(stored) => Some(self.stored_guards(stored, has_acls)),
                None => Some(self.reported_guards(self.instances_of(config).next()?, has_acls)),
            }
        });
        let waiting = self.definition().and_then(|newest| {
            let is_outdated = self.version_under_review() >= Some(newest.version)
                && self.reported_instance().is_some();
            if self.published_config() == Some(newest.config) || is_outdated {
                return None;
            }
            // Beside an old version it has only those that it inherits. It yields none to the labels of an instance.
            let inherited = &newest.names.as_ref()?.inherited_guards;
            let rules = self.reported_instance().is_none().then_some(inherited);
            rules
                .is_none_or(|it| !it.is_empty())
                .then(|| GuardingVersion {
                    rules,
                    ..self.stored_guards(newest, has_acls)
                })
        });
        let ended = self
            .ended_guard()
            .map(|it| self.reported_guards(it, has_acls));
        outgoing.chain(waiting).chain(ended).collect()
    }
}

impl Catalog {
    /// The rules that a new version of an app guards, and that only kept guards or another app guard now.
    pub(crate) fn inherited_guards(&self, app: &App, has_acls: bool) -> BTreeSet<String> {
        let routing = app.routing();
        let Some(service) = self.service(&app.id).filter(|_| routing.may_have_guards()) else {
            return BTreeSet::new();
        };
        let present = self.publication_in_force(service, has_acls);
        self.names_in_force()
            .rules_guarded_elsewhere(app.id.as_str(), &routing, &present)
    }

    /// Adds the guards that outlast or precede the routes of their version: while its instances get requests, while it waits
    /// to take a guarded path over from another app, and after the end of an orphan, which nothing replaces.
    pub(super) fn keep_guards(
        &self,
        publication: &mut Publication,
        service: &Service,
        has_acls: bool,
    ) {
        for version in service.guarding_versions(has_acls) {
            self.names_in_force().keep_guards(publication, &version);
        }
    }
}
