//! The checker of R4 to R6: each due time and each submission has one run, whose room in the store is reserved.

use std::collections::BTreeSet;

use regency_jobs::Catalog;
use regency_jobs::view::View;
use regency_planner::LeaderKnowledge;
use regency_state::{Command, State};

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::{CLIENTS, SCHEDULE_PERIOD_MS};
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct RunRecordChecker {
    /// The first due time of the schedule.
    first_due_ms: Option<u64>,
    /// It follows the log entry by entry.
    catalog: Catalog,
    /// The state before the last entry, if that was a round of the leader.
    before_round: Option<State>,
}

impl Checker for RunRecordChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Committing(command) => {
                let result = self.check_last_entry(world);
                self.before_round =
                    matches!(command, Command::Transaction(_)).then(|| world.masters.state.clone());
                result
            }
            Event::Tick => self.check_runs(world),
            Event::Settled => self.check_catalog(world),
            _ => Ok(()),
        }
    }
}

impl RunRecordChecker {
    fn check_last_entry(&mut self, world: &World) -> CheckResult {
        let state = &world.masters.state;
        let used = self.catalog.store_usage().total().bytes;
        self.catalog.advance(state);
        if self.first_due_ms.is_none() && self.catalog.has_job_documents() {
            self.first_due_ms = Some((state.wall().0 + 1).next_multiple_of(SCHEDULE_PERIOD_MS));
        }
        let Some(before) = self.before_round.take() else {
            return Ok(());
        };
        let changes = state.documents_since(&before);
        let mut created = changes.filter_map(|it| it.after.filter(|_| it.before.is_none()));
        let growth = self
            .catalog
            .store_usage()
            .total()
            .bytes
            .saturating_sub(used);
        // One byte is a further digit of the head.
        let is_reserved = growth <= 1 || created.any(|it| it.key.starts_with("jobs/run/"));
        require(is_reserved, "R6 room not reserved", || {
            format!("a round takes {growth} more bytes")
        })
    }

    fn check_runs(&self, world: &World) -> CheckResult {
        let mut due_times = BTreeSet::new();
        let mut submissions = BTreeSet::new();
        for run in world.runs() {
            if let Some(due) = run.due_ms {
                world.count("R4: a due time has its run");
                require(due <= world.wall.0, "R4 due time early", || {
                    format!("{} is due at {due}", run.id)
                })?;
                require(due_times.insert(due), "R4 due time twice", || {
                    format!("{due} has two runs")
                })?;
            }
            if let Some(client) = run.submitter.filter(|it| CLIENTS.contains(&it.as_str())) {
                let is_first = submissions.insert((client.clone(), run.job));
                require(is_first, "R5 submission twice", || {
                    format!("{client} has two runs")
                })?;
            }
        }
        let has_schedule = world
            .workflow_jobs
            .values()
            .any(|it| it.concurrency_policy.is_some());
        let can_start = has_schedule && world.is_clock_agreed() && !world.is_log_faulty();
        let Some(first) = self.first_due_ms.filter(|_| can_start) else {
            return Ok(());
        };
        (first..=world.wall.0)
            .step_by(SCHEDULE_PERIOD_MS as usize)
            .try_for_each(|due| {
                require(due_times.contains(&due), "R4 due time missed", || {
                    format!("{due} has no run")
                })
            })
    }

    fn check_catalog(&mut self, world: &World) -> CheckResult {
        self.check_last_entry(world)?;
        let read = |catalog: &Catalog| {
            let reader = world
                .masters
                .job_reader(LeaderKnowledge::ASSUMED, world.wall);
            let view = View::new(catalog, reader);
            let jobs = world
                .workflow_jobs
                .keys()
                .map(|it| crate::job_engine::job_id(it));
            let runs = Vec::from_iter(jobs.map(|it| view.runs(&it, 0, usize::MAX).ok()));
            let n_unreadable = catalog.unreadable().count();
            (
                catalog.store_usage().clone(),
                view.jobs(),
                runs,
                n_unreadable,
            )
        };
        let followed = read(&self.catalog);
        let built = read(&Catalog::from_state(&world.masters.state));
        require(
            followed == built && built.3 == 0,
            "R6 catalogs differ",
            || format!("{followed:?} instead of {built:?}"),
        )
    }
}
