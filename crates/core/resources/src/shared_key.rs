//! The key of an entry of [`Resources`](crate::Resources), in a form that is small and free to copy.
//!
//! Each task, offer and agent has entries, and each subtraction copies them. Nearly all have a *plain* key: one of the
//! names of Mesos, without any other property.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::ResourceKey;

/// Sorted, so that their addresses have their order.
static PLAIN_KEYS: LazyLock<[ResourceKey; 5]> =
    LazyLock::new(|| ["cpus", "disk", "gpus", "mem", "ports"].map(ResourceKey::new));

/// A [`ResourceKey`] that its copies share until they are changed.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "ResourceKey", into = "ResourceKey")]
pub struct SharedKey(KeyStorage);

#[derive(Clone)]
enum KeyStorage {
    Plain(&'static ResourceKey),
    Other(Arc<ResourceKey>),
}

impl SharedKey {
    /// An unreserved resource without any property.
    #[must_use]
    pub fn new(name: &str) -> Self {
        match PLAIN_KEYS.iter().find(|it| it.name == name) {
            Some(plain) => Self(KeyStorage::Plain(plain)),
            None => ResourceKey::new(name).into(),
        }
    }

    /// Brings parts whose order means nothing into one order.
    pub(crate) fn normalized(self) -> Self {
        if matches!(self.0, KeyStorage::Plain(_)) {
            return self;
        }
        let mut key = ResourceKey::from(self);
        key.normalize();
        key.into()
    }
}

impl From<ResourceKey> for SharedKey {
    fn from(key: ResourceKey) -> Self {
        match PLAIN_KEYS.iter().find(|it| **it == key) {
            Some(plain) => Self(KeyStorage::Plain(plain)),
            None => Self(KeyStorage::Other(Arc::new(key))),
        }
    }
}

impl From<SharedKey> for ResourceKey {
    fn from(key: SharedKey) -> Self {
        match key.0 {
            KeyStorage::Plain(plain) => plain.clone(),
            KeyStorage::Other(other) => Arc::unwrap_or_clone(other),
        }
    }
}

impl Deref for SharedKey {
    type Target = ResourceKey;

    fn deref(&self) -> &ResourceKey {
        match &self.0 {
            KeyStorage::Plain(plain) => plain,
            KeyStorage::Other(other) => other,
        }
    }
}

impl DerefMut for SharedKey {
    fn deref_mut(&mut self) -> &mut ResourceKey {
        if let KeyStorage::Plain(plain) = self.0 {
            self.0 = KeyStorage::Other(Arc::new(plain.clone()));
        }
        let KeyStorage::Other(other) = &mut self.0 else {
            unreachable!("a plain key was just copied");
        };
        Arc::make_mut(other)
    }
}

impl Ord for SharedKey {
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (KeyStorage::Plain(a), KeyStorage::Plain(b)) => {
                std::ptr::from_ref(*a).cmp(&std::ptr::from_ref(*b))
            }
            _ => ResourceKey::cmp(self, other),
        }
    }
}

impl PartialOrd for SharedKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SharedKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SharedKey {}

impl PartialEq<ResourceKey> for SharedKey {
    fn eq(&self, other: &ResourceKey) -> bool {
        **self == *other
    }
}

impl Hash for SharedKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        ResourceKey::hash(self, state);
    }
}

impl fmt::Debug for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl fmt::Display for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_compare_by_content_however_they_are_kept() {
        let mut keys = Vec::new();
        for name in ["ports", "mem", "licenses", "gpus", "disk", "cpus"] {
            let plain = SharedKey::new(name);
            let mut revocable = plain.clone();
            revocable.revocable = true;
            assert!(!plain.revocable);
            let mut changed_back = revocable.clone();
            changed_back.revocable = false;
            keys.extend([plain, revocable, changed_back]);
        }
        for a in &keys {
            for b in &keys {
                assert_eq!(a.cmp(b), ResourceKey::cmp(a, b), "{a} {b}");
            }
        }
    }
}
