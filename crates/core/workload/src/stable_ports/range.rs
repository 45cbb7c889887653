//! The range of port numbers from which stable ports are allocated (`--stable-ports`).

use std::fmt;
use std::str::FromStr;

/// The numbers that new stable ports get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortRange {
    first: u16,
    last: u16,
}

/// A text that is no [`PortRange`].
#[derive(Debug, thiserror::Error)]
#[error("expected FIRST-LAST, such as {}", PortRange::DEFAULT)]
pub struct PortRangeError;

impl PortRange {
    /// Above Marathon's service ports, and below the ports of tasks and Linux's ephemeral ones.
    pub const DEFAULT: Self = Self {
        first: 21_000,
        last: 29_999,
    };

    /// The number of its ports.
    #[must_use]
    pub fn size(self) -> usize {
        usize::from(self.last - self.first) + 1
    }

    /// The number of ports that any principal may take. The last fifth is a reserve for principals
    /// that have fewer ports than the largest user.
    #[must_use]
    pub fn shared_size(self) -> usize {
        self.size() - self.size() / 5
    }

    /// All ports of the range, starting at a port that `seed` chooses and wrapping around.
    pub(super) fn rotated(self, seed: u64) -> impl Iterator<Item = u16> {
        let start = self.first + (seed % self.size() as u64) as u16;
        (start..=self.last).chain(self.first..start)
    }
}

impl FromStr for PortRange {
    type Err = PortRangeError;

    fn from_str(text: &str) -> Result<Self, PortRangeError> {
        let (first, last) = text.split_once('-').ok_or(PortRangeError)?;
        match (first.parse(), last.parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self { first, last }),
            _ => Err(PortRangeError),
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}
