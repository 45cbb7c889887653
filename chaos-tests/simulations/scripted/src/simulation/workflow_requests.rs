//! The requests of simulated users about workflows with conditions, and about schedules.

use regency_api::jobs::{Backfill, Run};
use regency_jobs::request::Request;
use regency_types::WallTime;
use regency_workload::document;
use regency_workload::json::timestamp;
use regency_workload::store::{CAPACITY_KIND, StoreSize};

use super::checkers::{Event, Order};
use super::definitions::{GREEDY_USER, WorkflowJob};
use super::machine::Workload;
use super::masters::Proposer;
use super::profile::Profile;
use super::step::{ClusterStep, ScheduleStep, WorkflowStep};
use super::world::World;
use crate::job_engine::job_id;
use crate::jobs::submission;

/// Longer than any task of these histories.
const FINAL_TICK_SECONDS: u64 = 200;
/// After so many ticks without a process, nothing more will start.
const IDLE_TICKS: usize = 3;
const FINAL_TICKS_MAX: usize = 500;
/// A few runs of large arrays fill it.
const SMALL_STORE: StoreSize = StoreSize {
    documents: 10_000,
    bytes: 4 << 20,
};

impl World {
    /// `None` if the step has no object, or is refused.
    pub(super) fn change_workflow(&mut self, user: &str, step: &WorkflowStep) -> Option<()> {
        // A request that does not wait for the engine's round races with it.
        match self.profile {
            Profile::Runs => self.masters.advance_catalogs(),
            _ => self.flush(Proposer::Jobs),
        }
        match step {
            WorkflowStep::Define(jobs) => {
                let file: serde_json::Value = jobs.iter().map(WorkflowJob::json).collect();
                self.log(format_args!("{user} applies {file}"));
                self.job_request(user, &Request::Apply(file), "a job is applied")?;
                for job in jobs {
                    self.releases
                        .insert(job.spec.release.to_string(), Workload::Job(job.spec));
                    self.workflow_jobs.insert(job.spec.id(), job.clone());
                }
            }
            WorkflowStep::Start(job) => {
                self.log(format_args!("{user}: regency job run {job}"));
                self.job_request(user, &submission(job), "a run is submitted")?;
                self.emit(Event::Ordered(Order::StartRun(&self.latest_run(job)?)));
            }
            WorkflowStep::Submit {
                job,
                with_definition,
            } => {
                self.log(format_args!("{user} submits {job}"));
                let definition = self.workflow_jobs.get(job)?.json();
                let request = match with_definition {
                    true => Request::ApplyAndStart(definition),
                    false => submission(job),
                };
                self.job_request(user, &request, "a run is submitted")?;
            }
            WorkflowStep::Schedule(job, step) => self.change_schedule(user, job, *step)?,
            WorkflowStep::Flood(job) => {
                self.log(format_args!(
                    "{user} starts {job} until the store of {SMALL_STORE} refuses it"
                ));
                let key = format!("{}jobs", CAPACITY_KIND.prefix);
                self.write(vec![document::put(
                    &self.masters.state,
                    key,
                    &SMALL_STORE,
                    None,
                )]);
                while self
                    .job_request(user, &submission(job), "a run is submitted")
                    .is_some()
                {}
            }
            WorkflowStep::StopLatest(job) => {
                let run = self.latest_run(job)?;
                self.log(format_args!("{user}: regency job stop {job} {}", run.id));
                let request = Request::Stop(job_id(job), run.id.as_str().into());
                self.job_request(user, &request, "a run is stopped")?;
                self.emit(Event::Ordered(Order::StopRun(&run)));
            }
            WorkflowStep::RetryLatest(job) => {
                let run = self.latest_run(job)?;
                self.log(format_args!("{user}: regency job retry {job} {}", run.id));
                let request = Request::Retry(job_id(job), run.id.as_str().into());
                self.job_request(user, &request, "a run is retried")?;
                self.emit(Event::Ordered(Order::RetryRun(&run)));
            }
        }
        Some(())
    }

    pub(super) fn change_schedule(
        &mut self,
        user: &str,
        job: &str,
        step: ScheduleStep,
    ) -> Option<()> {
        match step {
            ScheduleStep::Pause => {
                self.log(format_args!("{user}: regency job pause {job}"));
                self.job_request(user, &Request::Pause(job_id(job)), "a job is paused")
            }
            ScheduleStep::Resume => {
                self.log(format_args!("{user}: regency job resume {job}"));
                self.job_request(user, &Request::Resume(job_id(job)), "a job is resumed")
            }
            ScheduleStep::Backfill(minutes) => {
                let from = timestamp(WallTime(self.wall.0.checked_sub(minutes * 60_000)?));
                self.log(format_args!(
                    "{user}: regency job backfill {job} --from {from}"
                ));
                let request = Request::Backfill(
                    job_id(job),
                    Backfill {
                        from,
                        ..Backfill::default()
                    },
                );
                self.job_request(user, &request, "a job is backfilled")
            }
        }
    }

    fn latest_run(&self, job: &str) -> Option<Run> {
        self.runs().into_iter().find(|it| it.job == job)
    }

    /// Ends all faults and schedules, and waits until only the greedy user runs anything.
    pub(super) fn finish_workflows(&mut self) {
        self.log_is_slow_until = self.wall;
        self.change_cluster(ClusterStep::Heal);
        self.change_cluster(ClusterStep::AddAgent);
        let mut jobs: Vec<_> = self.workflow_jobs.values().cloned().collect();
        jobs.retain_mut(|it| it.concurrency_policy.take().is_some());
        self.change_workflow("ann", &WorkflowStep::Define(jobs));
        self.wait(30);
        let mut n_idle_ticks = 0;
        for _ in 0..FINAL_TICKS_MAX {
            self.tick(FINAL_TICK_SECONDS);
            let is_busy = self
                .runs()
                .iter()
                .any(|it| it.indexes.running > 0 && it.submitter.as_deref() != Some(GREEDY_USER));
            n_idle_ticks = if is_busy { 0 } else { n_idle_ticks + 1 };
            if n_idle_ticks == IDLE_TICKS {
                break;
            }
        }
    }
}
