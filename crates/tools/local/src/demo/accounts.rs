//! Accounts of the demo framework: the expected and actual outcome of each task and offer. No I/O; the ledger
//! that tasks append to is passed in at the end.
//!
//! The *ledger* is a file to which each task appends its id when it runs. A task is *open* until its terminal status
//! update arrives. To *settle* the accounts is to compare the updates with the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use regency_client::is_terminal;
use regency_client::v1::{TaskState, TaskStatus};

/// A task without a terminal update this long after its launch is overdue. Tasks run for a second or
/// two, and failovers are shorter than this.
const OVERDUE: Duration = Duration::from_secs(15);

/// The known state of one task.
#[derive(Debug, Default)]
struct TaskRecord {
    /// Launch time; absent for a task that is known only from its updates.
    launched_at: Option<Instant>,
    /// Whether its ACCEPT was committed.
    accepted: bool,
    /// Whether it was reported as running.
    started: bool,
    /// Its terminal update.
    end: Option<TerminalUpdate>,
}

/// The first terminal status update of a task.
#[derive(Debug, PartialEq, Eq)]
struct TerminalUpdate {
    finished: bool,
    uuid: Option<Vec<u8>>,
}

/// The records of all tasks, and the outcomes of offers.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    tasks: BTreeMap<String, TaskRecord>,
    ended_twice: u64,
    offers: OfferCounts,
}

/// Counts of offers by outcome. Each offer is counted once, however often it was sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferCounts {
    /// All offers.
    pub received: u64,
    /// Accepted offers that had been received from an earlier leader.
    pub carried_over: u64,
    /// Offers held during a failover that the new leader did not send again.
    pub lost: u64,
    /// Offers that were rescinded, which a master may do.
    pub rescinded: u64,
}

/// Running totals of the demo framework.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Tasks that a master accepted.
    pub launched: u64,
    /// Tasks that are running.
    pub running: u64,
    /// Tasks that finished.
    pub finished: u64,
    /// Tasks with another terminal state.
    pub lost: u64,
    /// Accepted long ago, without a terminal update.
    pub overdue: u64,
    /// Outcomes of offers.
    pub offers: OfferCounts,
}

/// A task that ended in another state than TASK_FINISHED.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LostTask {
    pub(crate) task: String,
    pub(crate) state: String,
    pub(crate) message: String,
}

impl Accounts {
    /// A task is about to be launched.
    pub(crate) fn record_launch(&mut self, task: &str, now: Instant) {
        self.tasks.entry(task.to_owned()).or_default().launched_at = Some(now);
    }

    /// The master has accepted the launch of a task.
    pub(crate) fn record_acceptance(&mut self, task: &str) {
        self.tasks.entry(task.to_owned()).or_default().accepted = true;
    }

    /// The master certainly never saw the launch of a task.
    pub(crate) fn forget_unsent_launch(&mut self, task: &str) {
        if self
            .tasks
            .get(task)
            .is_some_and(|task| !task.accepted && task.end.is_none())
        {
            self.tasks.remove(task);
        }
    }

    /// Records a status update, which may be a repetition. Returns the task if this update shows that it is lost.
    pub(crate) fn record_update(&mut self, status: &TaskStatus) -> Option<LostTask> {
        let task = self.tasks.entry(status.task_id.value.clone()).or_default();
        // An update implies that the launch was accepted, whatever the response to the call was.
        task.accepted = true;
        task.started |= status.state() == TaskState::TaskRunning;
        if !is_terminal(status) {
            return None;
        }
        let end = TerminalUpdate {
            finished: status.state() == TaskState::TaskFinished,
            uuid: status.uuid.as_ref().map(|uuid| uuid.to_vec()),
        };
        match &task.end {
            // Delivered again, or an answer to a reconciliation, which has no UUID.
            Some(first) if *first == end || end.uuid.is_none() => None,
            Some(_) => {
                self.ended_twice += 1;
                None
            }
            None => {
                let lost = (!end.finished).then(|| LostTask {
                    task: status.task_id.value.clone(),
                    state: status.state().as_str_name().to_owned(),
                    message: status.message.clone().unwrap_or_default(),
                });
                task.end = Some(end);
                lost
            }
        }
    }

    pub(crate) fn offer_counts_mut(&mut self) -> &mut OfferCounts {
        &mut self.offers
    }

    /// Number of tasks without a terminal state.
    pub(crate) fn n_open_tasks(&self) -> usize {
        self.tasks
            .values()
            .filter(|task| task.end.is_none())
            .count()
    }

