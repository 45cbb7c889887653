//! Crash test `large`: large entries on slow disks cause no election. A follower that is busy writing one still
//! responds to its leader, and a slow disk that makes progress does not count as stalled.

use anyhow::ensure;

use crate::masters::{Masters, Observations, in_a_directory};

const MASTERS: usize = 3;
const LARGE: usize = 2;
/// Timeouts longer than usual, so that a busy machine alone causes no election.
const TIMES: [u64; 4] = [100, 300, 600, 60_000];

/// A failpoint that every sync passes, and its delay in milliseconds. A large entry needs more than a hundred syncs
/// with sled, and one with segments: either way it takes longer than a leader may go without responses. With sled
/// it also takes longer than a new leader waits for progress.
fn slow_sync_failpoint(engine: &str) -> (&'static str, u64) {
    match engine {
        "sled" => ("sled.sync.flushed", 25),
        _ => ("segment.append.written", 700),
    }
}

pub(crate) fn run(engine: &str) -> anyhow::Result<()> {
    in_a_directory(|dir| {
        let mut masters = Masters::new(dir, MASTERS, engine)?;
        masters.times = TIMES;
        for i in 0..MASTERS {
            masters.start(i, None, false)?;
        }
        masters.until("all masters start", |observations| {
            observations.nodes[..MASTERS]
                .iter()
                .all(|node| node.started)
        })?;
        masters.more_writes(1)?;
        let (point, ms) = slow_sync_failpoint(engine);
        for i in 0..MASTERS {
            masters.send_command(i, &format!("slow {point} {ms}"));
        }
        let leader =
            |observations: &Observations| observations.nodes.iter().position(|node| node.leads);
        masters.until("somebody leads", |observations| {
            leader(observations).is_some()
        })?;
        let (leader, sessions, first) = masters.inspect(|observations| {
            let first = observations
                .acknowledged
                .first()
                .copied()
                .unwrap_or_default();
            (
                leader(observations).unwrap_or_default(),
                observations.sessions,
                first,
            )
        });
        for n in 1..=LARGE {
            // Small ones are written all the time.
            masters.send_command(leader, &format!("large {first}"));
            let over = |observations: &Observations| {
                observations.not_large.is_some()
                    || observations.sessions > sessions
                    || !observations.nodes[leader].leads
            };
            masters.until("a large entry is acknowledged", |observations| {
                observations.large == n || over(observations)
            })?;
            let (over, reason) = masters
                .inspect(|observations| (over(observations), observations.not_large.clone()));
            ensure!(
                !over,
                "the leader lost its lead over large entry {n}: {reason:?}"
            );
        }
        for i in 0..MASTERS {
            masters.disarm(i, point);
        }
        masters.settle()
    })
}
