//! The job engine: the scheduler that fires schedules, launches attempts and records their ends.
//!
//! It works in rounds, each of which costs what changed since the last. The caller carries out a round and waits for
//! the results before it requests the next. Any part of a round may be lost or refused, or commit late.
//!
//! A round reads the *catalog*, the parsed jobs and runs of the replicated state, and collects its
//! writes in a *draft* of one log entry. It looks only at the runs and jobs that are *due*: those
//! that a change or a timer affects. They stay due until a round finds nothing to do for them, so
//! the work of a lost round is repeated.
//!
//! A *run* is one execution of a job, and an *attempt* is one task of a run. A *workflow* is the runs
//! of dependent jobs that were started together; they share one `RunId`. The *planner* finds resources
//! for waiting runs and has them offered; it may first keep them for a run with a *claim*.

mod agenda;
mod allocation;
mod attempt;
mod cleanup;
mod gang;
mod launch;
mod lifetime;
mod progress;
mod queue;
mod schedule;
mod stderr;

use std::collections::{BTreeMap, BTreeSet};

use imbl::ordmap::DiffItem;
use regency_planner::Assignments;
use regency_state::{ClaimChange, DocumentWrite, differences};
use regency_types::{AgentId, ClusterTime, DurationMs, WallTime};
use regency_workload::fit::AcceptedRoles;
use regency_workload::framework::JOBS;
use regency_workload::{Call, Denial};

use self::agenda::Agenda;
pub(crate) use self::attempt::started;
use self::cleanup::Cleanup;
pub(crate) use self::launch::is_preceded_in_round;
pub(crate) use self::progress::next_attempt;
use self::queue::Queue;
pub use self::queue::WaitingRuns;
pub(crate) use self::queue::{Lane, LaneKey, shape};
use self::stderr::StderrCollector;
pub use self::stderr::{STDERR_BYTES, StderrRequest};
use crate::document::Key;
use crate::draft::Draft;
use crate::job::Job;
use crate::market::Settlement;
use crate::run::Outcome;
use crate::workflow::Graph;
use crate::{Catalog, Definition, JobId, Limits, RunId, RunKey};

