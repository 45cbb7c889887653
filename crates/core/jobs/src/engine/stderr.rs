//! The collector of the last bytes that a failed attempt wrote to stderr. They are stored beside
//! its run, to show why it failed.
//!
//! The text is fetched after the failure was committed, so a slow agent never delays a run.
//! `request` names the task whose file the engine's caller is to fetch, `add` receives the text,
//! and `store` writes it in a later round.
//!
//! A run keeps the text of one attempt only. That attempt is identified by its *launch number*, which
//! counts the tasks that the run has launched. The *catalog* is the engine's view of what is committed.

use std::collections::BTreeMap;

use regency_types::DurationMs;
use regency_workload::store::StoreSize;

use super::Inputs;
use crate::RunKey;
use crate::document::DocumentKey;
use crate::draft::{Admission, Draft};
use crate::run::{Run, Stderr};

/// The bytes of stderr that are kept with a failure.
pub const STDERR_BYTES: usize = 2 * 1024;
/// The time after the end of a run in which its stderr is still requested. It lets a new leader
/// fetch what its predecessor did not.
const FETCH_WITHIN: DurationMs = DurationMs::from_secs(10 * 60);

/// A failed attempt whose stderr is to be fetched and given to [`Engine::add_stderr`](super::Engine::add_stderr).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StderrRequest {
    /// The id of its task.
    pub task: String,
    /// The id of its agent.
    pub agent: String,
    /// The principal with whose rights the file is read.
    pub principal: Option<String>,
}

/// The leader's memory of the texts that were requested and received.
#[derive(Debug, Default)]
pub(super) struct StderrCollector {
    /// For each run, the launch number of the attempt whose stderr was requested last.
    requested: BTreeMap<RunKey, u64>,
    /// The received texts. Each stays until the catalog shows it as stored, since a write may be
    /// lost.
    fetched: BTreeMap<RunKey, Stderr>,
}

impl StderrCollector {
    /// The request for the stderr of a run's failure, unless that is stored, requested or too old.
    /// There is no request either if the run was placed in another cluster, or the attempt has no
    /// agent.
    pub(super) fn request(&mut self, inputs: Inputs<'_>, run: &Run) -> Option<StderrRequest> {
        let failure = run.reported_failure()?;
        let is_in_peer_cluster = run.peer_placement().is_some();
        if is_in_peer_cluster {
            return None;
        }
        let stored = inputs.catalog.stderr.get(&run.key);
        let is_stored = stored.is_some_and(|stderr| stderr.launch == failure.launch);
        let is_too_old = run
            .end
            .is_some_and(|end| inputs.now.since(end.at) > FETCH_WITHIN);
        if is_stored || is_too_old {
            return None;
        }
        let requested_before = self.requested.insert(run.key.clone(), failure.launch);
        if requested_before == Some(failure.launch) {
            return None;
        }
        Some(StderrRequest {
            task: run.key.task_id(failure.index, failure.launch),
            agent: failure.agent.clone()?,
            principal: run.submitter.clone(),
        })
    }

    /// Keeps the end of a task's stderr, unless that task is not the one requested last for its
    /// run.
    pub(super) fn add(&mut self, task: &str, text: &str) {
        if let Some((key, _index, launch)) = RunKey::from_task_id(task)
            && self.requested.get(&key) == Some(&launch)
        {
            let excess_bytes = text.len().saturating_sub(STDERR_BYTES);
            let start = text.ceil_char_boundary(excess_bytes);
            let text = text[start..].to_owned();
            self.fetched.insert(key, Stderr { launch, text });
        }
    }

    /// Drops the request and the text of a run that is no longer in the catalog.
    pub(super) fn forget(&mut self, run: &RunKey) {
        self.requested.remove(run);
        self.fetched.remove(run);
    }

    /// Adds the received texts to `draft`, the writes of this round. A text is dropped if the
    /// document store is nearly full, which leaves the room to runs.
    pub(super) fn store(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>) {
        self.fetched.retain(|key, stderr| {
            let stored = inputs.catalog.stderr.get(key);
            let is_stored = stored.is_some_and(|stored| **stored == *stderr);
            let run = inputs.catalog.runs.get(key);
            let submitter = run.and_then(|run| run.submitter.as_deref());
            let size = StoreSize::from_document(Some(stderr.text.len()));
            let needs_write = !is_stored
                && draft.has_room(inputs.limits, Admission::Dispensable, submitter, size);
            // If this round's log entry is full, the text waits for the next round.
            if needs_write && !draft.is_full() {
                draft.put(DocumentKey::Stderr(key.clone()), stderr, submitter);
            }
            // Even a text that was just put is retained, until a later round finds it stored.
            needs_write
        });
    }
}
