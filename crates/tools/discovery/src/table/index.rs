//! Maps by name that are cloned in constant time.
//!
//! Keys are stored backwards: `db.shop` is `pohs.bd`. All names below `shop` then begin with `pohs.`, so one lookup in
//! the ordered map shows whether there are any.

use std::sync::Arc;

use imbl::OrdMap;

/// The values of each name.
#[derive(Debug, Clone)]
pub(crate) struct NameIndex<T>(OrdMap<Arc<[u8]>, Arc<Vec<T>>>);

impl<T> Default for NameIndex<T> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<T: Clone> NameIndex<T> {
    pub(crate) fn get(&self, name: &str) -> &[T] {
        self.0
            .get(reversed_key(name).as_slice())
            .map_or(&[], |values| values)
    }

    /// Whether any name in the index ends in `.domain`.
    pub(crate) fn has_names_below(&self, domain: &str) -> bool {
        let mut prefix = reversed_key(domain);
        prefix.push(b'.');
        let next = self.0.get_next(prefix.as_slice());
        next.is_some_and(|(key, _)| key.starts_with(&prefix))
    }

    pub(super) fn insert(&mut self, name: &str, value: T) {
        let key = reversed_key(name);
        if let Some(values) = self.0.get_mut(key.as_slice()) {
            Arc::make_mut(values).push(value);
        } else {
            self.0.insert(key.into(), Arc::new(vec![value]));
        }
    }
}

impl<T> NameIndex<Arc<T>> {
    /// Removes this very allocation, not values equal to it.
    pub(super) fn remove(&mut self, name: &str, value: &Arc<T>) {
        let key = reversed_key(name);
        let Some(values) = self.0.get_mut(key.as_slice()) else {
            return;
        };
        if let Some(position) = values.iter().position(|other| Arc::ptr_eq(other, value)) {
            Arc::make_mut(values).swap_remove(position);
        }
        if values.is_empty() {
            self.0.remove(key.as_slice());
        }
    }
}

fn reversed_key(name: &str) -> Vec<u8> {
    name.bytes().rev().collect()
}
