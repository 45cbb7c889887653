//! The targets and consequences of a switchable fault, which are the same on this machine and on a user's own.

use std::time::Duration;

use crate::driver::FaultTarget;
use crate::majority::Impairment;
use crate::scenario::Nemesis;

/// The shortest delay of messages.
const DELAY_MIN_MS: u64 = 10;
/// The bound of the random time that is added to the shortest delay.
const DELAY_SPREAD_MS: u64 = 200;

/// The masters among which a fault chooses.
pub(super) struct Candidates {
    pub(super) leader: u64,
    /// The masters without another fault, in random order.
    pub(super) free: Vec<u64>,
    /// The victims of other faults.
    pub(super) impaired: Vec<u64>,
}

/// One fault, before it begins.
#[derive(Debug)]
pub(super) struct FaultPlan {
    pub(super) targets: Vec<FaultTarget>,
    pub(super) impairments: Vec<Impairment>,
    pub(super) description: String,
}

impl FaultPlan {
    /// The targets that are masters.
    pub(super) fn masters(&self) -> impl Iterator<Item = u64> {
        self.targets.iter().filter_map(|target| match target {
            FaultTarget::Master(id) => Some(*id),
            FaultTarget::Link { .. } => None,
        })
    }

    pub(super) fn target_names(&self) -> Vec<String> {
        self.targets.iter().map(ToString::to_string).collect()
    }
}

/// The delay of the fault `delay` on this machine.
pub(super) fn delay(random_bits: u64) -> Duration {
    Duration::from_millis(DELAY_MIN_MS + random_bits % DELAY_SPREAD_MS)
}

impl Candidates {
    /// Plans a fault, or returns why it would have no effect now.
    pub(super) fn plan(&self, nemesis: Nemesis, random_bits: u64) -> Result<FaultPlan, String> {
        use Impairment::{Absent, NoConnections, Overload, SilentNameServers, Unsound};
        if nemesis.needs_link_proxies() && self.all().len() < 3 {
            return Err("fewer than three masters".to_owned());
        }
        if nemesis.cuts_links() {
            return self.plan_partition(nemesis, random_bits);
        }
        let any = || self.first_free();
        let leader_or_any = || match random_bits & 0b10 {
            0 => self.free_leader(),
            _ => any(),
        };
        let on_one = |id: u64, impairment: Option<fn(u64) -> Impairment>, what: &str| FaultPlan {
            targets: vec![FaultTarget::Master(id)],
            impairments: Vec::from_iter(impairment.map(|impair| impair(id))),
            description: format!("{} {what}", self.name(id)),
        };
        let on_all = |impairment, what: &str| FaultPlan {
            targets: self.all().into_iter().map(FaultTarget::Master).collect(),
            impairments: vec![impairment],
            description: what.to_owned(),
        };
        Ok(match nemesis {
            Nemesis::CablePull => on_one(self.free_leader()?, Some(Absent), "loses all packets"),
            Nemesis::PacketLoss => on_one(any()?, Some(Unsound), "loses many packets"),
            Nemesis::LargePacketLoss => {
                on_one(self.free_leader()?, Some(Unsound), "loses large packets")
            }
            // A stall matters most on the leader, which still sends heartbeats.
            Nemesis::DiskStall => on_one(self.free_leader()?, Some(Unsound), "has a stalled disk"),
            Nemesis::DiskFull => on_one(any()?, Some(Unsound), "has a full disk"),
            Nemesis::DiskError => on_one(any()?, Some(Unsound), "has disk errors"),
            Nemesis::DescriptorExhaustion => {
                let what = "has no file descriptors left";
                on_one(leader_or_any()?, Some(NoConnections), what)
            }
            Nemesis::ClockJump => on_one(leader_or_any()?, None, "has a wrong clock"),
            Nemesis::SilentNameServers => on_all(SilentNameServers, "no name server answers"),
            Nemesis::Delay => on_all(Overload, "messages between masters are delayed"),
            Nemesis::ConnectionDrop => on_all(Overload, "connections between masters break"),
            Nemesis::CpuStarvation => on_all(Overload, "other processes use all CPUs"),
            _ => return Err(format!("{} is not switchable", nemesis.name())),
        })
    }

