//! The pings that the leader sends to an attached agent, and their schedule.
//!
//! The schedule has the interval between pings, and the timeout after which a silent stream is closed. That timeout is
//! extended while a large command is sent again to an agent that has just attached.
//!
//! An agent's *phase* is the fraction of the interval after which it gets its first ping, in a small cluster. The time of each ping is
//! rounded down to the start of a *slot* of 50 ms. For example, with an interval of 1 s, phase 8 of 64 means 125 ms.
//! If the leader's clock shows 1,000 ms, that ping is due at 1,100 ms.

use std::time::Duration;

use regency_leader_core::outboxes::transfer_time;
use regency_leader_core::pacing::PingSchedule;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use regency_types::AgentId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::agent_sender::{AgentSender, FREE_SLOTS_FOR_PING, SessionEnded};
use crate::leader::Leader;

/// Agents that attach together are pinged at this many different moments of the interval.
const PHASES: u32 = 64;
/// Pings are due at multiples of this on the leader's clock, so that one expiry of the runtime's timer sends many.
const SLOT_MS: u64 = 50;

#[derive(Debug)]
pub(super) struct Pinger {
    /// The schedule that was sent to the agent.
    schedule: PingSchedule,
    /// Whether the agent accepts changes of the schedule.
    follows_schedule: bool,
    member_addresses: watch::Receiver<Vec<String>>,
    next_ping_at: Instant,
    /// The agent, from its attachment until a check finds that none of its unconfirmed commands needs a longer timeout.
    agent_to_check_for_large_commands: Option<AgentId>,
}

impl Pinger {
    pub(super) fn new(leader: &Leader, follows_schedule: bool) -> Self {
        let mut member_addresses = leader.member_addresses.subscribe();
        member_addresses.mark_changed();
        Self {
            schedule: leader.ping_schedule(),
            member_addresses,
            follows_schedule,
            next_ping_at: Instant::now(),
            agent_to_check_for_large_commands: None,
        }
    }

    /// Starts the schedule. `generation` is the serial number that the leader gave this attachment. It selects the
    /// phase, so that agents which attach one after the other get different phases.
    pub(super) fn start_schedule(&mut self, leader: &Leader, agent: &AgentId, generation: u64) {
        self.agent_to_check_for_large_commands = Some(agent.clone());
        self.schedule = self.evaluate_schedule(leader);
        let phase = (generation % u64::from(PHASES)) as u32;
        let delay =
            self.schedule.quiet_after_attachment() + self.schedule.interval * phase / PHASES;
        self.next_ping_at = slot_within(leader, delay);
    }

    /// Returns the cluster's schedule, with a timeout that is long enough to transfer the agent's largest unconfirmed
    /// command. Once the normal timeout is enough, later calls no longer check the commands.
    ///
    /// An agent that attaches is sent its unconfirmed commands again. Agents up to 0.3.0 apply their timeout to whole
    /// messages, so on a slow link they would otherwise disconnect during a large command each time.
    fn evaluate_schedule(&mut self, leader: &Leader) -> PingSchedule {
        let mut schedule = leader.ping_schedule();
        if let Some(id) = self.agent_to_check_for_large_commands.take() {
            let applied = leader.state();
            let transfer_duration = applied
                .state
                .agent(&id)
                .map(|agent| transfer_time(&applied.state, agent));
            let timeout = transfer_duration
                .unwrap_or_default()
                .min(leader.config.agent_timeout);
            if timeout > schedule.timeout {
                schedule.timeout = timeout;
                // The large command is still unconfirmed, so the next call must check again.
                self.agent_to_check_for_large_commands = Some(id);
            }
        }
        schedule
    }

    /// The silence after which the leader closes the stream.
    pub(super) fn timeout(&mut self, leader: &Leader) -> Duration {
        self.evaluate_schedule(leader).timeout
    }

    pub(super) fn next_ping_at(&self) -> Instant {
        self.next_ping_at
    }

    pub(super) fn wire_schedule(&self) -> wire::PingSchedule {
        wire::PingSchedule {
            interval_ms: ms(self.schedule.interval),
            timeout_ms: ms(self.schedule.timeout),
            reattach_spread_ms: ms(self.schedule.reattach_spread),
        }
    }

    /// The addresses of all masters, for the first ping and after a change. Otherwise the list is empty.
    fn take_changed_addresses(&mut self) -> Vec<String> {
        let addresses = self.member_addresses.borrow_and_update();
        if addresses.has_changed() {
            addresses.clone()
        } else {
            Vec::new()
        }
    }

    pub(super) async fn send(
        &mut self,
        leader: &Leader,
        sender: &AgentSender,
    ) -> Result<(), SessionEnded> {
        if !sender.has_room(FREE_SLOTS_FOR_PING) {
            // The queued messages already show the agent that the leader is alive.
            self.next_ping_at = slot_within(leader, self.schedule.interval);
            return Ok(());
        }
        let schedule = self.evaluate_schedule(leader);
        if self.follows_schedule && schedule != self.schedule {
            self.schedule = schedule;
            sender
                .send(ToAgent::PingSchedule(self.wire_schedule()))
                .await?;
        }
        // The ping tells how long ago a quorum last acknowledged this leader. Wait for confirmed leadership first, so
        // that this age is current when it is sent.
        sender.wait_for_confirmed_leadership().await?;
        let age = leader.consensus.last_quorum_ack();
        let quorum_ack_age_ms = age.map_or(u64::MAX, ms);
        let ping = ToAgent::Ping(wire::Ping {
            quorum_ack_age_ms,
            member_addresses: self.take_changed_addresses(),
        });
        sender.send(ping).await?;
        self.next_ping_at = slot_within(leader, self.schedule.interval);
        Ok(())
    }
}

/// The start of the last timer slot within `delay`, or now if there is none.
fn slot_within(leader: &Leader, delay: Duration) -> Instant {
    let excess_ms = (leader.clock.monotonic_ms() + ms(delay)) % SLOT_MS;
    Instant::now() + delay.saturating_sub(Duration::from_millis(excess_ms))
}

pub(super) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
