//! The position of an event in the Raft log, with which clients resume event streams.

use std::fmt;
use std::str::FromStr;

/// The `part` of the position after the last event of an entry.
const AFTER_ALL_PARTS: u32 = u32::MAX;

/// A log index and the number of an event within that entry. It identifies the event, and the point after it.
///
/// As text, `812.3` is after event 3 of entry 812, and `812` after the whole entry. Positions are the same on every
/// master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventPosition {
    /// Index of the entry.
    pub index: u64,
    /// Index of the event within its log entry, from 0.
    pub part: u32,
}

impl EventPosition {
    /// The position after all events of an entry.
    #[must_use]
    pub fn after_entry(index: u64) -> Self {
        Self {
            index,
            part: AFTER_ALL_PARTS,
        }
    }
}

impl fmt::Display for EventPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.part {
            AFTER_ALL_PARTS => write!(f, "{}", self.index),
            part => write!(f, "{}.{part}", self.index),
        }
    }
}

/// The error for a text that is not a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the position of an event is the index of an entry, such as 812, or also a part, such as 812.3"
)]
pub struct ParsePositionError;

impl FromStr for EventPosition {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (index, part) = match text.split_once('.') {
            None => (text, None),
            Some((index, part)) => (index, Some(part)),
        };
        Ok(Self {
            index: index.parse().map_err(|_| ParsePositionError)?,
            part: match part {
                None => AFTER_ALL_PARTS,
                Some(part) => part.parse().map_err(|_| ParsePositionError)?,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_text_and_in_the_order_of_events() {
        let all = ["7.0", "7.1", "7", "8.0"].map(|text| text.parse::<EventPosition>());
        assert!(all.is_sorted_by_key(|position| position.expect("a position")));
        for text in ["812", "812.3"] {
            let position: EventPosition = text.parse().expect("a position");
            assert_eq!(position.to_string(), text);
        }
        for bad in ["", "x", "1.", ".1", "1.2.3", "-1"] {
            assert_eq!(
                bad.parse::<EventPosition>(),
                Err(ParsePositionError),
                "{bad}"
            );
        }
    }
}
