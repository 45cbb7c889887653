//! Crash test `descriptors`: a running master that cannot open a file for its log or its snapshots tries again.

use std::time::Instant;

use anyhow::ensure;

use crate::failing_calls::FAILED;
use crate::masters::{Masters, PATIENCE, in_a_directory};

const MASTERS: usize = 3;
/// The master that lacks descriptors. It is a follower, so that the cluster takes writes all the time.
const FOLLOWER: usize = 2;
/// Enough for the leader to purge what a stopped follower needs.
const WRITES_MISSED: usize = 120;
/// Parts of the names of the files whose opening must have failed: a segment, and a snapshot that is written.
const FILES: [&str; 2] = ["segment.new", ".writing"];

/// Only with segment files: a running sled log opens files only for a rebuild, which any failure puts off.
pub(crate) fn run() -> anyhow::Result<()> {
    in_a_directory(|dir| {
        let masters = Masters::new(dir, MASTERS, "segment")?;
        for i in 0..MASTERS {
            masters.start(i, None, false)?;
        }
        masters.more_writes(1)?;
        masters.catches_up(FOLLOWER)?;
        masters.kill(FOLLOWER)?;
        masters.more_writes(WRITES_MISSED)?;
        masters.start(FOLLOWER, None, false)?;
        let data = masters.data_dir(FOLLOWER);
        masters.send_command(FOLLOWER, &format!("lack-descriptors {}", data.display()));
        let begun = Instant::now();
        loop {
            masters.more_writes(20)?;
            let text = masters.log_text(FOLLOWER)?;
            let failures: Vec<&str> = text.lines().filter(|it| it.starts_with(FAILED)).collect();
            let has_failed = |file: &&str| failures.iter().any(|line| line.contains(file));
            if FILES.iter().all(has_failed) && text.contains("log writes wait") {
                break;
            }
            ensure!(
                begun.elapsed() < PATIENCE,
                "only these failed: {failures:?}"
            );
        }
        masters.settle()?;
        let failures = masters.log_text(FOLLOWER)?.matches(FAILED).count();
        println!("descriptors: {failures} openings failed, and the master caught up");
        Ok(())
    })
}
