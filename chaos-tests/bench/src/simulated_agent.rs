//! A simulated agent for benchmarks, without processes or disk.
//!
//! It finds the leader with the code of the real agent and speaks the real protocol. Its tasks run as soon as they are
//! launched, and end as soon as they are killed. The command `true` finishes immediately.

mod tasks;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, bail};
use prost::Message as _;
use regency_agent::attach::{LeaveRequest, MasterList, StreamEvent, keep_attached};
use regency_agent_core::StreamNo;
use regency_client::v1::AgentInfo;
use regency_client::{ports, scalar};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::{AddressError, AgentChannel};
use rpc::agent_message::Message as ToMaster;
use rpc::master_message::Message as ToAgent;
use rpc::refused::Reason;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use self::tasks::{Tasks, uuid};

/// The default of `--registration-backoff-factor`.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Counters, summed over all agents.
#[derive(Debug, Default)]
pub(crate) struct AgentCounts {
    pub(crate) attached: AtomicU64,
    pub(crate) attempts: AtomicU64,
    /// Attempts that an overloaded leader deferred.
    pub(crate) deferred: AtomicU64,
    /// Established attachments that ended.
    pub(crate) detached: AtomicU64,
    pub(crate) launches: AtomicU64,
    pub(crate) acknowledgements: AtomicU64,
}

pub(crate) struct SimulatedAgent {
    counts: Arc<AgentCounts>,
    attach: rpc::Attach,
    tasks: Tasks,
    stream: Option<(StreamNo, mpsc::Sender<rpc::AgentMessage>)>,
    /// While it is attached: the ping timeout, and the time of the leader's last message.
    pings: Option<(Duration, Instant)>,
}

/// The hostname of an agent, by which its offers are recognized.
pub(crate) fn hostname(number: u32) -> String {
    format!("agent-{number}.test")
}

impl SimulatedAgent {
    pub(crate) fn new(number: u32, cpus: f64, counts: Arc<AgentCounts>) -> Self {
        let info = AgentInfo {
            hostname: hostname(number),
            resources: vec![
                scalar("cpus", cpus),
                scalar("mem", cpus * 1024.0),
                scalar("disk", 1_048_576.0),
                ports([20_000..=32_000]),
            ],
            ..AgentInfo::default()
        };
        let [_, high, middle, low] = number.to_be_bytes();
        let attach = rpc::Attach {
            epoch: uuid(),
            boot_id: uuid(),
            agent_info: info.encode_to_vec().into(),
            // The address is never dialled, but agents with the same address would replace each other.
            address: format!("127.{}.{middle}.{low}:0", high + 1),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            faults: None,
            follows_ping_schedule: true,
            stores_reservations: true,
            ..rpc::Attach::default()
        };
        Self {
            counts,
            attach,
            tasks: Tasks::default(),
            stream: None,
            pings: None,
        }
    }

    /// Serves whichever master leads, until it meets something that it cannot simulate.
    pub(crate) async fn run(
        mut self,
        masters: Vec<String>,
        dial: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
        dial_watch: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    ) -> anyhow::Result<()> {
        let (events, happened) = mpsc::channel(4);
        let (leaves, left) = mpsc::channel(4);
        let masters = MasterList::new(masters);
        let is_new_agent = self.attach.agent_id.is_empty();
        tokio::select! {
            () = keep_attached(masters, dial, dial_watch, BACKOFF_MAX, is_new_agent, events, left) => bail!("no masters"),
            ended = self.serve(happened, leaves) => ended,
        }
    }

    async fn serve(
        &mut self,
        mut events: mpsc::Receiver<StreamEvent>,
        leaves: mpsc::Sender<LeaveRequest>,
    ) -> anyhow::Result<()> {
        loop {
            let silent_at = self.pings.map(|(timeout, heard)| heard + timeout);
            let leave = tokio::select! {
                biased;
                event = events.recv() => self.follow(event.context("the search ended")?).await?,
                () = sleep_until(silent_at.unwrap_or_else(Instant::now)), if silent_at.is_some() => {
                    Some(None)
                }
            };
            if let Some(hint) = leave
                && let Some(stream) = self.close()
            {
                let why = "refused, or the leader is silent".to_owned();
                leaves.send(LeaveRequest { stream, why, hint }).await?;
            }
        }
    }

