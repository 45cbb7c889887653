//! Disk faults of a master: disk full, stalled syncs, and I/O errors.

use std::time::Duration;

use anyhow::Context;
use tokio::time::sleep;

use super::{FaultEffect, FaultInjector, HALTS_WITHIN};
use crate::disk::DiskFault;
use crate::driver::{Driver, Member};
use crate::history::CorruptionReaction;
use crate::scenario::Nemesis;

impl<D: Driver> FaultInjector<'_, D> {
    /// Injects `DiskStall`, `DiskFull` or `DiskError` into the disk of a master on this machine.
    pub(super) async fn inject_disk_fault(
        &mut self,
        nemesis: Nemesis,
        victim: Member,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let (fault, consequence) = match nemesis {
            Nemesis::DiskStall => (DiskFault::Stall, "syncs stalled"),
            Nemesis::DiskFull => (DiskFault::Full, "calls failed"),
            _ => (DiskFault::Error, "calls failed"),
        };
        let n_affected_before = self.set_disk_fault(victim, fault)?;
        self.hold(duration).await?;
        let n_affected = self.set_disk_fault(victim, DiskFault::None)? - n_affected_before;
        let evidence = format!("{n_affected} {consequence}");
        Ok(FaultEffect::observed(n_affected > 0, evidence))
    }

    /// Restarts a master that has exited after I/O errors, and returns its reaction. One that continues with another
    /// state than the other masters is a finding.
    pub(super) async fn check_reaction_to_errors(
        &mut self,
        victim: Member,
    ) -> anyhow::Result<String> {
        sleep(HALTS_WITHIN).await;
        let reaction = self.wait_for_reaction(victim).await?;
        match &reaction {
            // After I/O errors even an exit by a panic or a signal is acceptable.
            CorruptionReaction::Refused { .. } | CorruptionReaction::Crashed { .. } => {
                self.start_and_wait(victim).await?
            }
            CorruptionReaction::Differs { digests } => {
                let what = format!("{victim} continued after disk errors with {digests}");
                self.record.add_finding(what);
            }
            // The master has not exited, so it needs no restart. Either its state equals that of the others
            // (`Repaired`), or could not be compared (`Unseen`), or it did not follow a leader in time (`Silent`). The
            // caller only notes these reactions in the evidence of the fault.
            CorruptionReaction::Repaired
            | CorruptionReaction::Unseen
            | CorruptionReaction::Silent => {}
        }
        Ok(reaction.to_string())
    }

    /// Starts or ends a fault; returns the number of affected calls so far.
    fn set_disk_fault(&self, member: Member, fault: DiskFault) -> anyhow::Result<u64> {
        let disk = self.driver.disk(member);
        let disk = disk.with_context(|| format!("cannot inject disk faults for {member}"))?;
        disk.set(fault);
        Ok(disk.affected_calls())
    }
}
