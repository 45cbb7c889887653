//! The situations that histories must reach, so that rules do not hold for lack of trying.

use std::collections::BTreeMap;
use std::fmt;

use super::profile::Profile;

/// Each situation, with the least number of histories in a thousand that must have it: about a third of the usual.
type Floors = &'static [(&'static str, u64)];

const MIXED_FLOORS: Floors = &[
    ("1,000 other instances end, and the masters restart", 22),
    ("W1: a volume is destroyed", 18),
    ("W1: an instance returns to its data", 81),
    ("W1: an instance starts without its data", 6),
    ("W11: a job without retries starts", 10),
    ("W2: a kill leaves exactly the minimum", 84),
    ("W2: an instance is stopped before its successor starts", 70),
    ("W3: an exclusive process starts", 158),
    ("W3: two run with an exemption", 1),
    ("W4: a run has no room", 35),
    ("W4: a successor waits with room", 25),
    ("W4: an instance has no room", 35),
    ("W5: agents are the cause", 45),
    ("W6: nothing changes outside", 160),
    ("W7: something stays other than wanted", 196),
    ("W8: a job cannot run", 42),
    ("W9: a step gets an output", 24),
    ("a backup is restored", 84),
    ("a copy of the last backup is started for inspection", 20),
    ("a deployment is undone", 35),
    ("a group is applied", 147),
    ("a held app is released", 1),
    ("a held offer expires", 41),
    ("a job is applied", 196),
    ("a job is backfilled", 17),
    ("a job is paused", 12),
    ("a job is removed", 9),
    ("a job is stopped", 25),
    ("a machine is created", 113),
    ("a machine is destroyed", 33),
    ("a machine loses its disk", 26),
    ("a machine reboots", 26),
    ("a pool is set", 160),
    ("a process crashes", 79),
    ("a process is newer than the restored backup", 36),
    ("a proposal is committed late", 58),
    ("a proposal is lost", 42),
    ("a proposal is refused", 1),
    ("a run is preempted", 10),
    ("a run is released", 3),
    ("a run is retried", 3),
    ("a run is submitted", 161),
    ("a volume is destroyed by name", 1),
    ("all agents are cut off", 49),
    ("an agent is drained", 19),
    ("an agent is drained gently", 37),
    ("an agent is marked gone", 22),
    ("an agent is reactivated", 8),
    ("an app has more instances than in the restored backup", 5),
    ("an app is pruned", 25),
    ("an app is removed", 30),
    ("an app is restarted", 49),
    ("an app is scaled", 153),
    ("an app returns to a version", 24),
    ("an instance is killed by name", 39),
    ("an instance is wiped", 10),
    ("an unreachable agent returns", 28),
    ("an upgrade is rolled back automatically", 12),
    ("apps are applied", 302),
    ("maintenance is scheduled", 40),
    ("maintenance starts", 20),
    ("masters start with empty disks", 18),
    ("the autoscaler changes a count", 92),
    ("the health of a process changes", 39),
    ("the leader dies", 72),
    ("the leader dies; the next has just restarted", 71),
];

const CONTENTION_FLOORS: Floors = &[
    (
        "W2: an instance is stopped before its successor starts",
        110,
    ),
    ("W4: a run has no room", 290),
    ("W4: a successor waits with room", 160),
    ("W4: an instance has no room", 150),
    ("W4: the outside framework has no room", 40),
    ("W5: a claim is the cause", 10),
    ("W5: a guarantee is the cause", 50),
    ("W5: a guarantee is unmet", 15),
    ("W5: a limit is the cause", 80),
    ("W5: agents are the cause", 220),
    ("W6: nothing changes outside", 300),
    ("a machine is created", 80),
    ("a process crashes", 270),
    ("a run is preempted", 100),
    ("an agent is drained gently", 200),
];

