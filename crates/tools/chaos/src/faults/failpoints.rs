//! The `die-before-*` faults: a failpoint kills the leader after a commit, before it sends the resulting message.
//!
//! The injector *arms* a failpoint by writing its name to the master's failpoint file. When the master reaches that
//! point in its code, it removes the file and dies. So a missing file shows that the point was reached.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector, with_leader_term};
use crate::driver::{Driver, Member, ProcessState};
use crate::scenario::Nemesis;

/// Timeout for a leader to reach the failpoint, which it passes constantly while clients are active.
const REACHED_WITHIN: Duration = Duration::from_secs(15);

impl<D: Driver> FaultInjector<'_, D> {
    /// Arms a failpoint of the leader, waits until the leader has died there, and restarts it after `downtime`.
    pub(super) async fn die_before_send(
        &mut self,
        nemesis: Nemesis,
        downtime: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let point = nemesis.failpoint().context("no failpoint")?;
        let Some(status) = self.wait_for_leader().await else {
            return Ok(FaultEffect::none("no leader"));
        };
        let victim = Member::master(status.node_id);
        let file = self.driver.failpoint_file(victim);
        let file = file.with_context(|| format!("{victim} has no failpoints"))?;
        self.begin_absence(&[victim], "death");
        std::fs::write(&file, point).with_context(|| format!("cannot write {}", file.display()))?;
        let deadline = Instant::now() + REACHED_WITHIN;
        while file.exists() && Instant::now() < deadline {
            sleep(super::POLL_INTERVAL).await;
        }
        let was_still_armed = disarm(&file)?;
        if was_still_armed {
            return Ok(FaultEffect::none(format!(
                "{victim} did not reach failpoint '{point}'"
            )));
        }
        let is_gone = self.wait_for_state(victim, ProcessState::Gone).await?;
        // Its exit is expected, and no crash.
        self.take_expected_exit(victim)?;
        self.hold(downtime).await?;
        self.start_and_wait(victim).await?;
        let effect = FaultEffect {
            targets: vec![victim.to_string()],
            n_observed_effects: u64::from(is_gone),
            evidence: if is_gone {
                format!("{victim} died with '{point}' committed and not sent")
            } else {
                format!("{victim} reached failpoint '{point}', but did not die")
            },
        };
        Ok(with_leader_term(effect, &status))
    }

    /// Returns the expected exit of a member as text. Exits of other members are recorded as crashes.
    pub(super) fn take_expected_exit(&mut self, member: Member) -> anyhow::Result<String> {
        let exits = self.driver.crashes()?.into_iter();
        let (expected_exits, crashes): (Vec<_>, Vec<_>) =
            exits.partition(|exit| exit.member == member);
        self.record.add_crashes(&crashes);
        let expected_exits: Vec<String> = expected_exits.iter().map(ToString::to_string).collect();
        Ok(expected_exits.join("; "))
    }
}

/// Removes the failpoint file; `false` if the master already did.
fn disarm(file: &Path) -> anyhow::Result<bool> {
    match std::fs::remove_file(file) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot remove {}", file.display())),
    }
}
