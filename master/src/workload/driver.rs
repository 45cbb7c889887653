//! The leader's one driver of the rounds of services, jobs and scaling.
//!
//! An *engine* is the pure logic of one of these. In a *round* it reads the newest state and decides, and its
//! decisions are committed. After a round without work, the driver pauses as the engine's [`Pace`] specifies.
//!
//! An engine is restarted after a failure, since ending the term would let one bad app depose every leader in turn.
//! Its framework then subscribes again. That is logged after all earlier proposals of the engine, so once it
//! is applied, the restarted engine sees which of them took effect.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::StateReader;
use regency_runtime::{IdGenerator, spawn_blocking};
use regency_state::{Command, Refusal};
use regency_types::ClusterTime;
use regency_workload::framework::BuiltinFramework;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{EngineError, while_subscribed};
use crate::leader::{Duty, Leader, Restartable};
use crate::scheduler::session::{BuiltinSession, SessionError};

/// The pause of an idle engine before it looks at new entries, which are mostly those of other frameworks.
const NEW_ENTRY_DELAY: Duration = Duration::from_millis(20);
/// This many pauses after an engine's start skip `NEW_ENTRY_DELAY`, because requests that waited for a failover arrive
/// then.
const TAKEOVER_PAUSES: u32 = 12;

/// The interface of an engine to the driver.
pub(crate) trait Rounds: Send + Sync + 'static {
    /// The engine's name in log messages.
    const NAME: &'static str;
    /// The name of the metric that counts the engine's restarts.
    const RESTART_COUNTER: &'static str;
    /// The state that is kept between rounds, until a restart.
    type Memory: Default + Send;

    /// The engine's built-in framework and its initial role, if it launches tasks.
    fn framework(&self) -> Option<(BuiltinFramework, &str)> {
        None
    }

    fn pace(&self) -> Pace<'_>;

    /// Prepares a term; it may wait until the engine is needed.
    fn begin_term(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Clears the engine's reports when the term ends.
    fn end_term(&self) {}

    /// Decides a round and carries it out.
    fn round(
        &self,
        cx: &RoundContext,
        memory: &mut Self::Memory,
    ) -> impl Future<Output = Result<NextRound, EngineError>> + Send;

    /// Marks the app or job that made a round fail, so that later rounds skip it.
    fn recover(&self, _leader: &Leader) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The time at which an engine's next round begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextRound {
    Immediately,
    AfterPause,
}

/// The effect of a new log entry on an engine's pause.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum OnNewEntry {
    #[default]
    Ignore,
    /// The entry ends the pause. After more than `undelayed_rounds` idle rounds in a row, it does so no sooner than
    /// [`NEW_ENTRY_DELAY`].
    Wake { undelayed_rounds: u32 },
}

/// The events that end an engine's pause.
#[derive(Debug, Default)]
pub(crate) struct Pace<'a> {
    /// The pause ends after this time at the latest.
    pub(crate) pause_max: Duration,
    pub(crate) on_new_entry: OnNewEntry,
    /// If set, a notification ends the pause immediately.
    pub(crate) wake_signal: Option<&'a Notify>,
}

/// The leader and the framework session that a round works with.
pub(crate) struct RoundContext {
    pub(crate) leader: Arc<Leader>,
    session: Option<BuiltinSession>,
}

impl RoundContext {
    pub(crate) fn session(&self) -> &BuiltinSession {
        self.session
            .as_ref()
            .expect("only an engine with a framework makes calls")
    }

    /// Runs a decision, with the cluster's time, on a thread that may block.
    pub(crate) async fn spawn_decision<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&Leader, ClusterTime) -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        let leader = Arc::clone(&self.leader);
        let now = leader
            .consensus
            .cluster_time()
            .ok_or(SessionError::Closed)?;
        spawn_blocking(move || decide(&leader, now))
            .await
            .map_err(|_| EngineError::Panicked)
    }

    /// Commits a command. A concurrent change of a document is not an error: the next round sees it.
    pub(crate) async fn commit(&self, command: Command) -> Result<(), EngineError> {
        match self
            .leader
            .propose(command)
            .await
            .map_err(SessionError::from)?
        {
            Ok(_) | Err(Refusal::DocumentChanged(_)) => Ok(()),
            Err(refusal) => Err(EngineError::Refused(refusal)),
        }
    }
}

