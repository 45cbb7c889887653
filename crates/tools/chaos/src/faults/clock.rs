//! The `clock-jump` fault: moves the wall clock of a master by an hour, and later restores it.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Member};

/// Size of a clock jump.
const JUMP_SECS: i64 = 3600;
/// Tolerance for a reported clock, because a master may be slow to respond.
const TOLERANCE_MS: i64 = 60_000;
/// Timeout for a master to report the new offset.
const JUMPS_WITHIN: Duration = Duration::from_secs(10);

impl<D: Driver> FaultInjector<'_, D> {
    /// Moves the clock of a master by an hour, ahead or back, and later restores it.
    pub(super) async fn jump_clock(
        &mut self,
        victim: Member,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let jumps_ahead = random_bits & 0b01 == 0;
        let offset = if jumps_ahead { JUMP_SECS } else { -JUMP_SECS };
        let file = self.driver.clock_file(victim);
        let file = file.with_context(|| format!("cannot change the clock of {victim}"))?;
        write_offset(&file, offset)?;
        let observed_ms = self.wait_for_clock_offset(victim, offset).await;
        self.hold(duration).await?;
        write_offset(&file, 0)?;
        let restored_ms = self.wait_for_clock_offset(victim, 0).await;
        anyhow::ensure!(
            restored_ms.is_some(),
            "the clock of {victim} did not return"
        );
        Ok(match observed_ms {
            Some(ms) => FaultEffect::observed(
                true,
                format!("it was off by {ms} ms, and then correct again"),
            ),
            None => FaultEffect::none("it did not jump"),
        })
    }

    /// Waits until a master reports a clock with this offset; returns the difference in milliseconds.
    async fn wait_for_clock_offset(&self, master: Member, secs: i64) -> Option<i64> {
        let deadline = Instant::now() + JUMPS_WITHIN;
        while Instant::now() < deadline {
            let statuses = self.statuses().await;
            let master_status = statuses.iter().find(|status| status.node_id == master.id);
            let offset = master_status.and_then(|master_status| {
                Some(i64::try_from(master_status.wall_ms).ok()? - now_ms())
            });
            if let Some(offset) = offset.filter(|ms| (ms - secs * 1000).abs() < TOLERANCE_MS) {
                return Some(offset);
            }
            sleep(super::POLL_INTERVAL).await;
        }
        None
    }
}

/// Writes the clock offset. Atomically, because the master may read the file at any time.
fn write_offset(file: &Path, ahead_secs: i64) -> anyhow::Result<()> {
    let new = file.with_extension("new");
    std::fs::write(&new, ahead_secs.to_string())
        .and_then(|()| std::fs::rename(&new, file))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// The clock of this process.
fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| i64::try_from(now.as_millis()).unwrap_or(i64::MAX))
}
