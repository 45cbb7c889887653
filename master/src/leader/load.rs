//! What waits at a leader, whether that is too much, and when it could not hear its agents.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ::metrics::{counter, gauge};
use regency_leader_core::listening::{Listening, REPORT_INTERVAL_MS};
use regency_leader_core::liveness::{Presence, silence};
use regency_leader_core::pacing::PingSchedule;
use regency_rpc::AgentPort;
use regency_telemetry::ClusterEvent;
use regency_types::AgentId;

use super::queue::Queue;
use super::{Leader, LeaderWatch};
use crate::flags::AdmissionFlags;
use crate::metrics;

/// An overload is reported for this long after its last sign.
const REPORTED_FOR_MS: u64 = 5_000;
/// A longer one is a problem in the status.
const BURST_MAX_MS: u64 = 30_000;
/// Proposals without a verdict, or applied entries whose effects wait, beyond which a leader is overloaded.
const BACKLOG_MAX: usize = 2_048;
/// Streams of agents that end between two reports, beyond which agents are taken to give up on a slow leader.
const DISCONNECTS_MAX: usize = 8;
/// An ACCEPT waits at most this long for a leader to catch up, and looks this often.
const ACCEPT_DELAY_MAX_MS: u64 = 2_000;
const ACCEPT_POLL: Duration = Duration::from_millis(50);

/// What a leader does not keep up with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Overload {
    OpenFiles,
    AgentThreads,
    Connections,
    Disconnects,
    Attachments,
    Reports,
    Commits,
}

/// A time of overload.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Episode {
    /// The last sign of it.
    pub(crate) overload: Overload,
    first_ms: u64,
    last_ms: u64,
}

impl Episode {
    /// Whether it is more than a burst, so that an operator has to act.
    pub(crate) fn is_lasting(&self) -> bool {
        self.overload == Overload::OpenFiles || self.last_ms - self.first_ms >= BURST_MAX_MS
    }
}

impl std::fmt::Display for Episode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = match self.overload {
            Overload::OpenFiles => {
                "agents are refused at the limit of open files; raise LimitNOFILE"
            }
            Overload::AgentThreads => "the threads that serve agents run late",
            Overload::Connections => "connections of agents wait",
            Overload::Disconnects => "many agents lose their connections",
            Overload::Attachments => "agents wait to attach",
            Overload::Reports => "reports of agents wait to be committed",
            Overload::Commits => "commits queue up",
        };
        let seconds = (self.last_ms - self.first_ms) / 1000;
        write!(f, "the leader is overloaded for {seconds} s: {what}")
    }
}

impl Overload {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::OpenFiles => "open_files",
            Self::AgentThreads => "agent_threads",
            Self::Connections => "connections",
            Self::Disconnects => "disconnects",
            Self::Attachments => "attachments",
            Self::Reports => "reports",
            Self::Commits => "commits",
        }
    }
}

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) attaching: Queue,
    pub(crate) reporting: Queue,
    /// The most agents that were registered in this term, so that no agent's ping timeout is longer than the
    /// leader's.
    n_agents_max: AtomicUsize,
    /// An agent was turned away since the last report.
    turned_away: AtomicBool,
    /// Streams of agents that ended since the last report.
    n_disconnects: AtomicUsize,
    listening: Mutex<Listening>,
    overload: Mutex<Option<Episode>>,
}

impl Load {
    pub(super) fn new(flags: AdmissionFlags, n_agents: usize, now_ms: u64) -> Self {
        Self {
            attaching: Queue::new(flags.max_attaching_agents),
            reporting: Queue::new(flags.max_reporting_agents),
            n_agents_max: AtomicUsize::new(n_agents),
            turned_away: AtomicBool::new(false),
            n_disconnects: AtomicUsize::new(0),
            listening: Mutex::new(Listening::new(now_ms)),
            overload: Mutex::default(),
        }
    }

    pub(crate) fn turn_away(&self) {
        self.turned_away.store(true, Relaxed);
    }

    pub(crate) fn count_disconnect(&self) {
        self.n_disconnects.fetch_add(1, Relaxed);
    }

