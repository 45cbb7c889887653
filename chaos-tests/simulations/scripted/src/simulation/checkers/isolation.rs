//! The checker of W8: neither a job that cannot run nor a greedy principal keeps another's job from running.

use regency_workload::Error;

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::{GREEDY_USER, JobKind};
use crate::simulation::machine::WHOLE_CPUS;
use crate::simulation::profile::Profile;
use crate::simulation::world::World;

pub(super) struct IsolationChecker;

impl Checker for IsolationChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::JobRefused(user, Error::Forbidden(why)) => {
                world.count("W8: a principal fills the store");
                require(user == GREEDY_USER, "W8 request refused", || {
                    format!("{user}: {why}")
                })
            }
            Event::Settled if matches!(world.profile, Profile::Workflows | Profile::Runs) => {
                check_runs(world)
            }
            // Broken jobs are not repaired.
            Event::Repaired => check_runs(world),
            _ => Ok(()),
        }
    }
}

fn check_runs(world: &World) -> CheckResult {
    for run in world.runs() {
        let is_broken = world.job_specs().any(|it| {
            (it.kind == JobKind::Broken || (it.has_own_id && it.cpus > WHOLE_CPUS))
                && it.id() == run.job
        });
        let describe = || format!("{} of {}: {:?}", run.id, run.job, run.reason);
        if is_broken {
            world.count("W8: a job cannot run");
            require(run.launches == 0, "W8 broken job launched", describe)?;
        } else if run.submitter.as_deref() != Some(GREEDY_USER) {
            require(run.finished_ms.is_some(), "W8 run blocked", describe)?;
        }
    }
    Ok(())
}
