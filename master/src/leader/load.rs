//! Load tracking of a leader: its queues and overload episodes. The decisions are made in
//! [`regency_leader_core::overload`].
//!
//! An *episode* is one period of overload, whose start and end are logged. A *listening gap* is a time in which the
//! leader could not have received messages from agents; it does not count as their silence.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ::metrics::{counter, gauge};
use regency_leader_core::listening::{ListeningGaps, REPORT_INTERVAL_MS};
use regency_leader_core::liveness::{Presence, silence};
use regency_leader_core::overload::{Backlog, Observation, Overload, OverloadEpisode};
use regency_leader_core::pacing::{PingSchedule, RegistrationSchedule};
use regency_rpc::AgentPort;
use regency_telemetry::ClusterEvent;
use regency_types::AgentId;

use super::admission_queue::AdmissionQueue;
use super::{Leader, LeaderWatch};
use crate::flags::AdmissionFlags;
use crate::metrics;

/// Maximum delay of an ACCEPT while the leader catches up, and the interval of polling during it.
const ACCEPT_DELAY_MAX_MS: u64 = 2_000;
const ACCEPT_POLL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct LeaderLoad {
    /// Limits the agents that attach at the same time.
    pub(crate) attaching: AdmissionQueue,
    /// Limits the agents whose reports are processed at the same time.
    pub(crate) reporting: AdmissionQueue,
    /// The highest number of registered agents in this term. The ping interval and timeout grow with this number. It
    /// never falls, because an agent could otherwise be left with a longer ping timeout than the leader's.
    n_agents_max: AtomicUsize,
    /// Whether an attachment was deferred since the last sample of the load.
    has_deferred_attachment: AtomicBool,
    /// Streams of agents that ended since the last sample of the load.
    n_disconnects: AtomicUsize,
    registrations: Mutex<RegistrationSchedule>,
    listening: Mutex<ListeningGaps>,
    overload: Mutex<Option<OverloadEpisode>>,
}

impl LeaderLoad {
    pub(super) fn new(flags: AdmissionFlags, n_agents: usize, now_ms: u64) -> Self {
        Self {
            attaching: AdmissionQueue::new(flags.max_attaching_agents),
            reporting: AdmissionQueue::new(flags.max_reporting_agents),
            n_agents_max: AtomicUsize::new(n_agents),
            has_deferred_attachment: AtomicBool::new(false),
            n_disconnects: AtomicUsize::new(0),
            registrations: Mutex::default(),
            listening: Mutex::new(ListeningGaps::new(now_ms)),
            overload: Mutex::default(),
        }
    }

    pub(crate) fn record_deferred_attachment(&self) {
        self.has_deferred_attachment.store(true, Relaxed);
    }

    pub(crate) fn registrations(&self) -> MutexGuard<'_, RegistrationSchedule> {
        self.registrations
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count_disconnect(&self) {
        self.n_disconnects.fetch_add(1, Relaxed);
    }

