//! An interner, which lets equal values share one allocation.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Interner<T> {
    values: HashSet<Arc<T>>,
    len_after_last_sweep: usize,
}

impl<T: Eq + Hash> Interner<T> {
    pub(super) fn intern(&mut self, value: T) -> Arc<T> {
        if let Some(known) = self.values.get(&value) {
            return Arc::clone(known);
        }
        // A sweep happens only once the set has doubled, so a call takes constant time on average.
        if self.values.len() > 2 * self.len_after_last_sweep {
            self.sweep();
        }
        let value = Arc::new(value);
        self.values.insert(Arc::clone(&value));
        value
    }

    /// Drops the values that are no longer in use.
    fn sweep(&mut self) {
        self.values.retain(|value| Arc::strong_count(value) > 1);
        self.values.shrink_to_fit();
        self.len_after_last_sweep = self.values.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_in_use_are_kept() {
        let mut interner = Interner::default();
        let used = interner.intern(0);
        for unused in 1..100 {
            interner.intern(unused);
        }
        assert!(interner.values.len() <= 3);
        assert!(Arc::ptr_eq(&used, &interner.intern(0)));
    }
}
