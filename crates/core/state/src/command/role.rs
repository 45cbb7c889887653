//! Commands on the quotas, weights and pool policies of roles.

use regency_resources::{Milli, Quantities};

use crate::model::{Quota, RoleConfig};

/// The quota that an operator wants a role to have; an empty one takes it away.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaConfig {
    /// The role.
    pub role: String,
    /// The quota.
    pub quota: Quota,
}

/// Sets the quotas of several roles atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateQuota {
    /// Each role at most once.
    pub configs: Vec<QuotaConfig>,
    /// Whether to skip the checks of the cluster's capacity and of the roles' consumption.
    pub force: bool,
}

/// Sets the quota of a role that has no quota yet (Mesos' older SET_QUOTA call).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetQuota {
    /// The role.
    pub role: String,
    /// The role's guarantee, which is also its limit.
    pub guarantee: Quantities,
    /// Whether to skip the check of the cluster's capacity.
    pub force: bool,
}

/// An operator takes the quota of a role away.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveQuota {
    /// The role.
    pub role: String,
}

/// Sets the weights of roles, at an operator's request or from the flags that the leader was started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateWeights {
    /// Roles and their weights; of a role named twice, the last counts.
    pub weights: Vec<(String, Milli)>,
    /// Whether the command is ignored if any role has a weight already.
    pub only_if_none_set: bool,
}

/// An operator replaces the quota, weight and policy of a top-level role together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatePool {
    /// The configuration that the operator read. The command is refused if the role has another one by now.
    pub before: RoleConfig,
    /// The new configuration of the same role; an empty one removes the pool. Its limits may be below its consumption.
    pub after: RoleConfig,
    /// Whether higher guarantees may exceed the cluster's capacity.
    pub force: bool,
}
