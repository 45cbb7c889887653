//! Batches in the model test: had some committed proposals waited together, the entries that a leader makes of them
//! must do what they do one by one, and hide none of their events.
//!
//! The model's log commits single proposals, since its other checks judge one command at a time.

use std::collections::BTreeSet;

use regency_leader_core::batching::{BatchShare, EntryQueue};
use regency_state::{
    Batch, Change, Command, FEATURE_LEVEL, Outcome, Proposal, RaiseFeatureLevel, State,
};
use regency_types::{Generation, TaskKey, TaskState};

use super::log::{Log, brief};
use crate::invariants::{CheckResult, Violation};

const PROPOSAL_BYTES_MAX: usize = 1 << 20;

impl Log {
    /// Checks the last `n` entries, which follow the state `earlier`.
    pub(super) fn check_batches(&self, n: usize) -> CheckResult {
        let waiting = &self.entries[self.entries.len().saturating_sub(n)..];
        let [_, .., (last, _)] = waiting else {
            return Ok(());
        };
        let at_same_time = |command| Proposal {
            proposed_at: last.proposed_at,
            wall: last.wall,
            command,
        };
        // A history that climbs may still be at a level without batches.
        let mut single = self.earlier.clone();
        single.apply(&at_same_time(Command::RaiseFeatureLevel(
            RaiseFeatureLevel {
                level: FEATURE_LEVEL,
            },
        )));
        let mut queue = EntryQueue::new(PROPOSAL_BYTES_MAX);
        for (position, (proposal, _)) in waiting.iter().enumerate() {
            let command = &proposal.command;
            queue.push(
                command.clone(),
                BatchShare::for_command(command, &single),
                position,
            );
        }
        queue.close();
        let entries = Vec::from_iter(std::iter::from_fn(|| queue.pop_closed()));
        if entries.len() == waiting.len() {
            return Ok(());
        }

        let mut arrivals = waiting.iter().enumerate();
        for entry in entries {
            let before = single.clone();
            let (commands, positions): (Vec<_>, Vec<_>) = entry.into_iter().unzip();
            let names = || Vec::from_iter(commands.iter().map(brief)).join(", ");
            let mut verdicts = Vec::new();
            let mut events = BTreeSet::new();
            for (position, (proposal, _)) in arrivals.by_ref().take(commands.len()) {
                let earlier = single.clone();
                let applied = single.apply(&at_same_time(proposal.command.clone()));
                verdicts.push((position, applied.verdict));
                events.extend(task_events(&earlier, &single));
            }
            let mut batched = before.clone();
            let batch = Command::Batch(Batch {
                commands: commands.clone(),
            });
            let has_same_verdicts = match batched.apply(&at_same_time(batch)).verdict {
                Ok(Outcome::Batch(own)) => {
                    let mut own = Vec::from_iter(positions.into_iter().zip(own));
                    own.sort_by_key(|(position, _)| *position);
                    own == verdicts
                }
                _ => false,
            };
            if !has_same_verdicts || batched != single {
                let what = format!(
                    "a batch does not do what its commands do in their order: {}",
                    names()
                );
                return Err(Violation::new("I12", what));
            }
            if let Some(hidden) = events.difference(&task_events(&before, &batched)).next() {
                let what = format!("a batch hides the event {hidden:?}: {}", names());
                return Err(Violation::new("I12", what));
            }
        }
        Ok(())
    }
}

fn task_events(before: &State, after: &State) -> BTreeSet<(TaskKey, Generation, TaskState)> {
    let tasks = after
        .changes_since(before)
        .into_iter()
        .filter_map(|change| match change {
            Change::TaskAdded(task) | Change::TaskUpdated { after: task, .. } => Some(task),
            _ => None,
        });
    tasks
        .map(|it| (it.key.clone(), it.generation, it.state))
        .collect()
}
