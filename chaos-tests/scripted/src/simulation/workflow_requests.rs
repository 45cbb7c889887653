//! The requests of simulated users about workflows with conditions.

use regency_api::jobs::Run;
use regency_jobs::request::Request;

use super::checkers::{Event, Order};
use super::definitions::WorkflowJob;
use super::machine::Workload;
use super::masters::Proposer;
use super::step::{ClusterStep, WorkflowStep};
use super::world::World;
use crate::job_engine::job_id;
use crate::jobs::submission;

/// Longer than any task of these histories.
const FINAL_TICK_SECONDS: u64 = 200;
/// After so many ticks without a process, nothing more will start.
const IDLE_TICKS: usize = 3;
const FINAL_TICKS_MAX: usize = 500;

impl World {
    /// `None` if the step has no object, or is refused.
    pub(super) fn change_workflow(&mut self, user: &str, step: &WorkflowStep) -> Option<()> {
        self.flush(Proposer::Jobs);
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
            }
        }
        Some(())
    }

    fn latest_run(&self, job: &str) -> Option<Run> {
        self.runs().into_iter().find(|it| it.job == job)
    }

    /// Ends all faults and schedules, and waits until nothing runs any more.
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
            n_idle_ticks = self.processes().next().map_or(n_idle_ticks + 1, |_| 0);
            if n_idle_ticks == IDLE_TICKS {
                break;
            }
        }
    }
}
