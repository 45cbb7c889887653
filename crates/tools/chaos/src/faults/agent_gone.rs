//! The `agent-gone` fault: kills an agent, marks it gone, and lets it try to return.

use std::time::Duration;

use anyhow::Context;
use regency_operator::Request;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::members::remove_all_below;
use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member, ProcessState};
use crate::history::{AgentRemoval, SampleContent, StateSample};
use crate::samples;
use crate::workload::read_task_run_counts;

/// Timeout of one `MARK_AGENT_GONE` call.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a required response, including retries at later leaders.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a refused agent to kill its tasks and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

impl<D: Driver> FaultInjector<'_, D> {
    /// Kills an agent, marks it gone, and kills the leader. Then restarts the agent with its old work
    /// directory, which must be refused, and with an empty one, which must get a new id. `random_bits`
    /// chooses the agent, and `duration` is how long the leader stays down.
    pub(super) async fn mark_agent_gone_and_restart(
        &mut self,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let victim = self.choose_members(Kind::Agent, random_bits, 1);
        let Some(victim) = victim.first().copied() else {
            return Ok(FaultEffect::none("no agent"));
        };
        let dir = self.driver.data_dir(victim).context("no data directory")?;
        let mut places = self.driver.members().into_iter();
        let place = places.find(|place| place.member == victim);
        let address = place.context("agent without an address")?.http;
        let agent = self.wait_for_registration(&address, None).await?;

        self.driver.kill(victim).await?;
        let gone = self.wait_for_state(victim, ProcessState::Gone).await?;
        anyhow::ensure!(gone, "{victim} is still running");
        self.mark_gone(&agent).await?;
        let gone_since_index = self.sample_agents().await?.index;
        if let Some(status) = self.wait_for_leader().await {
            self.kill_and_restart(&[Member::master(status.node_id)], duration)
                .await?;
        }
        // Each task appends its id to the ledger file when it starts. By now, the file has every task that started
        // before the agent died.
        let task_runs = self
            .driver
            .ledger_dir()
            .map(|dir| read_task_run_counts(&dir));

        self.start_and_wait(victim).await?;
        let exit_message = self.wait_for_exit(victim).await?;
        // An agent that keeps running is a finding, and must not disturb the next steps.
        self.driver.kill(victim).await?;
        anyhow::ensure!(remove_all_below(&dir)?, "{} is not empty", dir.display());
        self.start_and_wait(victim).await?;
        let new_id = self.wait_for_registration(&address, Some(&agent)).await?;
        let evidence = format!(
            "{agent} was marked gone; {}; with an empty work directory it registered as {new_id}",
            match &exit_message {
                Some(message) => format!("when it returned, it exited: {message}"),
                None => "when it returned, it kept running".to_owned(),
            }
        );
        self.record.history().gone_agents.push(AgentRemoval {
            agent,
            address,
            gone_since_index,
            task_runs_at_removal: task_runs,
            exit_message,
            new_id,
        });
        Ok(FaultEffect {
            targets: vec![victim.to_string()],
            n_observed_effects: 1,
            evidence,
        })
    }

    /// Retries until a leader has answered.
    async fn mark_gone(&self, agent: &str) -> anyhow::Result<()> {
        let call = json!({
            "type": "MARK_AGENT_GONE",
            "mark_agent_gone": {"agent_id": {"value": agent}},
        });
        let request = Request::v1_call(&call, CALL_TIMEOUT);
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut message = "no leader".to_owned();
        while Instant::now() < deadline {
            let masters = self.record.masters();
            let leader = self.wait_for_leader().await;
            if let Some(at) = leader.and_then(|leader| masters.get(&leader.node_id)) {
                message = match request.send(&self.http, &at.http).await {
                    Ok(answer) if answer.status.is_success() => return Ok(()),
                    Ok(answer) => format!("{}: {}", answer.status, answer.text()),
                    Err(error) => error.to_string(),
                };
            }
            sleep(super::POLL_INTERVAL).await;
        }
        anyhow::bail!("cannot mark {agent} gone within {RETRY_TIMEOUT:?}: {message}")
    }

    /// The agents as any master lists them; also recorded.
    pub(super) async fn sample_agents(&self) -> anyhow::Result<StateSample> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        while Instant::now() < deadline {
            for (master, at) in self.record.masters() {
                let from_us = self.record.now_us();
                if let Some((index, content)) =
                    samples::consistent_agents(&self.http, &at.http).await
                {
                    let sample = StateSample {
                        from_us,
                        to_us: self.record.now_us(),
                        master,
                        index,
                        consistent: true,
                        content,
                    };
                    self.record.history().state_samples.push(sample.clone());
                    return Ok(sample);
                }
            }
            sleep(super::POLL_INTERVAL).await;
        }
        anyhow::bail!("no master listed the agents within {RETRY_TIMEOUT:?}")
    }

    /// Waits until an agent is registered at an address under an id other than `other_than`, and returns the id. On a
    /// timeout, returns `other_than` if that is still registered, so that invariant I8 reports the reused id.
    async fn wait_for_registration(
        &self,
        address: &str,
        other_than: Option<&str>,
    ) -> anyhow::Result<String> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut unchanged_id = None;
        while Instant::now() < deadline {
            if let SampleContent::Agents(agents) = self.sample_agents().await?.content
                && let Some(agent) = agents.into_iter().find(|agent| agent.address == address)
            {
                if other_than != Some(agent.id.as_str()) {
                    return Ok(agent.id);
                }
                unchanged_id = Some(agent.id);
            }
            sleep(super::POLL_INTERVAL).await;
        }
        unchanged_id.with_context(|| format!("no agent is registered at {address}"))
    }

    /// Waits until an agent has exited; returns its exit status with the end of its log, or `None` on a timeout.
    async fn wait_for_exit(&mut self, victim: Member) -> anyhow::Result<Option<String>> {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while self.driver.observe(victim).await? != ProcessState::Gone {
            if Instant::now() >= deadline {
                return Ok(None);
            }
            sleep(super::POLL_INTERVAL).await;
        }
        self.take_expected_exit(victim).map(Some)
    }
}
