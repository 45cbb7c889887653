//! The class of a case, which decides whether writes must resume: a pure function of its faults.
//!
//! A master *calls* another if small requests and their responses pass, which is enough for votes and heartbeats. It
//! *feeds* the other if that also stores its entries of any size. A *hub* feeds a majority, itself included.

use super::case::{Case, LastingFault, OLD_LEADER};

/// The best that the faults of a case leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// A majority whose members all feed each other.
    Majority,
    /// A hub whose log cannot be older than those of the voters that it needs.
    Hub,
    /// Only hubs that may lack an entry of a voter that they need. Raft denies them that vote, even if the entry was
    /// never committed.
    StaleHub,
    /// No master can commit an entry.
    NoHub,
}

impl Class {
    /// Whether writes must resume.
    pub(super) const fn is_promised(self) -> bool {
        matches!(self, Self::Majority | Self::Hub)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Hub => "hub",
            Self::StaleHub => "stale-hub",
            Self::NoHub => "no-hub",
        }
    }
}

impl Case {
    /// The class of this case, if all logs are equal when its faults begin. A majority needs no equal logs: its member
    /// with the newest one can be elected.
    pub(super) fn class(&self) -> Class {
        if self.has_sound_majority() {
            return Class::Majority;
        }
        let hubs: Vec<usize> = self.masters().filter(|who| self.is_hub(*who)).collect();
        if hubs.is_empty() {
            Class::NoHub
        } else if hubs.into_iter().any(|hub| self.stays_electable(hub)) {
            Class::Hub
        } else {
            Class::StaleHub
        }
    }

    pub(super) fn masters(&self) -> std::ops::Range<usize> {
        0..self.n_masters
    }

    pub(super) const fn quorum(&self) -> usize {
        self.n_masters / 2 + 1
    }

    fn holds_for_majority(&self, holds: impl Fn(usize) -> bool) -> bool {
        self.masters().filter(|who| holds(*who)).count() >= self.quorum()
    }

    fn stores(&self, who: usize) -> bool {
        !self.has(LastingFault::HungDisk(who))
    }

    /// Whether a request can arrive, even if its response cannot.
    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.has(LastingFault::Drop(from, to)) && !self.has(LastingFault::Firewall(from, to))
    }

    fn calls(&self, from: usize, to: usize) -> bool {
        self.reaches(from, to) && !self.has(LastingFault::Drop(to, from))
    }

    /// Whether `to` stores all entries that `from` sends as leader.
    pub(super) fn feeds(&self, from: usize, to: usize) -> bool {
        self.calls(from, to) && !self.has(LastingFault::LargePackets(from, to)) && self.stores(to)
    }

    fn has_sound_majority(&self) -> bool {
        (0..1_u32 << self.n_masters).any(|set| {
            let members = || self.masters().filter(move |who| set & (1 << who) != 0);
            members().count() == self.quorum()
                && members().all(|from| members().all(|to| self.feeds(from, to)))
        })
    }

    fn is_hub(&self, who: usize) -> bool {
        self.stores(who) && self.holds_for_majority(|to| self.feeds(who, to))
    }

    /// Whether a master may lead for a while without being able to go on. It still appends entries, and sends them to
    /// all that it reaches.
    fn may_lead_in_vain(&self, who: usize) -> bool {
        let gets_vote = |voter| self.calls(who, voter) && self.stores(voter);
        let can_be_elected = self.stores(who) && self.holds_for_majority(gets_vote);
        !self.is_hub(who) && (who == OLD_LEADER || can_be_elected)
    }

    /// Whether a hub leads already, or feeds a majority in which no member can get an entry that the hub does not get.
    fn stays_electable(&self, hub: usize) -> bool {
        let may_be_ahead = |voter| {
            self.masters().any(|leader| {
                self.may_lead_in_vain(leader)
                    && self.reaches(leader, voter)
                    && !self.feeds(leader, hub)
            })
        };
        let grants_vote = |voter| voter == hub || (self.feeds(hub, voter) && !may_be_ahead(voter));
        hub == OLD_LEADER || self.holds_for_majority(grants_vote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_has_the_class_of_the_best_that_it_leaves() {
        for (text, class) in [
            ("masters=3 cut=1-2,1-3", Class::Majority),
            ("masters=3 large=1>2,1>3", Class::Majority),
            ("masters=5 disk=1,2", Class::Majority),
            // A star around the leader, around a follower, and around a follower without the leader.
            ("masters=5 cut=2-3,2-4,2-5,3-4,3-5,4-5", Class::Hub),
            ("masters=5 cut=1-3,1-4,1-5,3-4,3-5,4-5", Class::Hub),
            ("masters=5 cut=1-2,1-3,1-4,1-5,3-4,3-5,4-5", Class::Hub),
            // The chain 1, 3, 2, 4, in which the old leader feeds one of the two hubs.
            ("masters=5 cut=1-2,1-4,1-5,2-5,3-4,3-5,4-5", Class::Hub),
            // The only hub needs the vote of the old leader, whose entries it does not get.
            ("masters=3 cut=2-3 firewall=1>2,1>3", Class::StaleHub),
            ("masters=3 cut=2-3 large=1>2,1>3", Class::StaleHub),
            ("masters=3 drop=1>2,2>3,3>1", Class::NoHub),
            ("masters=3 cut=1-2 disk=3", Class::NoHub),
        ] {
            assert_eq!(text.parse::<Case>().expect(text).class(), class, "{text}");
        }
    }
}
