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

/// The size of the launches of a round so far.
#[derive(Default)]
struct LaunchTotals {
    n_tasks: usize,
    bytes: usize,
}

impl LaunchTotals {
    /// Whether the round's log entry takes no more launches. The size limit of one task also serves as
    /// the budget for all of them.
    fn is_full(&self, draft: &Draft<'_>) -> bool {
        self.n_tasks >= LAUNCHES_MAX || self.bytes >= TASK_BYTES_MAX || draft.is_full()
    }

    fn add(&mut self, accepts: &[Call]) {
        for call in accepts {
            if let Call::Accept(accept) = call {
                self.n_tasks += accept.tasks.len();
                self.bytes += accept
                    .tasks
                    .iter()
                    .map(prost::Message::encoded_len)
                    .sum::<usize>();
            }
        }
    }
}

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
        let mut launches = LaunchTotals::default();
        self.launch_claims(inputs, draft, round, &mut launches);
        let offers = inputs
            .assignments
            .offers_of(&inputs.catalog.state, framework);
        let mut unused = offers.unowned;
        for (owner, ids) in offers.by_owner {
            if launches.is_full(draft) {
                break;
            }
            let Some(key) = RunKey::from_owner(owner.as_str()) else {
                unused.extend(ids);
                continue;
            };
            let declined =
                self.launch_on_assigned_offers(inputs, key, &ids, draft, round, &mut launches);
            unused.extend(declined);
        }
        if !unused.is_empty() {
            round.calls.push(Call::Decline(unused));
        }
    }

    /// Launches the runs whose claims are offered whole, and releases those claims.
    fn launch_claims(
        &mut self,
        inputs: Inputs<'_>,
        draft: &mut Draft<'_>,
        round: &mut Round,
        launches: &mut LaunchTotals,
    ) {
        let catalog = inputs.catalog;
        let claims = catalog.state.claims();
        for claim in claims.filter(|it| framework::JOBS.has_id(it.framework.as_str())) {
            let is_offered_whole = catalog.state.unoffered_parts(claim).next().is_none();
            if !is_offered_whole || !claim.parts.keys().all(inputs.is_attached) {
                continue;
            }
            let Some(key) = RunKey::from_owner(&claim.owner) else {
                continue;
            };
            if launches.is_full(draft) {
                break;
            }
            let mut offered = offers::merge(
                &catalog.state,
                &catalog.hosts,
                claim.offers(),
                inputs.is_attached,
            );
            let has_launched =
                self.try_launch(inputs, &key, OfferSource::Claim, &mut offered, draft);
            if has_launched {
                // The offers that were not used are declined by a later round.
                let (accepts, _) = offers::into_accepts_and_unused(offered);
                launches.add(&accepts);
                round.atomic_calls.extend(accepts);
            }
            // The claim is released even if nothing was launched. A run that still waits is planned
            // again.
            round.claims.push(ClaimChange::Release(claim.owner.clone()));
        }
    }

    /// Launches a run on as many of its offers as fit into the round. Returns the offers to
    /// decline.
    fn launch_on_assigned_offers(
        &mut self,
        inputs: Inputs<'_>,
        key: RunKey,
        ids: &[OfferId],
        draft: &mut Draft<'_>,
        round: &mut Round,
        launches: &mut LaunchTotals,
    ) -> Vec<OfferId> {
        let catalog = inputs.catalog;
        let n_launches_left = LAUNCHES_MAX - launches.n_tasks;
        // Each offer is for at least one task, so further offers would exceed the limit. They stay open.
        let ids = &ids[..ids.len().min(n_launches_left)];
        let mut offered = offers::merge(
            &catalog.state,
            &catalog.hosts,
            ids.iter().copied(),
            inputs.is_attached,
        );
        let has_launched = self.try_launch(inputs, &key, OfferSource::Offers, &mut offered, draft);
        if !has_launched {
            return ids.to_vec();
        }
        // The offers that are left over stay open. The next round uses or declines them.
        let (accepts, _) = offers::into_accepts_and_unused(offered);
        launches.add(&accepts);
        round.atomic_calls.extend(accepts);
        Vec::new()
    }

    /// Adds the tasks of one run to `offered`. Returns whether it launched any.
    fn try_launch(
        &mut self,
        inputs: Inputs<'_>,
        key: &RunKey,
        source: OfferSource,
        offered: &mut [offers::MergedOffer<'_>],
        draft: &mut Draft<'_>,
    ) -> bool {
        let has_caused_panic = self.skipped_jobs.contains_key(&key.job);
        if has_caused_panic {
            return false;
        }
        // `current_job` names the culprit if this launch panics.
        self.current_job = Some(key.job.clone());
        let has_launched = launch(inputs, key, source, offered, draft).is_some();
        self.current_job = None;
        // The next round looks at the run again, whether or not it has launched.
        self.runs.due.insert(key.clone());
        has_launched
    }
}
