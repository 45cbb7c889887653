//! The job engine: the scheduler that fires schedules, launches attempts and records their ends.
//!
//! It works in rounds, each of which costs what changed since the last. The caller carries out a round and waits for
//! the results before it requests the next. Any part of a round may be lost or refused, or commit late.
//!
//! A round reads the *catalog*, the parsed jobs and runs of the replicated state, and collects its
//! writes in a *draft* of one log entry. It looks only at the runs and jobs that are *due*: those
//! that a change or a timer affects. They stay due until a round finds nothing to do for them, so
//! the work of a lost round is repeated.

mod adoption;
mod agenda;
mod allocation;
mod attempt;
mod attempt_ends;
mod changes;
mod cleanup;
mod deadline;
mod eligibility;
mod gang;
mod launch;
mod lifetime;
mod payment;
mod progress;
mod protected_runs;
mod queue;
mod run_retention;
mod runs;
mod schedule;
mod scheduled_runs;
mod stderr;
mod task_resources;
mod timeout;

use std::collections::BTreeMap;

use regency_planner::Assignments;
use regency_state::{ClaimChange, DocumentWrite};
use regency_types::{AgentId, ClusterTime, DurationMs, WallTime};
use regency_workload::fit::AcceptedRoles;
use regency_workload::framework::JOBS;
use regency_workload::{Call, Denial};

use self::agenda::Agenda;
pub(crate) use self::attempt::command_start_time;
use self::cleanup::Cleanup;
pub(crate) use self::eligibility::launchable_attempt;
pub(crate) use self::launch::would_overlap_after_restore;
use self::queue::Queue;
pub use self::queue::WaitingRuns;
pub(crate) use self::queue::{Lane, LaneKey, shape};
use self::stderr::StderrCollector;
pub use self::stderr::{STDERR_BYTES, StderrRequest};
use crate::draft::Draft;
use crate::job::Job;
use crate::{Catalog, Definition, JobId, Limits, RunKey};

/// The time between two cleanups.
const CLEANUP_INTERVAL: DurationMs = DurationMs::from_secs(1);

/// The inputs of one round.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The newest state.
    pub catalog: &'a Catalog,
    /// Whether an agent is attached to this leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// Whether the author of a definition may still run it, or why not.
    pub authorize: &'a dyn Fn(&Definition) -> Result<(), Denial>,
    /// The runs that the planner has made the offers for.
    pub assignments: &'a Assignments,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// Whether jobs take reserved resources, unreserved ones, or both.
    pub default_roles: AcceptedRoles,
    /// The limits of the document store, which holds jobs and runs.
    pub limits: Limits,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock.
    pub wall: WallTime,
    /// Whether a majority of the masters agrees with `wall`. No schedule fires otherwise.
    pub is_wall_agreed: bool,
}

/// The calls and writes that one round decided on.
#[derive(Debug, Default)]
pub struct Round {
    /// Calls about roles and unused offers, each an entry of its own.
    pub calls: Vec<Call>,
    /// ACCEPTs, KILLs and acknowledgements that must be committed in one `Transaction` with `writes`.
    pub atomic_calls: Vec<Call>,
    /// The documents that record them.
    pub writes: Vec<DocumentWrite>,
    /// The planner keeps resources for a waiting run with a claim. These changes release the claims of the runs that
    /// are launched, in the same transaction.
    pub claims: Vec<ClaimChange>,
    /// Whether finished runs are removed early, because the document store lacks space.
    pub prunes_for_room: bool,
    /// Files to fetch from agents.
    pub stderr: Vec<StderrRequest>,
}

impl Round {
    /// Whether it has a transaction.
    #[must_use]
    pub fn has_transaction(&self) -> bool {
        !self.atomic_calls.is_empty() || !self.writes.is_empty() || !self.claims.is_empty()
    }
}

