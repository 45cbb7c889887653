//! The launch of one run's tasks on the offers that the planner has made for that run.
//!
//! Each task is recorded in the run as an *attempt*. A *gang* is a run whose tasks, its *members*, must start together.
//! It launches all of them or none, gives them an address at which to find each other, and is retried as a whole.

use regency_resources::role;
use regency_workload::offers::MergedOffer;

use super::payment::Payment;
use super::task_resources::{assign_rendezvous, divide_offers};
use super::{Inputs, launchable_attempt};
use crate::conditions::first_failed_ancestor;
use crate::draft::Draft;
use crate::overlap::rivals_after_restore;
use crate::planning::tasks_per_entry_max;
use crate::run::Run;
use crate::task_info::TaskLaunch;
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
/// Returns `Some(())` if tasks were launched. Returns `None` if nothing is launched, because the run no longer waits,
/// or its job, pool or budget has changed. The caller must then discard `offered`, which may have part of a gang.
pub(super) fn launch(
    inputs: Inputs<'_>,
    key: &RunKey,
    source: OfferSource,
    offered: &mut [MergedOffer<'_>],
    draft: &mut Draft<'_>,
) -> Option<()> {
    // Step 1: check that the run can still launch in the role of these offers.
    let mut run = draft.run(key)?.clone();
    let definition = inputs.catalog.definition_of(&run)?;
    let spec = &definition.job.run;
    let role = spec
        .roles()
        .iter()
        .find(|role| offered.iter().all(|it| it.accept.role == **role))?;
    let pool = role::top(role);
    // There is no such attempt if the run has ended, is being stopped, or has to wait.
    let ready_attempt = launchable_attempt(inputs.catalog, inputs.now, spec, &run)?;
    let failures_before_requeue = ready_attempt.failures;
    if !may_launch(inputs, definition, &run, source, draft) {
        return None;
    }

    // Step 2: divide the offers into allocations, each of which has the resources of one task.
    let mut allocations = divide_offers(inputs, definition, role, offered)?;
    // The variables that earlier runs of the workflow pass on to this one.
    let inherited_outputs = outputs::inherited(inputs.catalog, &run);
    // The host and port at which the members of a gang find each other.
    let mut rendezvous = None;
    if let Some(gang_size) = spec.gang {
        if allocations.len() != gang_size as usize {
            return None;
        }
        rendezvous = Some(assign_rendezvous(&mut allocations, offered)?);
        // All members start again, also those that succeeded in an earlier attempt of the gang.
        run.requeue_gang();
    } else if allocations.len() > 1 {
        // Each task carries these variables, so their size limits the tasks of one log entry.
        let mut variables = inherited_outputs.clone();
        variables.extend(run.origin.env.clone());
        allocations.truncate(tasks_per_entry_max(definition, &variables));
    }

    // Step 3: build a task for each allocation. In a pool with prices, each task takes a deposit from a budget, and
    // launching stops when that runs out.
    let mut payment = Payment::new(inputs, spec, &run, pool, draft);
    // If a run that this one depends on has failed, the tasks get its job in `REGENCY_FAILED_JOB`. The search starts
    // from the catalog's copy of the run, because its result borrows that copy while the loop below changes `run`.
    let stored_run = inputs.catalog.runs.get(key);
    let failed_ancestor = stored_run.and_then(|it| first_failed_ancestor(inputs.catalog, it));
    let mut n_tasks = 0;
    for allocation in &allocations {
        let Some(mut attempt) = run.next_attempt(spec.slots(), inputs.now) else {
            break;
        };
        let is_paid = payment.try_pay_for_task();
        if !is_paid {
            break;
        }
        attempt.deposit = payment.deposit_per_task;
        if spec.gang.is_some() {
            // `requeue_gang` has reset the count of failures, so each member gets the count from before.
            attempt.failures = failures_before_requeue;
        }
        let offer = &mut offered[allocation.offer_index];
        let launch = TaskLaunch {
            job: &definition.job,
            upstreams: &definition.upstreams,
            run: &run,
            attempt: &attempt,
            agent: offer.agent.id.as_str(),
            hostname: &offer.host.name,
            role,
            resources: &allocation.resources,
            gang: rendezvous.as_ref(),
            failed_run: failed_ancestor,
            inherited_outputs: &inherited_outputs,
        };
        offer.accept.tasks.push(launch.task_info());
        run.record_launch(attempt, inputs.wall);
        n_tasks += 1;
    }

    // Step 4: record the launch, provided that it has the whole gang, or at least one task of any other run.
    let n_required = spec.gang.unwrap_or(1);
    if n_tasks < n_required {
        return None;
    }

    payment.record(inputs, &run, n_tasks, draft);
    if source == OfferSource::Claim {
        run.last_claim = Some((pool.to_owned(), inputs.now));
    }
    draft.put_run(run);
    Some(())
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
