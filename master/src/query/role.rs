//! Resource totals of each role, including its descendants: allocated, offered and reserved.

use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities, Resources, Value, role};
use regency_state::is_charged;

use super::View;
use super::usage::uses_resources;

/// The totals of a role and the roles below it.
#[derive(Debug, Default)]
pub(crate) struct RoleTotals<'a> {
    /// Used by tasks and executors.
    pub(crate) allocated: Quantities,
    /// The part of `allocated` that counts against a quota in addition to `reserved`.
    pub(crate) allocated_unreserved: Quantities,
    /// In outstanding offers.
    pub(crate) offered: Quantities,
    /// Reserved on registered agents, used or not.
    pub(crate) reserved: Quantities,
    /// Frameworks that subscribe to this very role, in the order of their ids.
    pub(crate) frameworks: Vec<&'a str>,
}

impl RoleTotals<'_> {
    fn add_allocated(&mut self, resources: &Resources) {
        add_amounts(&mut self.allocated, resources);
        let unreserved = resources.filter(is_charged);
        add_amounts(&mut self.allocated_unreserved, &unreserved);
    }

    fn add_subrole(&mut self, child: &Self) {
        self.allocated.add_all(&child.allocated);
        self.allocated_unreserved
            .add_all(&child.allocated_unreserved);
        self.offered.add_all(&child.offered);
        self.reserved.add_all(&child.reserved);
    }
}

/// All roles that are known: because a framework subscribes to them, something is allocated,
/// offered or reserved, they have a quota or a weight, or they are above one of those.
pub(crate) fn totals<'a>(view: &View<'a>) -> BTreeMap<&'a str, RoleTotals<'a>> {
    let mut roles: BTreeMap<&'a str, RoleTotals<'a>> = BTreeMap::new();
    for framework in view.state.frameworks() {
        for name in &framework.spec.roles {
            let role = roles.entry(name).or_default();
            role.frameworks.push(framework.id.as_str());
        }
    }
    for task in view.state.tasks().filter(|task| uses_resources(task)) {
        let role = roles.entry(&task.role).or_default();
        role.add_allocated(&task.resources);
    }
    for agent in view.state.agents().filter(|agent| agent.is_registered()) {
        for executor in agent.executors.values() {
            let role = roles.entry(&executor.role).or_default();
            role.add_allocated(&executor.resources);
        }
    }
    for offer in view.state.offers() {
        add_amounts(
            &mut roles.entry(&offer.role).or_default().offered,
            &offer.resources,
        );
    }
    for agent in view.state.agents().filter(|agent| agent.is_registered()) {
        for entry in agent.total.entries() {
            if let Some(name) = entry.key.reserved_role() {
                let reservation = Resources::from(vec![entry.clone()]);
                add_amounts(&mut roles.entry(name).or_default().reserved, &reservation);
            }
        }
    }
    for config in view.state.role_configs() {
        roles.entry(&config.role).or_default();
    }
    add_to_ancestors(&mut roles);
    roles.retain(|name, _| !view.local.hidden_roles.contains(*name));
    roles
}

/// Adds each role's totals to its parent's, deepest roles first.
fn add_to_ancestors<'a>(roles: &mut BTreeMap<&'a str, RoleTotals<'a>>) {
    let mut names: Vec<&'a str> = roles
        .keys()
        .flat_map(|name| std::iter::once(*name).chain(role::ancestors(name)))
        .collect();
    names.sort_unstable_by_key(|name| (std::cmp::Reverse(name.matches('/').count()), *name));
    names.dedup();
    for name in names {
        let child = roles.remove(name).unwrap_or_default();
        if let Some(parent) = role::parent(name) {
            roles.entry(parent).or_default().add_subrole(&child);
        }
        roles.insert(name, child);
    }
}

/// Adds amounts by name. Ranges and sets count with their number of elements.
pub(crate) fn add_amounts(sum: &mut Quantities, resources: &Resources) {
    sum.add_resources(resources);
    for entry in resources.entries() {
        let count = match &entry.value {
            Value::Scalar(_) => continue,
            Value::Ranges(ranges) => i64::try_from(ranges.count()).unwrap_or(i64::MAX),
            Value::Set(set) => i64::try_from(set.iter().count()).unwrap_or(i64::MAX),
        };
        sum.add(&entry.key.name, Milli::from_units(count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity, resources};
    use regency_state::model::Capabilities;
    use regency_state::{Command, UpdateWeights};

    #[test]
    fn quantities_count_ports() {
        let mut sum = Quantities::new();
        add_amounts(&mut sum, &resources("cpus:2;ports:[31000-31001]"));
        add_amounts(&mut sum, &resources("ports:[31005-31005]"));
        assert_eq!(sum.get("cpus"), Milli::from_units(2));
        assert_eq!(sum.get("ports"), Milli::from_units(3));
    }

    #[test]
    fn a_role_includes_the_roles_below_it() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:8;cpus(ops):2;mem:64");
        let framework = cluster.subscribe("eng/web/blue", Capabilities::default());
        let task = (Cluster::task_info("t"), "cpus:2");
        cluster.launch(&framework, "eng/web/blue", &agent, vec![task]);
        cluster.offer(&framework, "eng/web/blue", &agent, "cpus:1;mem:32");
        cluster.ok(Command::UpdateWeights(UpdateWeights {
            weights: vec![("heavy".into(), Milli(2000))],
            only_if_none_set: false,
        }));
        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        let roles = totals(&view);
        let names: Vec<_> = roles.keys().copied().collect();
        assert_eq!(names, ["eng", "eng/web", "eng/web/blue", "heavy", "ops"]);
        for name in ["eng", "eng/web", "eng/web/blue"] {
            assert_eq!(
                roles[name].allocated.get("cpus"),
                Milli::from_units(2),
                "{name}"
            );
            assert_eq!(
                roles[name].offered.get("mem"),
                Milli::from_units(32),
                "{name}"
            );
        }
        assert_eq!(roles["eng/web/blue"].frameworks, [framework.as_str()]);
        assert!(roles["eng"].frameworks.is_empty());
        assert_eq!(roles["ops"].reserved.get("cpus"), Milli::from_units(2));
    }
}
