//! Faults of the sick agent's machine: disk errors, stalled syncs, and no process ids.

use std::time::Duration;

use anyhow::Context as _;

use super::{FaultEffect, FaultInjector};
use crate::disk::DiskFault;
use crate::driver::Driver;
use crate::scenario::Nemesis;
use crate::sick_machine::SICK_AGENT;

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn sicken_agent(
        &mut self,
        nemesis: Nemesis,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        self.begin(&format!("{} of {SICK_AGENT}", nemesis.name()), Vec::new());
        let n_before = self.set_sickness(nemesis, true)?;
        let held = self.hold(duration).await;
        let n_affected = self.set_sickness(nemesis, false)? - n_before;
        held?;
        Ok(FaultEffect {
            targets: vec![SICK_AGENT.to_string()],
            ..FaultEffect::observed(
                n_affected > 0,
                format!("{n_affected} calls failed or stalled"),
            )
        })
    }

    /// Starts or ends a fault; returns the number of affected calls so far.
    fn set_sickness(&self, nemesis: Nemesis, is_on: bool) -> anyhow::Result<u64> {
        let machine = self
            .driver
            .sick_machine()
            .context("no agent can fall sick")?;
        if nemesis == Nemesis::AgentPidExhaustion {
            machine.processes.set_exhausted(is_on)?;
            return machine.processes.n_refused();
        }
        machine.disk.set(match nemesis {
            _ if !is_on => DiskFault::None,
            Nemesis::AgentDiskStall => DiskFault::Stall,
            _ => DiskFault::Dead,
        });
        Ok(machine.disk.affected_calls())
    }
}
