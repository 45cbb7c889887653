//! The observed state of a run of `regency local`, and the interface through which it is reported.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_client::MasterStatus;

use crate::cluster::ClusterInfo;
use crate::demo::accounts::Totals;
use crate::event::Event;
use crate::failover::Failover;
use crate::member::MemberKind;

/// Length of [`RunState::recent`].
const RECENT_EVENTS_MAX: usize = 8;

/// The output of a [`run`](crate::run()).
pub trait Reporter: std::fmt::Debug + Send + Sync {
    /// Called first, when a leader serves with all agents.
    fn ready(&self, cluster: &ClusterInfo);

    /// Called for each event, with the milliseconds since the cluster was ready.
    fn event(&self, at_ms: u64, event: &Event);

    /// Called several times a second, for a live view.
    fn refresh(&self, monitor: &Monitor);
}

/// Records the events of a run, and passes them to its [`Reporter`].
#[derive(Debug)]
pub struct Monitor {
    started: Instant,
    state: Mutex<RunState>,
    reporter: Box<dyn Reporter>,
}

impl Monitor {
    /// Reports that the cluster is ready, and starts the clock of the run.
    pub(crate) fn start(
        cluster: &ClusterInfo,
        run_for: Option<Duration>,
        reporter: Box<dyn Reporter>,
    ) -> Self {
        let started = Instant::now();
        reporter.ready(cluster);
        Self {
            started,
            state: Mutex::new(RunState::new(cluster.clone(), run_for)),
            reporter,
        }
    }

    /// Time since the cluster was ready.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The current state. Supervision waits while it is locked.
    pub fn state(&self) -> MutexGuard<'_, RunState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn emit(&self, event: Event) {
        let at_ms = u64::try_from(self.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.reporter.event(at_ms, &event);
        self.state().record(at_ms, event);
    }

    pub(crate) fn refresh(&self) {
        self.reporter.refresh(self);
    }
}

/// The state of a run, from its events and the masters' status.
#[derive(Debug)]
pub struct RunState {
    /// The members, with their current pids.
    pub cluster: ClusterInfo,
    /// The planned duration.
    pub run_for: Option<Duration>,
    /// The last status of each master, in the order of their ids; absent if it does not respond.
    pub statuses: Vec<Option<MasterStatus>>,
    /// The last totals of the demo framework.
    pub totals: Option<Totals>,
    /// All measured failovers.
    pub failovers: Vec<Failover>,
    /// Number of crashed processes.
    pub crashes: u64,
    /// Whether the run is over, and waits for open tasks.
    pub ending: bool,
    /// Time in milliseconds and first line of each of the last events.
    pub recent: VecDeque<(u64, String)>,
}

impl RunState {
    /// The state before the first event.
    #[must_use]
    pub fn new(cluster: ClusterInfo, run_for: Option<Duration>) -> Self {
        Self {
            statuses: vec![None; cluster.masters.len()],
            cluster,
            run_for,
            totals: None,
            failovers: Vec::new(),
            crashes: 0,
            ending: false,
            recent: VecDeque::new(),
        }
    }

    /// Returns the serving leader with the highest reported term.
    pub fn leader(&self) -> Option<&MasterStatus> {
        let leaders = self
            .statuses
            .iter()
            .flatten()
            .filter(|status| status.leads());
        leaders.max_by_key(|status| status.term)
    }

    /// Updates the totals and the list of recent events.
    pub fn record(&mut self, at_ms: u64, event: Event) {
        let text = event.to_string();
        match event {
            Event::Killed { kind, id, .. } => self.set_pid(kind, id, None),
            Event::Started { kind, id, pid } => self.set_pid(kind, id, Some(pid)),
            Event::Died(exit) => {
                self.set_pid(exit.kind, exit.id, None);
                self.crashes += u64::from(exit.is_crash());
            }
            Event::Failover(failover) => self.failovers.push(failover),
            Event::Progress(totals) => {
                self.totals = Some(totals);
                return;
            }
            Event::Leader { .. }
            | Event::Frozen { .. }
            | Event::Thawed { .. }
            | Event::Rejoined { .. }
            | Event::Subscribed { .. }
            | Event::Disconnected { .. }
            | Event::TaskLost { .. } => {}
            Event::Summary(_) => return,
        }
        if self.recent.len() == RECENT_EVENTS_MAX {
            self.recent.pop_front();
        }
        let first_line = text.lines().next().unwrap_or_default();
        self.recent.push_back((at_ms, first_line.to_owned()));
    }

    fn set_pid(&mut self, kind: MemberKind, id: u16, pid: Option<i32>) {
        if let Some(member) = self.cluster.member_mut(kind, id.into()) {
            member.pid = pid;
        }
    }
}