    pub(crate) fn totals(&self, now: Instant) -> Totals {
        let mut totals = Totals {
            offers: self.offers,
            ..Totals::default()
        };
        for task in self.tasks.values() {
            totals.launched += u64::from(task.accepted);
            match &task.end {
                None => {
                    totals.running += u64::from(task.started);
                    let age = task.launched_at.map(|at| now.saturating_duration_since(at));
                    totals.overdue += u64::from(age.is_some_and(|age| age > OVERDUE));
                }
                Some(TerminalUpdate { finished: true, .. }) => totals.finished += 1,
                Some(_) => totals.lost += 1,
            }
        }
        totals
    }

    /// Settles the accounts. `ledger` has the id of a task for each time that it ran.
    pub(crate) fn settle<'a>(
        &self,
        ending: RunEnding,
        ledger: impl IntoIterator<Item = &'a str>,
    ) -> DemoResult {
        let mut runs: BTreeMap<&str, u64> = BTreeMap::new();
        for task in ledger {
            *runs.entry(task).or_default() += 1;
        }
        let mut result = DemoResult {
            ended_twice: self.ended_twice,
            offers: self.offers,
            ..DemoResult::default()
        };
        for (id, task) in &self.tasks {
            let has_run = runs.contains_key(id.as_str());
            result.launched += u64::from(task.accepted);
            match &task.end {
                Some(TerminalUpdate { finished: true, .. }) if has_run => result.finished += 1,
                // Reported as finished, but it never ran; or another terminal state.
                Some(_) => result.tasks_lost += 1,
                None if ending == RunEnding::Interrupted => {
                    result.abandoned += u64::from(task.accepted);
                }
                None if ending == RunEnding::Late => result.late += u64::from(task.accepted),
                None if has_run => result.updates_lost += 1,
                // It never ran. That is a loss only if a master had accepted it.
                None => result.tasks_lost += u64::from(task.accepted),
            }
        }
        result.run_twice = runs.values().map(|n| n - 1).sum();
        let task_ids: BTreeSet<&str> = self.tasks.keys().map(String::as_str).collect();
        result.unknown_tasks = runs.keys().filter(|id| !task_ids.contains(*id)).count() as u64;
        result
    }
}

/// The way in which a run ended, which decides how open tasks are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunEnding {
    /// Every task had time to end: one that did not is lost.
    Drained,
    /// The cluster was too slow to determine the outcome of the open tasks.
    Late,
    /// The run was interrupted.
    Interrupted,
}

/// The final accounts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DemoResult {
    /// Tasks that a master accepted.
    pub launched: u64,
    /// Tasks that ran and were reported as finished.
    pub finished: u64,
    /// Tasks that were reported with another outcome, or never ran.
    pub tasks_lost: u64,
    /// Tasks that ran without a terminal update.
    pub updates_lost: u64,
    /// Tasks that were still open when the run was interrupted.
    pub abandoned: u64,
    /// Tasks that were still open while the cluster was too slow to determine their outcome.
    pub late: u64,
    /// Runs beyond the first of a task.
    pub run_twice: u64,
    /// Tasks with two different terminal states.
    pub ended_twice: u64,
    /// Tasks that ran without having been launched.
    #[serde(rename = "strangers")]
    pub unknown_tasks: u64,
    /// Outcomes of offers.
    pub offers: OfferCounts,
}

impl DemoResult {
    /// Whether nothing was lost or ran twice.
    pub(crate) fn is_clean(&self) -> bool {
        let violations = [
            self.tasks_lost,
            self.updates_lost,
            self.run_twice,
            self.ended_twice,
            self.unknown_tasks,
            self.offers.lost,
        ];
        violations == [0; 6] && self.launched == self.finished + self.abandoned + self.late
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            launched,
            running,
            finished,
            lost,
            overdue,
            offers,
        } = self;
        write!(
            f,
            "tasks: {launched} launched, {running} running, {finished} finished, {lost} lost; \
             updates: {overdue} late; offers: {} received, {} carried over, {} lost",
            offers.received, offers.carried_over, offers.lost
        )
    }
}