/// Kills and acknowledgements of one round, beyond which no further run is looked at.
const CALLS_MAX: usize = 1_000;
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
    /// The releases of the claims whose resources the round's launches use, for the same transaction.
    pub claims: Vec<ClaimChange>,
    /// Whether it removes runs that a larger store would keep.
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
    rejected: BTreeMap<RunKey, String>,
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
        if catalog.awaits_agents {
            let offers: Vec<_> = framework.offers.iter().copied().collect();
            if !offers.is_empty() {
                round.calls.push(Call::Decline(offers));
            }
            return round;
        }
        self.follow(catalog);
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
        self.allocate(inputs, framework, &mut draft, &mut round);
        round.writes = draft.into_writes();
        round
    }

    /// Marks as due all runs and jobs that the changes since the last round affect.
    fn follow(&mut self, catalog: &Catalog) {
        let before = std::mem::replace(&mut self.last_catalog, catalog.clone());
        self.mark_changed_runs(&before, catalog);
        self.mark_changed_jobs(&before, catalog);
    }

    fn mark_changed_runs(&mut self, before: &Catalog, catalog: &Catalog) {
        for change in differences(&before.runs, &catalog.runs) {
            let old = change.before.map(|it| &**it);
            let new = change.after.map(|it| &**it);
            let Some(run) = new.or(old) else { continue };
            self.runs.due.insert(run.key.clone());
            let new_end = new.and_then(|new| new.end);
            if old.is_some_and(|old| old.end != new_end) {
                self.mark_unblocked_runs(catalog, &run.key);
            }
        }
        for change in before.tasks.diff(&catalog.tasks) {
            self.runs.due.insert(changed_key(&change).clone());
        }
        // Orphans, the tasks that a restored backup does not know, can block other runs too.
        if !before.orphans.ptr_eq(&catalog.orphans) && before.orphans != catalog.orphans {
            let unfinished = catalog.runs.values().filter(|run| run.end.is_none());
            self.runs.due.extend(unfinished.map(|run| run.key.clone()));
        }
    }

    /// Marks the runs that the end of a run may unblock: those of its own workflow, and of the
    /// workflow that waits behind it. The latter need not include the job of `ended`, so the oldest
    /// unfinished run of every job is taken: of the jobs that ran together, and of those linked now.
    fn mark_unblocked_runs(&mut self, catalog: &Catalog, ended: &RunKey) {
        let jobs = catalog.workflow_runs(&ended.id).map(|run| &run.key.job);
        let next_in_line = jobs
            .chain(Graph::new(catalog, &[]).workflow(&ended.job))
            .filter_map(|job| catalog.unfinished_runs(job).next());
        let mut ids: BTreeSet<_> = next_in_line.map(|run| &run.key.id).collect();
        ids.insert(&ended.id);
        for id in ids {
            self.mark_workflow(catalog, id);
        }
    }

    fn mark_changed_jobs(&mut self, before: &Catalog, catalog: &Catalog) {
        for change in before.jobs.diff(&catalog.jobs) {
            let id = changed_key(&change);
            self.schedules.due.insert(id.clone());
            self.cleanup.candidates.insert(id.clone());
            self.lifetimes.due.insert(id.clone());
            let old = before.jobs.get(id);
            let new = catalog.jobs.get(id);
            let skipped_version = self.skipped_jobs.get(id);
            let is_no_longer_skipped =
                skipped_version.is_some_and(|skipped| *skipped != newest_version(new));
            if is_no_longer_skipped {
                self.skipped_jobs.remove(id);
            }
            let Some(job) = new else { continue };
            // The removal of a job stops its runs. `last_removal` numbers that removal, and is 0 without one.
            let has_removal_changed = || job.last_removal() != old.map_or(0, Job::last_removal);
            if is_no_longer_skipped || has_removal_changed() {
                let runs = job.unfinished.iter().map(|(_, run)| RunKey {
                    id: run.clone(),
                    job: id.clone(),
                });
                self.runs.due.extend(runs);
            }
        }
    }

    fn mark_workflow(&mut self, catalog: &Catalog, id: &RunId) {
        let unfinished = catalog.workflow_runs(id).filter(|it| it.end.is_none());
        self.runs.due.extend(unfinished.map(|it| it.key.clone()));
    }

    fn advance_runs(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>, round: &mut Round) {
        self.runs.advance(inputs.now);
        let mut cursor = None;
        while !draft.is_full()
            && round.atomic_calls.len() < CALLS_MAX
            && let Some(key) = self.runs.next_due(cursor.as_ref())
        {
            self.current_job = Some(key.job.clone());
            let n_calls = round.atomic_calls.len();
            let wake = self.advance_run(inputs, &key, draft, round);
            let has_new_calls = round.atomic_calls.len() != n_calls;
            // With nothing to do, the run is no longer due, until its timer or the next change.
            if !has_new_calls && !draft.is_changed(&Key::Run(key.clone())) {
                self.runs.postpone(&key, wake);
            }
            cursor = Some(key);
        }
        // If the loop stopped early, the planner must know that the queue may lack runs.
        self.queue.waiting.is_complete = self.runs.next_due(cursor.as_ref()).is_none();
        self.current_job = None;
    }

    /// Adds the next state of a run, and its calls, to the round. Returns the time of its next
    /// timer.
    fn advance_run(
        &mut self,
        inputs: Inputs<'_>,
        key: &RunKey,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) -> Option<ClusterTime> {
        let catalog = inputs.catalog;
        let stored = catalog.runs.get(key);
        match stored {
            Some(run) => round.stderr.extend(self.stderr.request(inputs, run)),
            None => self.stderr.forget(key),
        }
        let unfinished = stored.filter(|run| run.end.is_none());
        let run_and_definition =
            unfinished.and_then(|run| Some((run, catalog.definition_of(run)?)));
        let Some((run, definition)) =
            run_and_definition.filter(|_| !self.skipped_jobs.contains_key(&key.job))
        else {
            // The run has ended, is gone or unreadable, lacks its definition, or its job is skipped.
            self.queue.remove(key);
            self.rejected.remove(key);
            let has_ended_or_is_gone = match stored {
                Some(run) => run.end.is_some(),
                None => !has_run_document(catalog, key),
            };
            // Such a run records no further updates, so they are only acknowledged.
            if has_ended_or_is_gone && let Some(tasks) = catalog.tasks.get(key) {
                for task in tasks.values() {
                    round.atomic_calls.extend(progress::acknowledgement(task));
                }
            }
            return None;
        };
        let mut next = progress::advance(inputs, &definition.job, run);
        if let Some(reason) = self.rejected.get(key) {
            next.run.request_stop(Outcome::Failed, reason);
        }
        match progress::next_attempt(catalog, inputs.now, &definition.job.run, &next.run) {
            Some(_) => self.queue.insert(&next.run, definition),
            None => self.queue.remove(key),
        }
        round.atomic_calls.extend(next.calls);
        // In a pool with a price, ended attempts pay their cost and get the rest of their deposit back.
        if next.settlement != Settlement::default()
            && let Some(budget) = draft.budget(run.payer())
        {
            draft.put_budget(run.payer(), budget.at(inputs.now).settle(next.settlement));
        }
        if next.run != **run {
            draft.put_run(next.run);
        }
        next.wake
    }

    fn advance_schedules(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>) {
        self.schedules.advance(inputs.wall);
        let mut cursor = None;
        while !draft.is_full()
            && let Some(id) = self.schedules.next_due(cursor.as_ref())
        {
            match self.scheduled_definition(inputs.catalog, &id) {
                None => self.schedules.postpone(&id, None),
                Some(definition) if inputs.is_wall_agreed => {
                    self.current_job = Some(id.clone());
                    let next = schedule::advance(inputs, definition, inputs.wall, draft);
                    // The job's record holds the state of its schedules. If it is unchanged, nothing fired.
                    if !draft.is_changed(&Key::Record(id.clone())) {
                        self.schedules.postpone(&id, next);
                    }
                }
                // The job stays due until the masters' clocks agree.
                Some(_) => {}
            }
            cursor = Some(id);
        }
        self.current_job = None;
    }

    /// The definition of a job that has an enabled schedule, and is neither skipped nor paused.
    fn scheduled_definition<'a>(&self, catalog: &'a Catalog, id: &JobId) -> Option<&'a Definition> {
        let definition: &Definition = catalog.definition(id)?.as_ref();
        if self.skipped_jobs.contains_key(id) || catalog.paused_since(id).is_some() {
            return None;
        }
        let has_enabled_schedule = definition.job.schedules.iter().any(|it| it.enabled);
        has_enabled_schedule.then_some(definition)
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
            self.rejected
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
    pub fn set_aside(&self) -> impl Iterator<Item = &JobId> {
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

/// Whether the state has a document for a run, readable or not.
fn has_run_document(catalog: &Catalog, run: &RunKey) -> bool {
    let key = Key::Run(run.clone()).to_string();
    catalog.state.document(&key).is_some()
}

fn changed_key<'a, K, V>(change: &DiffItem<'a, 'a, K, V>) -> &'a K {
    match change {
        DiffItem::Add(key, _)
        | DiffItem::Remove(key, _)
        | DiffItem::Update { new: (key, _), .. } => key,
    }
}
