//! The `overload` fault: stops all masters for 90 % of the time, while clients and agents continue at full speed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector, POLL_INTERVAL};
use crate::driver::{Driver, Kind, Member, ProcessState};
use crate::history::OverloadOutcome;
use crate::status::leader;

/// Masters are stopped for longer than a leader's lease, and then run for a ninth of that.
const FREEZE_DURATION: Duration = Duration::from_millis(900);
const RUN_DURATION: Duration = Duration::from_millis(100);
/// Timeout for all masters and agents to reconnect after the overload.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct AgentList {
    slaves: Vec<ListedAgent>,
}

#[derive(Deserialize)]
struct ListedAgent {
    id: String,
    reregistered_time: Option<f64>,
}

/// The time of re-registration, by agent id. It changes when an agent was marked unreachable, and not when it only
/// reconnects.
type Registrations = BTreeMap<String, Option<f64>>;

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn overload(&mut self, duration: Duration) -> anyhow::Result<FaultEffect> {
        let Some(before) = self.wait_until_all_connected().await? else {
            return Ok(FaultEffect::none("the cluster was not whole before"));
        };
        let masters = self.members_of_kind(Kind::Master);
        let until = Instant::now() + duration;
        let mut n_stops = 0;
        while Instant::now() < until {
            n_stops += self.freeze_and_thaw_all(&masters).await?;
            sleep(RUN_DURATION).await;
        }
        self.record_recovery_from_overload(&before).await?;
        Ok(FaultEffect {
            targets: masters.iter().map(ToString::to_string).collect(),
            n_observed_effects: n_stops,
            evidence: format!(
                "masters were stopped {n_stops} times for {} ms",
                FREEZE_DURATION.as_millis()
            ),
        })
    }

    /// Returns how many masters were observed to be frozen.
    async fn freeze_and_thaw_all(&mut self, masters: &[Member]) -> anyhow::Result<u64> {
        for master in masters {
            self.driver.freeze(*master).await?;
        }
        sleep(FREEZE_DURATION).await;
        let mut n_frozen = 0;
        for master in masters {
            n_frozen += u64::from(self.driver.observe(*master).await? == ProcessState::Frozen);
        }
        for master in masters {
            self.driver.thaw(*master).await?;
        }
        Ok(n_frozen)
    }

    async fn record_recovery_from_overload(&self, before: &Registrations) -> anyhow::Result<()> {
        let ended = Instant::now();
        let after = self.wait_until_all_connected().await?;
        let reconnected_after_ms = after.as_ref().map(|_| ended.elapsed().as_millis() as u64);
        // After a timeout the registrations are unknown, and no agent counts as marked unreachable.
        let after = after.as_ref().unwrap_or(before);
        // An agent was marked unreachable if it is missing, or has registered again.
        let marked_unreachable = before
            .iter()
            .filter(|(id, time)| after.get(*id) != Some(time));
        self.record.history().overloads.push(OverloadOutcome {
            at_us: self.record.now_us(),
            n_agents: before.len() as u64,
            marked_unreachable: marked_unreachable.map(|(id, _)| id.clone()).collect(),
            reconnected_after_ms,
        });
        Ok(())
    }

    /// Waits until all masters follow one leader, to which all agents are attached; `None` on a timeout.
    pub(super) async fn wait_until_all_connected(&self) -> anyhow::Result<Option<Registrations>> {
        let deadline = Instant::now() + RECONNECT_TIMEOUT;
        let masters = self.record.masters();
        let n_agents = self.members_of_kind(Kind::Agent).len() as u64;
        while Instant::now() < deadline {
            let statuses = self.statuses().await;
            let n_masters_in_term = |term| statuses.iter().filter(|it| it.term == term).count();
            if let Some(leader) = leader(&statuses)
                && leader.counts.agents_attached >= n_agents
                && n_masters_in_term(leader.term) == masters.len()
                && let Some(master) = masters.get(&leader.node_id)
                && let Ok(answer) = self.http.get(&master.http, "/slaves", ANSWER_TIMEOUT).await
                && answer.status.is_success()
            {
                let listed: AgentList =
                    serde_json::from_slice(&answer.body).context("invalid answer to /slaves")?;
                let agents = listed.slaves.into_iter();
                return Ok(Some(
                    agents
                        .map(|agent| (agent.id, agent.reregistered_time))
                        .collect(),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }
}
