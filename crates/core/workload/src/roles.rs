//! Role management of a built-in framework: it subscribes to the roles of its workloads, and suppresses offers in those
//! that need none.

use std::collections::BTreeSet;

use regency_state::model::Framework;

use crate::Call;

/// The UPDATE_FRAMEWORK, REVIVE and SUPPRESS calls that subscribe the framework to `roles`, with
/// offers only in `roles_with_demand`.
#[must_use]
pub fn calls(
    framework: &Framework,
    roles: &BTreeSet<&String>,
    roles_with_demand: &BTreeSet<&String>,
) -> Vec<Call> {
    // Without any workload the framework keeps its roles, and they are suppressed below.
    let have_roles_changed = !roles.iter().copied().eq(&framework.spec.roles);
    if !roles.is_empty() && have_roles_changed {
        return vec![Call::SetRoles {
            suppressed: roles
                .difference(roles_with_demand)
                .copied()
                .cloned()
                .collect(),
            roles: roles.iter().copied().cloned().collect(),
        }];
    }
    let mut revive = Vec::new();
    let mut suppress = Vec::new();
    for role in &framework.spec.roles {
        let has_demand = roles_with_demand.contains(role);
        let is_suppressed = framework.suppressed.contains(role);
        if has_demand && is_suppressed {
            revive.push(role.clone());
        } else if !has_demand && !is_suppressed {
            suppress.push(role.clone());
        }
    }
    // With an empty list, either call would apply to all roles.
    let mut calls = Vec::new();
    if !revive.is_empty() {
        calls.push(Call::Revive(revive));
    }
    if !suppress.is_empty() {
        calls.push(Call::Suppress(suppress));
    }
    calls
}
