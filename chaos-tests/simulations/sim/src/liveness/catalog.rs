//! The cases of the check of liveness: a few chosen ones, all of some kinds up to symmetry, and random ones.

use std::collections::BTreeSet;
use std::ops::Range;

use regency_raft_store::simulation::stretch_level_max;
use regency_testkit::Rng;

use super::case::{Case, LINK_FAULTS, LastingFault, LinkFault, OLD_LEADER, cut, links};

/// One case for each rule of the masters that liveness rests on.
const QUICK: [&str; 14] = [
    // A leader that reaches no one, and one that sends without receiving.
    "masters=3 firewall=1>2,1>3 reads",
    "masters=3 drop=2>1,3>1",
    // A follower that lost the leader must not disturb the other two.
    "masters=3 cut=1-2 reads",
    // A leader that answers and cannot commit.
    "masters=3 large=1>2,1>3 reads",
    "masters=3 disk=1",
    // A follower that answers and stores nothing.
    "masters=3 large=1>2",
    "masters=3 disk=2",
    // A leader without a majority reaches a follower whose vote the others need.
    "masters=5 cut=1-3,1-4,1-5,2-5,3-5,4-5 reads",
    "masters=5 cut=1-3,1-4,1-5,2-5,3-5,4-5 level=1 reads",
    // The same, but a second follower answers its heartbeats.
    "masters=5 cut=1-4,1-5 disk=3",
    // The next leader has the same fault.
    "masters=5 large=1>2,1>3,1>4,1>5,2>1,2>3,2>4,2>5",
    // The follower that the old leader holds has the longest log, and the others have begun a later term.
    "masters=5 cut=1-4 drop=5>1 firewall=1>2,2>1,2>4 large=3>1,5>4 disk=4 seed=118",
    // A star around a follower, with the leader and without.
    "masters=5 cut=1-3,1-4,1-5,3-4,3-5,4-5 reads",
    "masters=5 cut=1-2,1-3,1-4,1-5,3-4,3-5,4-5",
];

/// The flags that select cases.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "With --world liveness")]
pub(crate) struct Selection {
    /// Run this case alone, such as 'masters=5 cut=1-3,1-4 large=1>2 disk=5 level=1 reads'. It need not be a listed one.
    #[arg(long, conflicts_with_all = ["only", "quick"])]
    pub(super) case: Option<Case>,
    /// Run only the cases of this class, or with a word that begins like this one, such as 'hub', 'disk' or 'level=0'.
    /// May be repeated; all must match.
    #[arg(long)]
    only: Vec<String>,
    /// Run only a few chosen cases.
    #[arg(long)]
    quick: bool,
}

impl Selection {
    pub(crate) fn is_everything(&self) -> bool {
        self.case.is_none() && self.only.is_empty() && !self.quick
    }

    /// The selected cases, each once: the chosen ones, the enumerated ones, and one for each seed.
    pub(super) fn cases(&self, seeds: Range<u64>) -> Vec<Case> {
        if let Some(case) = &self.case {
            return vec![case.clone()];
        }
        let quick = QUICK.map(|text| text.parse().expect("a test parses them"));
        let mut cases = Vec::from(quick);
        if !self.quick {
            cases.extend(enumerated());
            cases.extend(seeds.map(random));
        }
        let mut listed = BTreeSet::new();
        cases.retain(|case| self.matches(case) && listed.insert(case.clone()));
        cases
    }

    fn matches(&self, case: &Case) -> bool {
        self.only.iter().all(|word| {
            let words = format!(" {} {case}", case.class().name());
            words.contains(&format!(" {word}"))
        })
    }
}

/// The enumerated faults with and without reads. Those in which writes must resume come at every level.
fn enumerated() -> Vec<Case> {
    let families = [
        cuts(3),
        cuts(5),
        one_way_links(3),
        one_way_places(5),
        hung_disks(3),
        hung_disks(5),
    ];
    let mut cases = Vec::new();
    for level in 0..=stretch_level_max() {
        for case in families.iter().flatten() {
            if level == 0 || case.class().is_promised() {
                cases.extend([false, true].map(|reads| Case {
                    level,
                    reads,
                    ..case.clone()
                }));
            }
        }
    }
    cases
}

fn cuts(n_masters: usize) -> Vec<Case> {
    let pairs = links(n_masters).filter(|(a, b)| a < b);
    let cuts: Vec<_> = pairs.map(|(a, b)| cut(a, b).to_vec()).collect();
    combinations(n_masters, &cuts)
}

fn hung_disks(n_masters: usize) -> Vec<Case> {
    let disks = (0..n_masters).map(|who| vec![LastingFault::HungDisk(who)]);
    combinations(n_masters, &disks.collect::<Vec<_>>())
}

/// For each fault of a link, all sets of directions that may have it.
fn one_way_links(n_masters: usize) -> Vec<Case> {
    let with_fault = |(_, fault): (_, LinkFault)| {
        let faults = links(n_masters).map(|(from, to)| vec![fault(from, to)]);
        combinations(n_masters, &faults.collect::<Vec<_>>())
    };
    LINK_FAULTS.into_iter().flat_map(with_fault).collect()
}

