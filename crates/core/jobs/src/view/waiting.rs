//! The reason why an unfinished run of a job does not advance, as a sentence for the user who asks for its status.
//!
//! A run is *blocked* if it needs an operator, and otherwise only waits. An *attempt* is one task of a run. A *gang* is
//! a run whose tasks start together and are all killed if one fails; a task's *rank* is its index in the gang.
//! *Orphans* are live tasks that a restored backup does not know.

use regency_types::TaskState;

use super::View;
use crate::Definition;
use crate::overlap::overlapping_orphan;
use crate::precondition::{Blocker, blocker};
use crate::run::Run;

impl View<'_> {
    /// The reason why a run waits; `None` if it runs as many tasks as it may.
    pub(crate) fn waiting_reason(&self, run: &Run) -> Option<String> {
        if let Some(why) = self.blocked_reason(run) {
            return Some(why);
        }
        if let Some(stop) = &run.stop_request {
            return Some(stop.reason.clone());
        }
        if let Some(abort) = &run.gang_abort {
            return Some(format!(
                "its gang is being ended; rank {}: {}",
                abort.cause.index, abort.cause.message
            ));
        }
        if let Some(placement) = run.peer_placement() {
            let shortage = placement.shortage.as_deref();
            let reason = shortage.unwrap_or("waits for its next attempt");
            return (placement.n_running == 0)
                .then(|| format!("in {}: {reason}", placement.cluster));
        }
        self.next_attempt_reason(run)
    }

    /// The reason why the next attempt does not start, for a run that is neither blocked, ending, nor placed in a peer.
    fn next_attempt_reason(&self, run: &Run) -> Option<String> {
        let definition = self.catalog.definition_of(run)?;
        // A `Blocker` is any unmet precondition of a launch. Most of them pass without an operator.
        match blocker(self.catalog, run) {
            Some(Blocker::Dependency(job)) => Some(format!("waits for {job}")),
            Some(Blocker::EarlierRun(key)) => Some(format!(
                "waits for the earlier run {} of {}",
                key.id, key.job
            )),
            Some(Blocker::ActiveRun(key)) => Some(format!(
                "waits for the tasks of run {} of {}",
                key.id, key.job
            )),
            Some(Blocker::Unsatisfiable(why)) => Some(why),
            Some(Blocker::AgentsAwaited) => {
                Some("waits until the agents have reported to the restored cluster".to_owned())
            }
            Some(Blocker::Home) => Some(
                "its home cluster holds it, since its author has lost the rights there".to_owned(),
            ),
            // These two need an operator, so `blocked_reason` reports them.
            Some(Blocker::Held | Blocker::Orphan(_)) => None,
            // No peer has the run yet, so `Peer` only means that one is tried before this cluster.
            Some(Blocker::Peer) | None => self.ready_run_reason(run, definition),
        }
    }

    /// What a run that meets its preconditions waits for: a cluster that takes it, room on an agent, or a retry.
    fn ready_run_reason(&self, run: &Run, definition: &Definition) -> Option<String> {
        if may_still_start_in_peer(run) {
            let local_reason = || {
                self.launch_obstacle(run, definition)
                    .unwrap_or_else(|| self.no_room_reason(run, definition))
            };
            return Some(self.reasons_by_cluster(run, definition, &local_reason));
        }
        if self.has_due_attempt(run, definition) {
            return Some(self.no_room_reason(run, definition));
        }
        self.retry_reason(run)
    }

    fn has_due_attempt(&self, run: &Run, definition: &Definition) -> bool {
        run.next_attempt(definition.job.run.slots(), self.reader.now)
            .is_some()
    }

    /// The next retry that is not due yet, with the end of the attempt before it.
    fn retry_reason(&self, run: &Run) -> Option<String> {
        let delayed = run
            .retrying
            .iter()
            .filter(|retry| retry.at > self.reader.now);
        let retry = delayed.min_by_key(|it| it.at)?;
        let seconds = retry.at.since(self.reader.now).0.div_ceil(1000);
        // The tasks of a gang are retried together, so the attempt of any of them counts.
        let last = run
            .recent_attempts
            .iter()
            .rfind(|attempt| run.is_gang || attempt.index == retry.index);
        let last = last
            .map(|it| format!("; the last ended with: {}", it.message))
            .unwrap_or_default();
        Some(format!(
            "attempt {} starts in {seconds} s{last}",
            retry.attempt().number()
        ))
    }

    /// The reason why a run cannot advance without an operator, if there is one.
    pub(crate) fn blocked_reason(&self, run: &Run) -> Option<String> {
        if let Some(placement) = run.peer_placement() {
            return self.blocked_in_peer_reason(run, placement);
        }
        self.lost_contact_reason(run)
            .or_else(|| self.blocked_launch_reason(run))
    }

    /// The reason for a run that is out of contact with one of its tasks, or with the cluster that sent it.
    fn lost_contact_reason(&self, run: &Run) -> Option<String> {
        let catalog = self.catalog;
        let key = &run.key;
        let mut tasks = run
            .active
            .iter()
            .filter_map(|attempt| catalog.task_of(run, attempt));
        if let Some(task) = tasks.find(|it| it.state == TaskState::Unreachable) {
            let host = catalog.hosts.get(&task.agent).map_or("", |it| &it.name);
            return Some(format!(
                "its task may still be running on the unreachable agent {host}; if that machine is off for good, run 'regency agents gone {}'",
                task.agent
            ));
        }
        // Another cluster, its home, sent the run here, and has lost track of it through a restore.
        if let Some(home) = catalog.home_before_restore(run)
            && run.stop_request.is_none()
        {
            return Some(format!(
                "its home {home} no longer follows it, since one of the two was restored, and may start it again; 'regency job stop {} {}' ends it here",
                key.job, key.id
            ));
        }
        None
    }

    /// The reason why a run's remaining launches need an operator.
    fn blocked_launch_reason(&self, run: &Run) -> Option<String> {
        let catalog = self.catalog;
        let key = &run.key;
        let is_done_launching = run.stop_request.is_some() || run.n_waiting() == 0;
        if is_done_launching {
            return None;
        }
        if catalog.is_held_after_restore(run) {
            return Some(format!(
                "it was unfinished in the restored backup, and may have run since; continue with 'regency job release {0} {1}', or end it with 'regency job stop {0} {1}'",
                key.job, key.id
            ));
        }
        if let Some(orphan) = overlapping_orphan(catalog, run) {
            return Some(format!(
                "it waits for the orphan tasks of run {1} of {0}; 'regency job stop-orphan {0} {1}' kills them",
                orphan.job, orphan.id
            ));
        }
        match catalog.definition_of(run) {
            // A run that can still go to a peer may find its secrets and its budget there. It is
            // blocked only if all its clusters refuse it.
            Some(definition)
                if may_still_start_in_peer(run) && self.may_send_to_peer(definition) =>
            {
                self.refusals_of_all_clusters(run, definition)
            }
            Some(definition) => self.launch_obstacle(run, definition),
            None => Some("its definition cannot be read".to_owned()),
        }
    }

    /// The right, secret or budget that a run lacks in this cluster.
    pub(crate) fn launch_obstacle(&self, run: &Run, definition: &Definition) -> Option<String> {
        (self.reader.authorize)(definition)
            .err()
            .map(|why| format!("it cannot be launched: {why}"))
            .or_else(|| self.payment_obstacle(run, &definition.job.run))
    }
}

/// Whether a run may run in a peer, that is, in another cluster, and no cluster has started it yet.
fn may_still_start_in_peer(run: &Run) -> bool {
    run.peer_route.is_some() && run.started.is_none()
}
