//! The checker of W8: a job that cannot run keeps no other from running.

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::machine::WHOLE_CPUS;
use crate::simulation::world::World;

pub(super) struct IsolationChecker;

impl Checker for IsolationChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        if !matches!(event, Event::Settled) {
            return Ok(());
        }
        for run in world.runs() {
            let job = &world.workflow_jobs[&run.job];
            let describe = || format!("{} of {}: {:?}", run.id, run.job, run.reason);
            if job.lacks_secret || job.spec.cpus > WHOLE_CPUS {
                world.count("W8: a job cannot run");
                require(run.launches == 0, "W8 broken job launched", describe)?;
            } else {
                require(run.finished_ms.is_some(), "W8 run blocked", describe)?;
            }
        }
        Ok(())
    }
}
