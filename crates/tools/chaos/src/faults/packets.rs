//! Faults of the network namespaces of masters: lost packets, and a name server that does not answer.

use std::time::Duration;

use anyhow::Context;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member};
use crate::history::OperationOutcome;
use crate::namespaces::NetworkLink;
use crate::packet_filter::LargePacketFilter;
use crate::workload::operator;

/// `packet-loss` alternates between dropping and delivering all packets for these times.
const LOSS_PERIOD: Duration = Duration::from_millis(30);
const DELIVERY_PERIOD: Duration = Duration::from_millis(70);
/// The number of weights that make a log entry larger than a packet.
const LARGE_ENTRY_ROLES: u32 = 40;

impl<D: Driver> FaultInjector<'_, D> {
    /// Drops all packets of a master: to and from masters, agents and clients.
    pub(super) async fn pull_cable(
        &mut self,
        victim: Member,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let link = self.network_link(victim)?;
        let n_sent_before = link.packets_sent()?;
        let _disconnection = link.disconnect()?;
        self.hold(duration).await?;
        Ok(packets_lost(link.packets_sent()? - n_sent_before))
    }

    /// Drops many of them.
    pub(super) async fn lose_packets(
        &mut self,
        victim: Member,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let link = self.network_link(victim)?;
        let since_us = self.record.now_us();
        let until = Instant::now() + duration;
        let mut n_lost = 0;
        while Instant::now() < until || self.awaits_write(since_us) {
            let n_sent_before = link.packets_sent()?;
            let disconnection = link.disconnect()?;
            sleep(LOSS_PERIOD).await;
            n_lost += link.packets_sent()? - n_sent_before;
            drop(disconnection);
            sleep(DELIVERY_PERIOD).await;
        }
        Ok(packets_lost(n_lost))
    }

    /// Drops the large packets that a master sends to the others, and in every second case those that it receives.
    pub(super) async fn lose_large_packets(
        &mut self,
        victim: Member,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let victim_link = self.network_link(victim)?;
        let mut filters = Vec::new();
        let mut others = Vec::new();
        for master in self.members_of_kind(Kind::Master) {
            if master != victim {
                let link = self.network_link(master)?;
                filters.push(LargePacketFilter::install(&link, &[victim_link.address()])?);
                others.push(link.address());
            }
        }
        let is_both_ways = random_bits.is_multiple_of(2);
        if is_both_ways {
            filters.push(LargePacketFilter::install(&victim_link, &others)?);
        }
        self.write_large_entry(victim).await;
        self.hold(duration).await?;
        let mut n_lost = 0;
        for filter in filters {
            n_lost += filter.remove()?;
        }
        let ways = if is_both_ways { "from and to" } else { "from" };
        let evidence = format!("{n_lost} packets {ways} it were lost");
        Ok(FaultEffect::observed(n_lost > 0, evidence))
    }

    /// Has the leader replicate an entry that needs a full packet; those of the workload may all be small.
    /// Returns whether it was committed.
    pub(super) async fn write_large_entry(&self, leader: Member) -> bool {
        let weight = self.record.unique_register_value();
        let weights: Vec<_> = (0..LARGE_ENTRY_ROLES)
            .map(|n| json!({"role": format!("chaos-large-entry-{n:032}"), "weight": weight}))
            .collect();
        let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": weights}});
        let (outcome, _) = operator::write(&self.http, &self.record, leader.id, &call).await;
        matches!(outcome, OperationOutcome::Written)
    }

    pub(super) async fn silence_name_server(
        &mut self,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let server = self.driver.name_server().context("no name server")?;
        let silence = server.silence();
        self.hold(duration).await?;
        let n_ignored = silence.ignored_queries();
        let evidence = format!("{n_ignored} queries of masters were ignored");
        Ok(FaultEffect::observed(n_ignored > 0, evidence))
    }

    fn network_link(&self, master: Member) -> anyhow::Result<NetworkLink> {
        let link = self.driver.network_link(master);
        link.with_context(|| format!("{master} has no network namespace"))
    }
}

fn packets_lost(n: u64) -> FaultEffect {
    let evidence = format!("{n} packets from it were lost, and packets to it");
    FaultEffect::observed(n > 0, evidence)
}
