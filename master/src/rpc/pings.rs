//! The pings that the leader sends to an attached agent, and their schedule.
//!
//! The schedule has the interval between pings, and the timeout after which a silent stream is closed.
//!
//! An agent's *phase* is the fraction of the interval after which it gets its first ping, in a small cluster. The time of each ping is
//! rounded down to the start of a *slot* of 50 ms. For example, with an interval of 1 s, phase 8 of 64 means 125 ms.
//! If the leader's clock shows 1,000 ms, that ping is due at 1,100 ms.

use std::time::Duration;

use regency_leader_core::pacing::PingSchedule;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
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
    member_addresses: watch::Receiver<Vec<String>>,
    next_ping_at: Instant,
}

impl Pinger {
    pub(super) fn new(leader: &Leader) -> Self {
        let mut member_addresses = leader.member_addresses.subscribe();
        member_addresses.mark_changed();
        Self {
            schedule: leader.ping_schedule(),
            member_addresses,
            next_ping_at: Instant::now(),
        }
    }

    /// Starts the schedule. `generation` is the serial number that the leader gave this attachment. It selects the
    /// phase, so that agents which attach one after the other get different phases.
    pub(super) fn start_schedule(&mut self, leader: &Leader, generation: u64) {
        self.schedule = leader.ping_schedule();
        let phase = (generation % u64::from(PHASES)) as u32;
        let delay =
            self.schedule.quiet_after_attachment() + self.schedule.interval * phase / PHASES;
        self.next_ping_at = slot_within(leader, delay);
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
        let schedule = leader.ping_schedule();
        if schedule != self.schedule {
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
