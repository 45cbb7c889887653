//! The result of checking an invariant.

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {what}")]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    /// A violation of this invariant.
    #[must_use]
    pub fn new(invariant: &'static str, what: impl Into<String>) -> Self {
        Self {
            invariant,
            what: what.into(),
        }
    }
}

/// The result of a check.
pub type CheckResult<T = ()> = Result<T, Violation>;
