//! Switchable faults, which only begin and end: by the commands of a cluster file, or by the means of this machine.

use std::time::Duration;

use anyhow::Context as _;
use regency_api::status::Status;
use tokio::time::{Instant, sleep};

use super::plan::{Candidates, FaultPlan};
use super::{FaultEffect, FaultInjector, POLL_INTERVAL};
use crate::driver::{Driver, Kind, Member};
use crate::fault_commands::FaultCommands;
use crate::scenario::Nemesis;
use crate::schedule::Step;
use crate::status::leader;

/// Timeout for a master that an earlier step restarted to finish its start.
const STARTS_WITHIN: Duration = Duration::from_secs(60);
/// A leader hands over after a second of a stalled disk, and later at a stretched timing.
const STALL_DEPOSES_WITHIN: Duration = Duration::from_secs(5);

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn inject_switchable(
        &mut self,
        step: &Step,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let nemesis = step.nemesis;
        let Some(leader) = self.wait_for_leader().await else {
            return Ok(FaultEffect::none("no leader"));
        };
        let free = self.choose_members(Kind::Master, step.random_bits, usize::MAX);
        let mut impaired: Vec<u64> = self.record.masters().into_keys().collect();
        impaired.retain(|id| self.faults.has_other_fault(*id));
        let candidates = Candidates {
            leader: leader.node_id,
            free: free.iter().map(|master| master.id).collect(),
            impaired,
        };
        let plan = match candidates.plan(nemesis, step.random_bits) {
            Ok(plan) => plan,
            Err(why) => return Ok(FaultEffect::none(why)),
        };
        if nemesis.hinders_start() {
            for id in plan.masters().filter(|id| candidates.free.contains(id)) {
                if !self.wait_until_started(id).await {
                    let why = format!("master {id} has not finished its start");
                    return Ok(FaultEffect::none(why));
                }
            }
        }

        self.begin(&plan.description, plan.impairments.clone());
        let mut effect = match self.driver.fault_commands().cloned() {
            Some(commands) => {
                self.inject_by_commands(&commands, nemesis, &plan, &leader, duration)
                    .await?
            }
            None => self.inject_locally(step, &plan, duration).await?,
        };
        effect.targets = plan.target_names();
        effect.evidence = format!("{}: {}", plan.description, effect.evidence);
        if effect.n_observed_effects > 0 {
            let reaction = match nemesis {
                Nemesis::DiskError => self.check_reaction_to_errors(victim(&plan)?).await?,
                Nemesis::DescriptorExhaustion => self.restart_if_exited(victim(&plan)?).await?,
                _ => return Ok(effect),
            };
            effect.evidence = format!("{}; {reaction}", effect.evidence);
        }
        Ok(effect)
    }

    async fn inject_locally(
        &mut self,
        step: &Step,
        plan: &FaultPlan,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        match step.nemesis {
            Nemesis::CablePull => self.pull_cable(victim(plan)?, duration).await,
            Nemesis::PacketLoss => self.lose_packets(victim(plan)?, duration).await,
            Nemesis::LargePacketLoss => {
                self.lose_large_packets(victim(plan)?, step.random_bits, duration)
                    .await
            }
            Nemesis::SilentNameServers => self.silence_name_server(duration).await,
            Nemesis::DescriptorExhaustion => {
                self.exhaust_descriptors(victim(plan)?, duration).await
            }
            Nemesis::DiskFull | Nemesis::DiskStall | Nemesis::DiskError => {
                self.inject_disk_fault(step.nemesis, victim(plan)?, duration)
                    .await
            }
            Nemesis::ClockJump => {
                self.jump_clock(victim(plan)?, step.random_bits, duration)
                    .await
            }
            Nemesis::CpuStarvation => self.starve_cpus(duration).await,
            _ => self.inject_link_fault(step, plan, duration).await,
        }
    }

    /// After an error, [`Driver::restore`] ends what has begun.
    async fn inject_by_commands(
        &mut self,
        commands: &FaultCommands,
        nemesis: Nemesis,
        plan: &FaultPlan,
        old_leader: &Status,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        for target in &plan.targets {
            commands.begin(nemesis, *target).await?;
        }
        let must_depose = match nemesis {
            Nemesis::PartitionLeader | Nemesis::CablePull => true,
            _ if self.record.masters().len() < 3 => false,
            // A leader that leads on with a stuck entry has a real fault, which the check of liveness judges.
            Nemesis::LargePacketLoss => self.write_large_entry(victim(plan)?).await,
            Nemesis::DiskStall => duration >= STALL_DEPOSES_WITHIN,
            _ => false,
        };
        let since_us = self.record.now_us();
        self.hold(duration).await?;
        // `state` may only show that a rule exists. A leader that really has the fault does not write on in its term.
        if must_depose
            && self.record.has_written_since(since_us)
            && leader(&self.statuses().await).is_some_and(|it| it.term == old_leader.term)
            && let Some(target) = plan.targets.first()
        {
            let observed = format!("master {} still leads and writes", old_leader.node_id);
            return Err(commands.without_effect(nemesis, *target, &observed));
        }
        for target in plan.targets.iter().rev() {
            commands.end(nemesis, *target).await?;
        }
        Ok(FaultEffect::observed(
            true,
            "'state' printed on, and later off".to_owned(),
        ))
    }

    /// Returns `false` on a timeout.
    async fn wait_until_started(&self, master: u64) -> bool {
        let deadline = Instant::now() + self.patience(STARTS_WITHIN);
        while Instant::now() < deadline {
            if has_started(&self.statuses().await, master) {
                return true;
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }
}

fn victim(plan: &FaultPlan) -> anyhow::Result<Member> {
    let id = plan.masters().next();
    id.map(Member::master).context("a fault without a victim")
}

/// Whether a master responds and knows a leader, which it can only with an open log.
fn has_started(statuses: &[Status], master: u64) -> bool {
    statuses
        .iter()
        .any(|status| status.node_id == master && status.leader.is_some())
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
        let started = [1, 2, 3].map(|id| has_started(&statuses, id));
        assert_eq!(started, [true, false, false]);
    }
}
