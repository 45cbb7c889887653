//! The launch of one run's tasks on the offers that the planner has made for that run.
//!
//! Each task is recorded in the run as an *attempt*. A *gang* is a run whose tasks, its *members*, must start together.
//! It launches all of them or none, gives them an address at which to find each other, and is retried as a whole.

use regency_resources::role;
use regency_workload::offers::MergedOffer;
use regency_workload::template::Labels;

use super::payment::Payment;
use super::task_resources::{TaskAllocation, assign_rendezvous, divide_offers};
use super::{Inputs, launchable_attempt};
use crate::conditions::first_failed_ancestor;
use crate::draft::Draft;
use crate::overlap::rivals_after_restore;
use crate::planning::tasks_per_entry_max;
use crate::run::{ActiveAttempt, Run};
use crate::task_info::{Rendezvous, TaskLaunch};
use crate::{Definition, RunKey, outputs};

/// The origin of a run's offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OfferSource {
    /// A claim: resources that the planner has kept for this run.
    Claim,
    /// Resources that were free when the planner ran.
    Offers,
}

/// Adds the run's tasks to the ACCEPTs in `offered`, whose offers are all of one role, and records them in `draft`, the
/// writes of this round.
///
/// Returns false if nothing is launched, because the run no longer waits, or its job, pool or budget has changed. The
/// caller must then discard `offered`, which may have part of a gang.
pub(super) fn launch(
    inputs: Inputs<'_>,
    key: &RunKey,
    source: OfferSource,
    offered: &mut [MergedOffer<'_>],
    draft: &mut Draft<'_>,
) -> bool {
    let Some(mut ready) = ReadyRun::find(inputs, key, source, offered, draft) else {
        return false;
    };
    let Some(plan) = ready.plan_tasks(offered) else {
        return false;
    };
    let spec = &ready.definition.job.run;
    if spec.gang.is_some() {
        // All members start again, also those that succeeded in an earlier attempt of the gang.
        ready.run.requeue_gang();
    }
    let pool = role::top(ready.role);
    let mut payment = Payment::new(inputs, spec, &ready.run, pool, draft);
    let n_tasks = ready.add_tasks(&plan, &mut payment, offered);
    let n_required = spec.gang.unwrap_or(1);
    if n_tasks < n_required {
        return false;
    }

    payment.record(inputs, &ready.run, n_tasks, draft);
    if source == OfferSource::Claim {
        ready.run.last_claim = Some((pool.to_owned(), inputs.now));
    }
    draft.put_run(ready.run);
    true
}

/// A copy of a run that may launch tasks in `role` now.
struct ReadyRun<'a> {
    inputs: Inputs<'a>,
    definition: &'a Definition,
    role: &'a str,
    run: Run,
    /// For a gang, the next attempt of any member. It is kept here because `requeue_gang` resets its counts in `run`.
    gang_attempt: Option<ActiveAttempt>,
}

/// The resources of each task of a launch, and the values that all of them get.
struct TaskPlan<'o> {
    allocations: Vec<TaskAllocation>,
    /// The variables that earlier runs of the workflow pass on to this one.
    inherited_outputs: Labels,
    /// The host and port at which the members of a gang find each other.
    rendezvous: Option<Rendezvous<'o>>,
}

