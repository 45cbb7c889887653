//! The registry that is in force while some apps serve with other labels than those of their newest versions.
//!
//! Old and new versions were never checked against each other. So an old version may want a name that another owner has
//! taken since, or give a shared router other settings than a new version of the same *rank*. Either would unpublish
//! the name for both. In both cases the old version gives way, and so do labels that only instances have.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{NameOwner, NameRegistry, RegisteredApp};
use crate::claim::Claim;

impl NameRegistry {
    /// This registry of newest versions, with the apps of `old_versions` in place of its own.
    #[must_use]
    pub fn with_old_versions(&self, old_versions: &Self) -> Self {
        let mut in_force = self.clone();
        let mut replaced = Vec::new();
        for old in old_versions.apps.values() {
            // Apps that change their owner together take their shared names along.
            let next_owner = self.registered_app(&old.id).map(|it| &it.owner);
            let owners = [&old.owner]
                .into_iter()
                .chain(next_owner.filter(|it| **it != old.owner));
            let (owner, withheld) = owners
                .map(|owner| (owner, self.names_withheld_from(old, owner)))
                .min_by_key(|(_, withheld)| withheld.len())
                .expect("it has its own");
            in_force.replace(
                old,
                owner,
                old.ranks().chain(withheld.iter().cloned()).collect(),
            );
            replaced.push((old, owner, withheld));
        }
        // Ranks are compared only now, so that old versions which agree with each other keep theirs.
        for (old, owner, withheld) in replaced {
            let mut entries = in_force.entries_to_withhold(&old.id, owner, &old.routing);
            entries.extend(withheld);
            in_force.replace(old, owner, entries);
        }
        in_force
    }

    /// This registry with the apps of `reported`, whose labels come from their tasks, in place of its own. They take no name
    /// of another owner, and a name that two of them want goes to neither. Their settings of a shared object come before
    /// those of an app that `is_idle`, which may have been removed since it was stored, and after those of any other.
    #[must_use]
    pub fn with_reported(&self, reported: &Self, is_idle: impl Fn(&str) -> bool) -> Self {
        let with_each = |base: &Self| {
            let mut registry = base.clone();
            for app in reported.apps.values() {
                let withheld = base.names_withheld_from(app, &app.owner);
                registry.replace(app, &app.owner, app.ranks().chain(withheld).collect());
            }
            registry
        };
        // The second round gives out the stored names that the first has shown to be given up.
        let granted = with_each(&with_each(self));
        let mut in_force = granted.clone();
        let shared = reported
            .app_counts
            .keys()
            .filter(|it| matches!(it, Claim::Object(_)));
        let sharers: BTreeSet<_> = shared.flat_map(|it| self.claimants(it.clone())).collect();
        let idle = sharers
            .iter()
            .filter(|id| is_idle(id))
            .map(|id| &self.apps[id]);
        for app in idle.chain(reported.apps.values()) {
            let mut entries = in_force.entries_to_withhold(&app.id, &app.owner, &app.routing);
            entries.extend(granted.names_withheld_from(app, &app.owner));
            in_force.replace(app, &app.owner, entries);
        }
        in_force
    }

    /// The entries for the names that a version never had, or that another than `owner` has taken since.
    fn names_withheld_from(&self, app: &RegisteredApp, owner: &NameOwner) -> BTreeSet<String> {
        let taken = self.entries_to_withhold(&app.id, owner, &app.routing);
        let requested = app.routing.claims().into_iter();
        requested
            .filter(|claim| {
                !app.claims.contains_key(claim) || taken.contains(&claim.withheld_entry())
            })
            .map(|claim| claim.withheld_entry())
            .collect()
    }

    fn replace(&mut self, app: &RegisteredApp, owner: &NameOwner, entries: BTreeSet<String>) {
        self.insert(&app.id, owner.clone(), Arc::clone(&app.routing), entries);
    }
}

impl RegisteredApp {
    fn ranks(&self) -> impl Iterator<Item = String> {
        let claims = self.claims.iter();
        claims.map(|(claim, variant)| claim.stored_rank_entry(variant.rank))
    }
}
