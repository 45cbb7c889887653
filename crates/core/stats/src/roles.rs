//! Role statistics: usage, dominant share, weight, quota, and subscribed frameworks.
//!
//! Roles form a tree, and what `eng/web` uses counts for `eng` too. The *dominant share* of a role
//! is the largest fraction that it holds of any resource of the cluster, divided by its weight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_allocator::dominant_share;
use regency_resources::{Milli, Quantities, Resources, role};
use regency_state::Difference;
use regency_state::model::{Framework, RoleConfig};
use regency_types::DurationMs;

use crate::subtract_resources;

/// The name under which the roles beyond the largest ones are aggregated.
pub const OTHER_ROLES: &str = "other";

/// The statistics of one role, including the roles below it.
#[derive(Debug, Clone, PartialEq)]
pub struct RoleStats {
    /// Its name, or [`OTHER_ROLES`].
    pub role: String,
    /// Its dominant share, by which the allocator orders it among its siblings.
    pub share: f64,
    /// Its weight; 1 for [`OTHER_ROLES`].
    pub weight: Milli,
    /// The resources that its tasks and executors use.
    pub used: Quantities,
    /// Its quota guarantees.
    pub guarantees: Quantities,
    /// Its quota limits by resource name; none for [`OTHER_ROLES`].
    pub limits: BTreeMap<String, Milli>,
    /// Frameworks of this very role.
    pub frameworks: FrameworksOfRole,
    /// For how long one of those frameworks has wanted offers and got none.
    pub waited: DurationMs,
}

impl RoleStats {
    /// The name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.role
    }
}

/// Frameworks that subscribe to a role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FrameworksOfRole {
    /// The number of frameworks that want offers.
    pub wanting: u64,
    /// The number of frameworks that currently suppress offers.
    pub suppressed: u64,
    /// The number of disconnected frameworks.
    pub disconnected: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Roles {
    all: BTreeMap<String, Role>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Role {
    used: Quantities,
    offered: Quantities,
    frameworks: FrameworksOfRole,
    config: Option<Arc<RoleConfig>>,
}

/// A role with its dominant share.
struct RankedRole<'a> {
    name: &'a str,
    role: &'a Role,
    share: f64,
}

impl Roles {
    pub(crate) fn add_used(&mut self, name: &str, resources: &Resources) {
        self.change_with_ancestors(name, |role| role.used.add_resources(resources));
    }

    pub(crate) fn subtract_used(&mut self, name: &str, resources: &Resources) {
        self.change_with_ancestors(name, |role| subtract_resources(&mut role.used, resources));
    }

    pub(crate) fn add_offered(&mut self, name: &str, resources: &Resources) {
        self.change_with_ancestors(name, |role| role.offered.add_resources(resources));
    }

    pub(crate) fn subtract_offered(&mut self, name: &str, resources: &Resources) {
        self.change_with_ancestors(name, |role| {
            subtract_resources(&mut role.offered, resources)
        });
    }

    /// Updates the counts of frameworks for one that was added, changed or removed.
    pub(crate) fn follow_framework(&mut self, framework: Difference<'_, Framework>) {
        let Difference { before, after } = framework;
        if let (Some(before), Some(after)) = (before, after)
            && before.is_subscribed() == after.is_subscribed()
            && before.suppressed == after.suppressed
            && before.spec.roles == after.spec.roles
        {
            return;
        }
        for (framework, delta) in [(after, 1), (before, -1)] {
            let Some(framework) = framework else { continue };
            for name in &framework.spec.roles {
                self.change(name, |role| {
                    role.frameworks.adjust_count(framework, name, delta)
                });
            }
        }
    }

    pub(crate) fn follow_config(&mut self, config: Difference<'_, RoleConfig>) {
        if let Some(changed) = config.after.or(config.before) {
            self.change(&changed.role, |role| role.config = config.after.cloned());
        }
    }

    fn change_with_ancestors(&mut self, name: &str, change: impl Fn(&mut Role)) {
        for name in std::iter::once(name).chain(role::ancestors(name)) {
            self.change(name, &change);
        }
    }

    /// Changes a role, whose entry is kept only while it is not empty.
    fn change(&mut self, name: &str, change: impl FnOnce(&mut Role)) {
        match self.all.get_mut(name) {
            Some(role) => {
                change(role);
                if *role == Role::default() {
                    self.all.remove(name);
                }
            }
            None => {
                let mut role = Role::default();
                change(&mut role);
                if role != Role::default() {
                    self.all.insert(name.to_owned(), role);
                }
            }
        }
    }