    fn listening(&self) -> MutexGuard<'_, ListeningGaps> {
        self.listening
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn overload(&self) -> MutexGuard<'_, Option<OverloadEpisode>> {
        self.overload.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Leader {
    pub(crate) fn ping_schedule(&self) -> PingSchedule {
        let n_agents = self.load.n_agents_max.load(Relaxed);
        let n_processors = crate::processors::serving_agents();
        PingSchedule::for_cluster(n_agents, self.config.agent_timeout, n_processors)
    }

    /// The part of the time since `since_ms` in which this leader could not have received messages from agents.
    pub(crate) fn not_listening_ms(&self, since_ms: u64, now_ms: u64) -> u64 {
        self.load.listening().missed_ms(since_ms, now_ms)
    }

    pub(crate) fn presence(&self, agent: &AgentId, now_ms: u64) -> Presence {
        let (last_contact_ms, has_detached) = self.attachments.last_contact(agent).unzip();
        let missed = |since_ms| self.not_listening_ms(since_ms, now_ms);
        Presence {
            left: has_detached == Some(true),
            ..silence(last_contact_ms, self.began_ms, now_ms, missed)
        }
    }

    /// The overload of the last seconds, for operators.
    pub(crate) fn overload(&self) -> Option<OverloadEpisode> {
        *self.load.overload()
    }

    /// Whether more offers would only make a queue longer.
    pub(super) fn is_backed_up(&self) -> bool {
        let now_ms = self.clock.monotonic_ms();
        self.backlog().is_backed_up(self.overload(), now_ms)
    }

    /// Holds an ACCEPT back while the leader is backed up: offers that are already out would add launches faster
    /// than agents can be served.
    pub(crate) async fn delay_accept_while_backed_up(&self) {
        if !self.is_backed_up() {
            return;
        }
        counter!(metrics::ACCEPTS_DELAYED).increment(1);
        let until_ms = self.clock.monotonic_ms() + ACCEPT_DELAY_MAX_MS;
        while self.is_backed_up() && self.clock.monotonic_ms() < until_ms {
            tokio::time::sleep(ACCEPT_POLL).await;
        }
    }

    fn backlog(&self) -> Backlog {
        let consensus = self.consensus.backlog();
        // A write waits in two queues: first for its result, and then for the leader to carry out its effects. The
        // longer queue is reported.
        let n_awaiting_result = self.batcher.n_pending();
        Backlog {
            attachments: self.load.attaching.n_waiting(),
            reports: self.load.reporting.n_waiting(),
            commits: n_awaiting_result.max(consensus.effect_batches),
        }
    }

    /// Samples the load, and logs the start or end of an overload. `fell_behind` means that the agent port delayed or
    /// dropped connections since the last sample.
    fn sample_load(&self, port: &AgentPort, fell_behind: bool) {
        let load = &self.load;
        let now_ms = self.clock.monotonic_ms();
        let n_agents = self.state().state.n_agents();
        load.n_agents_max.fetch_max(n_agents, Relaxed);
        let observation = Observation {
            // The gate is open while this master may respond as leader. It closes when the master cannot be sure that
            // it still leads.
            in_doubt: !self.consensus.gate().is_open(),
            port_is_full: port.is_full(),
            port_fell_behind: fell_behind,
            turned_away: load.has_deferred_attachment.swap(false, Relaxed),
            n_disconnects: load.n_disconnects.swap(0, Relaxed),
            backlog: self.backlog(),
        };
        let missed_ms = load.listening().report(now_ms, observation.was_admitting());
        counter!(metrics::NOT_LISTENING_MS).increment(missed_ms);
        self.update_episode(observation.overload(missed_ms), now_ms);
    }

    /// Begins, extends or ends the episode, and logs its start or end.
    fn update_episode(&self, sign: Option<Overload>, now_ms: u64) {
        let mut stored_episode = self.load.overload();
        let was_overloaded = stored_episode.is_some();
        *stored_episode = OverloadEpisode::next(*stored_episode, sign, now_ms);
        let current_episode = *stored_episode;
        drop(stored_episode);
        let node = self.consensus.node().0;
        match (was_overloaded, current_episode) {
            (false, Some(episode)) => {
                let reason = episode.overload.name().to_owned();
                ClusterEvent::OverloadBegan { node, reason }.log();
            }
            (true, None) => ClusterEvent::OverloadEnded { node }.log(),
            _ => {}
        }
    }
}

/// Samples the leader's load periodically. Runs on the threads that serve agents, so that it suffers the same delays.
pub(crate) async fn monitor(leader: LeaderWatch, port: Arc<AgentPort>) {
    loop {
        tokio::time::sleep(Duration::from_millis(REPORT_INTERVAL_MS)).await;
        let fell_behind = port.take_fell_behind();
        let leader = leader.borrow().clone();
        if let Some(leader) = &leader {
            leader.sample_load(&port, fell_behind);
        }
        let leader = leader.as_deref();
        let is_overloaded = leader.and_then(Leader::overload).is_some();
        gauge!(metrics::OVERLOADED).set(u8::from(is_overloaded));
        let attaching = leader.map_or(0, |leader| leader.load.attaching.n_waiting());
        let reporting = leader.map_or(0, |leader| leader.load.reporting.n_waiting());
        gauge!(metrics::ATTACHMENTS_WAITING).set(attaching as f64);
        gauge!(metrics::REPORTS_WAITING).set(reporting as f64);
    }
}
