//! The `partition-agents` fault: cuts agents off from all masters until they are unreachable. Their tasks continue.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{ANY_MASTER, Driver, Kind, Member};
use crate::finding::ensure_or_finding;
use crate::history::SampleContent;
use crate::links::LinkRule;

/// Timeout for the masters to mark the agents unreachable.
const UNREACHABLE_WITHIN: Duration = Duration::from_secs(90);
/// Between two lists of agents, each of which is kept in the history.
const LIST_INTERVAL: Duration = Duration::from_millis(250);

impl<D: Driver> FaultInjector<'_, D> {
    /// Cuts off some or all agents. `duration` counts from when they are unreachable.
    pub(super) async fn partition_agents(
        &mut self,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let links = Arc::clone(self.driver.agent_links().context("no proxies for agents")?);
        if self.wait_until_all_connected().await?.is_none() {
            return Ok(FaultEffect::none("the cluster was not whole before"));
        }
        let n_agents = self.members_of_kind(Kind::Agent).len() as u64;
        // `random_bits` decides first how many agents are cut off, and then which.
        let n_victims = usize::try_from(1 + random_bits % n_agents)?;
        let victims = self.choose_members(Kind::Agent, random_bits / n_agents, n_victims);
        let directions = victims
            .iter()
            .flat_map(|agent| [(agent.id, ANY_MASTER), (ANY_MASTER, agent.id)]);
        links.set_rules(directions.map(|direction| (direction, LinkRule::Lose)));
        let unreachable = self.wait_until_unreachable(&victims).await;
        let held = self.hold(duration).await;
        links.set_rules([]);
        held?;
        if !unreachable? {
            return Ok(FaultEffect::none("the agents were not marked unreachable"));
        }
        let have_returned = self.wait_until_all_connected().await?.is_some();
        ensure_or_finding(have_returned, || {
            "agents did not return after a partition".to_owned()
        })?;
        Ok(FaultEffect {
            targets: victims.iter().map(Member::to_string).collect(),
            n_observed_effects: victims.len() as u64,
            evidence: format!(
                "{} of {n_agents} agents were unreachable, and returned",
                victims.len()
            ),
        })
    }

    /// Waits until the masters list none of these agents as registered; `false` on a timeout.
    async fn wait_until_unreachable(&self, victims: &[Member]) -> anyhow::Result<bool> {
        let members = self.driver.members().into_iter();
        let addresses: Vec<String> = members
            .filter(|agent| victims.contains(&agent.member))
            .map(|agent| agent.http)
            .collect();
        let deadline = Instant::now() + UNREACHABLE_WITHIN;
        while Instant::now() < deadline {
            if let SampleContent::Agents(agents) = self.sample_agents().await?.content
                && !agents
                    .iter()
                    .any(|agent| addresses.contains(&agent.address))
            {
                return Ok(true);
            }
            sleep(LIST_INTERVAL).await;
        }
        Ok(false)
    }
}