    fn listening(&self) -> MutexGuard<'_, Listening> {
        self.listening
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn overload(&self) -> MutexGuard<'_, Option<Episode>> {
        self.overload.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Leader {
    pub(crate) fn ping_schedule(&self) -> PingSchedule {
        let n_agents = self.load.n_agents_max.load(Relaxed);
        PingSchedule::of(n_agents, self.config.agent_timeout)
    }

    /// How much of the time since a moment this leader could not have heard an agent.
    pub(crate) fn missed_ms(&self, since_ms: u64, now_ms: u64) -> u64 {
        self.load.listening().missed_ms(since_ms, now_ms)
    }

    pub(crate) fn presence(&self, agent: &AgentId, now_ms: u64) -> Presence {
        let heard_ms = self.attachments.last_heard_ms(agent);
        let missed = |since_ms| self.missed_ms(since_ms, now_ms);
        Presence {
            left: self.attachments.has_left(agent),
            ..silence(heard_ms, self.began_ms, now_ms, missed)
        }
    }

    /// The overload of the last seconds, for operators.
    pub(crate) fn overload(&self) -> Option<Episode> {
        *self.load.overload()
    }

    /// Whether more offers would only make a queue longer.
    pub(super) fn is_backed_up(&self) -> bool {
        let now_ms = self.clock.monotonic_ms();
        let is_current = |episode: Episode| {
            // No offer is to blame for that, and it lasts until an operator acts.
            episode.overload != Overload::OpenFiles
                && now_ms <= episode.last_ms + 2 * REPORT_INTERVAL_MS
        };
        self.backlog().is_some() || self.load.overload().is_some_and(is_current)
    }

    /// Holds an ACCEPT back while the leader is backed up: offers that are already out would add launches faster
    /// than agents can be served.
    pub(crate) async fn delay_accept(&self) {
        if !self.is_backed_up() {
            return;
        }
        counter!(metrics::ACCEPTS_DELAYED).increment(1);
        let until_ms = self.clock.monotonic_ms() + ACCEPT_DELAY_MAX_MS;
        while self.is_backed_up() && self.clock.monotonic_ms() < until_ms {
            tokio::time::sleep(ACCEPT_POLL).await;
        }
    }

    fn backlog(&self) -> Option<Overload> {
        let consensus = self.consensus.backlog();
        if self.load.attaching.n_waiting() > 0 {
            Some(Overload::Attachments)
        } else if self.load.reporting.n_waiting() > 0 {
            Some(Overload::Reports)
        } else {
            let longest = consensus.proposals.max(consensus.effect_batches);
            (longest > BACKLOG_MAX).then_some(Overload::Commits)
        }
    }

    /// `fell_behind`: the port kept connections waiting or dropped them since the last report.
    fn report(&self, port: &AgentPort, fell_behind: bool) {
        let (load, now_ms) = (&self.load, self.clock.monotonic_ms());
        let n_agents = self.state().state.n_agents();
        load.n_agents_max.fetch_max(n_agents, Relaxed);
        let turned_away = load.turned_away.swap(false, Relaxed);
        let is_sure = self.consensus.gate().is_open();
        // Agents of 0.1 and 0.2 give an attempt up after 2 s, often before this leader learns who they are.
        let many_left = load.n_disconnects.swap(0, Relaxed) > DISCONNECTS_MAX;
        let was_admitting = is_sure && !fell_behind && !turned_away && !many_left;
        let missed_ms = load.listening().report(now_ms, was_admitting);
        counter!(metrics::NOT_LISTENING_MS).increment(missed_ms);
        let sign = match (fell_behind, turned_away) {
            (true, _) if port.is_full() => Some(Overload::OpenFiles),
            (true, _) => Some(Overload::Connections),
            (_, true) => Some(Overload::Attachments),
            _ if many_left => Some(Overload::Disconnects),
            _ if missed_ms > 0 && is_sure => Some(Overload::AgentThreads),
            _ => self.backlog(),
        };
        let mut last = load.overload();
        let was_overloaded = last.is_some();
        let recent = last.filter(|episode| now_ms < episode.last_ms + REPORTED_FOR_MS);
        let current = sign.map(|overload| Episode {
            overload,
            first_ms: recent.map_or(now_ms, |episode| episode.first_ms),
            last_ms: now_ms,
        });
        *last = current.or(recent);
        let now = *last;
        drop(last);
        let node = self.consensus.node().0;
        match (was_overloaded, now) {
            (false, Some(episode)) => {
                let reason = episode.overload.name().to_owned();
                ClusterEvent::OverloadBegan { node, reason }.log();
            }
            (true, None) => ClusterEvent::OverloadEnded { node }.log(),
            _ => {}
        }
    }
}

/// Reports to each leader of this master how its agents are served. Runs on their threads, to be as late as those.
pub(crate) async fn monitor(leader: LeaderWatch, port: Arc<AgentPort>) {
    loop {
        tokio::time::sleep(Duration::from_millis(REPORT_INTERVAL_MS)).await;
        let fell_behind = port.take_fell_behind();
        let leader = leader.borrow().clone();
        if let Some(leader) = &leader {
            leader.report(&port, fell_behind);
        }
        let leader = leader.as_deref();
        let is_overloaded = leader.and_then(Leader::overload).is_some();
        gauge!(metrics::OVERLOADED).set(u8::from(is_overloaded));
        let queues = leader.map(|leader| [&leader.load.attaching, &leader.load.reporting]);
        let [attaching, reporting] = queues.map_or([0; 2], |all| all.map(Queue::n_waiting));
        gauge!(metrics::ATTACHMENTS_WAITING).set(attaching as f64);
        gauge!(metrics::REPORTS_WAITING).set(reporting as f64);
    }
}
