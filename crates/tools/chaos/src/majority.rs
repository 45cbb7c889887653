//! The model of liveness: whether the faults in force leave a *sound majority*, with which writes must succeed (I16).
//!
//! A sound majority is more than half of the masters, each of which can store entries and exchange them with each of
//! the others.

use std::collections::BTreeSet;
use std::fmt;

/// One consequence of a fault for the masters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Impairment {
    /// The master is dead, frozen, or cut off from all others.
    Absent(u64),
    /// The master responds, but cannot be relied on to store entries or to exchange them.
    Unsound(u64),
    /// The master accepts no connections. It may lead and commit, while no client can reach it.
    NoConnections(u64),
    /// Messages from one master to another are lost.
    LostLink { from: u64, to: u64 },
    /// No master can look up a name.
    SilentNameServers,
    /// All masters or all their links are slow, which may make any write late.
    Overload,
}

impl Impairment {
    /// The master that it affects, if it affects only one.
    pub(crate) fn master(self) -> Option<u64> {
        match self {
            Self::Absent(id) | Self::Unsound(id) | Self::NoConnections(id) => Some(id),
            Self::LostLink { .. } | Self::SilentNameServers | Self::Overload => None,
        }
    }
}

/// The expectation of writes under a set of impairments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// Writes must succeed. These masters are one of the sound majorities.
    SoundMajority(Vec<u64>),
    NoSoundMajority,
    /// The cluster may commit without clients seeing it in time.
    ClientsImpeded,
}

impl Liveness {
    /// Decides it for the ids of the masters that vote, under these impairments together.
    pub(crate) fn under(voters: &[u64], impairments: &[Impairment]) -> Self {
        let impedes_clients =
            |it: &Impairment| matches!(it, Impairment::Overload | Impairment::NoConnections(_));
        if impairments.iter().any(impedes_clients) {
            return Self::ClientsImpeded;
        }
        let impaired: BTreeSet<u64> = impairments.iter().filter_map(|it| it.master()).collect();
        let mut sound = voters.to_vec();
        sound.retain(|id| !impaired.contains(id));
        let is_lost = |from, to| impairments.contains(&Impairment::LostLink { from, to });
        let are_linked = |a, b| !is_lost(a, b) && !is_lost(b, a);
        find_clique(&sound, voters.len() / 2 + 1, &are_linked)
            .map_or(Self::NoSoundMajority, Self::SoundMajority)
    }

    pub(crate) fn promises_writes(&self) -> bool {
        matches!(self, Self::SoundMajority(_))
    }
}

impl fmt::Display for Liveness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SoundMajority(ids) => write!(f, "masters {ids:?} are a sound majority"),
            Self::NoSoundMajority => f.write_str("no sound majority is left"),
            Self::ClientsImpeded => f.write_str("writes may be late"),
        }
    }
}

/// `size` of the candidates, each of which is linked to each of the others.
fn find_clique(
    candidates: &[u64],
    size: usize,
    are_linked: &impl Fn(u64, u64) -> bool,
) -> Option<Vec<u64>> {
    if size == 0 {
        return Some(Vec::new());
    }
    candidates.iter().enumerate().find_map(|(n, first)| {
        let mut neighbours = candidates[n + 1..].to_vec();
        neighbours.retain(|other| are_linked(*first, *other));
        let mut clique = find_clique(&neighbours, size - 1, are_linked)?;
        clique.insert(0, *first);
        Some(clique)
    })
}

#[cfg(test)]
mod tests {
    use super::Impairment::*;
    use super::*;

    fn liveness(n_masters: u64, impairments: &[Impairment]) -> Liveness {
        Liveness::under(&Vec::from_iter(1..=n_masters), impairments)
    }

    #[test]
    fn faults_that_each_leave_a_majority_may_leave_none_together() {
        let mut impairments = vec![Absent(1), Unsound(2), SilentNameServers];
        let expected = Liveness::SoundMajority(vec![3, 4, 5]);
        assert_eq!(liveness(5, &impairments), expected);
        impairments.push(LostLink { from: 2, to: 3 });
        assert_eq!(liveness(5, &impairments), expected);
        impairments.push(LostLink { from: 5, to: 3 });
        assert_eq!(liveness(5, &impairments), Liveness::NoSoundMajority);
    }

    #[test]
    fn half_of_the_masters_is_no_majority() {
        assert!(!liveness(1, &[Absent(1)]).promises_writes());
        assert!(!liveness(4, &[Absent(1), Absent(2)]).promises_writes());
        assert!(liveness(4, &[Absent(1), Unsound(1)]).promises_writes());
    }

    #[test]
    fn nothing_is_promised_to_clients_that_are_impeded() {
        for impairment in [Overload, NoConnections(1)] {
            assert_eq!(liveness(5, &[impairment]), Liveness::ClientsImpeded);
        }
    }
}
