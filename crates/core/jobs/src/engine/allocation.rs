//! The part of a round of the job engine that answers offers.
//!
//! The planner has made each offer for one run, its *owner*. The engine launches that run's tasks
//! on the offer, and declines all other offers.
//!
//! A *claim* keeps room for a run on several agents. It is launched only when all of that room is
//! offered.
//!
//! The results are collected in two places. The [`Draft`] gets the changes to the stored documents of runs, and the
//! [`Round`] gets the scheduler calls. Launches go into `round.atomic_calls`, which are committed in one log entry with
//! the documents that record them. Each of `round.calls`, such as a decline, is a log entry of its own.

use regency_state::ClaimChange;
use regency_state::model::Framework;
use regency_types::OfferId;
use regency_workload::template::TASK_BYTES_MAX;
use regency_workload::{Call, framework, offers, roles};

use super::launch::{OfferSource, launch};
use super::{Engine, Inputs, Round};
use crate::RunKey;
use crate::draft::Draft;

/// The number of tasks after which a round launches no further run. The last run may exceed it.
const LAUNCHES_MAX: usize = 256;

impl Engine {
    /// Revives the roles in which runs wait, and answers the offers.
    pub(super) fn answer_offers(
        &mut self,
        inputs: Inputs<'_>,
        framework: &Framework,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) {
        let roles_with_demand = self.queue.roles.keys().collect();
        let all_roles = inputs.catalog.roles.keys().chain(self.queue.roles.keys());
        round.calls = roles::calls(framework, &all_roles.collect(), &roles_with_demand);
        // Leaving a role rescinds its offers, so nothing is launched in a round that sets roles.
        let sets_roles = matches!(round.calls[..], [Call::SetRoles { .. }]);
        // `skips_launches` is set if the previous round's log entry was refused. Launches and document writes share
        // that entry, so one round goes without launches, lest a bad launch block the writes for ever.
        let skips_launches = std::mem::take(&mut self.skips_launches);
        if skips_launches || sets_roles || framework.offers.is_empty() {
            return;
        }
        let mut batch = LaunchBatch::default();
        let releases = self.launch_claims(inputs, draft, &mut batch);
        let unused = self.launch_on_assigned_offers(inputs, framework, draft, &mut batch);
        round.atomic_calls.extend(batch.accepts);
        round.claims.extend(releases);
        if !unused.is_empty() {
            round.calls.push(Call::Decline(unused));
        }
    }

    /// Launches the runs whose claims are offered whole. Returns the releases of those claims.
    fn launch_claims(
        &mut self,
        inputs: Inputs<'_>,
        draft: &mut Draft<'_>,
        batch: &mut LaunchBatch,
    ) -> Vec<ClaimChange> {
        let catalog = inputs.catalog;
        let mut releases = Vec::new();
        let claims = catalog.state.claims();
        for claim in claims.filter(|it| framework::JOBS.has_id(it.framework.as_str())) {
            let is_offered_whole = catalog.state.unoffered_parts(claim).next().is_none();
            if !is_offered_whole || !claim.parts.keys().all(inputs.is_attached) {
                continue;
            }
            let Some(key) = RunKey::from_owner(&claim.owner) else {
                continue;
            };
            if batch.is_full(draft) {
                break;
            }
            if let Some(accepts) =
                self.try_launch(inputs, &key, OfferSource::Claim, claim.offers(), draft)
            {
                batch.add(accepts);
            }
            // The claim is released even if nothing was launched. A run that still waits is planned
            // again.
            releases.push(ClaimChange::Release(claim.owner.clone()));
        }
        releases
    }

    /// Launches each run on as many of its offers as fit into the batch. Returns the offers to decline.
    fn launch_on_assigned_offers(
        &mut self,
        inputs: Inputs<'_>,
        framework: &Framework,
        draft: &mut Draft<'_>,
        batch: &mut LaunchBatch,
    ) -> Vec<OfferId> {
        let offers = inputs
            .assignments
            .offers_of(&inputs.catalog.state, framework);
        let mut unused = offers.unowned;
        for (owner, ids) in offers.by_owner {
            if batch.is_full(draft) {
                break;
            }
            let Some(key) = RunKey::from_owner(owner.as_str()) else {
                unused.extend(ids);
                continue;
            };
            // Each offer is for at least one task, so further offers would exceed the limit. They stay open.
            let ids = ids.iter().copied().take(LAUNCHES_MAX - batch.n_tasks);
            match self.try_launch(inputs, &key, OfferSource::Offers, ids.clone(), draft) {
                Some(accepts) => batch.add(accepts),
                None => unused.extend(ids),
            }
        }
        unused
    }

    /// Launches one run on these offers, and returns the ACCEPTs. `None` if it launched no task.
    fn try_launch(
        &mut self,
        inputs: Inputs<'_>,
        key: &RunKey,
        source: OfferSource,
        offer_ids: impl Iterator<Item = OfferId>,
        draft: &mut Draft<'_>,
    ) -> Option<Vec<Call>> {
        let catalog = inputs.catalog;
        let mut offered = offers::merge(
            &catalog.state,
            &catalog.hosts,
            offer_ids,
            inputs.is_attached,
        );
        let has_caused_panic = self.skipped_jobs.contains_key(&key.job);
        if has_caused_panic {
            return None;
        }
        // `current_job` names the culprit if this launch panics.
        self.current_job = Some(key.job.clone());
        let has_launched = launch(inputs, key, source, &mut offered, draft);
        self.current_job = None;
        // The next round looks at the run again, whether or not it has launched.
        self.runs.due.insert(key.clone());
        if !has_launched {
            return None;
        }
        // The offers that are left over stay open. A later round uses or declines them.
        let (accepts, _) = offers::into_accepts_and_unused(offered);
        Some(accepts)
    }
}

/// The launches of a round so far, and their size.
#[derive(Default)]
struct LaunchBatch {
    accepts: Vec<Call>,
    n_tasks: usize,
    bytes: usize,
}

impl LaunchBatch {
    /// Whether the round's log entry takes no more launches. The size limit of one task also serves as
    /// the budget for all of them.
    fn is_full(&self, draft: &Draft<'_>) -> bool {
        self.n_tasks >= LAUNCHES_MAX || self.bytes >= TASK_BYTES_MAX || draft.is_full()
    }

    fn add(&mut self, accepts: Vec<Call>) {
        for call in &accepts {
            if let Call::Accept(accept) = call {
                self.n_tasks += accept.tasks.len();
                self.bytes += accept
                    .tasks
                    .iter()
                    .map(prost::Message::encoded_len)
                    .sum::<usize>();
            }
        }
        self.accepts.extend(accepts);
    }
}
