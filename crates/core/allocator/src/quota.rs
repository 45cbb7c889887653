//! Quota enforcement in the allocator: limits of a role, and headroom for unmet guarantees.
//!
//! Quotas exist for top-level roles and cover all their descendants. A role's consumption is the reservations of its
//! subtree plus its allocated unreserved, non-revocable scalars. Only such scalars are ever held back; reserved,
//! revocable and non-scalar resources (ports) are not restricted.
//!
//! The unmet part of a guarantee is held back from other roles, but not from the role's own descendants.
//!
//! A limit binds the whole subtree at each allocation. Mesos checks it only for the top-level role itself, so there a
//! nested role can exceed it.
//!
//! The *headroom* is the unallocated amount of such scalars, and the *surplus* is the headroom less
//! all unmet guarantees. With 10 free cpus and a role that is guaranteed 6 and consumes 2, other
//! roles can get 6. The other 4 are the unmet guarantee.
//!
//! A *run* is one invocation of the allocator. Within a run, each role and each name of a scalar is identified by an
//! index, its *number*. Amounts are in thousandths, and `Amounts::less` subtracts them without going below zero.

use std::collections::BTreeMap;

use regency_resources::{Milli, Resource, Resources, Value, role};

use crate::amounts::{Amounts, ScalarNames};
use crate::tree::Tree;
use crate::view::{ClusterView, RoleView};

/// The amount that may be taken of each scalar, by the index of its name; unlimited when `None`.
type Budget = Vec<Option<i64>>;

/// The alternatives of which an offer must meet one, such as 1 cpu, or 32 of mem with 64 of disk. Each lists pairs of a
/// scalar's number and its least amount. An empty list allows any size.
pub(crate) type MinimumOfferSize = Vec<Vec<(usize, i64)>>;

#[derive(Debug)]
struct Quota {
    guarantees: Amounts,
    limits: Budget,
    consumed: Amounts,
}

/// The link from a role to the quota that covers it.
#[derive(Debug, Clone, Copy)]
struct QuotaLink {
    /// The index in `Quotas::quotas`.
    index: usize,
    /// Whether the quota is set on the role itself, and not on its top-level ancestor.
    is_own: bool,
}

impl QuotaLink {
    fn find(role_name: &str, quota_indexes: &BTreeMap<&str, usize>) -> Option<Self> {
        let top = role::top(role_name);
        Some(Self {
            index: *quota_indexes.get(top)?,
            is_own: top == role_name,
        })
    }
}

/// Quotas and headroom during a run.
#[derive(Debug)]
pub(crate) struct Quotas {
    quotas: Vec<Quota>,
    link_by_role: Vec<Option<QuotaLink>>,
    /// The top-level roles that have a quota.
    roles_with_quota: Vec<usize>,
    /// The sum of all unmet guarantees.
    required_headroom: Amounts,
    /// Unreserved, non-revocable scalars that are not allocated.
    headroom: Amounts,
}

impl Quotas {
    /// `roles` are the names by role number.
    pub(crate) fn new(view: &ClusterView, names: &ScalarNames<'_>, roles: &[&str]) -> Self {
        let mut quotas = Vec::new();
        let mut quota_indexes: BTreeMap<&str, usize> = BTreeMap::new();
        for role in &view.roles {
            let has_quota = !role.guarantees.is_empty() || !role.limits.is_empty();
            if !has_quota || role::parent(&role.role).is_some() {
                continue;
            }
            quota_indexes.insert(role.role.as_str(), quotas.len());
            quotas.push(Quota::new(role, names));
        }
        let link_by_role: Vec<Option<QuotaLink>> = roles
            .iter()
            .map(|name| QuotaLink::find(name, &quota_indexes))
            .collect();
        let mut result = Self {
            roles_with_quota: (0..link_by_role.len())
                .filter(|role| link_by_role[*role].is_some_and(|link| link.is_own))
                .collect(),
            link_by_role,
            quotas,
            required_headroom: names.zero(),
            headroom: names.zero(),
        };
        if !result.quotas.is_empty() {
            result.count_consumed(view, names, &quota_indexes);
        }
        result
    }

