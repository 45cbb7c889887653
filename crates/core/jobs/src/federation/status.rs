//! The status of a run that is placed in a peer cluster or waits for one: whether it may be sent there, why it does not
//! advance, and which attempts it has there.
//!
//! The status is reported by the *home*, the cluster that the run was submitted to. The home keeps an *outbox* for each
//! peer, which has the last news of that peer.
//!
//! A peer gives two kinds of answers:
//!
//! - It answers for a whole *class* of runs with equal requirements. The outbox's `obstacles` has the reason why a
//!   class does not fit there. Its `refused` lists the classes that the peer would not start even with free resources.
//! - It can refuse a single run. That refusal is stored with the run, in `peer_route`, and counts for a short time.
//!
//! A cluster's *epoch* changes when it is restored from a backup. A *pair* consists of the name of the home and the
//! epochs of both clusters. The number of a placement is unique only within its pair, so the state of a placement
//! becomes unknown when the pair changes.

use regency_api::jobs as api;

use super::candidates::{class_of, was_just_refused};
use super::record::Placement;
use crate::run::Run;
use crate::view::View;
use crate::{Catalog, Definition, RunKey};

impl Catalog {
    /// The reason why the state of an unfinished placement is unknown, if it is.
    pub(crate) fn unknown_state_reason(&self, run: &Run) -> Option<String> {
        if run.end.is_some() {
            return None;
        }
        let placement = run.peer_placement()?;
        let pair_at_placement = &placement.id.pair;
        if pair_at_placement.home_epoch != self.restore_epoch() {
            return Some("this cluster was restored since".to_owned());
        }
        let Some(outbox) = self.outboxes.get(&placement.cluster) else {
            return Some("the record of that peer cannot be read".to_owned());
        };
        if outbox.pair.peer_epoch != pair_at_placement.peer_epoch {
            Some("that cluster was restored or replaced since".to_owned())
        } else if outbox.pair != *pair_at_placement {
            // Both epochs are unchanged, so it is the name of the home that differs.
            Some("this cluster was renamed since".to_owned())
        } else if placement.is_lost {
            Some("that cluster has lost its record, or reports what cannot be true".to_owned())
        } else {
            outbox.request_error.clone()
        }
    }
}

