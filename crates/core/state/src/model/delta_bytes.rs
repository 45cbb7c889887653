//! Bytes that are kept in memory as their difference from similar ones, the *base*.
//!
//! The instances of an app have a kilobyte of `TaskInfo` each, and differ only in ids, host and ports. The form in
//! memory has no effect on equality, snapshots or digests.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

/// A difference from shorter bytes would save next to nothing.
const LEN_MIN: usize = 256;
/// Bytes whose lengths differ by more are not compared.
const LEN_DIFFERENCE_MAX: usize = 128;
/// A difference ends where this many bytes are equal again.
const MATCH_LEN: usize = 8;
/// How much longer or shorter than in the base one differing value may be.
const SHIFT_MAX: usize = 8;
/// A piece begins with three numbers of two bytes.
const PIECE_HEAD_LEN: usize = 6;

/// Bytes that may share most of their memory with similar ones.
#[derive(Clone, Default)]
pub struct DeltaBytes {
    base: Bytes,
    /// Each piece has the start and length of a part of `base`, and the length of its own bytes, which follow. Without
    /// pieces, the content is `base`.
    pieces: Option<Arc<[u8]>>,
}

impl DeltaBytes {
    /// The content.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        if self.pieces.is_none() {
            return self.base.clone();
        }
        let mut content = Vec::with_capacity(self.len());
        self.parts().for_each(|it| content.extend_from_slice(it));
        content.into()
    }

    /// The length of the content.
    #[must_use]
    pub fn len(&self) -> usize {
        self.parts().map(<[u8]>::len).sum()
    }

    /// Whether it has no content.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The same content as a difference from the base of `other`, if that at least halves it.
    pub(crate) fn relative_to(&self, other: &Self) -> Option<Self> {
        let content = self.to_bytes();
        let base = &other.base;
        if content.len() < LEN_MIN || content.len().abs_diff(base.len()) > LEN_DIFFERENCE_MAX {
            return None;
        }
        Some(Self {
            pieces: Some(pieces(base, &content)?.into()),
            base: base.clone(),
        })
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let whole = self.pieces.is_none().then_some(&*self.base);
        let mut rest = self.pieces.as_deref().unwrap_or_default();
        let pieces = std::iter::from_fn(move || {
            let (head, tail) = rest.split_first_chunk::<PIECE_HEAD_LEN>()?;
            let [start, n_shared, n_own] =
                [0, 2, 4].map(|at| usize::from(u16::from_le_bytes([head[at], head[at + 1]])));
            rest = &tail[n_own..];
            Some([&self.base[start..start + n_shared], &tail[..n_own]])
        });
        whole.into_iter().chain(pieces.flatten())
    }
}

fn pieces(base: &[u8], mut content: &[u8]) -> Option<Vec<u8>> {
    let len_max = content.len() / 2;
    let mut pieces = Vec::with_capacity(len_max);
    let mut start = 0;
    while !content.is_empty() {
        let equal = base[start..].iter().zip(content);
        let n_shared = equal.take_while(|(a, b)| a == b).count();
        let rest = &content[n_shared..];
        let (n_own, n_skipped) = next_match(&base[start + n_shared..], rest, len_max);
        for number in [start, n_shared, n_own] {
            pieces.extend(u16::try_from(number).ok()?.to_le_bytes());
        }
        pieces.extend_from_slice(&rest[..n_own]);
        if pieces.len() > len_max {
            return None;
        }
        start += n_shared + n_skipped;
        content = &rest[n_own..];
    }
    Some(pieces)
}

/// The positions in `content` and `base` from which they are equal again, or else their ends.
fn next_match(base: &[u8], content: &[u8], distance_max: usize) -> (usize, usize) {
    let mut windows = content.windows(MATCH_LEN).take(distance_max).enumerate();
    let found = windows.find_map(|(at, window)| {
        let window = window.first_chunk::<MATCH_LEN>();
        let mut nearby = at.saturating_sub(SHIFT_MAX)..(at + SHIFT_MAX + 1).min(base.len());
        Some((at, nearby.find(|it| base[*it..].first_chunk() == window)?))
    });
    found.unwrap_or((content.len(), base.len()))
}

impl From<Bytes> for DeltaBytes {
    fn from(base: Bytes) -> Self {
        Self { base, pieces: None }
    }
}

impl PartialEq for DeltaBytes {
    fn eq(&self, other: &Self) -> bool {
        let has_same_form = std::ptr::eq(&*self.base, &*other.base) && self.pieces == other.pieces;
        has_same_form || self.to_bytes() == other.to_bytes()
    }
}

impl Eq for DeltaBytes {}

impl fmt::Debug for DeltaBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn whole(content: impl Into<Bytes>) -> DeltaBytes {
        content.into().into()
    }

    #[test]
    fn an_instance_keeps_little_more_than_its_own_values() {
        let settings = |from: u32| String::from_iter((from..from + 40).map(|n| format!("K{n}=v;")));
        let instance = |id: &str, host: &str| {
            whole(format!("{id}{}{host}{}{id}", settings(100), settings(200)))
        };
        let base = instance("web.6f1c2a", "node7");
        let own = instance("web.90be44", "node1234");
        let shared = own.relative_to(&base).expect("they are alike");
        assert_eq!(shared.to_bytes(), own.to_bytes());
        assert!(shared.pieces.expect("a difference").len() < 50);
        let unrelated = whole(vec![0; own.len()]);
        assert_eq!(unrelated.relative_to(&base), None);
    }

    proptest! {
        #[test]
        fn a_difference_has_the_same_content(
            base in vec(0..4_u8, 200..900),
            edits in vec((0..900_usize, 0..12_usize, vec(any::<u8>(), 0..12)), 0..8),
        ) {
            let mut content = base.clone();
            for (at, n_removed, added) in edits {
                let at = at.min(content.len());
                content.splice(at..(at + n_removed).min(content.len()), added);
            }
            if let Some(shared) = whole(content.clone()).relative_to(&whole(base.clone())) {
                prop_assert_eq!(shared.len(), content.len());
                prop_assert_eq!(shared == whole(base.clone()), content == base);
                prop_assert_eq!(shared.to_bytes(), content);
            }
        }
    }
}