impl<'a> ReadyRun<'a> {
    /// `None` if the run has ended, is being stopped, has to wait, or may not use these offers.
    fn find(
        inputs: Inputs<'a>,
        key: &RunKey,
        source: OfferSource,
        offered: &[MergedOffer<'_>],
        draft: &Draft<'_>,
    ) -> Option<Self> {
        let run = draft.run(key)?.clone();
        let definition = inputs.catalog.definition_of(&run)?;
        let spec = &definition.job.run;
        let role = spec
            .roles()
            .iter()
            .find(|role| offered.iter().all(|it| it.accept.role == **role))?;
        let next_attempt = launchable_attempt(inputs.catalog, inputs.now, spec, &run)?;
        if !may_launch(inputs, definition, &run, source, draft) {
            return None;
        }
        Some(Self {
            inputs,
            definition,
            role,
            run,
            gang_attempt: spec.gang.is_some().then_some(next_attempt),
        })
    }

    /// Divides the offers among tasks. `None` if they do not suit the job, as when they hold only part of a gang.
    fn plan_tasks<'o>(&self, offered: &mut [MergedOffer<'o>]) -> Option<TaskPlan<'o>> {
        let mut plan = TaskPlan {
            allocations: divide_offers(self.inputs, self.definition, self.role, offered)?,
            inherited_outputs: outputs::inherited(self.inputs.catalog, &self.run),
            rendezvous: None,
        };
        if let Some(gang_size) = self.definition.job.run.gang {
            if plan.allocations.len() != gang_size as usize {
                return None;
            }
            plan.rendezvous = Some(assign_rendezvous(&mut plan.allocations, offered)?);
        } else if plan.allocations.len() > 1 {
            // Each task carries these variables, so their size limits the tasks of one log entry.
            let mut variables = plan.inherited_outputs.clone();
            variables.extend(self.run.origin.env.clone());
            plan.allocations
                .truncate(tasks_per_entry_max(self.definition, &variables));
        }
        Some(plan)
    }

    /// Adds a task for each allocation to its offer, until the run needs no more or cannot pay. Returns their number.
    fn add_tasks(
        &mut self,
        plan: &TaskPlan<'_>,
        payment: &mut Payment<'_>,
        offered: &mut [MergedOffer<'_>],
    ) -> u32 {
        let inputs = self.inputs;
        let job = &self.definition.job;
        // The result of this search borrows the run, so it starts from the catalog's copy, which the loop leaves alone.
        let stored_run = inputs.catalog.runs.get(&self.run.key);
        let failed_ancestor = stored_run.and_then(|it| first_failed_ancestor(inputs.catalog, it));
        let mut n_tasks = 0;
        for allocation in &plan.allocations {
            let Some(mut attempt) = self.run.next_attempt(job.run.slots(), inputs.now) else {
                break;
            };
            if !payment.try_pay_for_task() {
                break;
            }
            attempt.deposit = payment.deposit_per_task;
            if let Some(of_gang) = self.gang_attempt {
                attempt.failures = of_gang.failures;
                attempt.drains = of_gang.drains;
            }
            let offer = &mut offered[allocation.offer_index];
            let launch = TaskLaunch {
                job,
                upstreams: &self.definition.upstreams,
                run: &self.run,
                attempt: &attempt,
                agent: offer.agent.id.as_str(),
                hostname: &offer.host.name,
                role: self.role,
                resources: &allocation.resources,
                gang: plan.rendezvous.as_ref(),
                failed_run: failed_ancestor,
                inherited_outputs: &plan.inherited_outputs,
            };
            offer.accept.tasks.push(launch.task_info());
            self.run.record_launch(attempt, inputs.wall);
            n_tasks += 1;
        }
        n_tasks
    }
}

/// Whether the job's author is still authorized, no other run must end first, and the job may use
/// offers from this source.
fn may_launch(
    inputs: Inputs<'_>,
    definition: &Definition,
    run: &Run,
    source: OfferSource,
    draft: &Draft<'_>,
) -> bool {
    if (inputs.authorize)(definition).is_err() || would_overlap_after_restore(run, draft) {
        return false;
    }
    match source {
        OfferSource::Claim => true,
        OfferSource::Offers => definition
            .job
            .run
            .can_launch_without_claim(&inputs.catalog.state),
    }
}

/// Whether a run that must not overlap with `run` may have tasks, counting those of this round. Normally
/// one such run waits for the other, but after a restore from a backup both can be free to launch.
pub(crate) fn would_overlap_after_restore(run: &Run, draft: &Draft<'_>) -> bool {
    rivals_after_restore(draft.catalog, run)
        .any(|it| draft.run(&it.key).is_some_and(Run::may_have_tasks))
}