const fn floors(profile: Profile) -> Floors {
    match profile {
        Profile::Mixed => MIXED_FLOORS,
        Profile::Databases => &[
            ("W1: a restore meets a database that was created again", 86),
            ("W1: a volume is destroyed", 278),
        ],
        Profile::Contention => CONTENTION_FLOORS,
        Profile::Preemption => &[
            ("W4: lower-ranked work starts while other work waits", 200),
            ("a new leader finds a claim", 260),
            ("a pool is at its limit", 130),
            ("a run is preempted", 260),
        ],
        Profile::Guarantees => &[
            ("a pool waits for its guarantee", 260),
            ("a run is preempted", 320),
            ("the leader hands over", 320),
        ],
        Profile::Bids => &[
            ("a bidder pays more than the floor", 330),
            ("a higher bid starts earlier", 230),
        ],
        Profile::Charges => &[
            ("a bidder pays more than the floor", 330),
            ("a new leader finds a claim", 330),
        ],
        Profile::Lasting => &[
            ("W7: the count of an app", 400),
            ("W7: the emptying of an agent", 10),
            ("W7: the success of a schedule", 10),
        ],
        Profile::ExternalVolumes => &[("W3: an instance with an external volume starts", 100)],
        Profile::Sickness => &[
            ("F1: a launch is dropped", 100),
            ("F1: an agent is unfit", 250),
        ],
        Profile::Discovery => &[
            ("D2: an instance that has served gets its signal", 300),
            ("W10: a way to an app with a working instance", 300),
            ("W10: only instances out of contact work", 70),
        ],
        Profile::Applications => &[
            ("A1: an instance starts after its migration", 100),
            ("A2: a migration is repeated with a cause", 10),
            ("A3: a canary is promoted", 30),
            ("A4: an exporter is upgraded in place", 40),
            ("A4: an exporter stops last", 10),
            ("an old version replaces an instance", 20),
        ],
        Profile::Together => &[
            ("A5: an older release starts on a volume by an order", 20),
            ("A6: an instance starts after its dependency", 250),
            ("W1: a database returns to an earlier release", 5),
            ("W3: a process outlives the start of maintenance", 50),
            ("W4: a database returns to its agent", 15),
            ("W4: memory alone is short", 15),
            ("an app is rolled back", 200),
        ],
        Profile::Clusters => &[
            ("C1: a run starts in a peer", 300),
            ("C1: a run starts elsewhere after a refusal", 20),
            ("C2: a run is unknown after a restore", 24),
            ("C2: a run is unknown in a partition", 60),
            ("C3: a step gets the output of a peer", 60),
            ("a placed run is stopped", 20),
            ("a request arrives late", 200),
            ("a response is lost", 200),
        ],
        Profile::Workflows => &[
            ("W8: a job cannot run", 240),
            ("W8: a principal fills the store", 50),
            ("W9: a step gets an output", 200),
            ("W9: a step starts after a failure", 100),
            ("W9: a step starts after a skip", 40),
            ("W9: a step starts after a stop", 40),
            ("W9: a step starts without a parent", 100),
            ("a job is backfilled", 70),
            ("a run is retried", 110),
        ],
        Profile::Runs => &[
            ("R1: a failed attempt is repeated", 200),
            ("R1: a lost attempt is replaced", 100),
            ("R3: a process exits with 0 after its timeout", 100),
            ("R4: a due time has its run", 300),
            ("R5: a submission is recognized", 300),
            ("a proposal is refused", 200),
            ("the framework of jobs is torn down", 100),
            ("the leader's clock is wrong", 200),
        ],
        Profile::DamagedApps => &[
            ("a damaged app is refused", 290),
            ("a damaged app starts", 34),
        ],
    }
}

/// Fewer histories than this are not judged.
const fn histories_min(profile: Profile) -> u64 {
    match profile {
        Profile::Mixed | Profile::DamagedApps => 400,
        Profile::Databases
        | Profile::Workflows
        | Profile::Applications
        | Profile::Together
        | Profile::Lasting => 100,
        Profile::Contention
        | Profile::Discovery
        | Profile::Clusters
        | Profile::Runs
        | Profile::Sickness
        | Profile::ExternalVolumes => 20,
        Profile::Preemption | Profile::Guarantees | Profile::Bids | Profile::Charges => 12,
    }
}

/// The number of histories in which each situation occurred, and in which each exemption applied.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    situations: BTreeMap<&'static str, u64>,
    exemptions: BTreeMap<&'static str, u64>,
}

impl Coverage {
    /// Records a situation of a single history.
    pub(super) fn record(&mut self, situation: &'static str) {
        self.situations.insert(situation, 1);
    }

    pub(super) fn record_exemption(&mut self, exemption: &'static str) {
        self.exemptions.insert(exemption, 1);
    }

    /// Records another part of the same history.
    pub(super) fn record_all(&mut self, part: &Self) {
        self.situations.extend(&part.situations);
        self.exemptions.extend(&part.exemptions);
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (situation, n) in &other.situations {
            *self.situations.entry(situation).or_default() += n;
        }
        for (exemption, n) in &other.exemptions {
            *self.exemptions.entry(exemption).or_default() += n;
        }
    }

    /// The situations that were too rare, in words.
    pub(super) fn shortfalls(
        &self,
        profile: Profile,
        n_histories: u64,
    ) -> impl Iterator<Item = String> {
        floors(profile).iter().filter_map(move |(situation, per_mille)| {
            let n = self.situations.get(situation).copied().unwrap_or(0);
            let floor = n_histories * per_mille / 1000;
            (n_histories >= histories_min(profile) && n < floor).then(|| format!("'{situation}' occurred in {n} histories, expected at least {floor}; widen the generator"))
        })
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (situation, n) in &self.situations {
            writeln!(f, "{n:>8}  {situation}")?;
        }
        for (exemption, n) in &self.exemptions {
            writeln!(f, "{n:>8}  exempt from {exemption}")?;
        }
        Ok(())
    }
}
