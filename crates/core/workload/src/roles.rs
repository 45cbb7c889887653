//! Role management of a built-in framework: it subscribes to the roles of its workloads, and suppresses offers in those
//! that need none.

use std::collections::BTreeSet;

use regency_state::model::Framework;

use crate::Call;

/// The UPDATE_FRAMEWORK, REVIVE and SUPPRESS calls that are due. Of all `roles`, the `needy` ones want offers.
#[must_use]
pub fn calls(
    framework: &Framework,
    roles: &BTreeSet<&String>,
    needy: &BTreeSet<&String>,
) -> Vec<Call> {
    if !roles.is_empty() && !roles.iter().copied().eq(&framework.spec.roles) {
        return vec![Call::SetRoles {
            suppressed: roles.difference(needy).copied().cloned().collect(),
            roles: roles.iter().copied().cloned().collect(),
        }];
    }
    let (mut revive, mut suppress) = (Vec::new(), Vec::new());
    for role in &framework.spec.roles {
        match (needy.contains(role), framework.suppressed.contains(role)) {
            (true, true) => revive.push(role.clone()),
            (false, false) => suppress.push(role.clone()),
            _ => {}
        }
    }
    // Without roles, either call would mean all of them.
    let revive = (!revive.is_empty()).then_some(Call::Revive(revive));
    let suppress = (!suppress.is_empty()).then_some(Call::Suppress(suppress));
    revive.into_iter().chain(suppress).collect()
}
