//! The names of pools and of the owners of claims. The state and the API have both as text.

use std::borrow::Borrow;
use std::fmt;

use regency_resources::role;
use regency_state::model::Claim;

use super::Claimant;

/// The name of a pool: a top-level role, never one below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PoolName<'a>(&'a str);

impl<'a> PoolName<'a> {
    /// The pool that a role belongs to.
    pub(crate) fn from_role(role: &'a str) -> Self {
        Self(role::top(role))
    }

    pub(crate) const fn as_str(self) -> &'a str {
        self.0
    }
}

impl Borrow<str> for PoolName<'_> {
    fn borrow(&self) -> &str {
        self.0
    }
}

impl fmt::Display for PoolName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The key of a claim in the state: the text of a [`Claimant`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClaimOwner(String);

impl ClaimOwner {
    pub(super) fn new(claimant: &Claimant) -> Self {
        Self(claimant.to_string())
    }

    pub(super) fn from_claim(claim: &Claim) -> Self {
        Self(claim.owner.clone())
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}
