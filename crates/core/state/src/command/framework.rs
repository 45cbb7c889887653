//! Commands on frameworks: subscribe, update, disconnect, expire, tear down, revive, suppress.

use regency_types::{FrameworkId, OfferId, StreamId};

use crate::model::FrameworkSpec;

/// A framework subscribes, for the first time or again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscribeFramework {
    /// Its id when it has one.
    pub framework: Option<FrameworkId>,
    /// Its description.
    pub spec: FrameworkSpec,
    /// Roles for which it wants no offers.
    pub suppressed: Vec<String>,
    /// Identity of this subscription.
    pub stream: StreamId,
    /// If the framework changes its description: its outstanding offers that fit the new one, as the leader sees it.
    /// All others are rescinded.
    pub offers_to_keep: Option<Vec<OfferId>>,
}

/// A subscribed framework changes its description (UPDATE_FRAMEWORK).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateFramework {
    /// The framework.
    pub framework: FrameworkId,
    /// Its new description. User, principal and checkpointing must not change.
    pub spec: FrameworkSpec,
    /// Roles for which it wants no offers.
    pub suppressed: Vec<String>,
    /// The outstanding offers that the leader considers to fit the new description. All others are rescinded.
    pub offers_to_keep: Vec<OfferId>,
}

/// A leader with a quorum saw the framework's stream end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrameworkDisconnected {
    /// The framework.
    pub framework: FrameworkId,
    /// The subscription that ended.
    pub stream: StreamId,
}

/// The failover timeout of a disconnected framework ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireFramework {
    /// The framework.
    pub framework: FrameworkId,
}

/// The framework, or an operator, ends the framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TeardownFramework {
    /// The framework.
    pub framework: FrameworkId,
}

/// A framework wants offers again: its filters go, its roles are no longer suppressed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReviveOffers {
    /// The framework.
    pub framework: FrameworkId,
    /// The roles; empty means all of the framework's roles.
    pub roles: Vec<String>,
}

/// A framework wants no offers for now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuppressOffers {
    /// The framework.
    pub framework: FrameworkId,
    /// The roles; empty means all of the framework's roles.
    pub roles: Vec<String>,
}
