//! A case of the check of liveness, and its text form: `masters=5 cut=1-3,1-4 disk=2 level=1 reads`.
//!
//! Masters are numbered from 1 in the text and from 0 in the code. The first one leads when the faults begin.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};
use regency_raft_store::simulation::stretch_level_max;

use crate::master::MASTERS_MAX;

/// The master that leads when the faults begin.
pub(super) const OLD_LEADER: usize = 0;

/// A fault that lasts. A link is named by its sender and its receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LastingFault {
    /// All packets are lost. The link is *cut* if that holds for both directions.
    Drop(usize, usize),
    /// Packets to the receiver's Raft port are lost. The connections that the receiver opens still work.
    Firewall(usize, usize),
    /// Packets of full size are lost, as behind a tunnel with a wrong MTU.
    LargePackets(usize, usize),
    /// No write of this master's log ends.
    HungDisk(usize),
}

/// A constructor of the faults of links.
pub(super) type LinkFault = fn(usize, usize) -> LastingFault;

/// The faults of one direction of a link, with their keys in the text form.
pub(super) const LINK_FAULTS: [(&str, LinkFault); 3] = [
    ("drop", LastingFault::Drop),
    ("firewall", LastingFault::Firewall),
    ("large", LastingFault::LargePackets),
];

/// Both directions of a link lose all packets.
pub(super) fn cut(a: usize, b: usize) -> [LastingFault; 2] {
    [LastingFault::Drop(a, b), LastingFault::Drop(b, a)]
}

/// The sender and receiver of all links between so many masters.
pub(super) fn links(n_masters: usize) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..n_masters).flat_map(move |from| (0..n_masters).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}

/// The faults, load and timing of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Case {
    pub(super) n_masters: usize,
    pub(super) faults: BTreeSet<LastingFault>,
    /// The stretch level of the adaptive timing at which all masters are kept.
    pub(super) level: u32,
    /// Whether a client makes linearizable reads at each master.
    pub(super) reads: bool,
    /// Whether a follower that falls behind soon needs a snapshot.
    pub(super) short_log: bool,
    pub(super) seed: u64,
}

impl Case {
    pub(super) fn has(&self, fault: LastingFault) -> bool {
        self.faults.contains(&fault)
    }

    pub(super) fn is_cut(&self, a: usize, b: usize) -> bool {
        cut(a, b).into_iter().all(|fault| self.has(fault))
    }

    fn parse_master(&self, text: &str) -> anyhow::Result<usize> {
        let number = text.parse::<usize>().ok();
        let number = number.filter(|number| (1..=self.n_masters).contains(number));
        let last = self.n_masters;
        Ok(number.with_context(|| format!("'{text}' is no master from 1 to {last}"))? - 1)
    }

    fn parse_link(&self, text: &str, separator: char) -> anyhow::Result<(usize, usize)> {
        let ends = text.split_once(separator).filter(|(from, to)| from != to);
        let (from, to) =
            ends.with_context(|| format!("'{text}' is no link such as 1{separator}2"))?;
        Ok((self.parse_master(from)?, self.parse_master(to)?))
    }

    fn add_fault(&mut self, key: &str, place: &str) -> anyhow::Result<()> {
        if let Some((_, fault)) = LINK_FAULTS.iter().find(|(name, _)| *name == key) {
            let (from, to) = self.parse_link(place, '>')?;
            self.faults.insert(fault(from, to));
        } else if key == "cut" {
            let (a, b) = self.parse_link(place, '-')?;
            self.faults.extend(cut(a, b));
        } else if key == "disk" {
            let who = self.parse_master(place)?;
            self.faults.insert(LastingFault::HungDisk(who));
        } else {
            bail!("expected cut, drop, firewall, large, disk, level or seed");
        }
        Ok(())
    }

    fn add_word(&mut self, word: &str) -> anyhow::Result<()> {
        match word.split_once('=') {
            None if word == "reads" => self.reads = true,
            None if word == "short-log" => self.short_log = true,
            None => bail!("expected reads, short-log or KEY=VALUE"),
            Some(("seed", seed)) => self.seed = seed.parse()?,
            Some(("level", level)) => {
                self.level = level.parse()?;
                let level_max = stretch_level_max();
                ensure!(self.level <= level_max, "the highest level is {level_max}");
            }
            Some((key, places)) => {
                for place in places.split(',') {
                    self.add_fault(key, place)?;
                }
            }
        }
        Ok(())
    }
}

impl FromStr for Case {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let n_masters = words
            .next()
            .and_then(|word| word.strip_prefix("masters=")?.parse().ok())
            .filter(|n| (3..=MASTERS_MAX).contains(n))
            .ok_or_else(|| format!("a case begins with masters=N, from 3 to {MASTERS_MAX}"))?;
        let mut case = Self {
            n_masters,
            ..Self::default()
        };
        for word in words {
            case.add_word(word)
                .map_err(|error| format!("{word}: {error}"))?;
        }
        Ok(case)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "masters={}", self.n_masters)?;
        let cuts = links(self.n_masters).filter(|&(a, b)| a < b && self.is_cut(a, b));
        write_places(f, "cut", cuts.map(|(a, b)| format!("{}-{}", a + 1, b + 1)))?;
        for (key, fault) in LINK_FAULTS {
            let faulty = links(self.n_masters)
                .filter(|&(from, to)| self.has(fault(from, to)) && !self.is_cut(from, to));
            write_places(
                f,
                key,
                faulty.map(|(from, to)| format!("{}>{}", from + 1, to + 1)),
            )?;
        }
        let hung = (0..self.n_masters).filter(|who| self.has(LastingFault::HungDisk(*who)));
        write_places(f, "disk", hung.map(|who| (who + 1).to_string()))?;
        write!(f, " level={}", self.level)?;
        if self.reads {
            f.write_str(" reads")?;
        }
        if self.short_log {
            f.write_str(" short-log")?;
        }
        if self.seed != 0 {
            write!(f, " seed={}", self.seed)?;
        }
        Ok(())
    }
}

fn write_places(
    f: &mut fmt::Formatter<'_>,
    key: &str,
    places: impl Iterator<Item = String>,
) -> fmt::Result {
    let places: Vec<String> = places.collect();
    if places.is_empty() {
        return Ok(());
    }
    write!(f, " {key}={}", places.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_is_printed_as_it_is_typed() {
        let text = "masters=5 cut=1-2,3-5 drop=4>1 firewall=2>3 large=1>3,3>1 disk=2,5 level=2 reads short-log seed=7";
        assert_eq!(text.parse::<Case>().expect("a case").to_string(), text);
    }

    #[test]
    fn a_wrong_word_is_named() {
        for word in [
            "cut=1-4", "cut=1-1", "drop=1-2", "disk=0", "level=9", "slow=1", "read",
        ] {
            let error = format!("masters=3 {word}").parse::<Case>().expect_err(word);
            assert!(error.starts_with(word), "{error}");
        }
        assert!("masters=7".parse::<Case>().is_err());
    }
}