    fn close(&mut self) -> Option<StreamNo> {
        if self.pings.take().is_some() {
            self.counts.attached.fetch_sub(1, Relaxed);
            self.counts.detached.fetch_add(1, Relaxed);
        }
        self.stream.take().map(|(stream, _)| stream)
    }

    /// Returns `Some` if the stream is to be left, with the master to ask next.
    async fn follow(&mut self, event: StreamEvent) -> anyhow::Result<Option<Option<String>>> {
        match event {
            StreamEvent::Opened(stream, outbound) => {
                self.counts.attempts.fetch_add(1, Relaxed);
                self.stream = Some((stream, outbound));
                let attach = self.tasks.with_cursors(self.attach.clone());
                self.send(ToMaster::Attach(attach)).await;
            }
            StreamEvent::Received(_, message) if self.stream.is_some() => {
                return self.receive(message).await;
            }
            StreamEvent::Received(..) => {}
            StreamEvent::Receiving(_) => {
                self.pings = self.pings.map(|(timeout, _)| (timeout, Instant::now()));
                self.send(self.tasks.pong()).await;
            }
            StreamEvent::Closed(_) => drop(self.close()),
        }
        Ok(None)
    }

    async fn receive(
        &mut self,
        said: rpc::MasterMessage,
    ) -> anyhow::Result<Option<Option<String>>> {
        let mut timeout = self.pings.map(|(timeout, _)| timeout);
        let answer = match said.message.context("an empty message")? {
            ToAgent::Refused(refused)
                if matches!(
                    refused.reason(),
                    Reason::NotLeader | Reason::Retry | Reason::Superseded
                ) =>
            {
                let is_deferred = refused.retry_after_ms > 0;
                self.counts.deferred.fetch_add(is_deferred.into(), Relaxed);
                return Ok(Some(
                    Some(refused.leader_address).filter(|hint| !hint.is_empty()),
                ));
            }
            ToAgent::Attached(attached) => {
                self.counts.attached.fetch_add(1, Relaxed);
                // Copies, or they would keep the whole buffer of the connection.
                self.attach.cluster_id = said.cluster_id.to_vec().into();
                (self.attach.agent_id, self.attach.highest_term) = (attached.agent_id, said.term);
                timeout = Some(Duration::from_millis(attached.ping_timeout_ms));
                self.tasks.committed(attached.applied_report_seq);
                self.tasks.reports_from(0)
            }
            ToAgent::PingSchedule(schedule) => {
                timeout = Some(Duration::from_millis(schedule.timeout_ms));
                None
            }
            ToAgent::Ping(_) => Some(self.tasks.pong()),
            ToAgent::Commands(commands) => self.tasks.apply_commands(commands, &self.counts)?,
            ToAgent::ReportsCommitted(committed) => {
                self.tasks.committed(committed.report_seq);
                None
            }
            ToAgent::DrainNotice(_) | ToAgent::Reservations(_) => None,
            other => bail!("a simulated agent cannot go on after {other:?}"),
        };
        self.pings = timeout.map(|timeout| (timeout, Instant::now()));
        if let Some(answer) = answer {
            self.send(answer).await;
        }
        Ok(None)
    }

    async fn send(&self, message: ToMaster) {
        if let Some((_, outbound)) = &self.stream {
            let message = Some(message);
            // An error means that the stream ended; an event will report that.
            let _ = outbound.send(rpc::AgentMessage { message }).await;
        }
    }
}

impl Drop for SimulatedAgent {
    fn drop(&mut self) {
        let was_attached = self.pings.is_some();
        self.counts.attached.fetch_sub(was_attached.into(), Relaxed);
    }
}