/// The background task that runs an engine in each term in which this master leads.
pub(crate) fn duty<E: Rounds>(engine: E, ids: &Arc<dyn IdGenerator>) -> Duty {
    Duty::restarting(
        E::NAME,
        Driver {
            engine,
            ids: Arc::clone(ids),
        },
    )
}

struct Driver<E> {
    engine: E,
    ids: Arc<dyn IdGenerator>,
}

/// Calls the engine's `end_term` when it is dropped.
struct TermGuard<'a, E: Rounds>(&'a E);

impl<E: Rounds> Drop for TermGuard<'_, E> {
    fn drop(&mut self) {
        self.0.end_term();
    }
}

impl<E: Rounds> Restartable for Driver<E> {
    type Error = EngineError;

    async fn begin_term(&self) -> impl Send {
        self.engine.begin_term().await;
        TermGuard(&self.engine)
    }

    async fn run(&self, leader: &Arc<Leader>) -> Result<Infallible, EngineError> {
        let rounds = |session| {
            run_rounds(
                &self.engine,
                RoundContext {
                    leader: Arc::clone(leader),
                    session,
                },
            )
        };
        match self.engine.framework() {
            Some((framework, role)) => {
                while_subscribed(framework, role, &self.ids, leader, |it| rounds(Some(it))).await
            }
            None => rounds(None).await,
        }
    }

    async fn recover(&self, leader: &Leader) {
        self.engine.recover(leader).await;
    }

    fn report_restart(&self, error: Option<EngineError>) {
        tracing::warn!(error = %error.unwrap_or(EngineError::Panicked), "restarting {}", E::NAME);
        ::metrics::counter!(E::RESTART_COUNTER).increment(1);
    }
}

/// Runs rounds, with a pause after each idle one, until an error requires a restart.
async fn run_rounds<E: Rounds>(engine: &E, cx: RoundContext) -> Result<Infallible, EngineError> {
    let mut states = cx.leader.consensus.state();
    let mut memory = E::Memory::default();
    let mut pacer = Pacer::default();
    loop {
        if let Some((framework, _)) = engine.framework()
            && framework.id(&cx.leader.state().state) != cx.session().framework
        {
            // After a restore, agents reported tasks with a newer framework id. Restart, and subscribe with that one.
            return Err(SessionError::Closed.into());
        }
        let next_round = engine.round(&cx, &mut memory).await?;
        match next_round {
            NextRound::Immediately => pacer.note_work(),
            NextRound::AfterPause => pacer.pause(engine.pace(), &mut states).await?,
        }
    }
}

/// The pauses of one engine.
#[derive(Default)]
struct Pacer {
    n_idle_in_a_row: u32,
    n_pauses_since_start: u32,
}

impl Pacer {
    fn note_work(&mut self) {
        self.n_idle_in_a_row = 0;
    }

    /// Waits until the engine is woken, a new log entry is applied, or `pause_max` has passed.
    async fn pause(&mut self, pace: Pace<'_>, states: &mut StateReader) -> Result<(), EngineError> {
        self.n_idle_in_a_row = self.n_idle_in_a_row.saturating_add(1);
        self.n_pauses_since_start = self.n_pauses_since_start.saturating_add(1);
        let wake_signal = async {
            match pace.wake_signal {
                Some(wake_signal) => wake_signal.notified().await,
                None => pending().await,
            }
        };
        let new_entry = async {
            let OnNewEntry::Wake { undelayed_rounds } = pace.on_new_entry else {
                return pending().await;
            };
            if self.delays_new_entries(undelayed_rounds) {
                sleep(NEW_ENTRY_DELAY).await;
            }
            states.changed().await
        };
        tokio::select! {
            biased;
            () = wake_signal => self.note_work(),
            // Only an error matters here, because the next round reads the newest state itself.
            changed = new_entry => drop(changed.map_err(|_| SessionError::Closed)?),
            () = sleep(pace.pause_max) => {}
        }
        Ok(())
    }

    fn delays_new_entries(&self, undelayed_rounds: u32) -> bool {
        let is_taking_over = self.n_pauses_since_start <= TAKEOVER_PAUSES;
        self.n_idle_in_a_row > undelayed_rounds && !is_taking_over
    }
}