    /// Computes the consumption of each quota, the headroom and the unmet guarantees at the start of a run.
    fn count_consumed(
        &mut self,
        view: &ClusterView,
        names: &ScalarNames<'_>,
        quota_indexes: &BTreeMap<&str, usize>,
    ) {
        for agent in &view.agents {
            for entry in agent.total.entries() {
                let top = entry.key.reserved_role().map(role::top);
                if let Some(quota) = top.and_then(|top| quota_indexes.get(top)) {
                    let reserved: Resources = std::iter::once(entry.clone()).collect();
                    self.quotas[*quota].consumed.add_resources(names, &reserved);
                }
            }
            let free = agent.available.filter(is_subject_to_quota);
            self.headroom.add_resources(names, &free);
        }
        for framework_role in view.frameworks.iter().flat_map(|f| &f.roles) {
            if let Some(quota) = quota_indexes.get(role::top(&framework_role.role)) {
                let charged = names.amounts_from_quantities(&framework_role.charged);
                self.quotas[*quota].consumed.add(&charged);
            }
        }
        for quota in &self.quotas {
            self.required_headroom.add(&quota.unmet_guarantee());
        }
    }

    /// Whether a role in which a framework wants offers has an unmet guarantee.
    pub(crate) fn has_unmet_guarantees(&self, tree: &Tree<'_>) -> bool {
        self.roles_with_quota
            .iter()
            .any(|role| tree.is_active(*role) && self.has_unmet_guarantee(*role))
    }

    /// Whether the role has a guarantee of its own that is not met.
    pub(crate) fn has_unmet_guarantee(&self, role: usize) -> bool {
        self.own_quota(role)
            .is_some_and(|quota| quota.unmet_guarantee().any_positive())
    }

    /// The quota that is set on this very role.
    fn own_quota(&self, role: usize) -> Option<&Quota> {
        let link = self.link_by_role[role]?;
        if link.is_own {
            Some(&self.quotas[link.index])
        } else {
            None
        }
    }

    /// The quota that covers a role: its own, or that of its top-level ancestor.
    fn covering_quota(&self, role: usize) -> Option<&Quota> {
        self.link_by_role[role].map(|link| &self.quotas[link.index])
    }

    /// Returns the part of `offerable` to offer towards a role's guarantee: up to the unmet guarantee, and then more as
    /// far as limit and headroom allow. Empty if none of it serves the guarantee.
    pub(crate) fn guarantee_offer(
        &self,
        role: usize,
        offerable: &Resources,
        names: &ScalarNames<'_>,
    ) -> Resources {
        let Some(quota) = self.own_quota(role) else {
            return Resources::empty();
        };
        let restricted = offerable.filter(is_subject_to_quota);
        let mut unmet_guarantee: Budget = quota.unmet_guarantee().iter().map(Some).collect();
        let guaranteed = take_within_budget(&restricted, names, &mut unmet_guarantee);
        if guaranteed.is_empty() {
            return guaranteed;
        }
        // `guaranteed` is `restricted` shrunk to the unmet guarantee, so the subtraction cannot fail.
        let rest = restricted
            .checked_sub(&guaranteed)
            .expect("what was shrunk is contained in what it was shrunk from");
        let mut consumed = quota.consumed.clone();
        consumed.add_resources(names, &guaranteed);
        // `guaranteed` comes out of what was held back for this role, so the whole surplus is left for `rest`. The
        // role's own quota is not exempted here; otherwise its unmet guarantee would be handed out a second time.
        let mut budget = self.surplus(None);
        narrow_to_limits(&mut budget, &quota.limits, &consumed);
        let beyond_guarantee = take_within_budget(&rest, names, &mut budget);
        offerable.filter(|entry| !is_subject_to_quota(entry)) + &guaranteed + &beyond_guarantee
    }