impl fmt::Display for DemoResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            launched,
            finished,
            tasks_lost,
            updates_lost,
            offers,
            ..
        } = self;
        writeln!(
            f,
            "tasks    {launched} launched, {finished} finished, {tasks_lost} lost, {} run twice",
            self.run_twice
        )?;
        writeln!(f, "updates  {updates_lost} lost")?;
        write!(
            f,
            "offers   {} received, {} carried over a failover and used, {} lost",
            offers.received, offers.carried_over, offers.lost
        )?;
        if self.abandoned > 0 {
            write!(
                f,
                "\nand {} tasks were still open when interrupted",
                self.abandoned
            )?;
        }
        if self.late > 0 {
            write!(
                f,
                "\nand {} tasks were still open while the cluster was slow",
                self.late
            )?;
        }
        if self.ended_twice + self.unknown_tasks > 0 {
            write!(
                f,
                "\nand {} tasks ended twice, {} ran without having been launched",
                self.ended_twice, self.unknown_tasks
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use regency_client::v1::TaskId;

    use super::*;

    fn status(task: &str, state: TaskState, uuid: &str) -> TaskStatus {
        TaskStatus {
            task_id: TaskId { value: task.into() },
            state: state as i32,
            uuid: Some(uuid.as_bytes().to_vec().into()),
            ..TaskStatus::default()
        }
    }

    fn launched(tasks: &[&str]) -> Accounts {
        let mut accounts = Accounts::default();
        for task in tasks {
            accounts.record_launch(task, Instant::now());
            accounts.record_acceptance(task);
        }
        accounts
    }

    #[test]
    fn a_task_that_ran_once_and_finished_is_clean_however_often_it_is_reported() {
        let mut accounts = launched(&["a"]);
        accounts.record_update(&status("a", TaskState::TaskRunning, "1"));
        assert_eq!(accounts.totals(Instant::now()).running, 1);
        for _ in 0..2 {
            assert_eq!(
                accounts.record_update(&status("a", TaskState::TaskFinished, "2")),
                None
            );
        }
        let result = accounts.settle(RunEnding::Drained, ["a"]);
        assert!(result.is_clean(), "{result:?}");
        assert_eq!((result.launched, result.finished), (1, 1));
    }

    #[test]
    fn each_kind_of_loss_or_duplicate_is_counted_separately() {
        let finished = |task| {
            let mut accounts = launched(&[task]);
            accounts.record_update(&status(task, TaskState::TaskFinished, "1"));
            accounts
        };
        let twice = finished("a").settle(RunEnding::Drained, ["a", "a"]);
        assert_eq!((twice.run_twice, twice.is_clean()), (1, false));

        let never_ran = finished("a").settle(RunEnding::Drained, []);
        assert_eq!((never_ran.tasks_lost, never_ran.is_clean()), (1, false));

        let silent = launched(&["a"]).settle(RunEnding::Drained, ["a"]);
        assert_eq!((silent.updates_lost, silent.is_clean()), (1, false));

        let interrupted = launched(&["a"]).settle(RunEnding::Interrupted, ["a"]);
        assert_eq!((interrupted.abandoned, interrupted.is_clean()), (1, true));

        let gone = launched(&["a"]).settle(RunEnding::Drained, []);
        assert_eq!((gone.tasks_lost, gone.is_clean()), (1, false));

        let foreign = finished("a").settle(RunEnding::Drained, ["a", "b"]);
        assert_eq!((foreign.unknown_tasks, foreign.is_clean()), (1, false));

        let mut accounts = launched(&["a"]);
        let lost = accounts
            .record_update(&status("a", TaskState::TaskLost, "1"))
            .expect("lost");
        assert_eq!(
            (lost.task.as_str(), lost.state.as_str()),
            ("a", "TASK_LOST")
        );
        accounts.record_update(&status("a", TaskState::TaskFinished, "2"));
        let result = accounts.settle(RunEnding::Drained, ["a"]);
        assert_eq!((result.tasks_lost, result.ended_twice), (1, 1));

        let mut accounts = finished("a");
        accounts.offer_counts_mut().lost += 1;
        assert!(!accounts.settle(RunEnding::Drained, ["a"]).is_clean());
    }

    #[test]
    fn a_task_that_is_silent_for_long_is_overdue_until_its_end_is_reported() {
        let mut accounts = launched(&["a"]);
        let now = Instant::now();
        assert_eq!(accounts.totals(now).overdue, 0);
        let later = now + OVERDUE * 2;
        assert_eq!(accounts.totals(later).overdue, 1);
        accounts.record_update(&status("a", TaskState::TaskFinished, "1"));
        assert_eq!(accounts.totals(later).overdue, 0);
    }

    #[test]
    fn a_launch_that_was_never_sent_is_not_counted() {
        let mut accounts = Accounts::default();
        accounts.record_launch("a", Instant::now());
        assert_eq!(accounts.n_open_tasks(), 1);
        accounts.forget_unsent_launch("a");
        assert_eq!(accounts.n_open_tasks(), 0);
        accounts.record_launch("b", Instant::now());
        assert!(
            accounts.settle(RunEnding::Drained, []).is_clean(),
            "its call was never answered, and it never ran"
        );
    }
}
