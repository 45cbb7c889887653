//! Packet loss faults (`cable-pull`, `packet-loss`), which disconnect the network namespace of a master.

use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member};
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// `packet-loss` alternates between dropping and delivering all packets for these times.
const LOSS_PERIOD: Duration = Duration::from_millis(30);
const DELIVERY_PERIOD: Duration = Duration::from_millis(70);

impl<D: Driver> FaultInjector<'_, D> {
    /// Drops all packets of the leader, or many of any master: to and from masters, agents and clients.
    pub(super) async fn lose_packets(
        &mut self,
        step: &Step,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let is_total_loss = step.nemesis == Nemesis::CablePull;
        let victim = if is_total_loss {
            self.wait_for_leader()
                .await
                .map(|status| Member::master(status.node_id))
        } else {
            self.choose_members(Kind::Master, step.random_bits, 1)
                .first()
                .copied()
        };
        let Some(victim) = victim else {
            return Ok(FaultEffect::none("no leader"));
        };
        let link = self.driver.network_link(victim);
        let link = link.with_context(|| format!("{victim} has no network namespace"))?;
        let until = Instant::now() + duration;
        let (loss_period, delivery_period) = if is_total_loss {
            (duration, Duration::ZERO)
        } else {
            (LOSS_PERIOD, DELIVERY_PERIOD)
        };
        let mut n_lost = 0;
        while Instant::now() < until {
            let n_sent_before = link.packets_sent()?;
            let disconnection = link.disconnect()?;
            sleep(loss_period).await;
            n_lost += link.packets_sent()? - n_sent_before;
            drop(disconnection);
            sleep(delivery_period).await;
        }
        Ok(FaultEffect {
            targets: vec![victim.to_string()],
            n_observed_effects: u64::from(n_lost > 0),
            evidence: format!("{n_lost} packets from {victim} were lost, and packets to it"),
        })
    }
}