impl View<'_> {
    /// Whether a job's runs may go to a peer: its author must still have the rights at home that storing the job
    /// needed.
    pub(crate) fn may_send_to_peer(&self, definition: &Definition) -> bool {
        self.reader
            .rights
            .is_allowed_to(definition.author.as_deref(), &definition.run_as())
    }

    /// Whether a placed run must start no further attempt, as it would start none at home.
    pub(super) fn is_held_in_peer(&self, run: &Run) -> bool {
        let definition = self.catalog.definition_of(run);
        definition.is_some_and(|it| !self.may_send_to_peer(it))
    }

    /// The reason why a placed run cannot advance until an operator acts or the peer returns.
    pub(crate) fn blocked_in_peer_reason(
        &self,
        run: &Run,
        placement: &Placement,
    ) -> Option<String> {
        let peer = &placement.cluster;
        match self.catalog.unknown_state_reason(run) {
            Some(cause) => Some(format!(
                "it is unknown in {peer}: {cause}; it may be running or done. 'regency job give-up {} {}' takes it back, so that it may run twice",
                run.key.job, run.key.id
            )),
            None => self.hold_reason(run, placement).or_else(|| {
                let obstacle = placement.obstacle.as_ref()?;
                Some(format!("in {peer}: {obstacle}"))
            }),
        }
    }

    fn hold_reason(&self, run: &Run, placement: &Placement) -> Option<String> {
        let has_further_attempts =
            run.stop_request.is_none() && run.pending.len() > placement.n_running;
        if !has_further_attempts || !self.is_held_in_peer(run) {
            return None;
        }
        self.launch_obstacle(run, self.catalog.definition_of(run)?)
    }

    /// Each cluster's reason, if no cluster that the job lists would start the run even with free
    /// resources.
    pub(crate) fn refusals_of_all_clusters(
        &self,
        run: &Run,
        definition: &Definition,
    ) -> Option<String> {
        let is_refused_by = |name: &String| {
            if definition.is_home(name) {
                self.launch_obstacle(run, definition).is_some()
            } else {
                self.catalog.outboxes.get(name).is_some_and(|outbox| {
                    outbox.request_error.is_some()
                        || outbox.refused.contains(&class_of(definition, run))
                })
            }
        };
        let reason_at_home = || self.launch_obstacle(run, definition).unwrap_or_default();
        let is_refused_by_all = definition.job.run.clusters.iter().all(is_refused_by);
        is_refused_by_all.then(|| self.reasons_by_cluster(run, definition, &reason_at_home))
    }

    /// The reason of each of its clusters why a run has not started there.
    pub(crate) fn reasons_by_cluster(
        &self,
        run: &Run,
        definition: &Definition,
        reason_at_home: &dyn Fn() -> String,
    ) -> String {
        let reasons = definition.job.run.clusters.iter().map(|name| {
            if !definition.is_home(name) {
                let reason = self.reason_of_peer(run, definition, name);
                format!("{name}: {}", reason.as_deref().unwrap_or("no answer yet"))
            } else if run.is_left_to_peers() {
                // The home does not try to launch a run while a peer has it, or comes first in the list.
                format!("{name}: waits for the answers of the clusters before it")
            } else {
                format!("{name}: {}", reason_at_home())
            }
        });
        reasons.collect::<Vec<_>>().join(". ")
    }

    /// The reason why a run has not started in a peer; `None` if the peer has given none yet.
    fn reason_of_peer(&self, run: &Run, definition: &Definition, peer: &str) -> Option<String> {
        let outbox = self.catalog.outboxes.get(peer)?;
        // Only a run that may go to a peer has a route.
        let peer_route = run.peer_route.as_ref()?;
        if let Some(error) = &outbox.request_error {
            return Some(error.clone());
        }
        // The peer's refusal of this very run goes before its answer for the whole class of similar runs.
        let has_just_refused_run = was_just_refused(run, peer, self.reader.now);
        if has_just_refused_run && let Some(reason) = peer_route.refusal_reason(peer) {
            return Some(reason.to_owned());
        }
        match outbox.obstacles.get(&class_of(definition, run)) {
            Some(obstacle) => Some(obstacle.clone()),
            None if has_just_refused_run => Some("it has just refused this run".to_owned()),
            None => None,
        }
    }
}

impl Placement {
    /// Adds the attempts and task ids that a run has in the peer to its API response.
    pub(crate) fn add_peer_attempts_to(&self, run: &mut api::Run) {
        run.cluster = Some(self.cluster.clone());
        // The guest is the run as the peer has it, under other ids.
        let Some(guest) = &self.guest else {
            return;
        };
        // The home's own record counts the attempts that run in the peer as waiting.
        run.indexes.waiting = run.indexes.waiting.saturating_sub(self.n_running);
        run.indexes.running = self.n_running;
        // The ended attempts are listed with task ids of this cluster, but their tasks exist only in the peer.
        for attempt in &mut run.attempts {
            if let Some((_, index, launch)) = RunKey::from_task_id(&attempt.task_id) {
                attempt.task_id = guest.key.task_id(index, launch);
                attempt.framework_id.clone_from(&guest.framework);
            }
        }
        // `running` is a list of limited length, so it may have fewer than `n_running` attempts.
        run.attempts
            .extend(self.running.iter().map(|it| api::Attempt {
                task_id: guest.key.task_id(it.index, it.launch),
                framework_id: guest.framework.clone(),
                agent_id: it.agent.clone(),
                index: it.index,
                attempt: it.attempt,
                state: run.state,
                started_ms: it.started.map(|time| time.0),
                ..api::Attempt::default()
            }));
    }
}