    fn plan_partition(&self, nemesis: Nemesis, random_bits: u64) -> Result<FaultPlan, String> {
        let all = self.all();
        let leader = self.leader;
        let follower = all.iter().copied().find(|id| *id != leader);
        let follower = follower.unwrap_or(leader);
        let has = |from: u64, to: u64, id: u64| from == id || to == id;
        let plan = match nemesis {
            Nemesis::PartitionAsymmetric => {
                // Randomly, the leader's messages or those to the leader are lost.
                let lost = match random_bits % 2 {
                    0 => (leader, follower),
                    _ => (follower, leader),
                };
                let [from, to] = [lost.0, lost.1].map(|id| self.name(id));
                let description = format!("messages from {from} to {to} are lost");
                self.cut(description, |from, to| (from, to) == lost)
            }
            Nemesis::PartitionLeader => {
                let description = format!("{} is partitioned", self.name(self.free_leader()?));
                FaultPlan {
                    impairments: vec![Impairment::Absent(leader)],
                    ..self.cut(description, |from, to| has(from, to, leader))
                }
            }
            Nemesis::PartitionPartial => self.cut(
                format!("{} reaches only master {follower}", self.name(leader)),
                |from, to| has(from, to, leader) && !has(from, to, follower),
            ),
            Nemesis::PartitionBridge => {
                let bridge = self.first_free()?;
                let half = &all[1..][..(all.len() - 1) / 2];
                self.cut(
                    format!("masters {half:?} reach the others only through master {bridge}"),
                    |from, to| !has(from, to, bridge) && half.contains(&from) != half.contains(&to),
                )
            }
            Nemesis::PartitionStar => {
                let hub = self.first_free()?;
                self.cut(
                    format!("the masters reach only {}", self.name(hub)),
                    |from, to| !has(from, to, hub),
                )
            }
            Nemesis::PartitionRing => {
                let ring = || all.iter().zip(all.iter().cycle().skip(1));
                self.cut(
                    format!("masters {all:?} reach only their neighbours in this ring"),
                    |from, to| !ring().any(|(a, b)| has(from, to, *a) && has(from, to, *b)),
                )
            }
            // `HalfOpen`, the only other fault that cuts links.
            _ => self.cut(
                format!("connections between masters {leader} and {follower} carry no data"),
                |from, to| has(from, to, leader) && has(from, to, follower),
            ),
        };
        if plan.targets.is_empty() {
            return Err(format!("it cuts no link between {} masters", all.len()));
        }
        Ok(plan)
    }

    /// The plan that loses the messages of each sender and receiver for which `is_lost` holds.
    fn cut(&self, description: String, is_lost: impl Fn(u64, u64) -> bool) -> FaultPlan {
        let all = self.all();
        let mut plan = FaultPlan {
            targets: Vec::new(),
            impairments: Vec::new(),
            description,
        };
        for &from in &all {
            for &to in all.iter().filter(|to| **to != from && is_lost(from, **to)) {
                plan.targets.push(FaultTarget::Link { from, to });
                plan.impairments.push(Impairment::LostLink { from, to });
            }
        }
        plan
    }

    /// All masters, the free ones first.
    fn all(&self) -> Vec<u64> {
        self.free.iter().chain(&self.impaired).copied().collect()
    }

    fn first_free(&self) -> Result<u64, String> {
        let first = self.free.first().copied();
        first.ok_or_else(|| "each master has another fault".to_owned())
    }

    fn free_leader(&self) -> Result<u64, String> {
        if self.impaired.contains(&self.leader) {
            return Err("the leader has another fault".to_owned());
        }
        Ok(self.leader)
    }

    fn name(&self, id: u64) -> String {
        let role = if id == self.leader { " (leader)" } else { "" };
        format!("master {id}{role}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::majority::Liveness;

    fn candidates(n_masters: u64) -> Candidates {
        Candidates {
            leader: 2,
            free: (1..=n_masters).collect(),
            impaired: Vec::new(),
        }
    }

    #[test]
    fn a_ring_and_a_star_of_five_masters_leave_no_sound_majority() {
        let voters = [1, 2, 3, 4, 5];
        for (nemesis, n_directions, promises_writes) in [
            (Nemesis::PartitionAsymmetric, 1, true),
            (Nemesis::HalfOpen, 2, true),
            (Nemesis::PartitionPartial, 6, true),
            (Nemesis::PartitionLeader, 8, true),
            (Nemesis::PartitionBridge, 8, true),
            (Nemesis::PartitionRing, 10, false),
            (Nemesis::PartitionStar, 12, false),
        ] {
            let plan = candidates(5).plan(nemesis, 0).expect("a plan");
            assert_eq!(plan.targets.len(), n_directions, "{plan:?}");
            let liveness = Liveness::under(&voters, &plan.impairments);
            assert_eq!(liveness.promises_writes(), promises_writes, "{plan:?}");
        }
        assert!(candidates(3).plan(Nemesis::PartitionRing, 0).is_err());
    }

    #[test]
    fn each_switchable_fault_has_a_plan_that_spares_the_victims_of_others() {
        let beside_fault = Candidates {
            leader: 2,
            free: vec![1, 3, 4, 5],
            impaired: vec![2],
        };
        for nemesis in Nemesis::ALL {
            let has_plan = candidates(5).plan(nemesis, 0).is_ok();
            assert_eq!(has_plan, nemesis.is_switchable(), "{}", nemesis.name());
            if let Ok(plan) = beside_fault.plan(nemesis, 0) {
                let victims = plan.impairments.iter().filter_map(|it| it.master());
                assert!(!Vec::from_iter(victims).contains(&2), "{plan:?}");
            }
        }
    }
}
