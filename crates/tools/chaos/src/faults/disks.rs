//! Disk faults of a master: disk full, stalled syncs, and I/O errors.

use std::time::Duration;

use anyhow::Context;
use regency_api::status::Status;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector, POLL_INTERVAL};
use crate::disk::DiskFault;
use crate::driver::{Driver, Kind, Member};
use crate::history::CorruptionReaction;
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// Timeout for a master to exit after a disk error.
const HALTS_WITHIN: Duration = Duration::from_secs(1);
/// Timeout for a master that an earlier step restarted to finish its start.
const STARTS_WITHIN: Duration = Duration::from_secs(60);

impl<D: Driver> FaultInjector<'_, D> {
    /// Injects a fault into the disk of a master for `duration`. The nemesis of `step` must be `DiskStall`, which hits
    /// the leader, or `DiskFull` or `DiskError`, which hit a random master.
    pub(super) async fn inject_disk_fault(
        &mut self,
        step: &Step,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let fault = match step.nemesis {
            Nemesis::DiskStall => DiskFault::Stall,
            Nemesis::DiskFull => DiskFault::Full,
            _ => DiskFault::Error,
        };
        let victim = if fault == DiskFault::Stall {
            // A stall matters most on the leader, which still sends heartbeats.
            let Some(leader) = self.wait_for_leader().await else {
                return Ok(FaultEffect::none("no leader"));
            };
            Member::master(leader.node_id)
        } else {
            let chosen = self.choose_members(Kind::Master, step.random_bits, 1);
            *chosen.first().context("no master")?
        };
        // A master that cannot write while it starts exits, as it should; that would count as a crash.
        if !self.wait_until_started(victim).await {
            return Ok(FaultEffect::none(format!(
                "{victim} has not finished its start"
            )));
        }
        let was_leader =
            self.wait_for_leader().await.map(|status| status.node_id) == Some(victim.id);
        let n_affected_before = self.set_disk_fault(victim, fault)?;
        sleep(duration).await;
        let n_affected = self.set_disk_fault(victim, DiskFault::None)? - n_affected_before;
        let mut evidence = match fault {
            DiskFault::Stall => format!("{n_affected} syncs stalled"),
            _ => format!("{n_affected} calls failed"),
        };
        if was_leader {
            evidence.push_str(" of the leader");
        }
        if fault == DiskFault::Error && n_affected > 0 {
            let reaction = self.check_reaction_to_errors(victim).await?;
            evidence.push_str(&format!("; {reaction}"));
        }
        Ok(FaultEffect {
            targets: vec![victim.to_string()],
            n_observed_effects: u64::from(n_affected > 0),
            evidence,
        })
    }

    /// Restarts a master that has exited after I/O errors. One that continues with another state than the other
    /// masters is a finding.
    async fn check_reaction_to_errors(
        &mut self,
        victim: Member,
    ) -> anyhow::Result<CorruptionReaction> {
        // A master that halts takes a moment to exit.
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
        Ok(reaction)
    }

    /// Returns `false` on a timeout.
    async fn wait_until_started(&self, master: Member) -> bool {
        let deadline = Instant::now() + STARTS_WITHIN;
        while Instant::now() < deadline {
            if has_started(&self.statuses().await, master) {
                return true;
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Starts or ends a fault; returns the number of affected calls so far.
    fn set_disk_fault(&self, member: Member, fault: DiskFault) -> anyhow::Result<u64> {
        let disk = self.driver.disk(member);
        let disk = disk.with_context(|| format!("cannot inject disk faults for {member}"))?;
        disk.set(fault);
        Ok(disk.affected_calls())
    }
}

/// Whether a master responds and knows a leader, which it can only with an open log.
fn has_started(statuses: &[Status], master: Member) -> bool {
    statuses
        .iter()
        .any(|status| status.node_id == master.id && status.leader.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_master_has_started_only_when_it_names_a_leader_itself() {
        let statuses = json!([
            {"node_id": 1, "term": 1, "role": "leader", "leader": {"id": 1, "http": "m1:5050"}},
            {"node_id": 2, "term": 1, "role": "follower", "leader": null},
        ]);
        let statuses: Vec<Status> = serde_json::from_value(statuses).expect("statuses");
        let started = [1, 2, 3].map(|id| has_started(&statuses, Member::master(id)));
        assert_eq!(started, [true, false, false]);
    }
}
