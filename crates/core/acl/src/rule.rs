//! Evaluation of ACLs, as in `src/authorizer/local/authorizer.cpp` of Mesos: the first entry that matches principal and
//! object decides, and allows unless one of its two sides is `NONE`.
//!
//! Each action, such as running tasks, has a list of *entries*. An entry has two sides, each an
//! *entity*: the principals who ask, and the objects (roles, users and so on) that they act on.
//! A *peer* is another cluster, whose callers have principals of the form `CLUSTER:NAME`.

use std::collections::{BTreeMap, BTreeSet};

use crate::action::Action;

/// The content of an ACL file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acls {
    /// The decision where no entry matches.
    pub(crate) permissive: bool,
    pub(crate) lists: BTreeMap<Action, Vec<Entry>>,
    /// The callers of these clusters, `CLUSTER:NAME`, are allowed only what an entry grants them by name.
    pub(crate) peer_clusters: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) principals: Entity,
    pub(crate) objects: Entity,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Entity {
    /// Matches everything, and allows.
    Any,
    /// Matches everything, and denies.
    None,
    /// Matches and allows these.
    Some {
        names: BTreeSet<String>,
        /// Roles with a slash at the end, for all roles below them.
        parents: BTreeSet<String>,
    },
}

impl Entity {
    fn matches(&self, requested: Option<&str>) -> bool {
        match self {
            Self::Any | Self::None => true,
            Self::Some { names, parents } => {
                requested.is_some_and(|name| names.contains(name) || is_below(name, parents))
            }
        }
    }

    /// Whether it matches all that `other` does.
    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Any | Self::None, _) => true,
            (Self::Some { parents: own, .. }, Self::Some { names, parents }) => {
                names.iter().all(|name| self.matches(Some(name)))
                    && parents.iter().all(|parent| is_below(parent, own))
            }
            (Self::Some { .. }, _) => false,
        }
    }
}

fn is_below(role: &str, parents: &BTreeSet<String>) -> bool {
    role.match_indices('/')
        .any(|(slash, _)| parents.contains(&role[..=slash]))
}

impl Entry {
    fn allows(&self) -> bool {
        self.principals != Entity::None && self.objects != Entity::None
    }

    /// Whether it matches every request that `other` matches.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.principals.covers(&other.principals) && self.objects.covers(&other.objects)
    }
}

impl Acls {
    /// Whether the principal may do this to the object. No entry with values matches a caller without a principal,
    /// or a request without an object.
    #[must_use]
    pub fn allows(&self, principal: Option<&str>, action: Action, object: Option<&str>) -> bool {
        // Managing tokens is never allowed by default: a token can name any principal, and the
        // author of a permissive file that predates tokens did not mean to allow that.
        let needs_entry =
            (action, object) == (Action::AdministerCluster, Some(crate::operation::TOKENS));
        let deciding_entry = self
            .entries_for(principal, action)
            .find(|entry| entry.objects.matches(object));
        match deciding_entry {
            Some(entry) => entry.allows(),
            None => self.allows_by_default(principal, action) && !needs_entry,
        }
    }

    /// Whether the principal certainly may do this to every object, so that a view need not be filtered.
    #[must_use]
    pub fn allows_all(&self, principal: Option<&str>, action: Action) -> bool {
        // The first entry that denies something or allows everything decides.
        self.entries_for(principal, action)
            .find(|entry| !entry.allows() || entry.objects == Entity::Any)
            .map_or(self.allows_by_default(principal, action), Entry::allows)
    }

    /// Whether there may be an object to which the principal may do this.
    #[must_use]
    pub fn allows_any(&self, principal: Option<&str>, action: Action) -> bool {
        // The first entry that allows something or denies everything decides.
        self.entries_for(principal, action)
            .find(|entry| entry.allows() || !matches!(entry.objects, Entity::Some { .. }))
            .map_or(self.allows_by_default(principal, action), Entry::allows)
    }

    /// Whether any entry lists this principal by its name.
    #[must_use]
    pub fn names_principal(&self, principal: &str) -> bool {
        let mut entries = self.lists.values().flatten();
        entries.any(|entry| matches!(&entry.principals, Entity::Some { names, .. } if names.contains(principal)))
    }

    /// The decision where no entry matches. Endpoints always need an entry, because the author of a
    /// permissive file that hides tasks did not mean to show their endpoints.
    fn allows_by_default(&self, principal: Option<&str>, action: Action) -> bool {
        self.permissive && action != Action::ViewEndpoints && !self.is_from_peer_cluster(principal)
    }

    /// Excludes the callers of these clusters from `ANY` and `permissive`.
    pub fn set_peer_clusters(&mut self, names: BTreeSet<String>) {
        self.peer_clusters = names;
    }

    fn is_from_peer_cluster(&self, principal: Option<&str>) -> bool {
        principal
            .and_then(|name| name.split_once(':'))
            .is_some_and(|(cluster, _)| self.peer_clusters.contains(cluster))
    }

    /// The entries of an action's list that apply to this principal, in order.
    fn entries_for(&self, principal: Option<&str>, action: Action) -> impl Iterator<Item = &Entry> {
        let entries = self.lists.get(&action).into_iter().flatten();
        let is_from_peer_cluster = self.is_from_peer_cluster(principal);
        // A peer's caller gets nothing that is granted to `ANY`, but denials to `ANY` apply to it.
        let is_skipped = move |entry: &Entry| {
            is_from_peer_cluster && entry.principals == Entity::Any && entry.allows()
        };
        entries.filter(move |entry| entry.principals.matches(principal) && !is_skipped(entry))
    }
}