    /// Returns the part of `offerable` to offer to a role by fair share.
    pub(crate) fn fair_share_offer(
        &self,
        role: usize,
        offerable: &Resources,
        names: &ScalarNames<'_>,
    ) -> Resources {
        if self.quotas.is_empty() {
            return offerable.clone();
        }
        let covering = self.covering_quota(role);
        let mut budget = self.surplus(covering);
        if let Some(quota) = covering {
            narrow_to_limits(&mut budget, &quota.limits, &quota.consumed);
        }
        if budget.iter().all(Option::is_none) {
            return offerable.clone();
        }
        let restricted = offerable.filter(is_subject_to_quota);
        offerable.filter(|entry| !is_subject_to_quota(entry))
            + &take_within_budget(&restricted, names, &mut budget)
    }

    /// Whether there are no quotas at all.
    pub(crate) fn is_empty(&self) -> bool {
        self.quotas.is_empty()
    }

    /// Whether limits and headroom leave a role enough unreserved scalars for a minimum offer. If `available` is given,
    /// the minimum must also fit into that. Once this is false without `available`, it stays false for the run.
    pub(crate) fn allow_minimum(
        &self,
        role: usize,
        minimum: &MinimumOfferSize,
        available: Option<&Amounts>,
    ) -> bool {
        if self.quotas.is_empty() || minimum.is_empty() {
            return true;
        }
        let quota = self.covering_quota(role);
        let enough = |&(number, amount): &(usize, i64)| {
            let fits_within = |bound: Option<i64>| bound.is_none_or(|bound| amount <= bound);
            fits_within(self.surplus_of(number, quota))
                && fits_within(quota.and_then(|quota| quota.left_below_limit(number)))
                && fits_within(available.map(|available| available.get(number)))
        };
        minimum.iter().any(|set| set.iter().all(enough))
    }

    /// Counts what a role was given.
    pub(crate) fn charge(&mut self, role: usize, offer: &Resources, names: &ScalarNames<'_>) {
        self.charge_partly_available(role, offer, offer, names);
    }

    /// Counts resources of which only a part is available now. All of them count against the role's quota, but only
    /// the available part lowers the headroom.
    pub(crate) fn charge_partly_available(
        &mut self,
        role: usize,
        all: &Resources,
        available: &Resources,
        names: &ScalarNames<'_>,
    ) {
        if self.quotas.is_empty() {
            return;
        }
        let amounts = |resources: &Resources| {
            names.amounts_from_resources(&resources.filter(is_subject_to_quota))
        };
        let charged = amounts(all);
        self.headroom = self.headroom.less(&amounts(available));
        if let Some(link) = self.link_by_role[role] {
            let quota = &mut self.quotas[link.index];
            let unmet_before = quota.unmet_guarantee();
            quota.consumed.add(&charged);
            let newly_met = unmet_before.less(&quota.unmet_guarantee());
            self.required_headroom = self.required_headroom.less(&newly_met);
        }
    }

    /// Returns the amounts that can be allocated without using the headroom that guarantees need. Nothing is held back
    /// for the guarantee of the `exempt` quota.
    fn surplus(&self, exempt: Option<&Quota>) -> Budget {
        (0..self.required_headroom.iter().count())
            .map(|number| self.surplus_of(number, exempt))
            .collect()
    }

    /// Returns the surplus of one scalar. `exempt` is the quota of the asking role, whose unmet guarantee is not held
    /// back. `None` means unlimited: no other guarantee lacks this scalar.
    fn surplus_of(&self, number: usize, exempt: Option<&Quota>) -> Option<i64> {
        let required_headroom = self.required_headroom.get(number);
        if required_headroom <= 0 {
            return None;
        }
        let exempt_unmet = exempt.map_or(0, |quota| quota.unmet_guarantee_of(number));
        let required_by_others = required_headroom.saturating_sub(exempt_unmet);
        if required_by_others <= 0 {
            return None;
        }
        let headroom = self.headroom.get(number);
        Some(headroom.saturating_sub(required_by_others).max(0))
    }
}

impl Quota {
    fn new(role: &RoleView, names: &ScalarNames<'_>) -> Self {
        let n_scalars = names.zero().iter().count();
        let mut limits = vec![None; n_scalars];
        for (name, limit) in &role.limits {
            if let Some(number) = names.number(name) {
                limits[number] = Some(limit.0);
            }
        }
        Self {
            guarantees: names.amounts_from_quantities(&role.guarantees),
            limits,
            consumed: names.zero(),
        }
    }

