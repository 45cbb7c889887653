//! The invariant checker of the Raft simulation, with the trace and the observations of a run.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use regency_raft_store::simulation::{Ballot, CoreState};
use regency_state::State;
use regency_types::AgentEpoch;

use crate::coverage::{Coverage, Event};
use crate::master::MASTERS_MAX;

/// The rule that each master votes once in a term.
const ONE_VOTE: &str = "one vote in a term";

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) rule: String,
    pub(crate) what: String,
}

/// All observations of a run.
#[derive(Default)]
pub(crate) struct Checker {
    /// Milliseconds since the beginning.
    pub(crate) now_ms: u64,
    pub(crate) trace: Vec<String>,
    /// A hash of all observations, which are far more than the trace has.
    pub(crate) hash: DefaultHasher,
    /// The first one.
    pub(crate) violation: Option<Violation>,
    pub(crate) coverage: Coverage,
    /// The acknowledged writes, in order of acknowledgement.
    pub(crate) answered: Vec<u128>,
    /// The rejected writes, which must never appear in the state.
    turned_away: Vec<u128>,
    next_epoch: u128,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    /// For whom each master voted in each term, as far as another one knows.
    votes: BTreeMap<(u64, u64), u64>,
    /// Masters that ended, and whose core was not seen since.
    ended: [bool; MASTERS_MAX],
    /// The term of each entry that any master knew to be committed.
    terms: BTreeMap<u64, u64>,
    /// The newest committed entry: term and index.
    committed: Option<(u64, u64)>,
    /// The state after an entry.
    digests: BTreeMap<u64, (u128, usize)>,
    cores: [Option<CoreState>; MASTERS_MAX],
}

impl Checker {
    pub(crate) fn log_line(&mut self, what: impl std::fmt::Display) {
        let line = format!("{:>7} {what}", self.now_ms);
        line.hash(&mut self.hash);
        self.trace.push(line);
    }

    pub(crate) fn violated(&mut self, rule: &str, what: String) {
        if self.violation.is_none() {
            self.log_line(format!("!!! {rule}: {what}"));
            self.violation = Some(Violation {
                rule: rule.to_owned(),
                what,
            });
        }
    }

    /// Names something new to write.
    pub(crate) fn next_epoch(&mut self) -> u128 {
        self.next_epoch += 1;
        self.next_epoch
    }

    pub(crate) fn answered(&mut self, epoch: u128) {
        (self.now_ms, epoch).hash(&mut self.hash);
        self.coverage.hit(Event::Answered);
        self.answered.push(epoch);
    }

    pub(crate) fn turned_away(&mut self, epoch: u128) {
        (self.now_ms, epoch, "turned away").hash(&mut self.hash);
        self.coverage.hit(Event::TurnedAway);
        self.turned_away.push(epoch);
    }

    /// A state must have everything that was among the first `n` answers.
    pub(crate) fn must_have(&mut self, rule: &str, who: usize, state: &State, n: usize) {
        let missing = self.answered[..n].iter().find(|epoch| !has(state, **epoch));
        if let Some(epoch) = missing {
            let what = format!("{epoch} was answered, and m{} does not have it", who + 1);
            self.violated(rule, what);
        }
    }

    /// A state must have nothing that was turned away.
    pub(crate) fn must_not_have(&mut self, who: usize, state: &State) {
        let there = self.turned_away.iter().find(|epoch| has(state, **epoch));
        if let Some(epoch) = there {
            let what = format!("{epoch} was turned away, and m{} has it", who + 1);
            self.violated("turned away", what);
        }
    }

    /// Whether a digest of the state after this entry is already recorded.
    pub(crate) fn is_compared(&self, index: u64) -> bool {
        self.digests.contains_key(&index)
    }

    /// All masters must have the same state after the same entry.
    pub(crate) fn state_after(&mut self, who: usize, index: u64, digest: u128) {
        let (first, by) = *self.digests.entry(index).or_insert((digest, who));
        if by != who {
            self.coverage.hit(Event::Compared);
        }
        if first != digest {
            let what = format!(
                "after entry {index} m{} has another state than m{}",
                who + 1,
                by + 1
            );
            self.violated("I13", what);
        }
    }

    /// A master ended; what it believes may go back to what is durable.
    pub(crate) fn ended(&mut self, who: usize) {
        self.cores[who] = None;
        self.ended[who] = true;
    }

    /// Records a vote that a master sent to another. A master may vote for only one candidate per term, even across
    /// restarts.
    pub(crate) fn voted(&mut self, ballot: Ballot) {
        let Ballot {
            voter,
            term,
            candidate,
        } = ballot;
        self.coverage.hit(Event::Voted);
        let first = *self.votes.entry((voter, term)).or_insert(candidate);
        if first != candidate {
            let what = format!("m{voter} voted for m{first} and m{candidate} in term {term}");
            self.violated(ONE_VOTE, what);
        }
    }

    /// A master that was started again must know for whom it voted, or it would do so again.
    fn remembers_vote(&mut self, who: usize, core: &CoreState) {
        let voter = who as u64 + 1;
        let last = self.votes.range((voter, 0)..=(voter, u64::MAX)).next_back();
        let Some((&(_, voted_in), &voted_for)) = last else {
            return;
        };
        let (term, candidate, is_leader) = core.vote;
        // Who was elected by others is followed in the same term.
        let other = term == voted_in && candidate != voted_for && !is_leader;
        if term < voted_in || other {
            let what = format!(
                "m{voter} voted for m{voted_for} in term {voted_in}, and came back with a vote for \
                 m{candidate} in term {term}"
            );
            self.violated(ONE_VOTE, what);
        }
    }

