//! The oracle of the power-loss test. After a crash a log must hold everything that was durable, plus at most a prefix
//! of the changes in progress.

use std::collections::BTreeMap;

use regency_log_engine::{Position, RecoveredLog, Vote};

use crate::report::{Change, RecoveredEntry};

const fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

/// The content of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct LogContent {
    purged: Option<Position>,
    vote: Option<Vote>,
    /// Term and life of the entries after `purged`, by index.
    entries: BTreeMap<u64, (u64, u32)>,
}

impl LogContent {
    fn last(&self) -> Option<Position> {
        let last = self.entries.last_key_value();
        last.map(|(index, (term, _))| at(*term, *index))
            .or(self.purged)
    }

    /// All states that a crash may leave while `change` is made, the complete one last.
    fn states_during(&self, change: &Change, life: u32) -> Vec<Self> {
        let mut states = vec![self.clone()];
        let mut state = self.clone();
        match change {
            Change::Append { term, first, count } => {
                for index in *first..first + count {
                    state.entries.insert(index, (*term, life));
                    states.push(state.clone());
                }
            }
            Change::Vote(vote) => {
                state.vote = Some(*vote);
                states.push(state);
            }
            // Its loss is allowed; see `Oracle::check`.
            Change::Committed(_) => {}
            Change::Truncate(from) => {
                while let Some((index, entry)) = state.entries.pop_last() {
                    if index < *from {
                        state.entries.insert(index, entry);
                        break;
                    }
                    states.push(state.clone());
                }
            }
            Change::Purge(upto) => {
                state.purged = Some(*upto);
                state.entries = state.entries.split_off(&(upto.index + 1));
                states.push(state);
            }
        }
        states
    }
}

/// The durable content of a log, and the changes that may have survived in addition.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    durable: LogContent,
    /// Changes that were begun and not promised yet, with the life of the driver that made them.
    begun: Vec<(Change, u32)>,
    /// All positions ever recorded as committed.
    committed: Vec<Position>,
    /// The number of durability promises.
    pub(crate) promises: u64,
}

impl Oracle {
    pub(crate) fn begin(&mut self, change: Change, life: u32) {
        if let Change::Committed(at) = change {
            self.committed.push(at);
        }
        self.begun.push((change, life));
    }

    /// Everything begun is promised.
    pub(crate) fn durable(&mut self) {
        for (change, life) in self.begun.drain(..) {
            if let Some(state) = self.durable.states_during(&change, life).pop() {
                self.durable = state;
            }
        }
        self.promises += 1;
    }

    /// Compares the log found after a crash with the expected content. If it is valid, it counts as durable from now
    /// on: an engine that has returned an entry once must never lose it.
    pub(crate) fn check(
        &mut self,
        found: &RecoveredLog,
        seen: &[RecoveredEntry],
    ) -> Result<(), String> {
        let content = LogContent {
            purged: found.purged,
            vote: found.vote,
            entries: seen
                .iter()
                .map(|s| (s.at.index, (s.at.term, s.life)))
                .collect(),
        };
        if found.last != content.last() {
            return Err(format!(
                "the log says that it ends with {:?}, but {:?} is its last entry",
                found.last,
                content.last()
            ));
        }
        let contiguous = content.entries.keys().zip(content.entries.keys().skip(1));
        for (index, next) in contiguous {
            if index + 1 != *next {
                return Err(format!("entry {next} follows entry {index}"));
            }
        }
        if let Some(committed) = found.committed {
            if !self.committed.contains(&committed) {
                return Err(format!("{committed:?} was never noted as committed"));
            }
            if found.last.is_none_or(|last| last.index < committed.index) {
                return Err(format!(
                    "{committed:?} is noted as committed, but the log ends with {:?}",
                    found.last
                ));
            }
        }
        let mut before = self.durable.clone();
        let mut allowed = vec![before.clone()];
        for (change, life) in &self.begun {
            allowed = before.states_during(change, *life);
            if allowed.contains(&content) {
                break;
            }
            before = allowed.pop().unwrap_or(before);
            allowed = vec![before.clone()];
        }
        if !allowed.contains(&content) {
            return Err(self.differs(&content));
        }
        self.durable = content;
        self.begun.clear();
        Ok(())
    }

