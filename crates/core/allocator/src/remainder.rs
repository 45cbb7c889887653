//! The resources of one agent that are still unallocated during one run of the allocator, by reservation.

use regency_resources::{Resources, Shortage, role};

use crate::quota;

/// The available resources of one agent, less what this run has given away.
#[derive(Debug, Clone)]
pub(crate) struct Remainder {
    all: Resources,
    unreserved: Resources,
    /// Roles that something of it is reserved for, each once.
    reserved_roles: Vec<String>,
    /// Whether it has an unreserved scalar that quotas do not apply to.
    has_quota_exempt_scalar: bool,
}

impl Remainder {
    pub(crate) fn new(all: Resources) -> Self {
        let mut reserved_roles: Vec<String> = all
            .entries()
            .iter()
            .filter_map(|entry| entry.key.reserved_role())
            .map(str::to_owned)
            .collect();
        reserved_roles.sort_unstable();
        reserved_roles.dedup();
        Self {
            has_quota_exempt_scalar: all.entries().iter().any(|entry| {
                entry.key.reservations.is_empty()
                    && entry.value.as_scalar().is_some()
                    && !quota::is_subject_to_quota(entry)
            }),
            unreserved: all.unreserved(),
            reserved_roles,
            all,
        }
    }

    pub(crate) fn all(&self) -> &Resources {
        &self.all
    }

    pub(crate) fn unreserved(&self) -> &Resources {
        &self.unreserved
    }

    pub(crate) fn reserved_roles(&self) -> impl Iterator<Item = &str> {
        self.reserved_roles.iter().map(String::as_str)
    }

    /// Whether `role` can use a resource here that quotas do not restrict.
    pub(crate) fn has_quota_exempt_resources_for(&self, role: &str) -> bool {
        self.has_quota_exempt_scalar || self.is_reserved_for(role)
    }

    /// Whether the agent has an unreserved scalar that quotas do not apply to.
    pub(crate) fn has_quota_exempt_scalar(&self) -> bool {
        self.has_quota_exempt_scalar
    }

    fn is_reserved_for(&self, name: &str) -> bool {
        self.reserved_roles().any(|r| role::is_within(name, r))
    }

    /// Returns the remaining resources that the role may use.
    pub(crate) fn for_role(&self, name: &str) -> Resources {
        // Most agents have no reservations and most roles none on this agent: no copying for them.
        if self.is_reserved_for(name) {
            self.all.allocatable_to(name)
        } else {
            self.unreserved.clone()
        }
    }

    /// Takes an offer out. A shared resource goes with it: it is offered once in a run.
    pub(crate) fn subtract(&mut self, offer: &Resources) -> Result<(), Shortage> {
        *self = Self::new(self.all.checked_sub(offer)?);
        Ok(())
    }
}
