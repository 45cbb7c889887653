//! Raising an executor's limits and providing its volumes for a new task. This must happen before the executor gets the
//! task; if it cannot be done, the task fails.
//!
//! After a failed grant the launch is not sent to the executor, and the failure is reported to the state machine.

use regency_agent_core::{ExecutorEvent, Input, Launch, LaunchId, Record};

use super::Driver;
use crate::session::host::Host;

impl<H: Host> Driver<H> {
    /// Gives executors the resources of the tasks launched in these records.
    pub(super) fn grant_resources(&mut self, records: &[Record]) {
        let launches: Vec<&Launch> = records
            .iter()
            .filter_map(launch_for_custom_executor)
            .collect();
        let mut failures = Vec::new();
        for launch in &launches {
            if let Err(error) = self.host.grant_resources(self.core.durable(), launch) {
                failures.push((launch, format!("{error:#}")));
            }
        }
        for (failed_launch, reason) in failures {
            let affected = launches
                .iter()
                .filter(|launch| is_same_task_or_group(launch, failed_launch));
            let affected = affected.map(|launch| (launch.id.clone(), reason.clone()));
            self.failed_grants.extend(affected);
        }
    }

    /// Whether `event` must be withheld from its executor.
    pub(super) fn is_launch_with_failed_grant(&self, event: &ExecutorEvent) -> bool {
        let has_failed_grant = |id: &LaunchId| self.failed_grants.contains_key(id);
        match event {
            ExecutorEvent::Launch(id) => has_failed_grant(id),
            ExecutorEvent::LaunchGroup(ids) => ids.iter().any(has_failed_grant),
            ExecutorEvent::Subscribed
            | ExecutorEvent::Kill(..)
            | ExecutorEvent::Acknowledged(..)
            | ExecutorEvent::Message(_)
            | ExecutorEvent::Shutdown => false,
        }
    }

    /// Reports to the state machine the tasks whose resources could not be provided.
    ///
    /// # Errors
    /// When the result cannot be made durable.
    pub(super) async fn report_failed_grants(&mut self) -> anyhow::Result<()> {
        if self.failed_grants.is_empty() {
            return Ok(());
        }
        // They are cleared only after the step, so that no action of the step sends one of these launches.
        let failed_grants = self.failed_grants.clone();
        let step = self.step(|core, cx| {
            for (id, reason) in failed_grants {
                core.handle(Input::LaunchFailed(id, reason), cx);
            }
            core.flush(cx);
        });
        self.carry_out(step).await?;
        self.failed_grants.clear();
        Ok(())
    }
}

/// Whether `launch` is the failed one or belongs to its task group, which starts whole or not at all.
fn is_same_task_or_group(launch: &Launch, failed_launch: &Launch) -> bool {
    if launch.id == failed_launch.id {
        return true;
    }
    launch.group.is_some()
        && launch.group == failed_launch.group
        && launch.executor == failed_launch.executor
}

/// The launch in a record, if an executor of a framework is to run it.
fn launch_for_custom_executor(record: &Record) -> Option<&Launch> {
    match record {
        Record::Launched { launch, .. } if !launch.is_run_by_agent() => Some(launch),
        _ => None,
    }
}