    /// The `max` roles with the largest shares, and then the sum of the rest.
    /// See [`ClusterStats::roles`](crate::ClusterStats::roles).
    pub(crate) fn largest(
        &self,
        max: usize,
        total: &Quantities,
        excluded_resources: &BTreeSet<String>,
        waiting: &BTreeMap<&str, DurationMs>,
    ) -> Vec<RoleStats> {
        let counted = total
            .iter()
            .filter(|(name, _)| !excluded_resources.contains(*name));
        let total: Quantities = counted.map(|(n, amount)| (n.to_owned(), amount)).collect();
        let mut roles: Vec<RankedRole<'_>> = self
            .all
            .iter()
            .map(|(name, role)| RankedRole {
                name,
                role,
                share: role.share_of(&total),
            })
            .collect();
        let rest = keep_largest(&mut roles, max);
        let mut listed_roles: Vec<RoleStats> = roles
            .into_iter()
            .map(|RankedRole { name, role, share }| {
                let waited = waiting.get(name).copied().unwrap_or_default();
                role.to_stats(name, share, waited)
            })
            .collect();
        if !rest.is_empty() {
            let (sum, waited) = aggregate(&rest, waiting);
            listed_roles.push(sum.to_stats(OTHER_ROLES, sum.share_of(&total), waited));
        }
        listed_roles
    }
}

/// Keeps the `max` roles with the largest shares, the largest first, and returns the rest.
fn keep_largest<'a>(roles: &mut Vec<RankedRole<'a>>, max: usize) -> Vec<RankedRole<'a>> {
    let has_rest = roles.len() > max;
    // A real role named `other` sorts last and joins the rest, so that the name appears once.
    let sorts_last = |name: &str| has_rest && name == OTHER_ROLES;
    roles.sort_by(|a, b| {
        let largest_first = b.share.total_cmp(&a.share);
        sorts_last(a.name)
            .cmp(&sorts_last(b.name))
            .then(largest_first)
            .then(a.name.cmp(b.name))
    });
    roles.split_off(max.min(roles.len()))
}

/// Several roles as one, and the longest wait among them. The resources of a role are skipped if
/// one of its ancestors is among them, since that includes them already.
fn aggregate(roles: &[RankedRole<'_>], waiting: &BTreeMap<&str, DurationMs>) -> (Role, DurationMs) {
    let names: BTreeSet<&str> = roles.iter().map(|ranked| ranked.name).collect();
    let mut config = RoleConfig::new(OTHER_ROLES);
    let mut sum = Role::default();
    let mut waited = DurationMs::default();
    for RankedRole { name, role, .. } in roles {
        if !role::ancestors(name).any(|above| names.contains(above)) {
            sum.used.add_all(&role.used);
            sum.offered.add_all(&role.offered);
        }
        // Only top-level roles have quotas, so no guarantee is included in another.
        if let Some(role_config) = &role.config {
            config
                .quota
                .guarantees
                .add_all(&role_config.quota.guarantees);
        }
        sum.frameworks.wanting += role.frameworks.wanting;
        sum.frameworks.suppressed += role.frameworks.suppressed;
        sum.frameworks.disconnected += role.frameworks.disconnected;
        waited = waited.max(waiting.get(name).copied().unwrap_or_default());
    }
    sum.config = Some(Arc::new(config));
    (sum, waited)
}

impl Role {
    fn share_of(&self, total: &Quantities) -> f64 {
        dominant_share(&self.used_and_offered(), total, self.weight())
    }

    /// Returns the role's allocation as the allocator counts it.
    fn used_and_offered(&self) -> Quantities {
        let mut held = self.used.clone();
        held.add_all(&self.offered);
        held
    }

    fn weight(&self) -> Milli {
        let weight = self.config.as_ref().and_then(|config| config.weight);
        weight.unwrap_or(Milli::from_units(1))
    }

    fn to_stats(&self, name: &str, share: f64, waited: DurationMs) -> RoleStats {
        let quota = self.config.as_ref().map(|config| &config.quota);
        let quota = quota.cloned().unwrap_or_default();
        RoleStats {
            role: name.to_owned(),
            share,
            weight: self.weight(),
            used: self.used.clone(),
            guarantees: quota.guarantees,
            limits: quota.limits,
            frameworks: self.frameworks,
            waited,
        }
    }
}

impl FrameworksOfRole {
    fn adjust_count(&mut self, framework: &Framework, role: &str, delta: i64) {
        let counted = if !framework.is_subscribed() {
            &mut self.disconnected
        } else if framework.suppressed.contains(role) {
            &mut self.suppressed
        } else {
            &mut self.wanting
        };
        *counted = counted.saturating_add_signed(delta);
    }
}