    fn differs(&self, found: &LogContent) -> String {
        let durable = &self.durable;
        let lost = durable
            .entries
            .iter()
            .find(|(index, entry)| found.entries.get(index) != Some(entry));
        format!(
            "promised: purged {:?}, last {:?}, vote {:?}; begun since: {:?}; found: purged {:?}, \
             last {:?}, vote {:?}; the first promised entry that is not as it was: {:?}",
            durable.purged,
            durable.last(),
            durable.vote,
            self.begun,
            found.purged,
            found.last(),
            found.vote,
            lost.map(|(index, (term, _))| at(*term, *index)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(first: u64, count: u64) -> Change {
        Change::Append {
            term: 1,
            first,
            count,
        }
    }

    fn vote(term: u64) -> Vote {
        Vote::new(term, 1)
    }

    /// Ten entries and a vote, promised.
    fn promised() -> Oracle {
        let mut expect = Oracle::default();
        expect.begin(Change::Vote(vote(1)), 0);
        expect.begin(append(0, 10), 0);
        expect.durable();
        expect
    }

    fn found(
        entries: std::ops::Range<u64>,
        term: u64,
        purged: Option<Position>,
    ) -> (RecoveredLog, Vec<RecoveredEntry>) {
        let seen: Vec<_> = entries
            .map(|index| RecoveredEntry {
                at: at(1, index),
                life: 0,
            })
            .collect();
        let found = RecoveredLog {
            purged,
            last: seen.last().map(|seen| seen.at).or(purged),
            vote: Some(vote(term)),
            committed: None,
            torn_entry_index: None,
        };
        (found, seen)
    }

    fn check(expect: &mut Oracle, (found, seen): (RecoveredLog, Vec<RecoveredEntry>)) -> bool {
        expect.check(&found, &seen).is_ok()
    }

    #[test]
    fn durable_content_must_be_recovered_and_nothing_else() {
        assert!(check(&mut promised(), found(0..10, 1, None)));
        assert!(!check(&mut promised(), found(0..9, 1, None)));
        assert!(!check(&mut promised(), found(0..11, 1, None)));
        assert!(!check(&mut promised(), found(0..10, 2, None)));
        assert!(!check(&mut promised(), found(1..10, 1, Some(at(1, 0)))));
    }

    #[test]
    fn a_prefix_of_the_unsynced_changes_may_survive() {
        let begun = || {
            let mut expect = promised();
            expect.begin(append(10, 3), 0);
            expect.begin(Change::Vote(vote(2)), 0);
            expect.begin(Change::Truncate(8), 0);
            expect.begin(Change::Purge(at(1, 4)), 0);
            expect
        };
        for last in 10..=13 {
            assert!(check(&mut begun(), found(0..last, 1, None)), "{last}");
        }
        for last in 8..=13 {
            assert!(check(&mut begun(), found(0..last, 2, None)), "{last}");
        }
        assert!(!check(&mut begun(), found(0..7, 2, None)));
        assert!(!check(&mut begun(), found(5..13, 2, Some(at(1, 4)))));
        assert!(check(&mut begun(), found(5..8, 2, Some(at(1, 4)))));
        // The vote came behind the entries.
        let mut expect = promised();
        expect.begin(append(10, 3), 0);
        expect.begin(Change::Vote(vote(2)), 0);
        assert!(!check(&mut expect, found(0..12, 2, None)));
    }

    #[test]
    fn an_entry_that_was_recovered_once_is_durable() {
        let mut expect = promised();
        expect.begin(append(10, 3), 0);
        assert!(check(&mut expect, found(0..12, 1, None)));
        assert!(!check(&mut expect, found(0..11, 1, None)));
        assert!(check(&mut expect, found(0..12, 1, None)));
    }

    #[test]
    fn an_entry_of_another_life_is_another_entry() {
        let mut expect = promised();
        let (found, mut seen) = found(0..10, 1, None);
        seen[4].life = 1;
        assert!(expect.check(&found, &seen).is_err());
    }
}
