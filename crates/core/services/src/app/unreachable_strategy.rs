//! The field `unreachableStrategy` of an app: the times after which an instance on an unreachable agent is replaced.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::App;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(
    rename_all = "lowercase",
    expecting = "expected \"disabled\", or inactiveAfterSeconds and expungeAfterSeconds as whole numbers"
)]
pub(crate) enum UnreachableStrategy {
    Disabled,
    #[serde(untagged)]
    After(UnreachableTimeouts),
}

/// The times after which an unreachable instance is replaced and expunged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct UnreachableTimeouts {
    /// The time until an unreachable instance is replaced.
    pub(crate) inactive_after_seconds: u32,
    /// The time until it is no longer listed.
    pub(crate) expunge_after_seconds: u32,
}

impl App {
    /// Returns the timeouts for replacing unreachable instances; `None` for never. The instance of a single-instance
    /// app may still be running, so it is not replaced unless the app sets its own timeouts. With an external volume it
    /// never is: drivers take a volume from a host that still writes to it (rexray issue 659).
    pub(crate) fn unreachable_timeouts(&self) -> Option<UnreachableTimeouts> {
        let UnreachableStrategy::After(timeouts) = self.unreachable_strategy else {
            return None;
        };
        let waits = self.is_single_instance() && !self.has_own_unreachable_timeouts();
        (!waits && !self.has_external_volumes()).then_some(timeouts)
    }

    pub(crate) fn has_own_unreachable_timeouts(&self) -> bool {
        matches!(self.unreachable_strategy, UnreachableStrategy::After(it) if it != UnreachableTimeouts::default())
    }

    /// Whether its only instance is not replaced while its agent is unreachable.
    pub(crate) fn waits_for_unreachable(&self) -> bool {
        self.is_single_instance() && self.unreachable_timeouts().is_none()
    }
}