/// The leader's memory between rounds. It is safe to lose, as happens in a failover.
#[derive(Debug, Default)]
pub struct Engine {
    /// The catalog of the last round.
    last_catalog: Catalog,
    /// The runs to advance.
    runs: Agenda<RunKey, ClusterTime>,
    /// The jobs whose schedules are to be checked.
    schedules: Agenda<JobId, WallTime>,
    /// The jobs whose `removeAfterSeconds` is to be checked.
    lifetimes: Agenda<JobId, ClusterTime>,
    queue: Queue,
    stderr: StderrCollector,
    cleanup: Cleanup,
    next_cleanup: ClusterTime,
    /// Runs with a task that the master found invalid, and why.
    invalid_task_reasons: BTreeMap<RunKey, String>,
    /// Set after a refused transaction: the next round launches nothing.
    skips_launches: bool,
    /// The job that is being decided on, to know the culprit after a panic.
    current_job: Option<JobId>,
    /// Jobs that caused a panic, with their version at that time. They are skipped until it
    /// changes.
    skipped_jobs: BTreeMap<JobId, Option<u64>>,
}

impl Engine {
    /// Decides one round. There is nothing to do while the built-in framework of jobs is not subscribed.
    /// While a cluster that was restored from a backup awaits its agents, offers are only declined.
    pub fn round(&mut self, inputs: Inputs<'_>) -> Round {
        let catalog = inputs.catalog;
        let mut round = Round::default();
        let Some(framework) = JOBS.current(&catalog.state).filter(|it| it.is_subscribed()) else {
            return round;
        };
        if catalog.awaits_agents_after_restore {
            let offers: Vec<_> = framework.offers.iter().copied().collect();
            if !offers.is_empty() {
                round.calls.push(Call::Decline(offers));
            }
            return round;
        }
        self.mark_changes(catalog);
        let mut draft = Draft::new(catalog, &catalog.state);
        self.advance_runs(inputs, &mut draft, &mut round);
        self.advance_schedules(inputs, &mut draft);
        self.stderr.store(inputs, &mut draft);
        if inputs.now >= self.next_cleanup && !draft.is_full() {
            lifetime::remove_expired(inputs, &mut self.lifetimes, &mut draft);
            round.prunes_for_room = self.cleanup.prune(inputs, &mut draft);
            // A full draft may have cut the cleanup short, so the next round then continues it.
            if !draft.is_full() {
                self.next_cleanup = inputs.now + CLEANUP_INTERVAL;
            }
        }
        self.answer_offers(inputs, framework, &mut draft, &mut round);
        round.writes = draft.into_writes();
        round
    }

    /// Receives the tail of stderr that a [`StderrRequest`] asked for.
    pub fn add_stderr(&mut self, task: &str, text: &str) {
        self.stderr.add(task, text);
    }

    /// Notes that a round's transaction was refused. The next round launches nothing, so that a bad
    /// launch cannot block the other writes again. `invalid_task` is the id of a task that can never
    /// be valid, and the reason; its run fails.
    pub fn transaction_refused(&mut self, invalid_task: Option<(&str, &str)>) {
        self.skips_launches = true;
        if let Some((task, reason)) = invalid_task
            && let Some((key, ..)) = RunKey::from_task_id(task)
        {
            self.invalid_task_reasons
                .insert(key, format!("its task is invalid: {reason}"));
        }
    }

    /// After a failure: forgets all but the jobs that are skipped. If a round panicked, the job that it was working
    /// on is skipped until it is changed, and returned.
    pub fn recover(&mut self) -> Option<JobId> {
        let culprit = self.current_job.take();
        let mut skipped_jobs = std::mem::take(&mut self.skipped_jobs);
        if let Some(id) = &culprit {
            let version = newest_version(self.last_catalog.jobs.get(id));
            skipped_jobs.insert(id.clone(), version);
        }
        *self = Self {
            skipped_jobs,
            ..Self::default()
        };
        culprit
    }

    /// The jobs that are skipped because they caused a panic.
    pub fn skipped_jobs(&self) -> impl Iterator<Item = &JobId> {
        self.skipped_jobs.keys()
    }

    /// The runs that wait only for resources, for the planner.
    #[must_use]
    pub fn waiting(&self) -> &WaitingRuns {
        &self.queue.waiting
    }

    /// The number of runs that wait only for resources.
    #[must_use]
    pub fn n_queued(&self) -> usize {
        self.queue.len()
    }

    /// Whether any schedule has a due time ahead.
    #[must_use]
    pub fn has_schedules(&self) -> bool {
        !self.schedules.is_empty()
    }
}

fn newest_version(job: Option<&Job>) -> Option<u64> {
    let (version, _) = job?.versions.get_max()?;
    Some(*version)
}
