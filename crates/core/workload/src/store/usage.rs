//! The use of a shared limit by principal, and the rules that keep one principal from taking all of it.
//!
//! Each stored document counts for an *owner*, the principal that wrote it. As a store fills up, owners first lose
//! their *history*, such as old versions and finished runs, and later their writes are refused.
//!
//! For a store of documents with a size of 1000 bytes and a *reserve* of 250 more for all but its largest user:
//!
//! | total use | rule |
//! |---|---|
//! | above 750 | the store is *tight*: owners above an equal share of 750 lose history |
//! | above 1000 | the largest user may write no more |
//! | above 1062 (7/8 of the size, and 3/4 of the reserve) | all owners lose history |
//! | above 1250 | nobody may write more |
//!
//! The table assumes that a write may fill the whole size. The caller of `is_admitted` can pass a lower `limit`, to
//! keep room for more important writes. Requests for apps and jobs pass 30/32 of the size, so in this example the
//! largest user stops at about 940 bytes, and all others 250 bytes later.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use regency_state::model::Document;

use super::{Capacity, RESERVE_DIVISOR, StoreSize};

/// Most users that a message names.
const USERS_NAMED_MAX: usize = 3;

/// The principal that something counts for. Callers without one, and the masters themselves, are one owner.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(Option<Arc<str>>);

impl Owner {
    /// The owner of what a principal writes or opens.
    #[must_use]
    pub fn new(principal: Option<&str>) -> Self {
        Self(principal.map(Arc::from))
    }

    /// The owner of a document, if there is one.
    #[must_use]
    pub fn from_document(document: Option<&Arc<Document>>) -> Self {
        Self::new(document.and_then(|it| it.principal.as_deref()))
    }

    /// Its principal.
    #[must_use]
    pub fn principal(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.principal().unwrap_or("(no principal)"))
    }
}

/// The use of one store. `clone` costs O(1).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreUsage {
    total: StoreSize,
    by_owner: OrdMap<Owner, StoreSize>,
}

impl StoreUsage {
    /// Charges an owner.
    pub fn add(&mut self, owner: Owner, size: StoreSize) {
        self.change(owner, |used| used + size);
    }

    /// Takes back what [`Self::add`] has charged.
    pub fn subtract(&mut self, owner: Owner, size: StoreSize) {
        self.change(owner, |used| used - size);
    }

    /// Takes back the charge for the old version of a document, and charges the owner of the new one.
    pub fn replace(&mut self, before: Option<&Arc<Document>>, after: Option<&Arc<Document>>) {
        if let Some(document) = before {
            self.subtract(
                Owner::from_document(before),
                StoreSize::new(1, document.bytes()),
            );
        }
        if let Some(document) = after {
            self.add(
                Owner::from_document(after),
                StoreSize::new(1, document.bytes()),
            );
        }
    }

    fn change(&mut self, owner: Owner, change: impl Fn(StoreSize) -> StoreSize) {
        self.total = change(self.total);
        let used = change(self.used_by(&owner));
        if used.documents == 0 {
            self.by_owner.remove(&owner);
        } else {
            self.by_owner.insert(owner, used);
        }
    }

    /// The use of all owners.
    #[must_use]
    pub fn total(&self) -> StoreSize {
        self.total
    }

    fn used_by(&self, owner: &Owner) -> StoreSize {
        self.by_owner.get(owner).copied().unwrap_or_default()
    }

    /// Whether a write of `owner` may lead to this usage. Any owner may fill `limit`, and all but the largest user
    /// may also fill the reserve.
    #[must_use]
    pub fn is_admitted(&self, owner: &Owner, limit: StoreSize, capacity: Capacity) -> bool {
        if !self.total.exceeds(limit) {
            return true;
        }
        if self.total.exceeds(limit + capacity.reserve) {
            return false;
        }
        // The reserve is open to this owner only if another one uses more.
        let own_ratio = self.used_by(owner).ratio(limit);
        self.by_owner
            .values()
            .any(|used| used.ratio(limit) > own_ratio)
    }

    /// Whether more than 3/4 of the size is used, so that history is pruned.
    #[must_use]
    pub fn is_tight(&self, capacity: Capacity) -> bool {
        self.total.exceeds(capacity.size.fraction(3, 4))
    }

