//! The [`Resources`] collection and its arithmetic.
//!
//! Every operation keeps the canonical form, so equal resources are equal values: entries are sorted by key, divisible
//! amounts of one key are merged, indivisible resources of the same size are counted, and empty amounts are dropped.
//!
//! *Divisible* amounts (cpus, ports) add up and can be taken in parts. *Indivisible* resources (persistent volumes,
//! file systems, shared resources; [`ResourceKey::is_indivisible`]) are counted: they can be taken only whole, as often
//! as they were added. The count of a shared resource is the number of its holders, while an agent's total has it once,
//! so shared resources must be set aside before usage is compared with totals ([`Resources::non_shared`]).

use std::cmp::Ordering;
use std::fmt;
use std::ops::{Add, AddAssign};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Milli, ResourceKey, SharedKey, Value};

/// One entry of a collection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resource {
    /// The identity of the resource.
    pub key: SharedKey,
    /// The amount; for an indivisible resource, the size of one copy.
    pub value: Value,
    /// The number of copies of an indivisible resource; 1 for a divisible one.
    pub copies: u32,
}

impl Resource {
    /// Returns the name and amount of a scalar. A shared resource counts once, regardless of the number of copies.
    #[must_use]
    pub fn scalar_sum(&self) -> Option<(&str, Milli)> {
        let one = self.value.as_scalar()?;
        let times = if self.key.shared { 1 } else { self.copies };
        let amount = Milli(one.0.saturating_mul(i64::from(times)));
        Some((self.key.name.as_str(), amount))
    }

    /// Defines the order of entries: indivisible resources are distinguished by their size, others are not.
    fn sort_order(&self, key: &SharedKey, value: &Value) -> Ordering {
        self.key
            .cmp(key)
            .then_with(|| self.value.kind().cmp(&value.kind()))
            .then_with(|| {
                if key.is_indivisible() {
                    self.value.cmp(value)
                } else {
                    Ordering::Equal
                }
            })
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.key, self.value)?;
        if self.copies > 1 {
            write!(f, "<{}>", self.copies)?;
        }
        Ok(())
    }
}

/// The first resource of which less is available than was requested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{resource}: {wanted} wanted, {available} available")]
pub struct Shortage {
    /// Its name with reservation and disk, as text.
    pub resource: String,
    /// The requested amount, as text.
    pub wanted: String,
    /// The available amount, as text.
    pub available: String,
}

/// An ordered, canonical collection of resources. Cloning costs a reference count.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "Vec<Resource>", into = "Vec<Resource>")]
pub struct Resources {
    entries: Arc<Vec<Resource>>,
}

impl Resources {
    /// No resources.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// No resources.
    #[must_use]
    pub fn empty() -> Self {
        Self::default()
    }

    /// A plain, unreserved scalar.
    #[must_use]
    pub fn from_scalar(name: &str, amount: Milli) -> Self {
        std::iter::once((ResourceKey::new(name), Value::Scalar(amount))).collect()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The entries in order. The copies of an indivisible resource share one entry.
    #[must_use]
    pub fn entries(&self) -> &[Resource] {
        &self.entries
    }

    /// Iterates over the key and value of each resource in order; an indivisible resource is yielded once per copy.
    /// Collecting the items gives the same resources again.
    pub fn iter(&self) -> impl Iterator<Item = (&ResourceKey, &Value)> {
        self.entries.iter().flat_map(|entry| {
            std::iter::repeat_n((&*entry.key, &entry.value), entry.copies as usize)
        })
    }

    /// Sums the scalars of this name, regardless of reservations. A shared resource counts once, regardless of the
    /// number of copies.
    #[must_use]
    pub fn scalar(&self, name: &str) -> Milli {
        self.scalar_sums()
            .filter(|(other, _)| *other == name)
            .map(|(_, amount)| amount)
            .sum()
    }

    /// Name and amount of each scalar entry, in the order of names, which may repeat.
    pub fn scalar_sums(&self) -> impl Iterator<Item = (&str, Milli)> {
        self.entries.iter().filter_map(Resource::scalar_sum)
    }

    /// The names, each once, in order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.entries
            .chunk_by(|a, b| a.key.name == b.key.name)
            .map(|same_name| same_name[0].key.name.as_str())
    }

    /// Adds one resource; nothing when the value amounts to nothing.
    pub fn insert(&mut self, key: impl Into<SharedKey>, value: Value) {
        if value.is_empty() {
            return;
        }
        self.add_entry(Resource {
            key: key.into().normalized(),
            value,
            copies: 1,
        });
    }

    /// `entry` is normalized and amounts to something.
    fn add_entry(&mut self, entry: Resource) {
        let place = self
            .entries
            .binary_search_by(|other| other.sort_order(&entry.key, &entry.value));
        let entries = Arc::make_mut(&mut self.entries);
        match place {
            Err(index) => entries.insert(index, entry),
            Ok(index) if entry.key.is_indivisible() => {
                entries[index].copies = entries[index].copies.saturating_add(entry.copies);
            }
            Ok(index) => entries[index].value.add(&entry.value),
        }
    }

    /// Whether all of `wanted` can be taken from these.
    #[must_use]
    pub fn contains(&self, wanted: &Self) -> bool {
        Arc::ptr_eq(&self.entries, &wanted.entries)
            || wanted
                .entries
                .iter()
                .all(|entry| self.find_enough(entry).is_ok())
    }

