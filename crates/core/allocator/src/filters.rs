//! Offer filters of the allocator: capabilities, GPUs, regions, and minimum offer size.
//!
//! Each filter is a reason not to make an offer. A *minimum* is a list of alternatives, such as "0.01 cpus, or 32
//! MB of memory", of which an offer must contain one.

use regency_resources::{Quantities, Resources};

use crate::view::{AgentView, FrameworkCapabilities, FrameworkView, Options};

/// The properties of an agent that restrict which frameworks may get offers from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AgentTraits {
    is_only_for_gpu_frameworks: bool,
    /// Whether the agent is in another region than the masters.
    remote: bool,
    /// Whether the agent supports frameworks with several roles.
    multi_role: bool,
    /// Whether the agent supports nested roles, such as `eng/web`.
    hierarchical_role: bool,
}

impl AgentTraits {
    pub(crate) fn new(agent: &AgentView, options: &Options) -> Self {
        Self {
            is_only_for_gpu_frameworks: options.filter_gpu_resources
                && agent.total.scalar("gpus").0 > 0,
            remote: agent.remote,
            multi_role: agent.capabilities.multi_role,
            hierarchical_role: agent.capabilities.hierarchical_role,
        }
    }

    /// Whether any of the frameworks could get an offer from the agent. Conditions on the role are checked later.
    pub(crate) fn suit_any(&self, frameworks: &[FrameworkCapabilities]) -> bool {
        frameworks
            .iter()
            .any(|framework| self.suit_framework(framework))
    }

    /// Whether a framework with these capabilities may get an offer from the agent in this role.
    pub(crate) fn suit(&self, framework: &FrameworkCapabilities, role: &str) -> bool {
        self.suit_framework(framework) && self.supports_role(role)
    }

    fn suit_framework(&self, framework: &FrameworkCapabilities) -> bool {
        // As in Mesos, all of an agent with GPUs is withheld. Otherwise frameworks that use no GPUs would fill it.
        let is_kept_for_gpus = self.is_only_for_gpu_frameworks && !framework.gpu_resources;
        let is_out_of_region = self.remote && !framework.region_aware;
        let lacks_multi_role = framework.multi_role && !self.multi_role;
        !is_kept_for_gpus && !is_out_of_region && !lacks_multi_role
    }

    fn supports_role(&self, role: &str) -> bool {
        self.hierarchical_role || !role.contains('/')
    }
}

/// The part of the resources that a framework with these capabilities can take.
pub(crate) fn usable_resources(
    resources: &Resources,
    framework: &FrameworkCapabilities,
) -> Resources {
    resources.filter(|entry| {
        let key = &entry.key;
        let is_refined = key.reservations.len() > 1;
        let lacks_capability = (key.revocable && !framework.revocable_resources)
            || (key.shared && !framework.shared_resources)
            || (is_refined && !framework.reservation_refinement);
        !lacks_capability
    })
}

/// Whether the capabilities of the agent and the framework allow an offer of all these resources in this role.
#[must_use]
pub fn suits(
    agent: &AgentView,
    role: &str,
    resources: &Resources,
    framework: &FrameworkCapabilities,
    options: &Options,
) -> bool {
    AgentTraits::new(agent, options).suit(framework, role)
        && usable_resources(resources, framework) == *resources
}

/// Whether the resources contain one of the alternatives of a minimum. An empty list sets no minimum.
pub(crate) fn meets_minimum(resources: &Resources, alternatives: &[Quantities]) -> bool {
    let is_met = |alternative: &Quantities| {
        alternative
            .iter()
            .all(|(name, amount)| resources.scalar(name) >= amount)
    };
    alternatives.is_empty() || alternatives.iter().any(is_met)
}

/// Joins the alternatives of the cluster's minimum and of those that frameworks set for their roles. Resources that
/// do not meet the result are too little for every framework, so none needs to be tried.
pub(crate) fn loosest_minimum(options: &Options, frameworks: &[FrameworkView]) -> Vec<Quantities> {
    let mut loosest = options.min_allocatable.clone();
    let roles = frameworks.iter().flat_map(|framework| &framework.roles);
    for role_minimum in roles.filter_map(|role| role.min_allocatable.as_ref()) {
        // An empty list allows any size, and nothing is looser than that.
        if role_minimum.is_empty() || loosest.is_empty() {
            return Vec::new();
        }
        for alternative in role_minimum {
            if !loosest.contains(alternative) {
                loosest.push(alternative.clone());
            }
        }
    }
    loosest
}

#[cfg(test)]
mod tests {
    use regency_resources::{Reservation, ResourceKey, Value, parse};

    use super::*;

    #[test]
    fn what_a_framework_cannot_take_is_stripped() {
        let plain = parse::resources("cpus:1;mem(a):2", "*").unwrap();
        let refined = parse::resources("cpus(a):4", "*")
            .unwrap()
            .push_reservation(&Reservation::dynamic("a/b", None));
        let revocable: Resources = [(
            ResourceKey {
                revocable: true,
                ..ResourceKey::new("cpus")
            },
            Value::units(8),
        )]
        .into_iter()
        .collect();
        let shared: Resources = [(
            ResourceKey {
                shared: true,
                ..ResourceKey::statically_reserved("disk", "a")
            },
            Value::units(16),
        )]
        .into_iter()
        .collect();
        let all = &(&plain + &refined) + &(&revocable + &shared);
        let none = FrameworkCapabilities::default();
        assert_eq!(usable_resources(&all, &none), plain);
        for (capabilities, more) in [
            (
                FrameworkCapabilities {
                    reservation_refinement: true,
                    ..none
                },
                &refined,
            ),
            (
                FrameworkCapabilities {
                    revocable_resources: true,
                    ..none
                },
                &revocable,
            ),
            (
                FrameworkCapabilities {
                    shared_resources: true,
                    ..none
                },
                &shared,
            ),
        ] {
            assert_eq!(usable_resources(&all, &capabilities), &plain + more);
        }
    }

    #[test]
    fn one_of_the_minimums_is_enough() {
        let sets = parse::quantity_sets("cpus:1;mem:10|mem:100").unwrap();
        for (text, enough) in [
            ("cpus:1;mem:10", true),
            ("mem:100", true),
            ("cpus(a):0.5;cpus:0.5;mem:10", true),
            ("cpus:9;mem:9", false),
            ("disk:1000", false),
        ] {
            assert_eq!(
                meets_minimum(&parse::resources(text, "*").unwrap(), &sets),
                enough,
                "{text}"
            );
        }
        assert!(meets_minimum(&Resources::empty(), &[]));
    }
}
