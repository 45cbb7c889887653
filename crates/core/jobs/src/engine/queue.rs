//! The queue of runs that wait only for resources. It is leader memory, derived from the runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_wire::abilities;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use crate::run::Run;
use crate::{Definition, RunKey, task_info};

/// A digest of all that decides whether a task may run and where it fits.
pub(crate) type Shape = u128;

/// Runs that differ only in their time of submission. When the first fits nowhere, the others are not tried.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneKey {
    pub(crate) priority: u8,
    pub(crate) submitter: Option<String>,
    pub(crate) is_preempted: bool,
    pub(crate) shape: Shape,
}

#[derive(Debug)]
pub(crate) struct Lane {
    /// The definition of any of its runs.
    pub(crate) definition: Arc<Definition>,
    /// By their sequence.
    pub(crate) runs: BTreeSet<(u64, RunKey)>,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub(crate) lanes: BTreeMap<LaneKey, Lane>,
    /// Each run with its lane, sequence and version.
    members: BTreeMap<RunKey, (LaneKey, u64, u64)>,
    /// The active attempts of each submitter.
    running: BTreeMap<Option<String>, usize>,
}

impl Queue {
    pub(crate) fn insert(&mut self, run: &Run, definition: &Arc<Definition>) {
        if self
            .members
            .get(&run.key)
            .is_some_and(|(lane, _, version)| {
                (*version, lane.is_preempted) == (run.version, run.is_preempted)
            })
        {
            return;
        }
        self.remove(&run.key);
        let key = LaneKey {
            priority: run.priority,
            submitter: run.submitter.clone(),
            is_preempted: run.is_preempted,
            shape: shape(definition),
        };
        let lane = self.lanes.entry(key.clone());
        let lane = lane.or_insert_with(|| Lane {
            definition: Arc::clone(definition),
            runs: BTreeSet::new(),
        });
        lane.runs.insert((run.sequence, run.key.clone()));
        self.members
            .insert(run.key.clone(), (key, run.sequence, run.version));
    }

    pub(crate) fn remove(&mut self, run: &RunKey) {
        if let Some((key, sequence, _)) = self.members.remove(run)
            && let Some(lane) = self.lanes.get_mut(&key)
        {
            lane.runs.remove(&(sequence, run.clone()));
            if lane.runs.is_empty() {
                self.lanes.remove(&key);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn n_running(&self, submitter: &Option<String>) -> usize {
        self.running.get(submitter).copied().unwrap_or(0)
    }

    /// Follows the change of a stored run.
    pub(crate) fn count_running(&mut self, before: Option<&Run>, after: Option<&Run>) {
        let Some(run) = after.or(before) else { return };
        let n = |run: Option<&Run>| run.map_or(0, |it| it.active.len());
        match self.n_running(&run.submitter) + n(after) - n(before) {
            0 => self.running.remove(&run.submitter),
            sum => self.running.insert(run.submitter.clone(), sum),
        };
    }
}

pub(crate) fn shape(definition: &Definition) -> Shape {
    let spec = &definition.job.run;
    let abilities = abilities::to_names(&abilities::needed_by_task(&task_info::sample(
        &definition.job,
    )));
    let all = json!([
        definition.author,
        spec.user,
        spec.roles(),
        spec.preemptible,
        spec.gang,
        spec.bid.zip(spec.timeout_seconds),
        spec.cpus,
        spec.mem,
        spec.disk,
        spec.gpus,
        spec.placement,
        abilities
    ]);
    xxh3_128(all.to_string().as_bytes())
}