    /// Returns the resources that remain after subtracting `wanted`.
    ///
    /// # Errors
    /// The first resource that is insufficient; nothing is subtracted then.
    pub fn checked_sub(&self, wanted: &Self) -> Result<Self, Shortage> {
        if Arc::ptr_eq(&self.entries, &wanted.entries) {
            return Ok(Self::empty());
        }
        let mut remaining = self.clone();
        for entry in wanted.entries.iter() {
            let index = remaining.find_enough(entry)?;
            let entries = Arc::make_mut(&mut remaining.entries);
            let emptied = if entry.key.is_indivisible() {
                entries[index].copies -= entry.copies;
                entries[index].copies == 0
            } else {
                entries[index].value.subtract(&entry.value);
                entries[index].value.is_empty()
            };
            if emptied {
                entries.remove(index);
            }
        }
        Ok(remaining)
    }

    /// Returns these resources without as much of `other` as they have.
    #[must_use]
    pub fn saturating_sub(&self, other: &Self) -> Self {
        let mut remaining = self.clone();
        for entry in other.entries.iter() {
            let place = remaining
                .entries
                .binary_search_by(|it| it.sort_order(&entry.key, &entry.value));
            let Ok(index) = place else { continue };
            let entries = Arc::make_mut(&mut remaining.entries);
            if entry.key.is_indivisible() {
                entries[index].copies = entries[index].copies.saturating_sub(entry.copies);
            } else {
                entries[index].value.subtract(&entry.value);
            }
            if entries[index].copies == 0 || entries[index].value.is_empty() {
                entries.remove(index);
            }
        }
        remaining
    }

    /// Returns what remains of this total while `used` is in use. A shared resource remains regardless of how many
    /// copies are in use.
    ///
    /// # Errors
    /// The first resource whose use exceeds the total.
    pub fn without_used(&self, used: &Self) -> Result<Self, Shortage> {
        for entry in used.entries.iter().filter(|entry| entry.key.shared) {
            let mut once = entry.clone();
            once.copies = 1;
            self.find_enough(&once)?;
        }
        self.checked_sub(&used.non_shared())
    }

    /// Returns the index of the entry that contains enough of `wanted`.
    fn find_enough(&self, wanted: &Resource) -> Result<usize, Shortage> {
        let place = self
            .entries
            .binary_search_by(|other| other.sort_order(&wanted.key, &wanted.value));
        if let Ok(index) = place {
            let available = &self.entries[index];
            let enough = if wanted.key.is_indivisible() {
                available.copies >= wanted.copies
            } else {
                available.value.contains(&wanted.value)
            };
            if enough {
                return Ok(index);
            }
        }
        Err(self.shortage(wanted))
    }

    fn shortage(&self, wanted: &Resource) -> Shortage {
        let describe = |entry: &Resource| {
            if entry.copies > 1 {
                format!("{} x {}", entry.copies, entry.value)
            } else {
                entry.value.to_string()
            }
        };
        let available: Vec<String> = self
            .entries
            .iter()
            .filter(|entry| entry.key == wanted.key)
            .map(describe)
            .collect();
        Shortage {
            resource: wanted.key.to_string(),
            wanted: describe(wanted),
            available: if available.is_empty() {
                "none".to_owned()
            } else {
                available.join(" and ")
            },
        }
    }

    /// The part whose entries `keep` accepts; the same collection, uncopied, when it keeps all.
    #[must_use]
    pub fn filter(&self, keep: impl Fn(&Resource) -> bool) -> Self {
        if self.entries.iter().all(&keep) {
            return self.clone();
        }
        self.entries.iter().filter(|e| keep(e)).cloned().collect()
    }
}

impl From<Vec<Resource>> for Resources {
    fn from(entries: Vec<Resource>) -> Self {
        entries.into_iter().collect()
    }
}

impl From<Resources> for Vec<Resource> {
    fn from(resources: Resources) -> Self {
        Arc::unwrap_or_clone(resources.entries)
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(entries: I) -> Self {
        let entries = entries.into_iter();
        // Every task keeps such a list, so it gets no spare room.
        let mut resources = Self {
            entries: Arc::new(Vec::with_capacity(entries.size_hint().0)),
        };
        for mut entry in entries {
            if entry.copies == 0 || entry.value.is_empty() {
                continue;
            }
            entry.key = entry.key.normalized();
            if !entry.key.is_indivisible() {
                entry.copies = 1;
            }
            resources.add_entry(entry);
        }
        resources
    }
}

impl FromIterator<(ResourceKey, Value)> for Resources {
    fn from_iter<I: IntoIterator<Item = (ResourceKey, Value)>>(pairs: I) -> Self {
        let mut resources = Self::default();
        for (key, value) in pairs {
            resources.insert(key, value);
        }
        resources
    }
}

impl AddAssign<&Resources> for Resources {
    fn add_assign(&mut self, rhs: &Resources) {
        if self.is_empty() {
            self.clone_from(rhs);
            return;
        }
        for entry in rhs.entries.iter() {
            self.add_entry(entry.clone());
        }
    }
}

impl AddAssign for Resources {
    fn add_assign(&mut self, rhs: Resources) {
        *self += &rhs;
    }
}

impl Add<&Resources> for Resources {
    type Output = Self;

    fn add(mut self, rhs: &Resources) -> Self {
        self += rhs;
        self
    }
}

impl Add for Resources {
    type Output = Self;

    fn add(self, rhs: Resources) -> Self {
        self + &rhs
    }
}

impl Add<&Resources> for &Resources {
    type Output = Resources;

    fn add(self, rhs: &Resources) -> Resources {
        self.clone() + rhs
    }
}

impl<'a> std::iter::Sum<&'a Resources> for Resources {
    fn sum<I: Iterator<Item = &'a Resources>>(iter: I) -> Self {
        iter.fold(Self::default(), |sum, next| sum + next)
    }
}

impl fmt::Display for Resources {
    /// As Mesos writes them: `cpus:4; mem:1024; ports:[31000-32000]`; `{}` when there are none.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("{}");
        }
        for (i, entry) in self.entries.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            write!(f, "{separator}{entry}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