    /// Checks the Raft state of a master, after every step.
    pub(crate) fn observe_core(&mut self, who: usize, core: CoreState) {
        let before = self.cores[who].replace(core);
        if before == Some(core) {
            return;
        }
        (self.now_ms, who).hash(&mut self.hash);
        format!("{core:?}").hash(&mut self.hash);
        let name = format!("m{}", who + 1);
        // Without a log, the core has not begun yet.
        if core.last_log.is_some() && std::mem::take(&mut self.ended[who]) {
            self.remembers_vote(who, &core);
        }
        if let Some(before) = before {
            let index = |at: Option<(u64, u64)>| at.map(|at| at.1);
            let went_back = if core.vote.0 < before.vote.0 {
                Some("its term")
            } else if index(core.committed) < index(before.committed) {
                Some("what it knows to be committed")
            } else if index(core.applied) < index(before.applied) {
                Some("what it applied")
            } else if index(core.purged) < index(before.purged) {
                Some("what it purged")
            } else {
                None
            };
            if let Some(what) = went_back {
                let what = format!("{name}: {what} went back: {before:?}, then {core:?}");
                self.violated("monotonic", what);
            }
            self.coverage
                .add(Event::Snapshot, u64::from(core.snapshot != before.snapshot));
            self.coverage
                .add(Event::Purged, u64::from(core.purged != before.purged));
        }
        let led = before.is_some_and(|before| before.leads && before.vote.0 == core.vote.0);
        if core.leads && !led {
            self.begins_to_lead(who, &core);
        }
        for at in [core.committed, core.applied, core.snapshot, core.purged] {
            let Some((term, index)) = at else { continue };
            let known = *self.terms.entry(index).or_insert(term);
            if known != term {
                let what =
                    format!("entry {index} was committed in term {known}, {name} says {term}");
                self.violated("committed entries stay", what);
            }
            self.committed = self.committed.max(Some((term, index)));
        }
    }

    fn begins_to_lead(&mut self, who: usize, core: &CoreState) {
        let (term, ..) = core.vote;
        self.log_line(format!("m{} leads term {term}", who + 1));
        if !self.leaders.is_empty() {
            self.coverage.hit(Event::Failover);
        }
        let first = *self.leaders.entry(term).or_insert(who);
        if first != who {
            let what = format!("m{} and m{} led term {term}", first + 1, who + 1);
            self.violated("one leader in a term", what);
        }
        if let Some((_, index)) = self.committed.filter(|committed| committed.0 < term)
            && core.last_log.is_none_or(|last| last < index)
        {
            let what = format!(
                "m{} leads term {term} with {:?} as its last entry, entry {index} was committed",
                who + 1,
                core.last_log
            );
            self.violated("leaders have what is committed", what);
        }
    }

    /// The leader, as far as is known.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leading = (0..MASTERS_MAX).filter_map(|who| {
            let core = self.cores[who].filter(|core| core.leads)?;
            Some((core.vote.0, who))
        });
        leading.max().map(|(_, who)| who)
    }

    /// The number of terms that had a leader.
    pub(crate) fn n_leaders(&self) -> usize {
        self.leaders.len()
    }

    /// A number that equal runs have in common.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.hash.finish()
    }
}

fn has(state: &State, epoch: u128) -> bool {
    state.agent_of_epoch(AgentEpoch(epoch)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ballot(voter: u64, term: u64, candidate: u64) -> Ballot {
        Ballot {
            voter,
            term,
            candidate,
        }
    }

    fn core(vote: (u64, u64, bool)) -> CoreState {
        CoreState {
            vote,
            leads: false,
            last_log: Some(1),
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
        }
    }

    /// Returns the rule that is violated when m1, which voted for m2 in term 3, restarts with this vote.
    fn back_with(vote: (u64, u64, bool)) -> Option<String> {
        let mut record = Checker::default();
        record.voted(ballot(1, 3, 2));
        record.ended(0);
        record.observe_core(0, core(vote));
        record.violation.map(|violation| violation.rule)
    }

    #[test]
    fn a_master_votes_once_in_a_term() {
        let mut record = Checker::default();
        for ballot in [
            ballot(1, 3, 2),
            ballot(1, 3, 2),
            ballot(2, 3, 3),
            ballot(1, 4, 3),
        ] {
            record.voted(ballot);
        }
        assert_eq!(record.violation, None);
        record.voted(ballot(1, 3, 1));
        assert_eq!(record.violation.map(|v| v.rule).as_deref(), Some(ONE_VOTE));
    }

    #[test]
    fn a_master_that_comes_back_knows_its_vote() {
        assert_eq!(back_with((3, 2, false)), None);
        assert_eq!(back_with((3, 3, true)), None);
        assert_eq!(back_with((4, 1, false)), None);
        assert_eq!(back_with((3, 1, false)).as_deref(), Some(ONE_VOTE));
        assert_eq!(back_with((2, 2, true)).as_deref(), Some(ONE_VOTE));
    }
}
