//! The conditions that can block offers to a framework, and the change of a cluster view that removes each.
//!
//! An explanation removes blockers from a copy of the view, and runs the allocator to see whether an offer results.

use regency_resources::role;
use regency_types::FrameworkId;

use crate::view::{AgentCapabilities, ClusterView, FrameworkRole, FrameworkView, OfferPlan};

/// A framework in one of its roles, by their positions in a view.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExplainedRole {
    framework: usize,
    role: usize,
}

/// A condition that can block offers. Ordered from the most permanent to the most transient, which is the order in
/// which several that block a framework together are reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Blocker {
    /// The framework's minimum offer size.
    TooLarge,
    /// Agents are excluded by its offer constraints, or because its offers of them have just expired.
    Excluded,
    /// It lacks the capability for agents with GPUs.
    Gpus,
    /// It lacks the capability for agents in other regions.
    OtherRegion,
    /// It or the agents lack another capability.
    Capabilities,
    /// Resources are reserved for other roles.
    Reserved,
    /// Agents are not offered at all, for example because they are drained.
    OutOfUse,
    /// Its decline filters.
    Declined,
    /// The quota limit of its top-level role.
    Limit,
    /// Resources are held back for the guarantees of other roles.
    Guarantees,
    /// Resources are kept for a waiting run or app.
    Claimed,
    /// Resources are in outstanding offers.
    HeldByOthers,
    /// Tasks and executors use the resources.
    InUse,
}

impl Blocker {
    /// The order in which an explanation tries to remove them, which differs from the order of reporting: those that
    /// are [about suitable agents](Self::is_about_suitable_agents) come first.
    pub(super) const ALL: [Self; 13] = [
        Self::Declined,
        Self::Limit,
        Self::Guarantees,
        Self::Claimed,
        Self::HeldByOthers,
        Self::InUse,
        Self::TooLarge,
        Self::Excluded,
        Self::Gpus,
        Self::OtherRegion,
        Self::Capabilities,
        Self::OutOfUse,
        Self::Reserved,
    ];

    /// Whether it withholds resources on agents that the framework could otherwise use. Of these, only the first whose
    /// removal yields an offer is reported: if the framework has declined an agent, it does not help to learn that
    /// tasks use a part of that agent.
    pub(super) fn is_about_suitable_agents(self) -> bool {
        matches!(
            self,
            Self::Declined
                | Self::Limit
                | Self::Guarantees
                | Self::Claimed
                | Self::HeldByOthers
                | Self::InUse
                | Self::TooLarge
        )
    }

    /// Removes the blocker from the view. `offers` are the outstanding ones.
    pub(super) fn remove_from(
        self,
        view: &mut ClusterView,
        explained: ExplainedRole,
        offers: &[OfferPlan],
    ) {
        let framework = &mut view.frameworks[explained.framework];
        let role = &mut framework.roles[explained.role];
        let capabilities = &mut framework.capabilities;
        match self {
            Self::Declined => framework.filters.clear(),
            Self::Excluded => role.excluded_agents.clear(),
            // An empty list lets every offer pass; `None` would select the cluster's minimum.
            Self::TooLarge => role.min_allocatable = Some(Vec::new()),
            Self::Gpus => capabilities.gpu_resources = true,
            Self::OtherRegion => capabilities.region_aware = true,
            Self::Capabilities => {
                capabilities.revocable_resources = true;
                capabilities.shared_resources = true;
                capabilities.reservation_refinement = true;
                for agent in &mut view.agents {
                    agent.capabilities = AgentCapabilities::default();
                }
            }
            Self::Limit => {
                let top = role::top(&role.role);
                for role in view.roles.iter_mut().filter(|it| it.role == top) {
                    role.limits.clear();
                }
            }
            Self::Guarantees => {
                let top = role::top(&role.role);
                for role in view.roles.iter_mut().filter(|it| it.role != top) {
                    role.guarantees = regency_resources::Quantities::new();
                }
            }
            Self::Claimed => {
                for agent in &mut view.agents {
                    agent.available += &std::mem::take(&mut agent.claimed);
                }
            }
            Self::HeldByOthers => {
                for agent in view.agents.iter_mut().filter(|agent| agent.may_be_offered) {
                    for offer in offers.iter().filter(|offer| offer.agent == agent.id) {
                        agent.available += &offer.resources.non_shared();
                    }
                }
            }
            Self::InUse => {
                for agent in view.agents.iter_mut().filter(|agent| agent.may_be_offered) {
                    agent.available = agent.total.clone();
                }
            }
            Self::OutOfUse => {
                for agent in view.agents.iter_mut().filter(|agent| !agent.may_be_offered) {
                    agent.may_be_offered = true;
                    agent.available = agent.total.clone();
                }
            }
            Self::Reserved => {
                for agent in &mut view.agents {
                    agent.available = agent.available.to_unreserved();
                }
            }
        }
    }
}

impl ExplainedRole {
    pub(super) fn find(view: &ClusterView, framework: &FrameworkId, role: &str) -> Option<Self> {
        let mut frameworks = view.frameworks.iter();
        let framework = frameworks.position(|it| it.id == *framework)?;
        let mut roles = view.frameworks[framework].roles.iter();
        let role = roles.position(|it| it.role == role)?;
        Some(Self { framework, role })
    }

    pub(super) fn framework(self, view: &ClusterView) -> &FrameworkView {
        &view.frameworks[self.framework]
    }

    pub(super) fn role(self, view: &ClusterView) -> &FrameworkRole {
        &self.framework(view).roles[self.role]
    }

    pub(super) fn is_recipient(self, view: &ClusterView, plan: &OfferPlan) -> bool {
        plan.framework == self.framework(view).id && plan.role == self.role(view).role
    }

    /// Returns a copy of the view in which only this framework wants offers, and only in this role. All existing
    /// allocations still count.
    pub(super) fn without_competitors(self, view: &ClusterView) -> ClusterView {
        let allocation_only = |role: &FrameworkRole| FrameworkRole {
            active: false,
            allocated: role.allocated.clone(),
            charged: role.charged.clone(),
            allocations: role.allocations,
            ..FrameworkRole::new(&role.role)
        };
        let mut frameworks: Vec<FrameworkView> = view
            .frameworks
            .iter()
            .map(|framework| FrameworkView {
                active: false,
                roles: framework.roles.iter().map(allocation_only).collect(),
                ..FrameworkView::new(framework.id.clone(), [])
            })
            .collect();
        let own = &mut frameworks[self.framework];
        let original = self.framework(view);
        own.active = original.active;
        own.capabilities = original.capabilities;
        let filters = original.filters.iter();
        let in_role = filters.filter(|filter| filter.role == self.role(view).role);
        own.filters = in_role.cloned().collect();
        own.roles[self.role] = self.role(view).clone();
        ClusterView {
            agents: view.agents.clone(),
            frameworks,
            roles: view.roles.clone(),
        }
    }
}
