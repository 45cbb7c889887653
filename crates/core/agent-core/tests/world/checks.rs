//! Invariants of the agent simulation, checked after each step and after all faults are healed.

use std::collections::VecDeque;

use regency_agent_core::{Command, Exit, LaunchId, Reason, Record, Update};
use regency_state_testkit::agent::{AgentHarness, ProcessPhase};
use regency_types::TaskState;

use super::{MasterRecord, World};

impl World {
    /// Asserts the invariants that hold at every moment.
    pub(crate) fn check(&self) {
        if let Err(what) = self.machine.check() {
            panic!("{what}");
        }
        self.check_groups();
        self.check_members();
    }

    /// No more faults: everything is delivered, every process ends, every update is acknowledged.
    pub(crate) fn heal(&mut self) {
        // Twice: the first restart hits the scheduled crash, if there is one.
        self.with_machine(AgentHarness::restart);
        self.with_machine(AgentHarness::restart);
        for _ in 0..10_000 {
            self.connect();
            self.deliver(self.delivered);
            while let Some(id) = self.processes_that(ProcessPhase::Preparing).pop() {
                self.with_machine(|machine| machine.prepared(id));
            }
            for id in self.processes_that(ProcessPhase::Running) {
                if self.kill_was_noted(&id) && !self.has_outcome(&id) {
                    self.killed.insert(id.clone());
                }
                if self.machine.is_executor(&id) {
                    self.with_machine(|machine| machine.executor_finishes(&id));
                    if self.machine.process(&id) != Some(ProcessPhase::Running) {
                        continue;
                    }
                }
                self.end(id, Exit::Exited(0));
            }
            let heads: VecDeque<_> = self.heads().into();
            let is_preparing = !self.processes_that(ProcessPhase::Preparing).is_empty();
            if heads.is_empty() && !is_preparing && self.delivered == self.log.len() {
                return;
            }
            for (id, uuid) in heads {
                self.acknowledge(id, uuid);
            }
        }
        panic!("the world does not come to rest");
    }

    /// Asserts the invariants that hold once nothing is left to do.
    pub(crate) fn check_healed(&self) {
        assert!(
            self.machine.core().durable().tasks.is_empty(),
            "{:?}",
            self.machine.core().durable().tasks
        );
        assert!(
            self.machine.core().durable().executors.is_empty(),
            "{:?}",
            self.machine.core().durable().executors
        );
        assert!(self.machine.core().durable().frameworks.is_empty());
        for id in &self.launched {
            if self.gone.contains(&id.key.framework) {
                continue;
            }
            let known = self
                .known
                .get(id)
                .unwrap_or_else(|| panic!("{id} was never told of"));
            let fates: Vec<_> = known
                .updates
                .values()
                .filter(|u| u.state.is_terminal())
                .collect();
            assert_eq!(fates.len(), 1, "{id} has not exactly one fate: {fates:?}");
            assert_eq!(known.acknowledged, known.updates.len() as u64, "{id}");
            let started = self.machine.starts().contains_key(id);
            let state = fates[0].state;
            let never_ran = matches!(state, TaskState::Dropped | TaskState::Error);
            assert!(!(started && never_ran), "{id} ran and is told as {state:?}");
            if self.killed.contains(id) {
                let too_long = fates[0].reason == Some(Reason::MaxCompletionTimeReached);
                assert!(
                    state == TaskState::Killed || too_long,
                    "{id} was killed while it ran, and is told as {state:?}"
                );
            }
            self.check_health(id, known);
            self.check_together(id);
            let ran = state == TaskState::Finished;
            assert!(started || !ran, "{id} never ran and is told as {state:?}");
            assert_eq!(
                self.n_made(id),
                known.updates.len(),
                "{id}: an update was lost"
            );
        }
    }

    /// That a task is healthy is reported when it is news, and a task that was killed because it is not was
    /// reported as unhealthy first.
    fn check_health(&self, id: &LaunchId, known: &MasterRecord) {
        let of_health =
            |update: &&Update| update.reason == Some(Reason::TaskHealthCheckStatusUpdated);
        let health_updates: Vec<_> = known.updates.values().filter(of_health).collect();
        for pair in health_updates.windows(2) {
            let repeated = pair[0].healthy == pair[1].healthy;
            assert!(!repeated || pair[1].healthy == Some(false), "{id}");
        }
        let last = known.updates.values().last();
        if last.is_some_and(|end| end.state.is_terminal() && end.healthy == Some(false)) {
            let before = health_updates.last().and_then(|update| update.healthy);
            assert_eq!(before, Some(false), "{id} was killed without a word");
        }
    }

    pub(super) fn kill_was_noted(&self, wanted: &LaunchId) -> bool {
        let noted = self.machine.core().durable().command_seq as usize;
        self.log
            .iter()
            .take(noted)
            .any(|command| matches!(command, Command::Kill { id, .. } if id == wanted))
    }

    pub(super) fn n_made(&self, wanted: &LaunchId) -> usize {
        let made = self
            .machine
            .disk()
            .iter()
            .filter(|record| matches!(record, Record::Updated { id, .. } if id == wanted));
        made.count()
    }
}