/// Each fault of a link on all links from or to the leader and one follower, and from the leader to some followers.
fn one_way_places(n_masters: usize) -> Vec<Case> {
    let mut cases = Vec::new();
    for (_, fault) in LINK_FAULTS {
        let mut sides = Vec::new();
        for who in [OLD_LEADER, OLD_LEADER + 1] {
            let others = || (0..n_masters).filter(move |other| *other != who);
            sides.push(others().map(|to| fault(who, to)).collect());
            sides.push(others().map(|from| fault(from, who)).collect());
        }
        cases.extend(combinations(n_masters, &sides));
        let from_leader = (1..n_masters).map(|to| vec![fault(OLD_LEADER, to)]);
        cases.extend(combinations(n_masters, &from_leader.collect::<Vec<_>>()));
    }
    cases
}

/// The cases with one or more of these groups of faults. Those that differ only in the numbers of followers count once.
fn combinations(n_masters: usize, groups: &[Vec<LastingFault>]) -> Vec<Case> {
    let numberings = numberings(n_masters);
    let mut covered = BTreeSet::new();
    let mut cases = Vec::new();
    for subset in 1..1_u32 << groups.len() {
        let chosen = (0..groups.len()).filter(|nth| subset & (1 << nth) != 0);
        let faults: BTreeSet<_> = chosen.flat_map(|nth| groups[nth].clone()).collect();
        if covered.contains(&faults) {
            continue;
        }
        for numbers in &numberings {
            let symmetric = faults.iter().map(|fault| renumbered(*fault, numbers));
            covered.insert(symmetric.collect::<BTreeSet<_>>());
        }
        cases.push(Case {
            n_masters,
            faults,
            ..Case::default()
        });
    }
    cases
}

/// All orders of the masters that begin with the leader.
fn numberings(n_masters: usize) -> Vec<Vec<usize>> {
    let mut orders = vec![vec![OLD_LEADER]];
    for follower in 1..n_masters {
        let insert_everywhere = |order: Vec<usize>| {
            (1..=order.len()).map(move |at| [&order[..at], &[follower], &order[at..]].concat())
        };
        orders = orders.into_iter().flat_map(insert_everywhere).collect();
    }
    orders
}

fn renumbered(fault: LastingFault, numbers: &[usize]) -> LastingFault {
    use LastingFault::{Drop, Firewall, HungDisk, LargePackets};
    match fault {
        Drop(from, to) => Drop(numbers[from], numbers[to]),
        Firewall(from, to) => Firewall(numbers[from], numbers[to]),
        LargePackets(from, to) => LargePackets(numbers[from], numbers[to]),
        HungDisk(who) => HungDisk(numbers[who]),
    }
}

/// One seed in three gives five masters one-way links alone. The others combine all faults.
fn random(seed: u64) -> Case {
    let mut rng = Rng::new(seed ^ 0x11fe_ca5e);
    let is_mixed = !seed.is_multiple_of(3);
    let n_masters = if is_mixed && rng.chance(20) { 3 } else { 5 };
    // Dense faults would rarely leave a majority by chance.
    let mut spared = BTreeSet::new();
    if rng.chance(70) {
        while spared.len() <= n_masters / 2 {
            spared.insert(rng.index(n_masters));
        }
    }
    let percent = 20 + rng.below(50);
    let mut faults = BTreeSet::new();
    for (from, to) in links(n_masters) {
        if (spared.contains(&from) && spared.contains(&to)) || !rng.chance(percent) {
            continue;
        }
        match rng.below(if is_mixed { 6 } else { 3 }) {
            0 => faults.extend([LastingFault::Drop(from, to)]),
            1 | 2 => faults.extend([LastingFault::Firewall(from, to)]),
            3 => faults.extend(cut(from, to)),
            _ => faults.extend([LastingFault::LargePackets(from, to)]),
        }
    }
    let hung = (0..n_masters).filter(|who| is_mixed && !spared.contains(who) && rng.chance(20));
    faults.extend(hung.map(LastingFault::HungDisk));
    let levels = u64::from(stretch_level_max()) + 1;
    Case {
        n_masters,
        faults,
        level: if rng.chance(50) {
            0
        } else {
            rng.below(levels) as u32
        },
        reads: rng.chance(50),
        short_log: rng.chance(30),
        seed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There are 6 and 90 rooted graphs with 3 and 5 nodes, and 36 rooted directed ones with 3. One has no fault.
    #[test]
    fn symmetric_cases_count_once() {
        assert_eq!(cuts(3).len(), 5);
        assert_eq!(cuts(5).len(), 89);
        assert_eq!(one_way_links(3).len(), 35 * LINK_FAULTS.len());
    }

    #[test]
    fn writes_must_resume_in_all_quick_cases() {
        for text in QUICK {
            assert!(
                text.parse::<Case>().expect(text).class().is_promised(),
                "{text}"
            );
        }
    }

    #[test]
    fn the_text_of_a_random_case_has_its_class() {
        for case in (0..200).map(random) {
            let parsed: Case = case.to_string().parse().expect("a case");
            assert_eq!(parsed.class(), case.class(), "{case}");
        }
    }
}
