//! Keep-alive messages to the master during a slow checkpoint write. The driver reads no pings then, and a slow disk
//! must not look like a dead agent.

use std::sync::Arc;
use std::time::Duration;

use regency_agent_core::AgentMessage;
use regency_rpc::proto::regency::agent::v1 as rpc;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::Driver;
use crate::session::convert;

/// Masters of every release give a stream up after 6 s of silence, or later.
const PONG_INTERVAL: Duration = Duration::from_secs(2);
/// After this the disk counts as stalled. Keep-alives stop, so that the masters no longer offer this agent.
const WRITE_TIME_MAX: Duration = Duration::from_secs(60);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl<H> Driver<H> {
    /// Makes pongs with the current faults. They confirm no command, because the newest are not durable yet.
    pub(super) fn keep_alive_pong(&self) -> impl Fn() -> rpc::AgentMessage + use<H> {
        let constants = Arc::clone(&self.constants);
        move || convert::to_master(AgentMessage::Pong { command_seq: 0 }, &constants, None)
    }
}

/// Waits for `write`, and keeps the stream to the leader alive.
pub(super) async fn keep_alive_during<T>(
    write: impl Future<Output = T>,
    leader: Option<mpsc::Sender<rpc::AgentMessage>>,
    pong: impl Fn() -> rpc::AgentMessage,
) -> T {
    tokio::pin!(write);
    let begun = Instant::now();
    let mut logged_at: Option<Instant> = None;
    loop {
        if let Ok(result) = timeout(PONG_INTERVAL, &mut write).await {
            return result;
        }
        let is_hung = begun.elapsed() > WRITE_TIME_MAX;
        if !is_hung && let Some(leader) = &leader {
            // The driver finds out that the stream is full or has ended.
            let _ = leader.try_send(pong());
        }
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            let seconds = begun.elapsed().as_secs();
            if is_hung {
                tracing::error!(
                    seconds,
                    "checkpoint write stalled; agent will be marked unreachable; check the disk of --work-dir"
                )
            } else {
                tracing::warn!(
                    seconds,
                    "checkpoint write slow; launches and updates wait; check the disk of --work-dir"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pongs_during(write_time: Duration) -> usize {
        let (leader, received) = mpsc::channel(256);
        keep_alive_during(
            tokio::time::sleep(write_time),
            Some(leader),
            Default::default,
        )
        .await;
        received.len()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_keeps_the_agent_alive_and_a_hung_one_does_not() {
        assert_eq!(pongs_during(Duration::from_secs(1)).await, 0);
        assert_eq!(pongs_during(Duration::from_secs(9)).await, 4);
        assert!((29..=30).contains(&pongs_during(WRITE_TIME_MAX * 10).await));
    }
}
