//! The rules that compare a history of bidders with its control: the same without a raised bid and without handovers.

use regency_api::jobs::Run;

use super::checkers::require;
use super::profile::Profile;
use super::step::{ClusterStep, JobStep, Step};
use super::world::World;
use crate::CheckResult;

/// `world` has settled after `steps`.
pub(super) fn check(world: &World, seed: u64, steps: &[Step]) -> CheckResult {
    let compare = match world.profile {
        Profile::Bids => compare_starts,
        Profile::Charges => compare_charges,
        _ => return Ok(()),
    };
    let mut control = World::new(world.profile, seed, false);
    let control_steps: Vec<_> = steps.iter().cloned().filter_map(control_step).collect();
    control.perform_all(&control_steps);
    for mut violation in control.outcome.take().violations {
        violation.what += ", in the same history without raises and handovers";
        world.report(violation);
    }
    world
        .runs()
        .iter()
        .zip(control.runs())
        .try_for_each(|(run, control)| compare(world, run, &control))
}

fn control_step(mut step: Step) -> Option<Step> {
    if let Step::Job(_, JobStep::Apply(job)) = &mut step
        && let Some(bid) = &mut job.bid
    {
        bid.raise = 0;
    }
    Some(step).filter(|it| !matches!(it, Step::Cluster(ClusterStep::HandoversBetweenRounds(_))))
}

fn compare_starts(world: &World, run: &Run, control: &Run) -> CheckResult {
    if world.job_spec(run).bid.is_none_or(|it| it.raise == 0) {
        return Ok(());
    }
    if run.started_ms < control.started_ms {
        world.count("a higher bid starts earlier");
    }
    require(
        run.started_ms <= control.started_ms,
        "higher bid starts later",
        || {
            format!(
                "{} starts at {:?} ms, and without its raise at {:?} ms",
                run.job, run.started_ms, control.started_ms
            )
        },
    )
}

fn compare_charges(_: &World, run: &Run, control: &Run) -> CheckResult {
    require(
        run.paid.total_cmp(&control.paid).is_eq(),
        "failover changes a charge",
        || {
            format!(
                "{} paid {}, and under one leader {}",
                run.job, run.paid, control.paid
            )
        },
    )
}