    /// The amount of a scalar that is left below its limit; `None` if it has no limit.
    fn left_below_limit(&self, number: usize) -> Option<i64> {
        let limit = self.limits[number]?;
        Some(limit.saturating_sub(self.consumed.get(number)))
    }

    fn unmet_guarantee_of(&self, number: usize) -> i64 {
        self.guarantees
            .get(number)
            .saturating_sub(self.consumed.get(number))
            .max(0)
    }

    fn unmet_guarantee(&self) -> Amounts {
        self.guarantees.less(&self.consumed)
    }
}

/// Whether quotas can hold this resource back.
pub(crate) fn is_subject_to_quota(entry: &Resource) -> bool {
    entry.key.reservations.is_empty()
        && !entry.key.revocable
        && !entry.key.shared
        && entry.value.as_scalar().is_some()
}

/// Narrows a budget to what limits leave.
fn narrow_to_limits(budget: &mut Budget, limits: &Budget, consumed: &Amounts) {
    for (number, limit) in limits.iter().enumerate() {
        if let Some(limit) = limit {
            let left = limit.saturating_sub(consumed.get(number)).max(0);
            let narrow = budget[number].map_or(left, |already| already.min(left));
            budget[number] = Some(narrow);
        }
    }
}

/// Returns as much of the scalars as the budget allows, and deducts it from the budget.
fn take_within_budget(
    scalars: &Resources,
    names: &ScalarNames<'_>,
    budget: &mut Budget,
) -> Resources {
    scalars
        .entries()
        .iter()
        .filter_map(|entry| {
            let amount = entry.value.as_scalar()?;
            let left = names
                .number(&entry.key.name)
                .and_then(|number| budget[number].as_mut());
            let Some(left) = left else {
                return Some(entry.clone());
            };
            Some(take_up_to(entry, amount, left))
        })
        .collect()
}

/// Shrinks an entry of size `amount` to at most `left`, and deducts the result from `left`. An indivisible disk is
/// taken whole or not at all.
fn take_up_to(entry: &Resource, amount: Milli, left: &mut i64) -> Resource {
    let mut taken = entry.clone();
    if entry.key.is_indivisible() {
        let fitting = u32::try_from(*left / amount.0.max(1)).unwrap_or(u32::MAX);
        taken.copies = entry.copies.min(fitting);
        *left -= amount.0 * i64::from(taken.copies);
    } else {
        let part = amount.0.min(*left);
        taken.value = Value::Scalar(Milli(part));
        *left -= part;
    }
    taken
}

#[cfg(test)]
mod tests {
    use regency_resources::{DiskInfo, DiskSource, DiskSourceKind, ResourceKey, parse};

    use super::*;

    #[test]
    fn shrinking_divides_what_is_divisible_only() {
        let mount: Resources = [(
            ResourceKey {
                disk: Some(Box::new(DiskInfo {
                    source: Some(DiskSource {
                        kind: DiskSourceKind::Mount,
                        root: Some("/mnt/a".to_owned()),
                        id: None,
                        profile: None,
                        vendor: None,
                        metadata: Vec::new(),
                    }),
                    ..DiskInfo::default()
                })),
                ..ResourceKey::new("disk")
            },
            Value::units(100),
        )]
        .into_iter()
        .collect();
        let text = |text| parse::resources(text, "*").unwrap();
        let all = text("cpus:8;disk:50;mem:64") + &mount;
        let mut names = ScalarNames::default();
        for name in ["cpus", "disk", "mem"] {
            names.register(name);
        }
        // The plain disk comes before the mount in canonical order.
        let mut budget = vec![Some(2500), Some(120_000), None];
        assert_eq!(
            take_within_budget(&all, &names, &mut budget),
            text("cpus:2.5;disk:50;mem:64")
        );
        assert_eq!(budget, [Some(0), Some(70_000), None]);
        let mut budget = vec![Some(0), Some(150_000), None];
        assert_eq!(
            take_within_budget(&all, &names, &mut budget),
            text("disk:50;mem:64") + &mount
        );
    }
}
