//! The faults of the Raft simulation, and their schedule for a seed.

use std::fmt;

use regency_testkit::Rng;

/// Number of masters.
pub(crate) const MASTERS: usize = 3;
/// Duration of the phase with faults, in milliseconds.
pub(crate) const FAULTY_MS: u64 = 8_000;
/// The shortest and longest time between two faults.
const APART_MS: (u64, u64) = (50, 500);

/// A fault. Masters are numbered from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A process is killed, and restarted after `down_ms`. Data that its log writer had not written is lost.
    Kill { who: usize, down_ms: u64 },
    /// A process is killed while its disk has a write pending, and restarted after `down_ms`.
    KillWhileWriting { who: usize, down_ms: u64 },
    /// A machine loses its power, and its unsynced data.
    PowerCut { who: usize, down_ms: u64 },
    /// All machines lose power at the same time.
    Blackout { down_ms: u64 },
    /// Two masters cannot reach each other.
    Cut { a: usize, b: usize, for_ms: u64 },
    /// One master is partitioned from all others.
    Isolate { who: usize, for_ms: u64 },
    /// The current leader is partitioned from all other masters.
    IsolateLeader { for_ms: u64 },
    /// Messages from one master to another are lost, but not those in the other direction.
    CutOneWay { from: usize, to: usize, for_ms: u64 },
    /// Messages between two masters are held back and delivered later.
    Hold { a: usize, b: usize, for_ms: u64 },
    /// Messages between two masters take long.
    Slow {
        a: usize,
        b: usize,
        ms: u64,
        for_ms: u64,
    },
    /// A disk takes long for each sync.
    SlowDisk { who: usize, ms: u64, for_ms: u64 },
    /// A disk syncs inline: what is written is durable before the call returns, and no writer has a queue.
    InlineDisk { who: usize, for_ms: u64 },
    /// A master campaigns although there is a leader.
    Elect { who: usize },
    /// The leader hands over.
    Transfer { to: usize },
    /// A master writes a snapshot.
    Snapshot { who: usize },
}

/// A fault and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) at_ms: u64,
    pub(crate) fault: Fault,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>7} {:?}", self.at_ms, self.fault)
    }
}

/// The faults of a seed.
pub(crate) fn schedule(seed: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed ^ 0x5c4e_d01e);
    let mut steps = Vec::new();
    let mut at_ms = 0;
    loop {
        at_ms += APART_MS.0 + rng.below(APART_MS.1 - APART_MS.0);
        if at_ms >= FAULTY_MS {
            return steps;
        }
        let fault = fault(&mut rng);
        steps.push(Step { at_ms, fault });
    }
}

fn fault(rng: &mut Rng) -> Fault {
    let who = rng.index(MASTERS);
    let other = (who + 1 + rng.index(MASTERS - 1)) % MASTERS;
    let down_ms = 1 + rng.below(1_500);
    let for_ms = 50 + rng.below(2_000);
    match rng.below(100) {
        0..12 => Fault::Kill { who, down_ms },
        12..24 => Fault::KillWhileWriting { who, down_ms },
        24..36 => Fault::PowerCut { who, down_ms },
        36..44 => Fault::Blackout { down_ms },
        44..52 => Fault::Cut {
            a: who,
            b: other,
            for_ms,
        },
        52..56 => Fault::Isolate { who, for_ms },
        56..60 => Fault::IsolateLeader { for_ms },
        60..68 => Fault::CutOneWay {
            from: who,
            to: other,
            for_ms,
        },
        68..74 => Fault::Hold {
            a: who,
            b: other,
            for_ms,
        },
        74..80 => Fault::Slow {
            a: who,
            b: other,
            ms: 5 + rng.below(120),
            for_ms,
        },
        80..85 => Fault::SlowDisk {
            who,
            ms: 1 + rng.below(60),
            for_ms,
        },
        85..88 => Fault::InlineDisk { who, for_ms },
        88..92 => Fault::Elect { who },
        92..96 => Fault::Transfer { to: who },
        _ => Fault::Snapshot { who },
    }
}
