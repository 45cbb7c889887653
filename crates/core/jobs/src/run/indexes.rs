//! A set of array indexes, stored as ranges in the form `0-5,7`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Sorted ranges that neither overlap nor touch, each with its first and last index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct IndexSet(Vec<(u32, u32)>);

impl IndexSet {
    /// The indexes from 0 to `count - 1`.
    pub(crate) fn below(count: u32) -> Self {
        match count {
            0 => Self::default(),
            _ => Self(vec![(0, count - 1)]),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> u32 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    pub(crate) fn first(&self) -> Option<u32> {
        self.0.first().map(|&(first, _)| first)
    }

    pub(crate) fn last(&self) -> Option<u32> {
        self.0.last().map(|&(_, last)| last)
    }

    pub(crate) fn insert(&mut self, index: u32) {
        self.insert_range(index, index);
    }

    /// Moves all indexes of `other` into this set.
    pub(crate) fn append(&mut self, other: &mut Self) {
        other
            .0
            .drain(..)
            .for_each(|(first, last)| self.insert_range(first, last));
    }

    /// Adds a range, and merges it with those that it overlaps or touches: 3-5 turns `0-2,5-6,9`
    /// into `0-6,9`.
    fn insert_range(&mut self, first: u32, last: u32) {
        let merge_start = self
            .0
            .partition_point(|&(_, end)| end.saturating_add(1) < first);
        let merge_end = self
            .0
            .partition_point(|&(start, _)| start <= last.saturating_add(1));
        let merged = self.0[merge_start..merge_end]
            .iter()
            .fold((first, last), |(low, high), &(start, end)| {
                (low.min(start), high.max(end))
            });
        self.0.splice(merge_start..merge_end, [merged]);
    }

    /// Returns whether the index was in the set.
    pub(crate) fn remove(&mut self, index: u32) -> bool {
        let position = self.0.partition_point(|&(_, last)| last < index);
        let Some(&(first, last)) = self.0.get(position).filter(|(first, _)| *first <= index) else {
            return false;
        };
        // The range is replaced by its parts below and above the index.
        let rest = [
            (first < index).then(|| (first, index - 1)),
            (index < last).then(|| (index + 1, last)),
        ];
        self.0
            .splice(position..=position, rest.into_iter().flatten());
        true
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, (first, last)) in self.0.iter().enumerate() {
            write!(f, "{}{first}", if n == 0 { "" } else { "," })?;
            if first != last {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}

impl From<IndexSet> for String {
    fn from(set: IndexSet) -> Self {
        set.to_string()
    }
}

/// A part of a list that is neither an index nor a range of indexes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a range of indexes")]
pub(crate) struct InvalidRange(String);

impl TryFrom<String> for IndexSet {
    type Error = InvalidRange;

    fn try_from(text: String) -> Result<Self, InvalidRange> {
        let mut set = Self::default();
        for range in text.split_terminator(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            match (first.trim().parse(), last.trim().parse()) {
                (Ok(first), Ok(last)) if first <= last => set.insert_range(first, last),
                _ => return Err(InvalidRange(range.to_owned())),
            }
        }
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn it_behaves_as_a_set_and_survives_its_text() {
        let mut set = IndexSet::below(9);
        let mut oracle = (0..9).collect::<BTreeSet<u32>>();
        for step in 0..2_000_u64 {
            let choice = xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes());
            let index = (choice % 24) as u32;
            if choice >> 63 == 0 {
                assert_eq!(set.remove(index), oracle.remove(&index));
            } else {
                set.insert(index);
                oracle.insert(index);
            }
            assert_eq!(
                (set.len() as usize, set.first()),
                (oracle.len(), oracle.first().copied())
            );
            assert_eq!(IndexSet::try_from(set.to_string()).unwrap(), set);
        }
    }
}