    /// Whether an owner's history is pruned. An owner within an equal share of 3/4 of the size is spared
    /// until the total exceeds 7/8 of the size plus 3/4 of the reserve.
    #[must_use]
    pub fn loses_history(&self, owner: &Owner, capacity: Capacity) -> bool {
        if !self.is_tight(capacity) {
            return false;
        }
        let n_owners = self.by_owner.len().max(1);
        let equal_share = capacity.size.fraction(3, 4 * n_owners);
        if self.used_by(owner).exceeds(equal_share) {
            return true;
        }
        let nearly_full = capacity.size.fraction(7, 8) + capacity.reserve.fraction(3, 4);
        self.total.exceeds(nearly_full)
    }

    /// The owners that take most, the largest first.
    #[must_use]
    pub fn largest_users(&self, capacity: Capacity) -> Vec<(Owner, StoreSize)> {
        let mut users = Vec::from_iter(self.by_owner.clone());
        let ratio = |used: &StoreSize| used.ratio(capacity.size);
        users.sort_by(|(_, left), (_, right)| ratio(right).total_cmp(&ratio(left)));
        // The owner without a principal is listed only if it has a tenth of the largest use.
        // Otherwise the masters' own few documents would appear as a user.
        let largest = users.first().map_or(0.0, |(_, used)| ratio(used));
        users.retain(|(owner, used)| owner.principal().is_some() || ratio(used) >= largest / 10.0);
        users.truncate(USERS_NAMED_MAX);
        users
    }

    /// The largest users with their parts of the capacity, for a message.
    #[must_use]
    pub fn describe_largest_users(&self, capacity: Capacity) -> String {
        let largest = self.largest_users(capacity).into_iter();
        let parts: Vec<_> = largest
            .map(|(owner, used)| format!("{owner} {:.0} %", 100.0 * used.ratio(capacity.size)))
            .collect();
        if parts.is_empty() {
            "it is empty".to_owned()
        } else {
            format!("largest users: {}", parts.join(", "))
        }
    }
}

/// Whether an owner gets one more slot, such as an open stream, given the number that each owner has `taken`. As in a
/// store, anybody may fill `max`, and all but the largest user may also fill a reserve beyond it.
#[must_use]
pub fn has_free_slot<K: Ord>(taken: &BTreeMap<K, usize>, owner: &K, max: usize) -> bool {
    let n_taken: usize = taken.values().sum();
    if n_taken < max {
        return true;
    }
    let has_reserve_left = n_taken - max < max.div_ceil(RESERVE_DIVISOR);
    // An owner without slots has `None`, which is less than any `Some`.
    let is_below_largest_user = || taken.get(owner) < taken.values().max();
    has_reserve_left && is_below_largest_user()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: Capacity = Capacity {
        size: StoreSize::new(100, 1000),
        reserve: StoreSize::new(25, 250),
        removal_limit: StoreSize::new(150, 1500),
    };

    #[test]
    fn the_reserve_and_the_history_are_for_all_but_the_largest_user() {
        let owners = ["shop", "bank"].map(|name| Owner::new(Some(name)));
        for (bytes, is_admitted, loses_history) in [
            ([700, 50], [true, true], [false, false]),
            ([900, 50], [true, true], [true, false]),
            ([990, 50], [false, true], [true, false]),
            ([990, 260], [false, true], [true, true]),
            ([990, 261], [false, false], [true, true]),
        ] {
            let mut usage = StoreUsage::default();
            for (owner, bytes) in owners.iter().zip(bytes) {
                usage.add(owner.clone(), StoreSize::new(1, bytes));
            }
            let owners = owners.each_ref();
            assert_eq!(
                owners.map(|it| usage.is_admitted(it, CAPACITY.size, CAPACITY)),
                is_admitted,
                "{bytes:?}"
            );
            assert_eq!(
                owners.map(|it| usage.loses_history(it, CAPACITY)),
                loses_history,
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn a_quarter_more_slots_are_for_all_but_the_largest_user() {
        for (shop, bank, expected) in [
            (7, 0, [true, true]),
            (8, 1, [false, true]),
            (8, 2, [false, false]),
        ] {
            let taken = BTreeMap::from([("shop", shop), ("bank", bank)]);
            assert_eq!(
                ["shop", "bank"].map(|it| has_free_slot(&taken, &it, 8)),
                expected
            );
        }
    }
}
